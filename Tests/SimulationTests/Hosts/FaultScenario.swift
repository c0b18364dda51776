// SPDX-License-Identifier: Apache-2.0

import APICore
import Config
import ControlPlaneTestSupport
import IPAM
import IPAMAPI
import IPAMComponents
import Inet
import Mesh
import Policy
import ServiceAPI
import ServiceComponents
import TestSupport

@testable import Components
@testable import ControlPlane
@testable import Replication

/// Injects disk failures, clock jumps, partitions and host losses while policies, services and
/// labels change.
final class FaultScenario {
  typealias Machine = HostWorld.Machine

  /// Small, so that hosts run out of addresses.
  static let addressCount = 30
  private static let apps = ["a", "b", "c"]
  private static let day = 86_400

  let world: HostWorld
  let judge: PolicyChecker
  /// Permanently lost hosts.
  var burnt: [PeerName] = []
  /// The host that stays powered off until `heal`.
  private var away: Machine?
  /// Limits disk loss to one per round, so that the IPAM ring survives.
  private var hasLostDisk = false

  init(seed: UInt64) {
    world = HostWorld(seed: seed)
    judge = PolicyChecker(world)
    let count = 3 + chance(2)
    let names = (0..<count).map { PeerName(bits: 0x0200_0000_0001 + UInt64($0)) }
    let start = [RingBootstrap.consensus(peerCount: count), .seed([names[0]]), .seed(names)][
      chance(3)]
    for number in 0..<count {
      world.add { options in
        var mesh = Configuration.Mesh(nickname: options.hostName)
        mesh.name = names[number]
        mesh.setPeers((0..<count).filter { $0 != number }.map { "\(HostWorld.address($0))" })
        options.mesh = mesh
        options.allocation = IPv4Prefix("10.32.0.0/27").map {
          AllocationOptions(settings: .init(range: $0, start: start))
        }
        options.names = DNSOptions()
      }
    }
    for machine in world.machines {
      world.start(machine)
      world.pass(world.milliseconds(below: 100))
    }
    world.pass(.seconds(1))
    for _ in 0..<5 { addContainer(on: world.machines[chance(count)]) }
    wait("the range is not divided") {
      world.machines.allSatisfy { $0.daemon?.dispatcher.addresses?.hasRing == true }
    }
    for _ in 0..<2 { changePolicy(on: world.machines[chance(count)]) }
    world.pass(.milliseconds(100))
  }

  func chance(_ count: Int) -> Int { world.random.number(below: count) }
  private func anyApp() -> String { Self.apps[chance(Self.apps.count)] }

  /// Containers on hosts whose daemons run.
  var present: [SimulatedContainer] {
    world.containers.filter { one in one.host.map { world.machines[$0].daemon != nil } ?? false }
  }

  /// Runs random steps, probing connectivity after each, then heals all faults.
  func play(steps: Int) {
    for _ in 0..<steps where world.problem == nil {
      world.changeCount += 1
      step(on: world.machines[chance(world.machines.count)])
      judge.spreadRumours()
      tryConnections()
      world.pass(world.milliseconds(below: chance(5) == 0 ? 1500 : 30))
      tryConnections()
    }
    heal()
    (away, hasLostDisk) = (nil, false)
  }

  private func step(on machine: Machine) {
    guard machine.daemon != nil else { return machine === away ? removeGone() : start(machine) }
    let own = present.filter { $0.host == machine.number }.map(\.number)
    let container = own.randomElement(using: &world.random)
    switch chance(24) {
    case 0..<4: changePolicy(on: machine)
    case 4..<6: changeService(on: machine)
    case 6..<8: if present.count < 8 { addContainer(on: machine) }
    case 8: if let container { world.detach(container, suddenly: chance(3) == 0) }
    case 9..<11: if let container { relabel(container, on: machine) }
    case 11..<13:
      for one in world.machines { one.side = chance(2) }
      world.log.record("the sides are \(world.machines.map(\.side))")
      world.cutSides()
    case 13: reconnect()
    case 14..<17:
      set(SimulatedDisk.Condition.allCases[chance(4)], on: machine)
      if chance(2) == 0 { restart(machine) }
    case 17: restart(machine)
    case 18: kill(machine, isDark: chance(3) == 0)
    case 19: restart(machine, losingDisk: true)
    case 20:
      world.clock.skews[machine.number] = chance(4000 * Self.day) - 2000 * Self.day
      world.log.record("the clock of host \(machine.number) jumps")
    case 21..<23: sendAway(machine, forGood: chance(2) == 0)
    default: removeGone()
    }
  }

  private func tryConnections() {
    let present = present
    for machine in world.living { judge.listing(of: machine) }
    for client in present {
      guard let server = present.randomElement(using: &world.random), let host = client.host
      else { continue }
      if server.number != client.number {
        judge.probe(
          from: client.number, to: server.address, at: server.mac,
          port: SimulatedPolicy.port + UInt16(chance(2)))
      }
      let services = world.machines[host].daemon?.dispatcher.cluster.balancer.reports ?? []
      if let address = services.randomElement(using: &world.random)?.service.prefix?.address {
        judge.probe(
          from: client.number, to: address, at: MACAddress(bits: 0x0200_0D00_0000),
          port: PolicyChecker.servicePort)
      }
    }
    world.pass(.milliseconds(12))
  }

  // MARK: User actions

  func addContainer(on machine: Machine) {
    guard machine.daemon?.dispatcher.addresses != nil else { return }
    var container = SimulatedContainer(number: world.containers.count)
    let app = anyApp()
    container.labels = ["app": app]
    world.containers.append(container)
    judge.standings.append(PolicyChecker.Standing(apps: [app], appsOnDisk: [app, ""]))
    world.attach(container.number, to: machine)
  }

  private func relabel(_ container: Int, on machine: Machine) {
    let app = anyApp()
    world.log.record("container \(container) is labelled \(app)")
    judge.spreadRumours()
    request(on: machine) {
      _ = try $0.dispatcher.label(
        LabelRequest(container: SimulatedHost.path(of: container), labels: ["app": app]))
    }
    judge.standings[container].apps = [app]
    judge.standings[container].appsOnDisk.insert(app)
    (judge.standings[container].closed, judge.standings[container].lost) = ([], [])
    world.keep(on: machine) { [judge] in
      judge.standings[container].appsOnDisk = judge.standings[container].apps.union([app])
    }
  }

  private func changePolicy(on machine: Machine) {
    let name = PolicyChecker.policyNames[chance(PolicyChecker.policyNames.count)]
    let isRemoval = judge.listing(of: machine)[name] != nil && chance(3) == 0
    let policy = SimulatedPolicy(
      direction: chance(3) == 0 ? .egress : .ingress, subject: chance(6) == 0 ? nil : anyApp(),
      peer: anyApp())
    change(name, isRemoval: isRemoval, on: machine) { daemon, number in
      judge.policies[number] = policy
      let body =
        isRemoval ? "" : ReplicatedRecord.body(try policy.written(name: name, change: number))
      try daemon.dispatcher.write(.policy, ["default/\(name)": body])
    }
  }

  private func changeService(on machine: Machine) {
    guard let daemon = machine.daemon else { return }
    let name = PolicyChecker.serviceNames[chance(PolicyChecker.serviceNames.count)]
    var service = BalancedService(name: name)
    service.ports = [
      PortMapping(rawValue: "\(PolicyChecker.servicePort):\(SimulatedPolicy.port)/udp")
    ]
    .compactMap(\.self)
    service.replicas = [ReplicaSelector(rawValue: "app=\(anyApp())")].compactMap(\.self)
    guard judge.listing(of: machine)[name] == nil else {
      let isRemoval = chance(2) == 0
      return change(name, isRemoval: isRemoval, on: machine) { daemon, number in
        if isRemoval { return try daemon.dispatcher.write(.service, [name: ""]) }
        service.interval = UInt16(number)
        try daemon.dispatcher.update(service)
      }
    }
    guard daemon.dispatcher.addresses != nil else { return }
    daemon.order(.defaultSubnet, for: "\(Owner.service(name))") { [unowned self] address in
      guard judge.listing(of: machine)[name] == nil, let prefix = IPv4Prefix(address, length: 27)
      else { return }
      change(name, isRemoval: false, on: machine) { daemon, number in
        service.interval = UInt16(number)
        try daemon.dispatcher.create(service, at: prefix)
      }
    }
    world.settle(machine)
  }

  /// Applies a change and records it in the history unless it is rejected.
  private func change(
    _ name: String, isRemoval: Bool, on machine: Machine,
    _ body: (HostWorld.Daemon, _ number: Int) throws -> Void
  ) {
    guard let daemon = machine.daemon else { return }
    do { try body(daemon, judge.history.next) } catch {
      world.log.record("host \(machine.number) refuses a change of \(name): \(error)")
      return world.settle(machine)
    }
    let number = judge.history.add(name, isRemoval: isRemoval, on: machine.number)
    world.log.record("host \(machine.number) \(isRemoval ? "removes" : "sets") \(name): \(number)")
    world.keep(on: machine) { [judge] in judge.history.acknowledge(number, on: machine.number) }
  }

  private func request(on machine: Machine, _ body: (HostWorld.Daemon) throws -> Void) {
    guard let daemon = machine.daemon else { return }
    do { try body(daemon) } catch { world.fail("host \(machine.number) refuses: \(error)") }
  }

  /// Runs `weft rmpeer` on a random host, which rejects it while the peers seem reachable.
  private func removeGone() {
    guard let machine = world.living.randomElement(using: &world.random) else { return }
    remove(burnt + [away?.options.mesh?.name].compactMap(\.self), on: machine)
  }

  func remove(_ names: [PeerName], on machine: Machine) {
    for name in names {
      guard let count = try? machine.daemon?.dispatcher.takeOver("\(name)") else { continue }
      world.log.record("host \(machine.number) takes \(count) addresses over from \(name)")
    }
    world.settle(machine)
  }

  // MARK: Host faults

  func set(_ condition: SimulatedDisk.Condition, on machine: Machine) {
    world.log.record("the disk of host \(machine.number) is \(condition)")
    machine.disk.condition = condition
    if condition != .sound { world.log.excused.insert(machine.number) }
  }

  /// Ends the partition and notifies hosts, as a carrier event would.
  func reconnect() {
    world.log.record("the sides join")
    for machine in world.machines { machine.side = 0 }
    for machine in world.living { world.send(.peers(.reachable), to: machine) }
  }

  private func containers(on machine: Machine) -> [Int] {
    world.containers.filter { $0.host == machine.number }.map(\.number)
  }

  private func kill(_ machine: Machine, isDark: Bool) {
    judge.listing(of: machine)
    judge.spreadRumours()
    let isSaved = machine.daemon?.writer.isDone == true
    if isSaved { judge.history.recordSaved(on: machine.number) }
    for container in containers(on: machine) {
      var standing = judge.standings[container]
      standing.restricted = standing.closed.union(
        judge.restrictions(of: container, on: machine.number))
      if isSaved { standing.appsOnDisk = standing.apps }
      judge.standings[container] = standing
    }
    world.kill(machine, isDark: isDark)
    // Let the last transaction commit or fail.
    world.pass(.milliseconds(5))
  }

  func start(_ machine: Machine) {
    let readsDisk = machine.disk.opens
    judge.history.noteStart(of: machine.number, readsDisk: readsDisk)
    for container in containers(on: machine) {
      var standing = judge.standings[container]
      // The labels are also stored in the kernel.
      standing.apps.formUnion(standing.appsOnDisk)
      standing.closed = readsDisk ? standing.lost : standing.restricted
      standing.hasSeenRestart = true
      judge.standings[container] = standing
    }
    world.start(machine)
  }

  func restart(_ machine: Machine, losingDisk: Bool = false) {
    kill(machine, isDark: false)
    if losingDisk, !hasLostDisk { loseDisk(of: machine) }
    start(machine)
  }

  private func loseDisk(of machine: Machine) {
    world.log.record("host \(machine.number) loses its disk")
    hasLostDisk = true
    machine.disk = SimulatedDisk()
    machine.options.allocation?.settings.start = .observer
    judge.history.recordLoss(on: machine.number)
    for container in containers(on: machine) {
      judge.standings[container].appsOnDisk = judge.standings[container].apps
      judge.standings[container].lost = judge.standings[container].restricted
    }
  }

  /// Powers a host off, possibly for days. With `forGood`, a host with a new name replaces it.
  private func sendAway(_ machine: Machine, forGood: Bool) {
    guard away == nil, let name = machine.options.mesh?.name else { return }
    kill(machine, isDark: false)
    world.kill(machine, isDark: true)
    away = machine
    if forGood, !hasLostDisk {
      burnt.append(name)
      loseDisk(of: machine)
      machine.options.mesh?.name = PeerName(bits: name.bits + 256)
    }
    guard chance(2) == 0 else { return }
    world.log.record("days pass")
    world.suspend(for: .seconds(Self.day * (1 + chance(10))))
  }
}
