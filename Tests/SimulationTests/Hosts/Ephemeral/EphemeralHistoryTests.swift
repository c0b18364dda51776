// SPDX-License-Identifier: Apache-2.0

import APICore
import IPAM
import Inet
import Membership
import Mesh
import Presence
import TestSupport
import Testing

@testable import Components
@testable import ControlPlane

@Suite struct EphemeralHistoryTests {
  /// Not every drawn history gives out an address twice.
  @Test func theChecksSeeAnAddressThatIsUsedTwice() {
    AutoscaledCluster.run("EphemeralHistoryTests", range: "10.32.0.0/28") { cluster in
      let (history, host) = try (DrawnHistory(cluster), cluster.add())
      let first: Int = try cluster.runContainer(on: host)
      cluster.cutOff([host])
      try cluster.waitForEndOfLoans(to: host, at: cluster.permanent[0])
      try cluster.runContainer(on: cluster.permanent[0], at: cluster.address(of: first))
      try history.heal()
      #expect(history.twins.count == 1)
    }
  }

  @Test(arguments: [false, true])
  func aRestoredHostReusesAnAddressThatItHadDonated(isClientCutOff: Bool) {
    AutoscaledCluster.run("EphemeralHistoryTests", permanent: 2) { cluster in
      let (history, client) = try (DrawnHistory(cluster), cluster.add())
      let (donor, world) = (cluster.permanent[0], cluster.world)
      let box: Int = try cluster.runContainer(on: client)
      let backup: AutoscaledCluster.Backup = try cluster.backUp(donor)
      let next = IPv4Address(bits: world.containers[0].address.bits + 1)
      let address: AddressArgument = .address(IPv4Prefix(next, clamping: 24))
      let older: Int = try cluster.runContainer(on: cluster.permanent[1], at: address)
      cluster.cutOff([donor])
      try cluster.restore(donor, from: backup)
      let newer: Int = try cluster.runContainer(on: donor, at: address)
      cluster.cutOff(isClientCutOff ? [donor, client] : [donor])
      world.pass(.seconds(8))
      try history.heal()
      #expect(history.twins == [[older, newer]])
      let (closed, open) = donor.reports(.addressLost) ? (newer, older) : (older, newer)
      for machine in cluster.permanent {
        world.kill(machine, isDark: false)
        try cluster.start(machine)
        world.pass(.seconds(12))
        try cluster.check(donor.reports(.addressLost) == (closed == newer), "the loser is the same")
      }
      world.detach(open)
      try cluster.wait(20, "the other container opens") { cluster.connects(box, closed) }
    }
  }

  @Test(arguments: HostWorldRun.seeds(usually: 2, inSoak: 200))
  func noClientReachesTwoContainersWithOneAddress(run: HostWorldRun) {
    AutoscaledCluster.run(
      "EphemeralHistoryTests", seed: run.seed, range: "10.32.0.0/28",
      permanent: 1 + Int(run.seed % 3)
    ) {
      let history = try DrawnHistory($0)
      try history.play()
      try history.heal()
      print("figure: seed \(run.seed): \(history.figures)")
    }
  }
}

/// Draws faults in a range so small that addresses which were taken back are soon used again.
private final class DrawnHistory {
  typealias Machine = HostWorld.Machine

  private let cluster: AutoscaledCluster
  private let world: HostWorld
  private let backups: [AutoscaledCluster.Backup]
  /// Expires during the history, and a removal closes it. Other hosts have tokens of their own.
  private let sharedToken: Token
  private var sharers: [Machine] = []
  /// By host, the removals that it has learned.
  private var knownRemovals: [Int: Set<PeerName>] = [:]
  private var removed: [Machine] = []
  /// The pairs of containers that have had one address.
  private(set) var twins: Set<[Int]> = []
  private var lastSession: (count: UInt64, at: MeshInstant)

  init(_ cluster: AutoscaledCluster) throws {
    (self.cluster, world) = (cluster, cluster.world)
    lastSession = (0, world.now)
    sharedToken = cluster.invite(
      Ticket.Terms(
        expiry: world.clock.timeOfDay(on: 0) + 40, isReusable: true, term: AutoscaledCluster.term))
    let first: Machine = try cluster.add(sharedToken)
    try cluster.runContainer(on: first)
    backups = try cluster.permanent.map(cluster.backUp)
    sharers = [first]
    let second: Machine = try addHost()
    for _ in 0..<3 { try cluster.runContainer(on: second) }
  }

  var figures: String { "\(twins.count) twins, \(removed.count) removed" }

  private func draw(_ count: Int) -> Int { world.random.number(below: count) }
  private func any(_ machines: [Machine]) -> Machine? {
    machines.randomElement(using: &world.random)
  }
  private func isMember(_ machine: Machine) -> Bool { !removed.contains { $0 === machine } }

  private var members: [Machine] { world.living.filter(isMember) }
  private var ephemeral: [Machine] { members.filter { !cluster.isPermanent($0) } }
  private var lenders: [Machine] { cluster.permanent.filter(isMember) }
  private var running: [SimulatedContainer] { world.containers.filter { $0.host != nil } }

  private func addHost() throws -> Machine {
    guard draw(3) == 0, world.clock.seconds < 35 else { return try cluster.add() }
    sharers.append(try cluster.add(sharedToken))
    return sharers[sharers.count - 1]
  }

  func play() throws {
    for _ in 0..<2 {
      partition()
      for _ in 0..<2 {
        try disturb()
        try work()
        try watch(seconds: 5 + draw(AutoscaledCluster.term))
      }
      try disturb()
      try work()
      try watch(seconds: 1)
    }
  }

  private func partition() {
    switch draw(6) {
    case 0: cluster.cutOff([])
    case 1, 2: cluster.cutOff([any(lenders)].compactMap(\.self))
    case 3: cluster.cutOff([any(ephemeral)].compactMap(\.self))
    default: cluster.cutOff(world.machines.filter { _ in draw(2) == 0 })
    }
  }

  private func disturb() throws {
    guard let lender: Machine = any(lenders) else { return }
    switch draw(10) {
    case 0, 1:
      if let old: Machine = any(ephemeral) {
        if draw(3) == 0 { try cluster.depart(old) } else { world.kill(old, isDark: true) }
      }
      try cluster.startContainer(on: addHost())
    case 2 where ephemeral.count < 3: try cluster.startContainer(on: addHost())
    case 3 where lender.daemon != nil: world.kill(lender, isDark: draw(2) == 0)
    case 4 where canRestore(lender):
      knownRemovals[lender.number] = nil
      try cluster.restore(lender, from: backups[lender.number])
    case 5:
      for one in world.machines { world.clock.skews[one.number] = (draw(7) - 3) * 40_000_000 }
    case 6: try removeOne()
    case 7:
      guard let machine: Machine = any(members) else { return }
      world.kill(machine, isDark: false)
      try cluster.start(machine)
    default: if lender.daemon == nil { try cluster.start(lender) }
    }
  }

  /// A restore must not destroy the last lasting copy of a removal.
  private func canRestore(_ lender: Machine) -> Bool {
    removed.isEmpty || lenders.contains { $0 !== lender && knowsAllRemovals($0) }
  }

  private func knowsAllRemovals(_ host: Machine) -> Bool {
    knownRemovals[host.number, default: []].isSuperset(of: removed.map(\.name))
  }

  private func removeOne() throws {
    let first: Machine = cluster.permanent[0]
    guard knowsAllRemovals(first), let roster: Roster = first.enrolment?.roster else { return }
    let names: [PeerName] = roster.members.map(\.name)
    guard let host = any(world.machines.dropFirst().filter { names.contains($0.name) }) else {
      return
    }
    removed.append(host)
    world.log.excused.formUnion(sharers.map(\.number))
    try cluster.remove(host)
  }

  private func work() throws {
    takeOverRemoved()
    for container in running where draw(6) == 0 { world.detach(container.number) }
    for machine in members {
      for _ in 0..<draw(5) where machine.daemon?.callers.count ?? 0 < 3 {
        try cluster.startContainer(on: machine)
      }
    }
  }

  private func takeOverRemoved() {
    for host in removed where cluster.isPermanent(host) {
      _ = try? cluster.permanent[0].daemon?.dispatcher.takeOver("\(host.name)")
      world.settle(cluster.permanent[0])
    }
  }

  // MARK: Invariants

  /// Probes each second, and without a pause while new sessions bring their first routes.
  private func watch(seconds: Int) throws {
    let end: MeshInstant = world.now.advanced(by: .seconds(seconds))
    var probedAt: MeshInstant = world.now
    while world.now < end, world.problem == nil {
      if lastSession.count != world.sessions.acceptedCount {
        lastSession = (world.sessions.acceptedCount, world.now)
      }
      let age: Duration = lastSession.at.duration(to: world.now)
      if probedAt.duration(to: world.now) >= min(age / 8, .seconds(1)) {
        probedAt = world.now
        try checkAddresses()
        try checkMembers()
      }
      world.pass(.milliseconds(5))
    }
  }

  /// The containers with one address.
  private var pairs: [[Int]] {
    let all: [SimulatedContainer] = running
    var pairs: [[Int]] = []
    for one in all {
      for other in all where other.address == one.address && other.number > one.number {
        pairs.append([one.number, other.number])
      }
    }
    return pairs
  }

  private func checkAddresses() throws {
    let pairs: [[Int]] = pairs
    guard !pairs.isEmpty else { return }
    twins.formUnion(pairs)
    let heard: [Int: Set<Int>] = cluster.audiences(of: Set(pairs.joined()).sorted())
    for pair in pairs {
      let audiences: [Set<Int>] = pair.map { heard[$0]?.union([$0]) ?? [] }
      try cluster.check(
        audiences[0].isDisjoint(with: audiences[1]),
        "nobody hears both of \(pair.map { world.containers[$0] }): \(audiences)")
    }
  }

  private func checkMembers() throws {
    for machine in members {
      let known: Set<PeerName> = knownRemovals[machine.number, default: []]
      knownRemovals[machine.number] = known.union(machine.daemon?.dispatcher.presence.removed ?? [])
      try cluster.check(
        known.isDisjoint(with: machine.enrolment?.roster.members.map(\.name) ?? []),
        "no removed key returns to host \(machine.number)")
      for host in lenders {
        try cluster.check(
          machine.daemon?.dispatcher.presence.isGone(host.name) == false,
          "host \(machine.number) keeps the permanent host \(host.number)")
      }
    }
  }

  // MARK: The end

  /// Ends all faults. Removed hosts keep running, and keep trying to connect.
  func heal() throws {
    cluster.cutOff([])
    for lender in lenders where lender.daemon == nil { try cluster.start(lender) }
    var rounds: Int = 0
    repeat {
      takeOverRemoved()
      try watch(seconds: 5)
      rounds += 1
      if rounds >= 6 { stopRefusedHosts() }
      try cluster.check(rounds < 60, "the cluster heals: \(defect ?? "")")
    } while defect != nil
  }

  /// A retired host cannot return with a ticket that has expired or is closed.
  private func stopRefusedHosts() {
    let names: [PeerName] = cluster.permanent[0].enrolment?.roster.members.map(\.name) ?? []
    for host in sharers where isMember(host) && !names.contains(host.name) {
      world.kill(host, isDark: true)
    }
  }

  private var defect: String? {
    let names = Set<PeerName>(members.map(\.name))
    for machine in members {
      guard machine.daemon?.dispatcher.presence.connected == names.subtracting([machine.name]),
        machine.enrolment.map({ Set($0.roster.members.map(\.name)) }) == names
      else { return "host \(machine.number) has other members than \(members.map(\.number))" }
      guard machine.loans == members[0].loans,
        machine.allocators?.borrowers.isSubset(of: names) == true
      else { return "host \(machine.number) has other loans" }
    }
    let all: [SimulatedContainer] = running.filter { isMember(world.machines[$0.host ?? 0]) }
    let heard: [Int: Set<Int>] = cluster.audiences(of: all.map(\.number))
    let open: [SimulatedContainer] = all.filter { heard[$0.number] != nil }
    for one in all where Set(all.map(\.address)).count > 1 {
      let isRight: Bool =
        heard[one.number]?.union([one.number]).isSuperset(of: open.map(\.number))
        ?? (open.contains { $0.address == one.address }
          && world.machines[one.host ?? 0].reports(.addressLost))
      if !isRight { return "\(one) reaches only \(heard[one.number] ?? [])" }
    }
    return nil
  }
}
