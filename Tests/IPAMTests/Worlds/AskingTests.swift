// SPDX-License-Identifier: Apache-2.0

import Inet
import TestSupport
import Testing

@testable import IPAM

/// Address space requests and donations between hosts.
@Suite struct AskingTests {
  private func twoHosts() throws -> World {
    var world = World(
      .init(range: .of("10.32.0.0/26"), start: .seed((0..<2).map(World.name))), hosts: 2,
      seed: testSeed())
    for host in 0..<2 { try world.start(host) }
    try world.run(for: .seconds(10))
    return world
  }

  /// Each donation arrives twice (unicast and broadcast) and may be exhausted before the second
  /// copy.
  @Test(arguments: [GossipDeliveryMode.broadcast, .unicast])
  func whoeverGaveSpaceIsAskedForMoreAtOnce(first: GossipDeliveryMode) throws {
    var world = try twoHosts()
    for number in 0..<62 { try world.allocate(0, "c\(number)") }
    for _ in 0..<1000 {
      guard !world.packets.isEmpty else { break }
      try world.deliver(world.packets.firstIndex { $0.way == first } ?? 0)
    }
    #expect(world.users.count == 62 && world.callers.isEmpty)
  }

  /// Returns three hosts, 20 s before the next gossip round. `owners` share the range.
  private func threeHosts(owners: [Int]) throws -> World {
    var world = World(
      .init(range: .of("10.32.0.0/26"), start: .seed(owners.map(World.name))), hosts: 3,
      seed: testSeed())
    for host in 0..<3 { try world.start(host) }
    try world.run(for: .seconds(10))
    return world
  }

  @Test(arguments: [0, 1000])
  func whatWasTakenOverIsGivenToAThirdHostAtOnce(millisecondsLater: Int) throws {
    var world = try threeHosts(owners: [0])
    try world.lose(0)
    let now = world.now
    try world.act(1) { try $0.takeOver(World.name(0), at: now) }
    try world.run(for: .milliseconds(millisecondsLater))
    try world.allocate(2, "c")
    try world.run(for: .seconds(2))
    #expect(world.users.count == 1)
  }

  @Test func aThirdHostLearnsOfARemovalFromTheRing() throws {
    var world = try threeHosts(owners: [0])
    try world.lose(0)
    #expect(world.hosts[2].allocator?.hasDeparted(World.name(0)) == false)
    let now = world.now
    try world.act(1) { try $0.takeOver(World.name(0), at: now) }
    try world.run(for: .seconds(2))
    #expect(world.hosts[2].allocator?.hasDeparted(World.name(0)) == true)
  }

  @Test func aRestartedHostGivesSpaceBeforeANeighbourHasSentItsRing() throws {
    var world = try threeHosts(owners: [0])
    try world.crash(0)
    try world.start(0)
    world.packets = []
    try world.allocate(1, "c")
    try world.run(for: .seconds(2))
    #expect(world.users.count == 1)
  }

  @Test func whatAFullHostTakesBackIsGivenToAnotherAtOnce() throws {
    var world = try threeHosts(owners: [0])
    for number in 0..<62 { try world.allocate(0, "c\(number)") }
    try world.allocate(1, "late")
    try world.run(for: .seconds(1))
    try world.release(try #require(world.users.keys.min()))
    try world.run(for: .seconds(2))
    #expect(world.users.count == 62 && world.callers.isEmpty)
  }

  /// Returns a cluster in which the donation of the last free address is in flight to host 1, which
  /// has cancelled its request. Host 2 has already seen the donation.
  private func giftOnItsWay() throws -> World {
    var world = try threeHosts(owners: [0])
    world.hasRelays = false
    for number in 0..<61 { try world.allocate(0, "c\(number)") }
    let request = try world.allocate(1, "gone")
    try world.deliver(try #require(world.packets.firstIndex { $0.to == 0 }))
    world.callers[request] = nil
    try world.act(1) { $0.cancel(request: request) }
    while let index = world.packets.firstIndex(where: { $0.to == 2 }) { try world.deliver(index) }
    return world
  }

  @Test func aHostThatRefusedBeforeItHeardOfAGiftIsAskedAgainAtOnce() throws {
    var world = try giftOnItsWay()
    let gift = world.packets
    world.packets = []
    try world.allocate(2, "late")
    for _ in 0..<100 where !world.packets.isEmpty { try world.deliver(0) }
    world.packets += gift
    try world.run(for: .seconds(2))
    #expect(world.users.count == 62 && world.callers.isEmpty)
  }

  @Test func aHostThatNeverHearsOfAGiftIsNotAskedWithoutEnd() throws {
    var world = try giftOnItsWay()
    try world.allocate(2, "late")
    for _ in 0..<100 {
      world.packets.removeAll {
        $0.to == 1 && ($0.way != .unicast || $0.payload.first == IPAMUnicastKind.state.rawValue)
      }
      if !world.packets.isEmpty { try world.deliver(0) }
    }
    #expect(world.packets.isEmpty && world.callers.count == 1)
  }

  @Test func aHostThatDoesNotAnswerIsAskedLast() throws {
    var world = try threeHosts(owners: [0, 1])
    // The other hosts still consider host 0 reachable.
    world.hosts[0].allocator = nil
    for number in 0..<20 {
      try world.allocate(2, "c\(number)")
      while !world.callers.isEmpty, world.now < .seconds(25) {
        try world.run(for: .milliseconds(10))
      }
    }
    #expect(world.users.count == 20 && world.now < .seconds(18))
  }

  @Test func aHostThatOwnedAllListensBeforeItGivesOutAgain() throws {
    var world = try threeHosts(owners: [0])
    try world.crash(0)
    let now = world.now
    try world.act(1) { try $0.takeOver(World.name(0), at: now) }
    try world.allocate(1, "a")
    try world.run(for: .seconds(2))
    try world.start(0)
    try world.allocate(0, "b")
    try world.run(for: .seconds(5))
    #expect(world.users.count == 2)
  }

  @Test func theAddressOfAServiceEndsUpWithOneHostAfterATakeoverByMistake() throws {
    var world = try threeHosts(owners: [0, 1])
    let (address, holder) = (IPv4Prefix.of("10.32.0.5/26"), Owner.service("web"))
    try world.claim(0, holder, address)
    try world.crash(0)
    let now = world.now
    try world.act(1) { try $0.takeOver(World.name(0), at: now) }
    try world.run(for: .seconds(2))
    world.users = [:]
    try world.claim(1, holder, address)
    // Prevents host 0 from releasing the address at startup.
    world.users[address.address.bits] = Caller(host: 0, holder: holder)
    try world.start(0)
    try world.run(for: .seconds(60))
    let allocators = world.hosts.compactMap(\.allocator)
    #expect(allocators.flatMap(\.held).count == 1)
    #expect(allocators.flatMap { $0.report(at: world.now).conflicts } == [])
  }

  @Test(arguments: [0, 1])
  func anAddressThatTwoHostsUseIsTheOthersOnceOneReleasesIt(releasing: Int) throws {
    var world = try threeHosts(owners: [0, 1])
    let address = IPv4Prefix.of("10.32.0.5/26")
    try world.claim(0, "c", address)
    try world.crash(0)
    let now = world.now
    try world.act(1) { try $0.takeOver(World.name(0), at: now) }
    try world.run(for: .seconds(2))
    world.users = [:]
    try world.claim(1, "c", address)
    world.users[address.address.bits] = Caller(host: 0, holder: "c")
    try world.start(0)
    try world.run(for: .seconds(20))
    #expect(world.hosts[releasing].allocator?.duplicates.count == 1)
    try world.act(releasing) { $0.release(address.address, of: "c", at: now) }
    try world.run(for: .seconds(2))
    for allocator in world.hosts.compactMap(\.allocator) {
      #expect(allocator.report(at: world.now).conflicts == [])
      #expect(allocator.ring.owner(of: address.address.bits) == World.name(1 - releasing))
    }
  }

  /// Otherwise the donated range would stay with a host that may never return.
  @Test func aGiftThatComesAfterLeavingIsHandedOn() throws {
    var world = try twoHosts()
    for number in 0..<32 { try world.allocate(0, "c\(number)") }
    let (request, now) = (try #require(world.callers.keys.first), world.now)
    world.callers[request] = nil
    try world.act(0) { $0.cancel(request: request) }
    for address in world.users.keys.sorted() { try world.release(address) }
    try world.act(0) { $0.leave(at: now) }
    try world.run(for: .seconds(10))
    #expect(world.hosts[0].allocator?.isHandedOver == true)
    #expect(world.hosts[1].allocator?.ring.owners == [World.name(1)])
  }

  /// Host 0 has lost its store and leaves while host 2 cannot confirm its ranges.
  private func leavingWithUnconfirmedRanges() throws -> World {
    var world = try threeHosts(owners: [0, 1, 2])
    world.islands = [0, 0, 1]
    try world.crash(0)
    (world.hosts[0].disk, world.hosts[0].isLate) = (.init(), true)
    try world.start(0)
    try world.run(for: .seconds(5))
    let now = world.now
    try world.act(0) { $0.leave(at: now) }
    try world.run(for: .seconds(5))
    try #require(world.hosts[0].allocator?.isHandedOver == false)
    return world
  }

  @Test func rangesThatAreConfirmedAfterLeavingAreHandedOver() throws {
    var world = try leavingWithUnconfirmedRanges()
    world.islands = [0, 0, 0]
    try world.connect()
    try world.run(for: .seconds(40))
    #expect(world.hosts[0].allocator?.isHandedOver == true)
    #expect(world.hosts[1].allocator?.ring.owners == [World.name(1), World.name(2)])
  }

  @Test func unconfirmedRangesStayUnusedAfterAnInterruptedReset() throws {
    var world = try leavingWithUnconfirmedRanges()
    let unconfirmed = try #require(world.hosts[1].allocator?.ring.ranges(of: World.name(0)))
    try world.crash(0)
    try world.start(0)
    try world.allocate(0, "c")
    try world.run(for: .seconds(40))
    #expect(!unconfirmed.isEmpty && !world.users.keys.contains { unconfirmed.contains($0) })
  }

  /// The donation would be erased with the host's store, and the addresses allocated twice.
  @Test func aHostThatHasLeftGivesNoSpaceAway() throws {
    var world = try twoHosts()
    world.islands = [0, 1]
    try world.connect()
    let now = world.now
    var heir: PeerName?
    try world.act(0) { heir = $0.leave(at: now) }
    #expect(heir == nil)
    world.islands = [0, 0]
    try world.connect()
    for number in 0..<62 { try world.allocate(1, "c\(number)") }
    try world.run(for: .seconds(10))
    #expect(world.users.count == 31)
  }

  /// The host using an address must raise the ring entry's version faster than a peer that took it
  /// over.
  @Test func whoUsesAnAddressOutrunsWhoOnlyOwnsIt() throws {
    var world = try twoHosts()
    try world.allocate(0, "c")
    let address = try #require(world.users.keys.first)
    var state = IPAMGossipState()
    state.ring = world.hosts[0].allocator?.ring
    state.ring?.transfer(from: World.name(0), to: World.name(1))
    let claimed = try #require(state.ring?.entries.first?.version)
    let (payload, source, now) = (state.gob(from: World.name(1)), World.name(1), world.now)
    try world.act(0) { try $0.handle(payload, .gossip, from: source, at: now) }
    let ring = try #require(world.hosts[0].allocator?.ring)
    let index = try #require(ring.index(covering: address))
    #expect(ring.entries[index].peer == World.name(0))
    #expect(ring.entries[index].version > claimed + 5)
  }

  /// Two rings disagree about an entry's owner at the same version after concurrent takeovers.
  @Test func whatEachTakesForTheOthersIsGivenOutAgain() throws {
    var world = try twoHosts()
    try world.act(0) { $0.ring.entries[0].peer = World.name(1) }
    #expect(world.hosts[1].allocator?.ring.entries[0].peer == World.name(0))
    try world.run(for: .seconds(60))
    for number in 0..<62 { try world.allocate(0, "c\(number)") }
    try world.run(for: .seconds(10))
    #expect(world.users.count == 62)
  }

  @Test func aClaimThatWasRefusedIsMetOnceTheAddressIsFree() throws {
    var world = try twoHosts()
    let address = IPv4Prefix.of("10.32.0.50/26")
    try world.claim(1, "b", address)
    try world.claim(0, "a", address)
    try world.run(for: .seconds(1))
    #expect(world.failures.count == 1 && world.callers.isEmpty)
    try world.release(address.address.bits)
    try world.claim(0, "a", address)
    try world.run(for: .seconds(1))
    #expect(world.users[address.address.bits] == Caller(host: 0, holder: "a"))
  }
}
