// SPDX-License-Identifier: Apache-2.0

import APICore
import Config
import DNSAPI
import HostComponents
import Inet
import ServiceAPI
import TestSupport
import Testing

@testable import Components
@testable import ControlPlane
@testable import Replication

@Suite struct DeclaredClusterTests {
  private static let policy: [String: String] = [
    "db.yaml": FileCluster.policy("db", server: 0, client: 1)
  ]

  private func web(_ port: Int) -> [String: String] {
    ["web.toml": "[[service]]\nname = 'web'\nport = \(port)"]
  }

  @Test func aServiceExistsWhileAnyHostDeclaresItAndTheLatestChangeWins() throws {
    let cluster = try FileCluster(seed: testSeed(), folders: [web(80), web(80), [:]])
    let observer: Dispatcher = try cluster.host(2)
    let address: IPv4Prefix = try #require(observer.services["web"]?.prefix)
    try cluster.change(1, to: web(81))
    #expect(observer.services["web"]?.ports.first?.port == 81)
    #expect(observer.intents.problems.map(\.code) == [.serviceConflict])
    try cluster.change(1, to: [:])
    #expect(observer.services["web"]?.ports.first?.port == 80)
    #expect(observer.services["web"]?.prefix == address && observer.intents.problems.isEmpty)
    try cluster.change(0, to: [:])
    #expect(observer.services["web"] == nil && cluster.world.problem == nil)
  }

  @Test func aServiceOutlastsARestartOfItsHostButNotItsLoss() throws {
    let cluster = try FileCluster(seed: testSeed(), folders: [web(80), [:]])
    let observer: Dispatcher = try cluster.host(1)
    let address: IPv4Prefix = try #require(observer.services["web"]?.prefix)
    cluster.world.kill(cluster.world.machines[0], isDark: true)
    cluster.world.pass(.seconds(300))
    #expect(observer.services["web"] != nil)
    cluster.world.pass(.seconds(600))
    #expect(observer.services["web"] == nil)
    cluster.world.start(cluster.world.machines[0])
    cluster.settle()
    #expect(observer.services["web"]?.prefix == address && cluster.world.problem == nil)
  }

  @Test func aPolicyGovernsOnlyItsHostAndEveryHostKnowsThat() throws {
    let cluster = try FileCluster(seed: testSeed(), folders: [Self.policy, [:], [:]])
    cluster.addContainers()
    for host in try (0..<3).map(cluster.host) {
      #expect(try host.admits(from: 1, to: 0) && !host.admits(from: 2, to: 0))
      #expect(host.intents.problems.map(\.code) == [.policyDiffers])
    }
    try cluster.change(1, to: Self.policy)
    try cluster.change(0, to: [:])
    for host in try (0..<3).map(cluster.host) { #expect(try host.admits(from: 2, to: 0)) }
  }

  @Test func aPolicyOfFilesNeedsNoStore() throws {
    let cluster = try FileCluster(seed: testSeed(), folders: [[:], [:], [:]])
    let machine: HostWorld.Machine = cluster.world.machines[0]
    cluster.addContainers()
    machine.disk.condition = .full
    try cluster.change(0, to: Self.policy)
    #expect(try cluster.host(0).declarations.hasRecentChanges)
    cluster.world.kill(machine, isDark: false)
    machine.disk.condition = .sound
    cluster.world.start(machine)
    cluster.settle()
    let host: Dispatcher = try cluster.host(0)
    #expect(try host.admits(from: 1, to: 0) && !host.admits(from: 2, to: 0))
  }

  /// The peers have heard of the import, and the host's store has not.
  @Test(arguments: [true, false])
  func anImportThatWasNeverStoredStillEnds(isDeclaredAtStart: Bool) throws {
    func nas(_ port: String) -> [String: String] {
      ["a.toml": "[[import]]\nname = 'nas'\ntarget = '192.0.2.7\(port)'"]
    }
    let cluster = try FileCluster(seed: testSeed(), folders: [nas(":80"), [:]])
    let machine: HostWorld.Machine = cluster.world.machines[0]
    let earlier: SimulatedDisk = machine.disk
    try cluster.change(0, to: nas(""))
    cluster.world.kill(machine, isDark: false)
    cluster.world.pass(.seconds(1))
    machine.disk = earlier
    if !isDeclaredAtStart { try cluster.deliver([:], to: machine) }
    cluster.world.start(machine)
    cluster.settle()
    try cluster.change(0, to: [:])
    #expect(try cluster.host(0).declarations.drift.isEmpty)
  }

  @Test func equalFilesAreSentByOneHost() throws {
    let cluster = try FileCluster(
      seed: testSeed(), folders: Array(repeating: Self.policy, count: 3))
    let view: ClusterView = try cluster.host(2).cluster.replicator.currentView
    #expect(view.hostEntries.count { $0.hostRecord.files?.content != nil } == 1)
    #expect(view.files.policies.map(\.hosts.count) == [3])
    #expect(try cluster.host(2).intents.problems.isEmpty)
  }

  @Test func whatCommandsMadeIsDriftUntilAFileDeclaresIt() throws {
    let cluster = try FileCluster(seed: testSeed(), folders: [[:]])
    let host: Dispatcher = try cluster.host(0)
    let name = DNSRecordRequest(
      hostname: "nas", addresses: [try #require(IPv4Address("192.0.2.7"))])
    _ = try host.addNames(name)
    try cluster.change(0, to: web(80))
    #expect(host.declarations.drift.map(\.description) == ["name nas at 192.0.2.7"])
    try cluster.change(
      0, to: ["a.toml": "\n[[name]]\nname = 'NAS.weave.local'\naddress = '192.0.2.7'"])
    #expect(host.declarations.drift.isEmpty)
    let error = #expect(throws: ControlPlaneError.self) {
      try host.declarations.checkUndeclared(removing: name)
    }
    #expect(error?.description.contains("a.toml:2") == true)
  }

  @Test func aChosenSubnetAvoidsThoseThatTheFilesGive() throws {
    let chosen: String = (1...20).map { "[[network]]\nname = 'n\($0)'\n" }.joined()
    let folder = ["a.toml": chosen, "b.toml": "[[network]]\nname = 'big'\nsubnet = '10.40.0.0/13'"]
    let cluster = try FileCluster(seed: testSeed(), folders: [folder, folder])
    #expect(try cluster.host(0).outline.count { $0.hasSuffix(#"ok ["host0", "host1"]"#) } == 21)
  }

  @Test func anAddressEndsWithTheFailedDeclarationThatInheritedIt() throws {
    let cluster = try FileCluster(seed: testSeed(), folders: [["a.toml": "[[expose]]"]])
    let machine = cluster.world.machines[0]
    // Without DNS, a declaration with a name fails.
    cluster.world.kill(machine, isDark: false)
    machine.options.names = nil
    cluster.world.start(machine)
    cluster.settle()
    let host = try cluster.host(0)
    let address = try #require(host.hostAddresses.addresses.first)
    let named = "[[expose]]\naddress = '\(address)'\nname = 'gate'"
    try cluster.deliver(["a.toml": named], to: machine)
    cluster.reload(machine)
    #expect(host.hostAddresses.addresses == [address] && host.declarations.obstacles.count == 1)
    try cluster.change(0, to: [:])
    #expect(host.hostAddresses.addresses.isEmpty)
  }

  @Test func namesExportsAndImportsAreAppliedTogether() throws {
    let rounds: [Int] = try [20, 200].map { count in
      let cluster = try FileCluster(seed: testSeed(), folders: [["a.toml": "[[expose]]"]])
      let texts: [String] = (1...count).map {
        "[[name]]\nname = 'n\($0)'\naddress = '192.0.2.7'\n[[export]]\nname = 'e\($0)'\n"
          + "target = 'n1:\($0)'\n[[import]]\nname = 'i\($0)'\ntarget = '192.0.2.8:\($0 + 1000)'\n"
      }
      let (host, machine) = (try cluster.host(0), cluster.world.machines[0])
      try cluster.deliver(["a.toml": "[[expose]]", "b.toml": texts.joined()], to: machine)
      let before: Int = host.roundCount
      cluster.reload(machine)
      #expect(host.declarations.unapplied.sentences.isEmpty)
      return host.roundCount - before
    }
    #expect(rounds[0] == rounds[1])
  }
}
