// SPDX-License-Identifier: Apache-2.0

import Config
import ControlPlaneTestSupport
import DNSComponents
import Forwarding
import Inet
import Mesh
import Sealing
import TestSupport

@testable import Components
@testable import ControlPlane
@testable import ForwardingComponents

/// A seeded scenario with continuous traffic, in which containers move and hosts fail and restart.
extension HostWorld {
  /// The maximum number of hosts down at once. Each host has one more initial peer than this.
  private static let deadMax = 2
  /// The time allowed to reach full connectivity.
  private static let timeoutSeconds = 60

  /// Adds and starts hosts, each with the next three as peers. `password` enables encryption and
  /// `isAllocating` IPAM.
  func join(
    _ count: Int, password: String? = nil, isAllocating: Bool = false,
    configure: (inout ControlPlaneOptions) -> Void = { _ in }
  ) {
    for number in 0..<count {
      add { options in
        var mesh = Configuration.Mesh(nickname: options.hostName)
        mesh.name = PeerName(bits: 0x0200_0000_0001 + UInt64(number))
        let others = (1...Self.deadMax + 1).map { (number + $0) % count }
        mesh.setPeers(Set(others).subtracting([number]).sorted().map { "\(Self.address($0))" })
        mesh.password = password.map { Password(Array($0.utf8)) }
        options.mesh = mesh
        if isAllocating { options.allocation = Self.allocation(hosts: count) }
        options.names = DNSOptions()
        configure(&options)
      }
    }
    for machine in machines { after(milliseconds(below: 2000)) { $0.start(machine) } }
    pass(.seconds(2))
  }

  func populate(_ count: Int) {
    for number in 0..<count {
      containers.append(SimulatedContainer(number: number))
      if let machine = living.randomElement(using: &random) { attach(number, to: machine) }
    }
  }

  /// Runs rounds of random changes under traffic, expecting full connectivity after each.
  func play(rounds: Int) {
    rest()
    for _ in 0..<rounds {
      guard problem == nil else { return }
      log.record("a round begins")
      wire.lossPer10000 = random.number(below: 3) * 50
      for _ in 0..<2 + random.number(below: 4) {
        after(milliseconds(below: 8000)) { $0.change() }
      }
      talk(until: 10)
      pass(.seconds(11))
      wire.lossPer10000 = 0
      settleAccounts()
      rest()
    }
  }

  // MARK: Traffic and changes

  /// Generates random traffic between containers.
  private func talk(until seconds: Int) {
    let end = now.advanced(by: .seconds(seconds))
    func next(_ world: HostWorld) {
      guard world.now < end else { return }
      let source = world.random.number(below: world.containers.count)
      for _ in 0...world.random.number(below: 4) {
        let destination = world.random.number(below: world.containers.count)
        guard destination != source, world.containers[source].host != nil else { continue }
        world.send(
          from: source, to: destination, isAnswerWanted: world.random.next() % 2 == 0,
          length: world.random.number(below: 1300))
      }
      world.after(world.milliseconds(below: 40), next)
    }
    next(self)
  }

  private func change() {
    changeCount += 1
    let container = random.number(below: containers.count)
    let dead = machines.filter { $0.daemon == nil }
    switch random.number(below: 10) {
    case 0..<4:
      detach(container, suddenly: random.next() % 4 == 0)
      after(milliseconds(below: 500)) { $0.attachAnywhere(container) }
    case 4: detach(container)
    case 5..<7: for container in containers.indices { attachAnywhere(container) }
    case 7..<9 where dead.count < Self.deadMax:
      if let machine = living.randomElement(using: &random) {
        kill(machine, isDark: random.next() % 2 == 0)
      }
    default: if let machine = dead.randomElement(using: &random) { start(machine) }
    }
  }

  private func attachAnywhere(_ container: Int) {
    guard containers[container].host == nil,
      let machine = living.randomElement(using: &random)
    else { return }
    attach(container, to: machine)
  }

  // MARK: Invariants

  /// Checks that worker drops and underlay losses cover all undelivered frames.
  func settleAccounts() {
    let missingCount = ledger.close().count { $0.arrivalCount == 0 && $0.strayCount == 0 }
    let lossCount = takeLosses()
    if missingCount > lossCount {
      fail("\(missingCount) frames are missing, of which \(lossCount) were counted")
    }
  }

  /// Returns the drops and underlay losses since the last call.
  private func takeLosses() -> UInt64 {
    let drops = living.compactMap(\.daemon).reduce(ledger.pastDrops) {
      $0 + $1.engine.drops.reduce(0, +)
    }
    defer { ledger.settledLosses = drops + wire.lostCount }
    return drops + wire.lostCount - ledger.settledLosses
  }

  /// Waits for full connectivity and consistent DNS records among running hosts.
  func rest() {
    var problem: String?
    for second in 0..<Self.timeoutSeconds {
      guard self.problem == nil else { return }
      problem = findUnreached(isAsking: second > 4)
      if problem == nil { problem = findUnnamed() }
      if problem == nil { return judgePages() }
      pass(.milliseconds(700))
    }
    fail("after \(Self.timeoutSeconds) s \(problem ?? "")")
  }

  /// Describes a container pair without exactly-once delivery, or returns nil.
  ///
  /// With `isAsking` the sender then sends an ARP request, in case a gratuitous ARP was lost.
  private func findUnreached(isAsking: Bool) -> String? {
    let present = containers.filter { container in
      container.host.map { machines[$0].daemon != nil } ?? false
    }.map(\.number)
    for source in present {
      for destination in present where source < destination {
        after(milliseconds(below: 50)) {
          $0.send(from: source, to: destination, isAnswerWanted: true)
        }
      }
    }
    pass(.milliseconds(300))
    let frames = ledger.close()
    _ = takeLosses()
    guard let wrong = frames.first(where: { $0.arrivalCount != 1 }) else { return nil }
    if isAsking { sendQuery(wrong.from, for: wrong.to) }
    return "container \(wrong.from) on host \(containers[wrong.from].host ?? -1) reaches"
      + " container \(wrong.to) on host \(containers[wrong.to].host ?? -1)"
      + " \(wrong.arrivalCount) times"
  }

  /// Describes a missing or stale DNS record, or returns nil.
  private func findUnnamed() -> String? {
    let present = containers.filter { container in
      container.host.map { machines[$0].daemon != nil } ?? false
    }
    for machine in living {
      guard let names = machine.daemon?.dispatcher.names else { continue }
      for container in containers {
        let exists = present.contains { $0.number == container.number }
        let known = names.lookUp("c\(container.number)")
        if known != (exists ? ["\(container.address)"] : []) {
          return "host \(machine.number) has \(known) for container \(container.number)"
        }
      }
    }
    return nil
  }

  /// Checks for leaked snapshot pages.
  private func judgePages() {
    for machine in living {
      let count = pageCount(of: machine)
      if count > 48 { fail("host \(machine.number) uses \(count) pages for its tables") }
    }
  }

  private func pageCount(of machine: Machine) -> Int {
    SimulatedEngine.pageCount - (machine.daemon?.dispatcher.tables.freePageCount ?? 0)
  }

  /// Summary statistics of the run.
  var figures: String {
    let drops = living.compactMap(\.daemon).map(\.engine.drops)
    let reasons = DropReason.allCases.compactMap { reason in
      let count = drops.reduce(0) { $0 + $1[Int(reason.rawValue)] }
      return count == 0 ? nil : "\(count) \(reason.identifier)"
    }
    let starts = machines.reduce(0) { $0 + $1.incarnation }
    let pages = living.map { pageCount(of: $0) }
    return "\(clock.seconds) s, \(starts) starts, \(changeCount) changes, \(ledger.count) frames,"
      + " \(wire.lostCount) lost between hosts, \(ledger.pastDrops) dropped by who is gone,"
      + " \(reasons.joined(separator: ", ")), pages \(pages)"
  }
}
