// SPDX-License-Identifier: Apache-2.0

import APICore
import Components
import IPAM
import IPAMAPI
import IPAMComponents
import Inet
import Mesh
import Policy

@testable import ControlPlane

/// Recovery checks that run after all faults have ended.
extension FaultScenario {
  /// Advances time only until the condition holds, since periodic gossip would mask slow recovery.
  func wait(_ problem: @autoclosure () -> String, seconds: Int = 90, until isSo: () -> Bool) {
    let end = world.now.advanced(by: .seconds(seconds))
    var pause = Duration.milliseconds(10)
    while world.problem == nil, !isSo() {
      guard world.now < end else { return world.fail("for \(seconds) s \(problem())") }
      world.pass(min(pause, world.now.duration(to: end)))
      pause = min(pause * 2, .milliseconds(500))
    }
  }

  private var reports: [AllocationReport] {
    world.machines.compactMap { $0.daemon?.dispatcher.allocationReport() }
  }

  /// Repairs disks and links, starts all hosts, removes lost peers and checks convergence.
  func heal() {
    guard world.problem == nil else { return }
    for machine in world.machines { set(.sound, on: machine) }
    reconnect()
    for machine in world.machines {
      if machine.daemon?.writer.isOpen == false { restart(machine) }
      if machine.daemon == nil { start(machine) }
      world.keep(on: machine) {}
    }
    // Let the remaining broken sessions time out.
    world.pass(.seconds(5))
    reconnect()
    wait("hosts have other policies or services: \(world.machines.map(judge.listing))") {
      Set(world.machines.map(judge.listing)).count == 1
    }
    wait("hosts disagree on addresses: \(reports.map { ($0.unreachableCount, $0.problems) })") {
      for machine in world.machines { remove(burnt, on: machine) }
      // A lost host counts as reachable for a second after its last route disappears, so `weft
      // rmpeer` can be rejected.
      return reports.allSatisfy { report in
        report.phase == .ready && report.unreachableCount == 0 && report.problems.isEmpty
          && !report.shares.contains { burnt.contains($0.owner.name) }
      }
    }
    wait("containers have no address") { !world.containers.contains(where: \.isExpected) }
    expectAddresses()
    for one in present where judge.standings[one.number].hasSeenRestart { world.detach(one.number) }
    for _ in min(present.count, 5)..<5 {
      addContainer(on: world.machines[chance(world.machines.count)])
    }
    wait("containers have no address") { !world.containers.contains(where: \.isExpected) }
    world.pass(.milliseconds(200))
    expectConnections()
    judge.rumours = [:]
    judge.spreadRumours()
  }

  private var freeCount: Int {
    let held = world.machines.flatMap { $0.daemon?.dispatcher.addresses?.holders ?? [] }
    return Self.addressCount - Set(held.flatMap(\.addresses)).count
  }

  /// Expects every free address, including a just-released one, to be allocated within 2 s.
  private func expectAddresses() {
    var given: [(machine: Machine, holder: String)] = []
    var used = Set(present.map(\.address))
    func release(_ one: (machine: Machine, holder: String)) {
      let released = one.machine.daemon?.dispatcher.addresses?.addresses(of: Owner(one.holder))
      one.machine.daemon?.dispatcher.release(nil, of: Owner(one.holder))
      used.subtract(released?.map(\.address) ?? [])
      world.settle(one.machine)
    }
    func sendQuery(_ machine: Machine) {
      guard let daemon = machine.daemon, daemon.dispatcher.addresses != nil
      else { return world.fail("host \(machine.number) gives out no addresses") }
      let holder: String = "h\(given.count)"
      given.append((machine, holder))
      let order = daemon.order(.defaultSubnet, for: holder) { [world] address in
        if !used.insert(address).inserted { world.fail("\(address) is given twice") }
      }
      world.settle(machine)
      wait(
        "host \(machine.number) gets none of \(freeCount) free addresses:"
          + " \(daemon.cancel(order))", seconds: 2
      ) { order.result != nil }
    }
    while world.problem == nil, freeCount > 0 {
      sendQuery(world.machines[chance(world.machines.count)])
    }
    if world.problem == nil, let first = given.first {
      release(first)
      sendQuery(world.machines[(first.machine.number + 1) % world.machines.count])
    }
    given.forEach(release)
  }

  /// Expects all allowed traffic to pass, so that dropping everything fails the test.
  private func expectConnections() {
    var missing: [(client: SimulatedContainer, server: SimulatedContainer)] = []
    let policies = judge.policies(on: 0)
    for client in present {
      for server in present where client.number != server.number {
        let (from, to) = (judge.standings[client.number], judge.standings[server.number])
        if PolicyChecker.admits(
          .egress, from, policies, peers: to.apps, port: SimulatedPolicy.port),
          PolicyChecker.admits(.ingress, to, policies, peers: from.apps, port: SimulatedPolicy.port)
        {
          missing.append((client, server))
        }
      }
    }
    wait("containers do not reach each other: \(missing.map { ($0.number, $1.number) })") {
      let probes = missing.map {
        judge.probe(from: $0.number, to: $1.address, at: $1.mac, port: SimulatedPolicy.port)
      }
      world.pass(.milliseconds(20))
      missing = zip(missing, probes).filter { judge.server(of: $1) == nil }.map(\.0)
      return missing.isEmpty
    }
  }
}
