// SPDX-License-Identifier: Apache-2.0

import Inet
import Testing

@testable import IPAM

private let a = PeerName(bits: 0x0200_0000_000A)
private let b = PeerName(bits: 0x0200_0000_000B)
private let c = PeerName(bits: 0x0200_0000_000C)
private let allocationRange = AddressRange(.of("10.32.0.0/12"))

private func ring(_ entries: (UInt32, PeerName, UInt32, UInt32)...) -> AddressRing {
  var ring = AddressRing(allocationRange: AddressRange(0, 100))
  ring.entries = entries.map { RingEntry($0, $1, version: $2, free: $3) }
  return ring
}

@Suite struct AddressRingTests {
  /// Otherwise two peers would exchange their rings without a pause.
  @Test(arguments: zip([7, IPAMMessageLimits.version], [true, false]))
  func aTieAtTheVersionLimitSupersedesNothing(version: UInt32, supersedes: Bool) {
    let (winner, loser) = (PeerName(bits: 1), PeerName(bits: 2))
    var ours = AddressRing(allocationRange: AddressRange(0, 16), dividedAmong: [winner])
    ours.entries[0].version = version
    var theirs = ours
    theirs.entries[0].peer = loser
    #expect(ours.merging(theirs, for: winner).supersedesEntries(of: winner, in: ours) == supersedes)
  }

  @Test func theEndsOfTheRangeMakeNoUsefulDonor() {
    let hosts = AddressRange(1, 99)
    let full = ring((0, a, 0, 1), (30, b, 0, 0), (60, c, 0, 1))
    #expect(full.usefulDonors(of: hosts, except: b).isEmpty)
    #expect(ring((0, a, 0, 2)).usefulDonors(of: hosts, except: b).isEmpty)
    let nearly = ring((0, a, 0, 2), (30, b, 0, 1), (60, c, 0, 2))
    #expect(nearly.usefulDonors(of: hosts, except: c) == [a, b])
  }

  @Test func theFirstRingIsHalvedForHalvesOfThePeers() {
    let two = AddressRing(allocationRange: allocationRange, dividedAmong: [b, a, b])
    #expect(two.seeds == [a, b])
    #expect(two.entries.map(\.peer) == [a, b] && two.range(at: 1).description == "10.40.0.0/13")
    let three = AddressRing(allocationRange: allocationRange, dividedAmong: [a, b, c])
    #expect(three.entries.indices.map { three.range(at: $0).count } == [1 << 19, 1 << 18, 1 << 18])
    #expect(three.entries.allSatisfy { $0.version == 0 })
    let tiny = AddressRing(allocationRange: AddressRange(0, 2), dividedAmong: [a, b, c])
    #expect(tiny.entries.map(\.peer) == [a, b])
  }

  @Test func aGrantIsWrittenAsWeaveWritesIt() {
    var ring = AddressRing(allocationRange: allocationRange, dividedAmong: [a, b])
    let given = AddressRange(.of("10.32.1.0/24"))
    ring.grant(given, to: b) { $0.count }
    #expect(
      Array(ring.entries.prefix(3)) == [
        RingEntry(allocationRange.start, a, version: 1, free: 256),
        RingEntry(given.start, b, version: 0, free: 256),
        RingEntry(given.end, a, version: 0, free: 523_776),
      ])
    // A second grant keeps the existing tokens.
    ring.grant(AddressRange(allocationRange.start, given.end), to: c) { $0.count }
    #expect(ring.entries.prefix(3).map(\.peer) == [c, c, a])
    #expect(ring.entries.prefix(3).map(\.version) == [2, 1, 0])
  }

  @Test func aPeerHandsOverEverythingWithAJumpOfTheVersions() {
    var ring = ring((0, a, 3, 5), (10, b, 1, 5), (20, a, 0, 5))
    ring.transfer(from: a, to: c)
    #expect(ring.entries.map(\.peer) == [c, b, c])
    #expect(ring.entries.map(\.version) == [103, 1, 100])
    #expect(ring.ranges(of: c) == [AddressRange(0, 10), AddressRange(20, 100)])
  }

  @Test func versionsStopBeforeOthersRefuseThem() {
    var entry = RingEntry(0, a, version: IPAMMessageLimits.version - 1)
    entry.advance(by: 100)
    entry.advance()
    #expect(entry.version == IPAMMessageLimits.version)
  }
}

@Suite struct AddressRingMergeTests {
  @Test func theHigherVersionHolds() {
    let merged = ring((0, b, 1, 9), (50, b, 2, 9)).merging(
      ring((0, c, 2, 3), (50, c, 1, 3)), for: a)
    #expect(merged.entries == ring((0, c, 2, 3), (50, b, 2, 9)).entries)
  }

  @Test func tokensOfBothRemain() {
    let mine = ring((0, a, 2, 10), (10, b, 0, 5), (20, a, 0, 80))
    let theirs = ring((0, a, 2, 10), (30, c, 0, 5), (40, a, 0, 60))
    let merged = mine.merging(theirs, for: b)
    #expect(merged.entries.map(\.token) == [0, 10, 20, 30, 40])
    #expect(merged.entries.map(\.free) == [10, 5, 10, 5, 60], "no more is free than is there")
  }

  @Test func othersWhoRememberMoreOfUsAreOverruledByANewVersion() {
    let merged = ring((0, a, 1, 7)).merging(ring((0, a, 5, 99)), for: a)
    #expect(merged.entries == ring((0, a, 6, 7)).entries)
  }

  @Test func ofEqualVersionsAmongOthersTheOneWithMoreFreeHolds() {
    let merged = ring((0, b, 1, 5), (50, b, 1, 5)).merging(
      ring((0, c, 1, 6), (50, c, 1, 5)), for: a)
    #expect(merged.entries.map(\.peer) == [c, b])
  }

  @Test func twoOwnersByTheSameVersionAgreeAtOnce() {
    let (ofA, ofB) = (ring((0, a, 4, 0), (50, c, 1, 1)), ring((0, b, 4, 0), (50, c, 1, 1)))
    #expect(ofA.merging(ofB, for: a).entries[0] == RingEntry(0, a, version: 5))
    #expect(ofB.merging(ofA, for: b).entries[0] == RingEntry(0, a, version: 4))
  }

  /// If both owners yielded, each would treat the addresses as the other's forever.
  @Test(arguments: [0, 5, 9] as [UInt32], [0, 5, 9] as [UInt32])
  func ofTwoOwnersOneStaysWhateverIsFree(freeOfA: UInt32, freeOfB: UInt32) {
    let (ofA, ofB) = (ring((0, a, 4, freeOfA)), ring((0, b, 4, freeOfB)))
    #expect(ofA.merging(ofB, for: a).entries[0].peer == a)
    #expect(ofB.merging(ofA, for: b).entries[0].peer == a)
  }

  @Test func whatWasGivenAwayComesBackByAHigherVersionOnly() {
    let mine = ring((0, b, 4, 1))
    #expect(mine.merging(ring((0, a, 4, 100)), for: a).entries[0].peer == b)
    #expect(mine.merging(ring((0, a, 5, 1)), for: a).entries[0].peer == a)
  }

  /// A departed peer donated a range, and the peer that took it over never saw the donation.
  @Test func newTokensOfAnOverruledPastArePassedOver() {
    let mine = ring((0, b, 101, 0), (50, a, 0, 1))
    let past = ring((0, c, 2, 1), (10, a, 0, 10), (20, c, 0, 1), (50, a, 0, 1))
    #expect(mine.merging(past, for: a).entries == mine.entries)
    #expect(past.merging(mine, for: a).entries.map(\.peer) == [b, a, c, a])
  }

  @Test func anOldRingWithoutATokenAtItsStartIsClosed() {
    var old = ring((10, a, 3, 90), (60, b, 2, 45))
    old.splitWrappingEntry()
    #expect(old.entries == ring((0, b, 2, 10), (10, a, 3, 50), (60, b, 2, 40)).entries)
  }
}
