// SPDX-License-Identifier: Apache-2.0

import Config
import ControlPlaneTestSupport
import Foundation
import HostComponents
import IPAM
import Inet
import Mesh
import Policy
import Sealing
import ServiceAPI
import TestSupport
import Testing

@testable import Components
@testable import ControlPlane
@testable import Replication

/// Draws the features of a cluster and its changes, and applies them to the hosts and to the model.
///
/// Features that need a kernel, such as published ports, are in `Tests/Clients/combinations`.
final class CombinationScenario {
  private typealias Selector = ReachabilityModel.Selector

  private static let apps = ["web", "web", "db"]

  let world: HostWorld
  private let checker: ReachabilityChecker
  private var model: ReachabilityModel
  private let allocatesMost: Bool
  private let fixedSubnet: IPv4Prefix

  init(seed: UInt64) throws {
    let allocatedSubnet = try #require(IPv4Prefix("10.32.0.0/24"))
    fixedSubnet = try #require(IPv4Prefix("10.32.1.0/24"))
    world = HostWorld(seed: seed, workerCount: 1 + Int(seed % 2))
    checker = try ReachabilityChecker(world)
    model = ReachabilityModel(hasIPv6: Bool.random(using: &world.random))
    allocatesMost = Bool.random(using: &world.random)
    let password = pick([nil, Password(Array("a password for combinations".utf8))])
    for number in 0..<3 {
      world.add { options in
        var mesh = Configuration.Mesh(nickname: options.hostName)
        mesh.name = PeerName(bits: 0x0200_0000_0001 + UInt64(number))
        mesh.setPeers((0..<3).filter { $0 != number }.map { "\(HostWorld.address($0))" })
        mesh.password = password
        options.mesh = mesh
        options.allocation = AllocationOptions(
          settings: .init(range: allocatedSubnet, start: .consensus(peerCount: 3)))
        options.config.isolation.subnets = [allocatedSubnet, fixedSubnet]
        if model.hasIPv6 { options.config.ipam.ipv6 = .prefix(checker.ipv6Prefix) }
        options.names = DNSOptions()
      }
    }
  }

  func play() throws {
    world.machines.forEach(world.start)
    world.pass(.seconds(2))
    for _ in 0..<5 { try addContainer() }
    try addService()
    checker.check(model)
    let steps: [() throws -> Void] = [
      changePolicy, changePolicy, changePolicy, changePolicy, addService, relabel,
      replaceContainer, replaceContainer, restart, outage,
    ]
    for step in steps.shuffled(using: &world.random) where world.problem == nil {
      world.changeCount += 1
      try step()
      checker.check(model)
    }
  }

  private func pick<Element>(_ choices: [Element]) -> Element {
    choices[world.random.number(below: choices.count)]
  }

  /// Performs an API request, and leaves time to store its result.
  private func request(on machine: HostWorld.Machine, _ body: (Dispatcher) throws -> Void) throws {
    try machine.daemon.map { try body($0.dispatcher) }
    world.keep(on: machine) {}
    world.pass(.milliseconds(100))
  }

  // MARK: Containers

  /// A fixed address is the lowest free one, so that addresses move between containers and hosts.
  private func addContainer() throws {
    let (number, machine, app) = (world.containers.count, pick(world.living), pick(Self.apps))
    let isIsolated = pick([true, true, false])
    world.containers.append(SimulatedContainer(number: number))
    world.containers[number].labels = ["app": app]
    world.containers[number].isIsolated = isIsolated
    if pick([true, true, true, false]) == allocatesMost {
      world.attach(number, to: machine)
      for _ in 0..<200 where world.containers[number].isExpected { world.pass(.milliseconds(100)) }
    } else if let daemon = machine.daemon {
      var bits = fixedSubnet.address.bits + 1
      while model.containers.contains(where: { $0.address.bits == bits }) { bits += 1 }
      let address = IPv4Address(bits: bits)
      world.containers[number].address = address
      machine.network.containers.insert(number)
      let prefix = try #require(IPv4Prefix(address, length: 24))
      world.attach(number, with: prefix, to: machine, of: daemon)
    }
    model.containers.append(
      .init(
        number: number, host: machine.number, address: world.containers[number].address,
        isIsolated: isIsolated, app: app, allow: anyLabel(), egress: anyLabel()))
    try declare(model.containers[model.containers.count - 1], on: machine)
  }

  private func anyLabel() -> [ReachabilityModel.LabelEntry]? {
    guard pick([true, false, false, false]) else { return nil }
    return (0..<pick([0, 2, 3])).map { _ in
      .init(name: pick([nil, 0, 1, 2, 3, 4, 5]), port: pick([nil, pick(ReachabilityModel.ports)]))
    }
  }

  /// Does what the watchers of Docker and podman do.
  private func declare(
    _ container: ReachabilityModel.Container, on machine: HostWorld.Machine
  ) throws {
    let labels = ["weft.allow": container.allow, "weft.egress": container.egress].compactMapValues {
      $0?.map { ($0.name.map { "c\($0)" } ?? "*") + ($0.port.map { ":\($0)/udp" } ?? "") }
    }.mapValues { $0.isEmpty ? "none" : $0.joined(separator: ",") }
    guard !labels.isEmpty else { return }
    let declaration = ContainerDeclaration(name: "c\(container.number)", labels: labels, image: [:])
    world.pass(.milliseconds(100))
    try request(on: machine) {
      let ports = $0.containers.ports(inNamespaces: [SimulatedHost.path(of: container.number)])
      try #require(!ports.isEmpty)
      $0.send(.replicator(.declared(ports, declaration)))
    }
  }

  private func replaceContainer() throws {
    let container = model.containers.remove(at: pick(Array(model.containers.indices)))
    world.detach(container.number, suddenly: pick([true, false]))
    try addContainer()
  }

  private func relabel() throws {
    let index = pick(Array(model.containers.indices))
    let container = model.containers[index]
    let app = pick(Self.apps.filter { $0 != container.app })
    model.containers[index].app = app
    try request(on: world.machines[container.host]) {
      _ = try $0.label(
        LabelRequest(container: SimulatedHost.path(of: container.number), labels: ["app": app]))
    }
  }

  // MARK: Hosts

  private func restart() {
    let machine = pick(world.living)
    // Records from other hosts are stored with a delay.
    world.pass(.seconds(2))
    world.kill(machine, isDark: false)
    world.pass(.milliseconds(pick([5, 500, 5000])))
    world.start(machine)
    checker.check(model, afterRestart: true)
  }

  /// Powers a host off with its containers, restarts another host, and brings the first one back.
  private func outage() throws {
    let machine = world.machines[pick(model.containers).host]
    let count = model.containers.count
    model.containers.removeAll { $0.host == machine.number }
    world.kill(machine, isDark: true)
    checker.check(model)
    // The probes can miss the dead replicas by chance, before heartbeats have timed out.
    for _ in 0..<90 where world.living.contains(where: seesAllHostsServing) {
      world.pass(.seconds(1))
    }
    restart()
    world.start(machine)
    while model.containers.count < count { try addContainer() }
  }

  private func seesAllHostsServing(_ machine: HostWorld.Machine) -> Bool {
    let hosts = machine.daemon?.dispatcher.cluster.replicator.currentView.hostEntries ?? []
    return hosts.count { $0.availability == .serving } == world.machines.count
  }

  // MARK: Policies and services

  private func anySelector() -> Selector {
    pick([.all, .app(pick(Self.apps)), .name(pick(model.containers).number)])
  }

  private func anyPeer() -> Selector {
    pick([anySelector(), anySelector(), .neighbours(of: pick(model.containers).address), .anyIPv6])
  }

  private func changePolicy() throws {
    let name = pick(["p1", "p2", "p3"])
    var body = ""
    if model.policies.removeValue(forKey: name) == nil || pick([true, false]) {
      let policy = ReachabilityModel.Policy(
        isIngress: pick([true, false]), subject: anySelector(),
        peers: (0..<pick([0, 1, 2])).map { _ in anyPeer() },
        port: pick([nil, pick(ReachabilityModel.ports)]))
      model.policies[name] = policy
      body = ReplicatedRecord.body(try Self.networkPolicy(policy, name: name))
    }
    try request(on: pick(world.living)) { try $0.write(.policy, ["default/\(name)": body]) }
  }

  private func addService() throws {
    let (replica, number) = (pick(model.containers), UInt32(model.services.count))
    let address = IPv4Address(bits: (replica.address.bits | 0xFF) - 1 - number)
    let ports = "\(ReachabilityModel.servicePort):\(ReachabilityModel.replicaPort)/udp"
    var service = BalancedService(name: "s\(number)")
    service.ports = [try #require(PortMapping(rawValue: ports))]
    service.replicas = [try #require(ReplicaSelector(rawValue: "app=\(replica.app)"))]
    service.balance = pick(BalancedService.Algorithm.allCases)
    model.services.append(.init(address: address, app: replica.app))
    let prefix = try #require(IPv4Prefix(address, length: 24))
    try request(on: pick(world.living)) { try $0.create(service, at: prefix) }
  }

  private static func networkPolicy(
    _ policy: ReachabilityModel.Policy, name: String
  ) throws -> NetworkPolicy {
    let (direction, end) = policy.isIngress ? ("ingress", "from") : ("egress", "to")
    let peers = policy.peers.map { "{\(json($0))}" }.joined(separator: ",")
    let port = policy.port.map { #"{"protocol": "UDP", "port": \#($0)}"# } ?? ""
    let text = """
      {"metadata": {"name": "\(name)"}, "spec": {\(json(policy.subject)),
       "policyTypes": ["\(direction.capitalized)"],
       "\(direction)": [{"\(end)": [\(peers)], "ports": [\(port)]}]}}
      """
    return try JSONDecoder().decode(NetworkPolicy.self, from: Data(text.utf8))
  }

  private static func json(_ selector: Selector) -> String {
    switch selector {
    case .all: return #""podSelector": {}"#
    case .app(let app): return #""podSelector": {"matchLabels": {"app": "\#(app)"}}"#
    case .name(let number): return #""podSelector": {"matchNames": ["c\#(number)"]}"#
    case .anyIPv6: return #""ipBlock": {"cidr": "::/0"}"#
    case .neighbours(let address):
      let network = IPv4Address(bits: address.bits & ~0xFF)
      return #""ipBlock": {"cidr": "\#(network)/24", "except": ["\#(address)/32"]}"#
    }
  }
}
