// SPDX-License-Identifier: Apache-2.0

import APICore
import Config
import DNS
import DNSComponents
import IPAMAPI
import IPAMComponents
import Inet
import ServiceAPI
import ServiceComponents
import TestSupport
import Testing

@testable import Components
@testable import ControlPlane
@testable import Replication

/// Hosts whose files differ from those of the running cluster.
@Suite struct OldFilesTests {
  enum Kind: CaseIterable {
    case service, network, name, importForNetworks, importOfOnePort

    func files(_ version: Int, _ keys: String = "") -> [String: String] {
      let text: String =
        switch self {
        case .service: "[[service]]\nport = \(version)"
        case .network: "[[network]]\nsubnet = '10.33.\(version).0/24'"
        case .name: "[[name]]\naddress = '192.0.2.\(version)'"
        case .importForNetworks: "[[import]]\ntarget = '198.51.100.\(version)'"
        case .importOfOnePort: "[[import]]\ntarget = '198.51.100.\(version):90'"
        }
      return ["a.toml": "\(text)\nname = 'it'\n\(keys)"]
    }

    /// The versions that are in effect anywhere.
    func versions(in cluster: FileCluster) -> Set<Int> {
      let hosts: [Dispatcher] = cluster.world.living.compactMap(\.daemon?.dispatcher)
      return Set(hosts.flatMap(versions))
    }

    private func versions(on host: Dispatcher) -> [Int] {
      let addresses: [IPv4Address]
      switch self {
      case .service: return host.services["it"]?.ports.map { Int($0.port) } ?? []
      case .network:
        return host.networks?.reports.map { Int($0.subnet.address.bits >> 8 & 255) } ?? []
      case .name: addresses = host.names?.entriesOfMachines.map(\.address) ?? []
      case .importForNetworks:
        addresses = host.cluster.replicator.currentView.imports.records.compactMap {
          IPv4Address($0.request.host)
        }
      case .importOfOnePort:
        let request: PortForwardRequest? = host.cluster.portForwards.request(called: "it")
        addresses = [request].compactMap { $0.flatMap { IPv4Address($0.target.host) } }
      }
      return addresses.map { Int($0.bits & 255) }
    }
  }

  private let service: Kind = .service

  @Test(arguments: Kind.allCases)
  func newHostsYieldUntilNoHostDeclaresOtherwise(kind: Kind) throws {
    let cluster = try FileCluster(seed: testSeed(), folders: [kind.files(2)])
    try cluster.join(kind.files(1), kind.files(1))
    cluster.restart(1) {}
    #expect(kind.versions(in: cluster) == [2])
    #expect(try cluster.host(0).isUnhindered)
    for host in try [1, 2].map(cluster.host) {
      #expect(host.declarations.unapplied.hasFailed)
      let problem = host.intents.problems.first { $0.code == .declarationNotApplied }
      #expect("\(problem as Any)".contains("host0"))
    }
    try cluster.change(0, to: [:])
    #expect(kind.versions(in: cluster) == [1])
    #expect(try cluster.host(1).isUnhindered && cluster.world.problem == nil)
  }

  @Test(arguments: Kind.allCases)
  func eachReloadOfARolloutSucceedsEvenIfAYieldingHostIsFirst(kind: Kind) throws {
    let cluster = try FileCluster(seed: testSeed(), folders: [kind.files(2), kind.files(2)])
    try cluster.join(kind.files(1))
    for number in [2, 0, 1] {
      try cluster.change(number, to: kind.files(3))
      #expect(try cluster.host(number).isUnhindered)
    }
    #expect(kind.versions(in: cluster) == [3] && cluster.world.problem == nil)
  }

  @Test(arguments: [Kind.name, .importForNetworks])
  func aSectionForOneHostAddsToThoseOfOthers(kind: Kind) throws {
    let cluster = try FileCluster(seed: testSeed(), folders: [kind.files(2)])
    try cluster.join(kind.files(1, "hosts = 'host1'"))
    #expect(kind.versions(in: cluster) == [1, 2] && cluster.world.problem == nil)
  }

  @Test func aYieldingHostCreatesNewNamesInTheNetworkOfTheOthers() throws {
    let cluster = try FileCluster(seed: testSeed(), folders: [Kind.network.files(2)])
    try cluster.join(Kind.network.files(1, "[[service]]\nname = 'new'\nport = 1\nnetwork = 'it'"))
    #expect(try cluster.host(0).services["new"]?.prefix?.subnet == IPv4Prefix("10.33.2.0/24"))
  }

  @Test func aHostThatWasOffAppliesOnlyWhatChangedInItsOwnFiles() throws {
    let cluster = try FileCluster(seed: testSeed(), folders: [service.files(1), service.files(1)])
    try cluster.restart(1) { try cluster.change(0, to: service.files(2)) }
    #expect(service.versions(in: cluster) == [2])
    let reason: String = try #require(try cluster.host(1).declarations.unapplied.sentences.first)
    #expect(reason.contains("the definition of host0 in a.toml:1 applies"))
    try cluster.restart(1) { try cluster.deliver(service.files(3), to: cluster.world.machines[1]) }
    #expect(service.versions(in: cluster) == [3])
    #expect(try cluster.host(0).declarations.unapplied.hasFailed && cluster.world.problem == nil)
  }

  @Test(arguments: [Kind.service, .name, .importForNetworks, .importOfOnePort])
  func aNewHostYieldsAgainToAHostThatReturns(kind: Kind) throws {
    let cluster = try FileCluster(seed: testSeed(), folders: [kind.files(2), [:]])
    try cluster.change(1, to: kind.files(1))
    let host: Dispatcher = try cluster.host(1)
    cluster.restart(0) {
      cluster.world.pass(.seconds(90))
      #expect(kind.versions(in: cluster).contains(1) && host.isUnhindered)
    }
    #expect(kind.versions(in: cluster) == [2] && cluster.world.problem == nil)
  }

  @Test func oldFilesApplyOnlyWhileTheHostWithTheNewOnesIsAway() throws {
    let cluster = try FileCluster(seed: testSeed(), folders: [service.files(1), service.files(1)])
    try cluster.change(0, to: service.files(2))
    cluster.restart(0) {
      cluster.world.pass(.seconds(90))
      #expect(service.versions(in: cluster) == [1])
    }
    #expect(service.versions(in: cluster) == [2] && cluster.world.problem == nil)
  }
}

extension Dispatcher {
  /// Unlike `IntentLedger.unapplied`, ignores imports that wait for their addresses.
  fileprivate var isUnhindered: Bool {
    declarations.obstacles.isEmpty && !declarations.unapplied.hasFailed
  }
}

extension FileCluster {
  /// Cuts a host's power, and starts the host again after `meanwhile`.
  fileprivate func restart(_ number: Int, meanwhile: () throws -> Void) rethrows {
    world.kill(world.machines[number], isDark: true)
    world.pass(.seconds(1))
    try meanwhile()
    world.start(world.machines[number])
    world.pass(.seconds(10))
    settle()
  }
}
