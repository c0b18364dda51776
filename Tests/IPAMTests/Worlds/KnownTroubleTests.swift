// SPDX-License-Identifier: Apache-2.0

import Inet
import Presence
import TestSupport
import Testing

@testable import IPAM

/// Regression tests for IPAM failures reported against Weave Net.
@Suite struct KnownTroubleTests {
  private func world(
    _ count: Int, range: String = "10.32.0.0/24", takesOverAfter: Duration? = nil
  ) throws -> World {
    var world = World(
      .init(
        range: .of(range), start: .seed((0..<count).map(World.name)),
        takesOverAfter: takesOverAfter),
      hosts: count, seed: testSeed())
    for host in 0..<count { try world.start(host) }
    try world.run(for: .seconds(10))
    return world
  }

  private func conflicts(_ world: World) -> [String] {
    world.running.flatMap { world.hosts[$0].allocator?.report(at: world.now).conflicts ?? [] }
  }

  /// Weave #1593: after a rolling reset, no live host owned any of the range.
  @Test func aRollingResetStrandsNoAddress() throws {
    var world = try world(2)
    for host in 0..<2 {
      let now = world.now
      let heir = try #require(world.running.first { $0 != host })
      var chosen: PeerName?
      try world.act(host) { chosen = $0.leave(at: now) }
      #expect(chosen == world.hosts[heir].name)
      try world.run(for: .seconds(6))
      #expect(world.hosts[host].allocator?.isHandedOver == true)
      try world.lose(host)
      world.addHost()
      try world.start(world.hosts.count - 1)
      try world.run(for: .seconds(1))
    }
    try world.allocate(2, "c1")
    try world.allocate(3, "c2")
    try world.run(for: .seconds(1))
    #expect(world.users.count == 2)
  }

  /// Weave #1946: a free count larger than its range closed connections and crashed the process.
  @Test func tooMuchFreeSpaceIsCutToWhatIsThere() throws {
    var world = try world(2)
    var state = IPAMGossipState()
    state.ring = world.hosts[0].allocator?.ring
    state.ring?.entries[0].free = .max
    state.ring?.entries[0].version += 1
    let payload = state.gob(from: world.hosts[0].name)
    let (source, now) = (world.hosts[0].name, world.now)
    try world.act(1) { try $0.handle(payload, .gossip, from: source, at: now) }
    #expect(world.hosts[1].allocator?.ring.entries[0].free == 128)
  }

  /// Weave #2797: host churn left the whole range owned by departed hosts.
  @Test func hostsThatAreGoneAreNamedAndTakenOver() throws {
    var world = try world(4, takesOverAfter: .seconds(600))
    try world.lose(3)
    try world.run(for: .seconds(60))
    let report = try #require(world.hosts[0].allocator?.report(at: world.now))
    let gone = try #require(report.shares.first { !$0.isReachable })
    #expect(gone.nickname == "host3" && gone.count == 64)
    #expect(try #require(gone.goneFor) >= .seconds(59))
    try world.run(for: .seconds(700))
    for host in world.running {
      let shares = world.hosts[host].allocator?.report(at: world.now).shares ?? []
      #expect(shares.allSatisfy(\.isReachable) && shares.map(\.count).reduce(0, +) == 256)
    }
    #expect(conflicts(world) == [])
  }

  @Test(arguments: [true, false])
  func aTakeoverDoesNotWaitForARemovedHost(isRemovedFirst: Bool) throws {
    var world = try world(3)
    let (lost, removed, now) = (world.hosts[1].name, world.hosts[2].name, world.now)
    for host in 1...2 { try world.lose(host) }
    if isRemovedFirst { try world.act(0) { $0.apply(.removed([removed])) } }
    try world.act(0) { try $0.takeOver(lost, at: now) }
    #expect(world.hosts[0].allocator?.takeovers[lost]?.awaits.isEmpty == isRemovedFirst)
    try world.act(0) { $0.apply(.removed([removed])) }
    #expect(world.hosts[0].allocator?.takeovers[lost]?.ranges == [])
  }

  @Test func aTakeoverDoesNotWaitForARemovedHostThatReappears() throws {
    var world = try world(3)
    let (removed, late, now) = (world.hosts[1].name, world.hosts[2].name, world.now)
    for host in 1...2 { try world.lose(host) }
    try world.act(0) {
      $0.apply(.removed([removed]))
      try $0.takeOver(removed, at: now)
      $0.apply(.found([removed]))
      $0.apply(.forgotten([removed]), at: now)
    }
    #expect(world.hosts[0].allocator?.takeovers[removed]?.awaits == [late])
  }

  @Test func aMinorityTakesNothingOverAndStopsGivingOut() throws {
    var world = try world(3, takesOverAfter: .seconds(600))
    world.islands = [0, 0, 1]
    try world.connect()
    try world.run(for: .seconds(1000))
    let ofMinority = try #require(world.hosts[2].allocator)
    #expect(ofMinority.report(at: world.now).shares.count == 3)
    try world.allocate(2, "late")
    #expect(world.hosts[2].allocator?.report(at: world.now).waiting.first?.reason == .majority)
    #expect(world.hosts[0].allocator?.report(at: world.now).shares.count == 2)
    world.islands = [0, 0, 0]
    try world.connect()
    try world.run(for: .seconds(30))
    #expect(world.users.count == 1 && conflicts(world) == [])
  }

  /// Weave #3310: two hosts took over the same peer, then kept closing each other's connections.
  @Test func hostsThatTakeOverTheSameOneAgree() throws {
    var world = try world(4)
    let (lost, now) = (world.hosts[0].name, world.now)
    try world.lose(0)
    for host in 1..<4 { try world.act(host) { try $0.takeOver(lost, at: now) } }
    for host in 1..<4 { try world.allocate(host, "c\(host)") }
    try world.run(for: .seconds(20))
    #expect(conflicts(world) == [] && world.users.count == 3)
    let rings = world.running.compactMap { world.hosts[$0].allocator?.ring.entries.map(\.peer) }
    #expect(Set(rings).count == 1 && rings.first?.contains(lost) == false)
  }

  @Test(arguments: testSeeds(20))
  func simultaneousTakeoversFinishWithoutRetries(seed: UInt64) throws {
    var world = try world(7)
    // Messages arrive in order, as in a session.
    (world.random, world.delayMax) = (SeededGenerator(seed: seed), 1)
    let (lost, now) = (world.hosts[0].name, world.now)
    try world.lose(0)
    for host in world.running.shuffled(using: &world.random) {
      try world.act(host) { try $0.takeOver(lost, at: now) }
    }
    try world.run(for: AddressAllocator.retryInterval / 2)
    for host in world.running {
      #expect(world.hosts[host].allocator?.takeovers[lost]?.awaits == [])
    }
  }

  @Test func aHostThatWasTakenOverByMistakeKeepsWhatIsInUse() throws {
    var world = try world(3)
    for number in 0..<5 { try world.allocate(2, "c\(number)") }
    world.islands = [0, 0, 1]
    try world.connect()
    let (removed, now) = (world.hosts[2].name, world.now)
    try world.act(0) { try $0.takeOver(removed, at: now) }
    try world.run(for: .seconds(60))
    world.islands = [0, 0, 0]
    try world.connect()
    try world.run(for: .seconds(60))
    #expect(conflicts(world) == [])
    let held = world.hosts[2].allocator?.held.map(\.prefix.address.bits) ?? []
    for host in world.running {
      #expect(held.allSatisfy { world.hosts[host].allocator?.ring.owner(of: $0) == removed })
    }
    for number in 0..<240 { try world.allocate(0, "d\(number)") }
    try world.run(for: .seconds(60))
    #expect(world.users.count == 245)
  }

  /// A store restored from a backup still lists ranges that the host has since donated.
  @Test func aHostWithAnOldStoreListensBeforeItGives() throws {
    var world = try world(2, range: "10.32.0.0/28")
    let old = world.hosts[0].disk
    for number in 0..<10 { try world.allocate(1, "b\(number)") }
    try world.run(for: .seconds(10))
    #expect(world.users.count == 10)
    try world.crash(0)
    world.hosts[0].disk = old
    try world.start(0)
    for number in 0..<4 { try world.allocate(0, "a\(number)") }
    #expect(world.users.count == 10)
    try world.run(for: .seconds(30))
    #expect(world.users.count == 14 && conflicts(world) == [])
  }

  /// Weave #3427: merging independently seeded clusters exhausted memory.
  @Test func clustersThatMeetBecomeOne() throws {
    var world = World(
      .init(range: .of("10.32.0.0/24"), start: .consensus(peerCount: 1)), hosts: 3, seed: testSeed()
    )
    world.islands = [0, 0, 1]
    try world.start(0)
    try world.act(0) { $0.establish(at: .zero) }
    for host in 1..<3 { try world.start(host) }
    try world.run(for: .seconds(5))
    for number in 0..<3 { try world.allocate(1, "b\(number)") }
    try world.run(for: .seconds(5))
    try world.claim(2, "x", .of("10.32.0.77/24"))
    world.islands = [0, 0, 0]
    try world.connect()
    try world.run(for: .seconds(60))
    #expect(conflicts(world) == [])
    let seeds = world.running.compactMap { world.hosts[$0].allocator?.ring.seeds }
    #expect(Set(seeds).count == 1)
    #expect(world.hosts[0].allocator?.ring.owner(of: 0x0A20_004D) == world.hosts[2].name)
  }

  /// Weave #3659: repeatedly rejecting a host with a different range exhausted memory.
  @Test func anotherRangeIsReportedAndCostsNothing() throws {
    var world = try world(2)
    var state = IPAMGossipState()
    let stranger = PeerName(bits: 99)
    state.ring = AddressRing(
      allocationRange: AddressRange(.of("10.32.0.0/16")), dividedAmong: [stranger])
    let (payload, now) = (state.gob(from: stranger), world.now)
    for _ in 0..<1000 {
      try world.act(0) { try $0.handle(payload, .gossip, from: stranger, at: now) }
    }
    let allocator = try #require(world.hosts[0].allocator)
    #expect(allocator.incompatiblePeers.count == 1 && allocator.ownershipConflicts.isEmpty)
    #expect(conflicts(world).count == 1 && conflicts(world).joined().contains("set the same range"))
    try world.allocate(0, "c1")
    #expect(world.users.count == 1, "the larger cluster goes on")
  }
}
