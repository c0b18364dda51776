// SPDX-License-Identifier: Apache-2.0

import Config
import ControlPlaneTestSupport
import Inet
import Mesh
import TestSupport
import Testing

@testable import Components
@testable import ControlPlane

/// Containers come, move, join groups and take floating addresses, while daemons restart.
@Suite struct FloodHistoryTests {
  @Test(arguments: HostWorldRun.seeds(usually: 4, inSoak: 200, known: [67]))
  func floodsReachWhoWantsThemAndNobodyWhoIsNotAllowed(run: HostWorldRun) {
    let cluster = LimitedCluster(seed: run.seed)
    do {
      let history = try FloodHistory(cluster, isLimited: run.seed % 3 == 0)
      for _ in 0..<8 { try history.playRound() }
      try history.checkEconomy()
    } catch {
      cluster.world.fail("\(error)")
    }
    cluster.world.expectSound("FloodHistoryTests", run)
  }
}

private final class FloodHistory {
  private struct Resident {
    let number: Int
    let subnet: IPv4Prefix
    var groups: Set<IPv4Address> = []
  }

  private static let groups = (1...3).map { IPv4Address(bits: 0xEF01_0100 + $0) }

  private let cluster: LimitedCluster
  private let world: HostWorld
  private let isLimited: Bool
  private var hosts: [HostWorld.Machine] = []
  private var residents: [Resident] = []
  private var markCount: UInt32 = 0

  /// Without a limited host, there are five hosts, of which some pairs need a relay.
  init(_ cluster: LimitedCluster, isLimited: Bool) throws {
    (self.cluster, world, self.isLimited) = (cluster, cluster.world, isLimited)
    if isLimited {
      try cluster.form()
      hosts = cluster.members
    } else {
      world.firstAddress = HostWorld.address(0)
      world.wire.cuts = Set((0..<chance(3)).map { _ in [1 + chance(4), 1 + chance(4)] })
      let password: String? = chance(2) == 0 ? "a password" : nil
      world.join(5, password: password) { $0.allocation = AllocationOptions($0.config, routes: []) }
      hosts = world.machines
      world.pass(.seconds(20))
    }
    for _ in 0..<8 { try add() }
  }

  private func chance(_ count: Int) -> Int { world.random.number(below: count) }
  private func isIsolated(_ one: Resident) -> Bool {
    world.containers[one.number].isIsolated == true
  }

  private func builder(of one: Resident) -> FrameBuilder {
    cluster.builder(from: one.number, to: one.number)
  }

  /// A container that moves keeps its address.
  private func add(like former: Resident? = nil) throws {
    let subnet = former?.subnet ?? (chance(3) == 0 ? LimitedCluster.closed : LimitedCluster.web)
    let address = former.map { world.containers[$0.number].address }
    let isIsolated = chance(6) != 0
    let number = try cluster.attach("", in: subnet, at: address, on: hosts[chance(hosts.count)]) {
      ($0.name, $0.labels, $0.isIsolated) = ("c\($0.number)", [:], isIsolated)
    }
    residents.append(Resident(number: number, subnet: subnet))
    for group in former?.groups.sorted() ?? [] { toggle(group, at: residents.count - 1) }
  }

  private func toggle(_ group: IPv4Address, at place: Int) {
    residents[place].groups.formSymmetricDifference([group])
    let one = residents[place]
    guard let host = world.containers[one.number].host else { return }
    world.log.record("container \(one.number) has the groups \(one.groups.sorted())")
    world.machines[host].network.groups[one.number] = one.groups
    world.enter(
      builder(of: one).report([group], joins: one.groups.contains(group)), from: one.number)
  }

  private func change() throws {
    let place = chance(residents.count)
    switch chance(8) {
    case 0: try add()
    case 1, 2:
      let former = residents.remove(at: place)
      world.detach(former.number, suddenly: chance(2) == 0)
      try add(like: former)
    case 3:
      let machine = hosts[chance(hosts.count)]
      // A container whose names were not stored yet would stay closed under a policy.
      world.pass(.milliseconds(200))
      world.kill(machine, isDark: false)
      toggle(Self.groups[0], at: place)
      world.pass(world.milliseconds(below: 3000))
      if isLimited { try cluster.start(machine) } else { world.start(machine) }
      world.pass(.seconds(20))
    default: toggle(Self.groups[chance(Self.groups.count)], at: place)
    }
  }

  func playRound() throws {
    for _ in 0...chance(4) { try change() }
    world.pass(.milliseconds(100))
    let sender = residents[chance(residents.count)]
    let partners = residents.filter { $0.number != sender.number && $0.subnet == sender.subnet }
    for group in Self.groups {
      let listeners = partners.filter { $0.groups.contains(group) }
      try check(datagram(to: group, from: sender), from: sender, reaches: listeners)
    }
    var broadcast = builder(of: sender)
    (broadcast.destinationMAC, broadcast.destination) = (.broadcast, IPv4Address(bits: .max))
    try check(
      broadcast.udp(sourcePort: 1, destinationPort: 2, payload: mark()), from: sender,
      reaches: partners)
    for holder in partners {
      let frame = cluster.builder(from: sender.number, to: holder.number).arpRequest() + mark()
      try check(frame, from: sender, reaches: [holder])
    }
    // Any container that is not isolated may hold a floating address.
    var floating = builder(of: sender)
    floating.destination = IPv4Address(bits: sender.subnet.network.bits + 100 + UInt32(chance(100)))
    try check(
      floating.arpRequest() + mark(), from: sender, reaches: partners.filter { !isIsolated($0) })
    guard isLimited else { return }
    try cluster.check(
      cluster.connects(sender.number, cluster.proxy) == (sender.subnet == LimitedCluster.web),
      "only web reaches the limited host, from container \(sender.number)")
  }

  /// Once leaves have taken effect, an isolated container gets only its own groups.
  func checkEconomy() throws {
    world.pass(.seconds(6))
    let sender = residents[0]
    for group in Self.groups {
      let reached = receivers(of: datagram(to: group, from: sender), from: sender)
      for one in residents where isIsolated(one) && !one.groups.contains(group) {
        try cluster.check(!reached.contains(one.number), "\(group) spares container \(one.number)")
      }
    }
  }

  private func mark() -> [UInt8] {
    markCount += 1
    return octets(markCount) + [0, 0, 0, 0]
  }

  private func datagram(to group: IPv4Address, from sender: Resident) -> [UInt8] {
    builder(of: sender).addressing(group: group)
      .udp(sourcePort: 1, destinationPort: 2, payload: mark())
  }

  private func receivers(of frame: [UInt8], from sender: Resident) -> [Int] {
    let start = cluster.deliveries.count
    world.enter(frame, from: sender.number)
    world.pass(.milliseconds(35))
    return cluster.deliveries[start...].filter { $0.frame == frame }.compactMap(\.container)
  }

  private func check(_ frame: [UInt8], from sender: Resident, reaches wanted: [Resident]) throws {
    let reached = receivers(of: frame, from: sender)
    let subject =
      "the flood \(frame.prefix(42)) of container \(sender.number), which has reached \(reached),"
    for one in wanted {
      try cluster.check(
        reached.count { $0 == one.number } == 1, "\(subject) reaches \(one.number) once")
    }
    var barred = residents.filter { isIsolated($0) && $0.subnet != sender.subnet }.map(\.number)
    if isLimited, sender.subnet != LimitedCluster.web { barred.append(cluster.proxy) }
    try cluster.check(Set(barred).isDisjoint(with: reached), "\(subject) spares \(barred)")
  }
}
