// SPDX-License-Identifier: Apache-2.0

import APICore
import Components
import Config
import HostAPI
import HostComponents
import IPAMAPI
import IPAMComponents
import Inet
import Replication
import ServiceAPI
import ServiceComponents
import TestSupport
import Testing

@testable import ControlPlane

@Suite struct IntentTests {
  private func web(_ name: String = "web", publish: String? = nil) throws -> Intent.Content {
    var service = BalancedService(name: name)
    service.ports = [try #require(PortMapping(rawValue: "80"))]
    service.publish = [publish].compactMap { $0.flatMap(PortMapping.init) }
    return .service(service)
  }

  @Test func aCommandThatFailsLeavesNoAddress() throws {
    let cluster = try FileCluster(seed: testSeed(), folders: [[:]])
    let wanted: [AddressArgument] = ["net:10.33.0.0/24", "net:192.0.2.0/24"].compactMap {
      AddressArgument($0)
    }
    #expect(throws: ControlPlaneError.self) {
      try cluster.command(.hostAddresses(ExposeHostRequest(addresses: wanted)), on: 0)
    }
    let host: Dispatcher = try cluster.host(0)
    #expect(host.hostAddresses.addresses.isEmpty && host.addresses?.holders == [])
  }

  @Test func aNetworkThatEndsRightAfterARestartLeavesNoAddress() throws {
    let cluster = try FileCluster(seed: testSeed(), folders: [[:]])
    let wanted = ["net:10.33.0.0/24", "net:10.34.0.0/24"].compactMap { AddressArgument($0) }
    let held = try cluster.command(.hostAddresses(ExposeHostRequest(addresses: wanted)), on: 0)
    cluster.settle()
    let machine = cluster.world.machines[0]
    cluster.world.kill(machine, isDark: true)
    cluster.world.start(machine)
    let host = try cluster.host(0)
    try #require(!host.hostAddresses.isRestored && held.count == 2)
    cluster.world.send(.hostAddresses(.networksEnded([held[0].subnet])), to: machine)
    cluster.settle()
    #expect(host.hostAddresses.addresses == [held[1]])
    #expect(host.addresses?.addresses(of: .host) == [held[1]])
  }

  @Test func ofTwoCommandsThatWaitWithOnePortTheSecondIsRefused() throws {
    let cluster = try FileCluster(seed: testSeed(), folders: [[:]])
    let host: Dispatcher = try cluster.host(0)
    _ = host.intents.submit(try web("first", publish: "8000:80"))
    let error = #expect(throws: ControlPlaneError.self) {
      try cluster.command(try web("second", publish: "8000:80"), on: 0)
    }
    #expect(error?.serviceError.code == .portTaken && host.services.map(\.name) == ["first"])
    #expect(host.addresses?.addresses(of: .service("second")) == [])
  }

  @Test func aWithdrawnCommandHasNoEffect() throws {
    let cluster = try FileCluster(seed: testSeed(), folders: [[:]])
    let host: Dispatcher = try cluster.host(0)
    let intent = host.intents.submit(try web())
    #expect(intent.outcome == nil)
    host.intents.withdraw(intent)
    cluster.settle()
    #expect(host.services["web"] == nil && host.addresses?.holders == [])
  }

  @Test func aCommandWithoutTheOtherHostsTimesOutWithTheReason() throws {
    let cluster = try FileCluster(seed: testSeed(), folders: [[:], [:], [:]])
    for machine in cluster.world.machines.dropFirst() { cluster.world.kill(machine, isDark: true) }
    for content in [try web(), .declarable(.network(NetworkRequest(name: "shop", subnet: nil)))] {
      let error = #expect(throws: ControlPlaneError.self) { try cluster.command(content, on: 0) }
      #expect(error?.serviceError.code == .addressPending)
    }
    #expect(try cluster.host(0).allocationReport()?.waiting.isEmpty == true)
  }

  private func forward(
    _ direction: PortForwardRequest.Direction, port: UInt16, to target: String
  ) throws -> Intent.Content {
    let request = PortForwardRequest(
      name: "nas", direction: direction, transport: .tcp, port: port,
      target: try #require(PortForwardDestination(rawValue: target)))
    return .declarable(.forward(request))
  }

  @Test func aCommandDoesNotWaitForOtherLookups() throws {
    let cluster = try FileCluster(seed: testSeed(), folders: [[:]])
    let host: Dispatcher = try cluster.host(0)
    for number in 0..<20 {
      _ = host.intents.submit(try forward(.import, port: 80, to: "nas\(number):80"))
    }
    #expect(host.takeEffects().count { if case .lookUpTarget = $0 { true } else { false } } == 20)
  }

  @Test func bindingChangesOnlyTheTarget() throws {
    let cluster = try FileCluster(seed: testSeed(), folders: [[:]])
    let host: Dispatcher = try cluster.host(0)
    try cluster.command(try forward(.export, port: 81, to: "10.32.0.8:80"), on: 0)
    _ = host.intents.submit(try forward(.export, port: 82, to: "10.32.0.9:80"), exists: true)
    let bound: PortForwardRequest = try #require(host.cluster.portForwards.request(called: "nas"))
    #expect(bound.port == 81 && bound.target.host == "10.32.0.9")
  }

  @Test func eachDeclarationHasAState() throws {
    func service(_ name: String, _ keys: String) -> String {
      "[[service]]\nname = '\(name)'\n\(keys)\n"
    }
    let cluster = try FileCluster(
      seed: testSeed(), folders: [["a.toml": service("a", "port = 1")], [:]])
    let text: String =
      service("a", "port = 2") + service("b", "port = 1") + service("c", "port = 1\nnetwork = 'x'")
      + "[[import]]\nname = 'd'\ntarget = '10.32.0.9'"
    try cluster.deliver(["a.toml": text], to: cluster.world.machines[1])
    cluster.reload(cluster.world.machines[1])
    cluster.world.pass(.seconds(15))
    let ledger: IntentLedger = try cluster.host(1).declarations
    let states: [String] = ledger.states.sorted { $0.key.name < $1.key.name }.map {
      String("\($0.value)".prefix { $0 != "(" })
    }
    #expect(states == ["overruled", "inEffect", "waiting", "withoutEffect"])
    #expect(ledger.unapplied.sentences.count == 3 && ledger.unapplied.hasFailed)
    #expect(ledger.problems.count { $0.code == .declarationNotApplied } == 3)
    #expect(ledger.unappliedByName["c"]?.first?.contains("the network x") == true)
  }
}
