// SPDX-License-Identifier: Apache-2.0

import Config
import ControlPlaneTestSupport
import Forwarding
import Inet
import Mesh
import Sealing
import TestSupport

@testable import ControlEvents
@testable import ControlPlane
@testable import ControlTypes
@testable import HostControl
@testable import MeshControl

/// What happens in a world, as its seed has it: hosts join a mesh; containers come, move and leave;
/// hosts die and come back; and all the time containers talk.
extension HostWorld {
  /// Hosts that may be dead at the same time; each knows one more than these.
  private static let deadMax = 2
  /// How long it may take until everybody reaches everybody.
  private static let timeoutSeconds = 60

  /// Adds hosts that are to be connected with the three after them, and starts them one by one.
  ///
  /// With a password all that they say to each other is sealed. If they are `isAllocating`,
  /// containers get their addresses from them.
  func join(_ count: Int, password: String? = nil, isAllocating: Bool = false) {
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
      }
    }
    for machine in machines { after(milliseconds(below: 2000)) { $0.start(machine) } }
    pass(.seconds(2))
  }

  /// Puts new containers onto any hosts.
  func populate(_ count: Int) {
    for number in 0..<count {
      containers.append(SimulatedContainer(number: number))
      if let machine = living.randomElement(using: &random) { attach(number, to: machine) }
    }
  }

  /// Plays so many rounds: in each some things happen while containers talk, and then everybody has
  /// to reach everybody.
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

  // MARK: What happens

  /// Containers send frames to each other for so many seconds.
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

  /// Something changes.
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

  // MARK: What has to be true

  /// Frames that no station saw are among those that workers dropped, or that were lost between
  /// hosts.
  func settleAccounts() {
    let missingCount = ledger.close().count { $0.arrivalCount == 0 && $0.strayCount == 0 }
    let lossCount = takeLosses()
    if missingCount > lossCount {
      fail("\(missingCount) frames are missing, of which \(lossCount) were counted")
    }
  }

  /// What was dropped, or lost between hosts, since the last call.
  private func takeLosses() -> UInt64 {
    let drops = living.compactMap(\.daemon).reduce(ledger.pastDrops) {
      $0 + $1.engine.drops.reduce(0, +)
    }
    defer { ledger.settledLosses = drops + wire.lostCount }
    return drops + wire.lostCount - ledger.settledLosses
  }

  /// Waits until each container on a host that runs gets an answer of each other one, once.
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

  /// Two containers of which one does not get the other's frame once; nil if there are none.
  ///
  /// Somebody who has moved may have told it in vain: if it `isAsking`, who gets no answer asks.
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

  /// A host that does not know the name of a container, or still knows one that is gone.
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

  /// However much was published, no more pages are in use than what there is takes.
  private func judgePages() {
    for machine in living {
      let count = pageCount(of: machine)
      if count > 48 { fail("host \(machine.number) uses \(count) pages for its tables") }
    }
  }

  private func pageCount(of machine: Machine) -> Int {
    SimulatedEngine.pageCount - (machine.daemon?.dispatcher.tables.freePageCount ?? 0)
  }

  /// What there was of everything, in words.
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
