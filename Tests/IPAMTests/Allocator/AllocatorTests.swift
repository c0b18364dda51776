// SPDX-License-Identifier: Apache-2.0

import Inet
import TestSupport
import Testing

@testable import IPAM

private let a = PeerName(bits: 0x0200_0000_000A)
private let b = PeerName(bits: 0x0200_0000_000B)

/// A single host that owns the whole allocation range.
private struct Lone {
  var allocator: AddressAllocator
  var disk = SavedAllocatorState()
  private var next: UInt64 = 0

  init(
    _ range: String = "10.32.0.0/24", subnet: String? = nil, name: PeerName = a,
    saved: SavedAllocatorState = SavedAllocatorState(), at now: Duration = .zero,
    excluding excluded: [String] = []
  ) {
    disk = saved
    var settings = AddressAllocator.Settings(
      range: .of(range), defaultSubnet: subnet.map { .of($0) }, start: .consensus(peerCount: 1))
    settings.excluded = excluded.map { .of($0) }
    allocator = AddressAllocator(
      settings, name: name, uid: 1, nickname: "host", saved: saved,
      random: SeededGenerator(seed: testSeed()), now: now)
  }

  /// Runs a request and returns its immediate result, or nil if the request is pending.
  mutating func result(
    _ ask: (inout AddressAllocator, UInt64) -> Void
  ) -> Result<IPv4Prefix, AddressError>? {
    next += 1
    ask(&allocator, next)
    for effect in allocator.takeEffects() {
      if case .save(let change) = effect { disk.apply(change) }
      if case .answer(next, let result) = effect { return result }
    }
    return nil
  }

  mutating func allocate(_ holder: Owner, _ subnet: String? = nil) -> String {
    let result = result { $0.allocate(subnet.map { .of($0) }, for: holder, request: $1, at: .zero) }
    return describe(result)
  }

  mutating func claim(_ holder: Owner, _ address: String) -> String {
    describe(result { $0.claim(.of(address), for: holder, request: $1, at: .zero) })
  }

  private func describe(_ result: Result<IPv4Prefix, AddressError>?) -> String {
    switch result {
    case .success(let prefix): prefix.description
    case .failure(let error): error.description
    case nil: "waits"
    }
  }
}

@Suite struct AllocatorTests {
  @Test func theLowestFreeAddressIsGiven() {
    var host = Lone()
    #expect(host.allocate("c1") == "10.32.0.1/24")
    #expect(host.allocate("c2") == "10.32.0.2/24")
    #expect(host.allocate("c3") == "10.32.0.3/24")
    let isReleased = host.allocator.release(IPv4Address(bits: 0x0A20_0002), of: "c2", at: .zero)
    #expect(isReleased)
    #expect(host.allocate("c4") == "10.32.0.2/24")
    #expect(host.allocate("c1") == "10.32.0.1/24", "who has an address keeps it")
  }

  @Test func aSmallerSubnetThatIsInUseComesLast() {
    var host = Lone("10.32.0.0/28")
    #expect(host.allocate("inner", "10.32.0.0/29") == "10.32.0.1/29")
    for number in 8...14 { #expect(host.allocate("c\(number)") == "10.32.0.\(number)/28") }
    #expect(host.allocate("last") == "10.32.0.2/28")
  }

  @Test func aReservedSubnetServesOnlyItsOwnRequests() throws {
    var host = Lone("10.32.0.0/28")
    host.allocator.reservedSubnets = [try #require(IPv4Prefix("10.32.0.0/29"))]
    for number in 8...14 { #expect(host.allocate("c\(number)") == "10.32.0.\(number)/28") }
    #expect(host.allocate("last") == "waits")
    #expect(host.allocate("inner", "10.32.0.0/29") == "10.32.0.1/29")
  }

  @Test func anExcludedAddressIsGivenForNoSubnet() {
    var host = Lone("10.32.0.0/28", excluding: ["10.32.0.0/29"])
    for number in 8...14 { #expect(host.allocate("c\(number)") == "10.32.0.\(number)/28") }
    #expect(host.allocate("last") == "waits")
    #expect(host.allocate("inner", "10.32.0.0/29") == "waits")
  }

  @Test func aSubnetsFirstAndLastAddressAreNotGiven() {
    var host = Lone()
    #expect(host.allocate("c1", "10.32.0.8/30") == "10.32.0.9/30")
    #expect(host.allocate("c2", "10.32.0.8/30") == "10.32.0.10/30")
    #expect(host.allocate("c3", "10.32.0.8/30") == "waits")
    #expect(host.allocate("c1") == "10.32.0.1/24", "another subnet is another address")
    #expect(
      host.allocate("c9", "10.32.0.0/16") == "10.32.0.2/16", "a subnet may go beyond the range")
  }

  @Test func subnetsThatCannotServeAreRefusedWithTheReason() {
    var host = Lone()
    #expect(host.allocate("c1", "10.32.0.9/30").contains("the subnet is 10.32.0.8/30"))
    #expect(host.allocate("c1", "10.32.0.0/31").contains("at most 30"))
    #expect(host.allocate("c1", "10.99.0.0/24").contains("outside of the range 10.32.0.0/24"))
  }

  @Test func addressesAreClaimedOnceAndOutsideOfTheRangeOnlyRecorded() {
    var host = Lone()
    #expect(host.claim("c1", "10.32.0.5/24") == "10.32.0.5/24")
    #expect(host.claim("c1", "10.32.0.5/24") == "10.32.0.5/24")
    #expect(host.claim("c2", "10.32.0.5/24").contains("c1 has it"))
    #expect(host.claim("c1", "192.168.0.7/24") == "192.168.0.7/24")
    #expect(
      host.allocator.addresses(of: "c1").map(\.description) == ["10.32.0.5/24", "192.168.0.7/24"])
    #expect(host.allocator.report(at: .zero).activeCount == 1)
    let released = host.allocator.addresses(of: "c1").filter {
      host.allocator.release($0.address, of: "c1", at: .zero)
    }
    #expect(released.count == 2)
    #expect(host.claim("c2", "10.32.0.5/24") == "10.32.0.5/24")
    let isReleased = host.allocator.release(IPv4Address(bits: 0x0A20_0005), of: "c1", at: .zero)
    #expect(!isReleased)
  }

  @Test func whoWaitsIsServedInOrderOrForgotten() {
    var host = Lone("10.32.0.0/30")
    #expect(host.allocate("c1") == "10.32.0.1/30" && host.allocate("c2") == "10.32.0.2/30")
    for number: UInt64 in 11...13 {
      host.allocator.allocate(nil, for: "w\(number)", request: number, at: .zero)
    }
    let waiting = host.allocator.report(at: .seconds(3)).waiting
    #expect(waiting.map(\.holder) == ["w11", "w12", "w13"] && waiting[0].time == .seconds(3))
    #expect(waiting[0].reason == .space && waiting[0].explanation.contains("release some"))
    host.allocator.cancel(request: 11)
    _ = host.allocator.release(IPv4Address(bits: 0x0A20_0002), of: "c2", at: .zero)
    let answers = host.allocator.takeEffects().filter {
      if case .answer = $0 { true } else { false }
    }
    #expect(answers == [.answer(12, .success(.of("10.32.0.2/30")))])
    host.allocator.cancel(request: 13)
    #expect(host.allocator.deadline == nil, "nothing is left behind")
  }

  @Test func anAllocationIsOneSmallRowBeforeItsAnswer() {
    var host = Lone()
    _ = host.allocate("c1")
    host.allocator.allocate(nil, for: "c2", request: 99, at: .zero)
    let prefix = IPv4Prefix.of("10.32.0.2/24")
    #expect(
      host.allocator.takeEffects() == [
        .save(.held(prefix, holder: "c2")), .answer(99, .success(prefix)),
      ])
  }

  @Test func everythingSavedIsThereAfterARestart() {
    var host = Lone()
    _ = host.allocate("c1")
    _ = host.allocate("c2")
    var again = Lone(saved: host.disk)
    #expect(again.allocator.held == host.allocator.held)
    #expect(again.allocate("c3") == "10.32.0.3/24", "alone, nobody has to be listened to")
  }

  @Test func aHostWithANewNameGoesOnWithItsAddresses() {
    var host = Lone()
    _ = host.allocate("c1")
    var renamed = Lone(name: b, saved: host.disk)
    #expect(renamed.allocate("c1") == "10.32.0.1/24")
    #expect(renamed.allocate("c2") == "10.32.0.2/24")
    #expect(renamed.allocator.report(at: .zero).shares.map(\.peer) == [b])
    let third = Lone(name: b, saved: renamed.disk)
    #expect(third.allocator.takeovers.isEmpty || third.allocator.takeovers[b] == nil)
  }

  @Test func anotherRangeStartsAnewAndKeepsWhatIsHeld() {
    var host = Lone()
    _ = host.allocate("c1")
    #expect(host.disk.allocationRange == AddressRange(.of("10.32.0.0/24")))
    var other = Lone("10.50.0.0/24", saved: host.disk)
    #expect(other.allocate("c2") == "10.50.0.1/24")
    #expect(other.allocator.held.map(\.holder) == ["c1", "c2"])
    #expect(other.disk.allocationRange == AddressRange(.of("10.50.0.0/24")))
    #expect(Lone("10.50.0.0/24", saved: other.disk).allocator.hasRing)
  }

  @Test func settingsThatCannotWorkAreRefused() {
    typealias Settings = AddressAllocator.Settings
    for (range, subnet) in [
      ("10.32.0.1/12", nil), ("10.32.0.0/31", nil), ("224.0.0.0/8", nil), ("0.0.0.0/0", nil),
      ("10.32.0.0/16", "10.33.0.0/24"), ("10.32.0.0/16", "10.32.0.0/12"),
    ] {
      let settings = Settings(
        range: .of(range), defaultSubnet: subnet.map { .of($0) }, start: .observer)
      #expect(throws: AddressError.self, "\(range)") { try settings.check() }
    }
    #expect(throws: Never.self) {
      try Settings(range: .of("10.32.0.0/12"), defaultSubnet: .of("10.40.0.0/24"), start: .observer)
        .check()
    }
  }

  @Test func messagesThatNoPeerCanMeanAreThrownAndOthersPassedOver() throws {
    var host = Lone()
    #expect(throws: AddressError.self) {
      try host.allocator.handle([1, 2, 3], .gossip, from: b, at: .zero)
    }
    #expect(throws: AddressError.self) {
      try host.allocator.handle([0, 9], .unicast, from: b, at: .zero)
    }
    try host.allocator.handle([], .unicast, from: b, at: .zero)
    try host.allocator.handle([77, 1], .unicast, from: b, at: .zero)
    #expect(host.allocate("c1") == "10.32.0.1/24")
  }

  @Test func peersAreFoundByNameOrNickname() throws {
    var host = Lone()
    host.allocator.learnNames([b: "hostb", PeerName(bits: 5): "twin", PeerName(bits: 6): "twin"])
    #expect(try host.allocator.peer(called: "hostb") == b)
    #expect(try host.allocator.peer(called: b.description) == b)
    #expect(throws: AddressError.unknownPeer("nobody")) {
      try host.allocator.peer(called: "nobody")
    }
    #expect(
      throws: AddressError.ambiguousPeer("twin", peers: [PeerName(bits: 5), PeerName(bits: 6)])
    ) {
      try host.allocator.peer(called: "twin")
    }
  }
}
