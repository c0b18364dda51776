// SPDX-License-Identifier: Apache-2.0

import Inet
import Presence
import TestSupport
import Testing

@testable import IPAM

/// The host under test has the lowest name, and has allocated `address`.
@Suite struct UsageAuditTests {
  private let low = PeerName(bits: 2)
  private let high = PeerName(bits: 3)
  private let address = IPv4Address(bits: 0x0A20_0001)
  private var audit = UsageAudit(name: PeerName(bits: 1), closed: [])
  private var set = AllocatorSet(
    .init(range: .of("10.32.0.0/24"), start: .observer), name: PeerName(bits: 1), uid: 1,
    nickname: "host", saved: SavedAllocatorState(), subnetRings: [:],
    random: SeededGenerator(seed: testSeed()), now: .zero)
  private var now: Duration = .zero

  init() {
    let held = AllocatedAddress(IPv4Prefix(address, clamping: 24), holder: "box")
    set.withEach { $0.allocations.insert(held) }
    audit.activate(set, at: now)
    apply(.found([low, high]))
  }

  private mutating func apply(_ inputs: PresenceInput...) {
    for input in inputs {
      var table: PresenceTable = set.main.presence
      guard let change: PresenceChange = table.apply(input, at: now) else { continue }
      set.withEach { [now] in $0.setPresence(table, at: now) }
      audit.handle(change, set, isResuming: false, at: now)
    }
    pass(0)
  }

  private mutating func hear(_ peer: PeerName, isUser: Bool = true) {
    let list: [AddressRange] = isUser ? [AddressRange(single: address.bits)] : []
    audit.handle(.usage(list, wantsReply: false), from: peer, set, at: now)
  }

  /// Returns the recipients of the messages.
  @discardableResult private mutating func pass(_ seconds: Int) -> [PeerName?] {
    now += .seconds(seconds)
    return audit.takeMessages(set, at: now).map(\.to)
  }

  private mutating func isClosed(isResuming: Bool = false) -> Bool {
    audit.admit([address], set, isResuming: isResuming).contains(address)
  }

  @Test mutating func aPeerIsAskedWhileItsListKeepsAnAddressClosed() {
    hear(low)
    #expect(isClosed() == true)
    #expect(pass(3) == [low])
    hear(low, isUser: false)
    #expect(isClosed() == false)
    #expect(pass(1) == [nil])
  }

  @Test mutating func aRivalThatDoesNotAnswerRanksLast() {
    for peer in [low, high] { hear(peer) }
    pass(1)
    #expect(audit.unconfirmedHosts == [high])
    hear(high)
    pass(2)
    #expect(audit.unconfirmedHosts == [low])
  }

  @Test mutating func aListOutlastsASlowRestartButNotADowngrade() {
    hear(low)
    apply(.restarting([low]), .found([low]))
    pass(30)
    #expect(isClosed() == true)
    pass(150)
    #expect(isClosed() == false)
  }

  @Test(arguments: [false, true]) mutating func aRestartClosesWhatWasClosed(wasClosed: Bool) {
    audit = UsageAudit(name: set.main.name, closed: wasClosed ? [address] : [])
    audit.activate(set, at: now)
    #expect(isClosed(isResuming: true) == wasClosed)
    #expect(isClosed() == false)
  }

  @Test mutating func aPeerThatNeverAnsweredIsNotAwaitedAgain() {
    hear(low)
    pass(2)
    apply(.forgotten([low, high]), .found([low, high]))
    #expect(audit.unconfirmedHosts == [low])
  }

  @Test mutating func aHostWithoutAddressesAwaitsNobody() {
    set.withEach { [address] in $0.allocations.remove(address.bits) }
    apply(.forgotten([low, high]), .found([low, high]))
    #expect(audit.unconfirmedHosts.isEmpty)
  }
}
