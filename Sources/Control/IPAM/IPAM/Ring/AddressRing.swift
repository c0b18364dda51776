// SPDX-License-Identifier: Apache-2.0

internal import Inet

/// The replicated map of which peer owns each part of the allocation range. Only the owner modifies
/// a part, so diverging copies can be merged.
struct AddressRing: Sendable, Equatable {
  let allocationRange: AddressRange
  /// The entries sorted by token, beginning at the start of the range; empty until a ring exists.
  var entries: [RingEntry] = []
  /// The peers that the range was first divided among, in ascending order.
  var seeds: [PeerName] = []

  init(allocationRange: AddressRange) { self.allocationRange = allocationRange }

  /// Divides the allocation range among peers by recursive halving.
  init(allocationRange: AddressRange, dividedAmong peers: [PeerName]) {
    self.allocationRange = allocationRange
    seeds = Set(peers).sorted()
    divide(allocationRange, among: seeds[...])
  }

  private mutating func divide(_ range: AddressRange, among peers: ArraySlice<PeerName>) {
    guard let first = peers.first else { return }
    guard peers.count > 1, range.count > 1 else {
      entries.append(RingEntry(range.start, first, free: range.count))
      return
    }
    let middle = range.start + range.count / 2
    let half = peers.startIndex + peers.count / 2
    divide(AddressRange(range.start, middle), among: peers[..<half])
    divide(AddressRange(middle, range.end), among: peers[half...])
  }

  var isEmpty: Bool { entries.isEmpty }

  func range(at index: Int) -> AddressRange {
    let next = index + 1
    return AddressRange(
      entries[index].token, next < entries.count ? entries[next].token : allocationRange.end)
  }

  /// Returns the index of the entry that contains an address, if any.
  func index(covering address: UInt32) -> Int? {
    guard !isEmpty, allocationRange.contains(address) else { return nil }
    return max(0, entries.partitionPoint { $0.token <= address } - 1)
  }

  func owner(of address: UInt32) -> PeerName? { index(covering: address).map { entries[$0].peer } }

  /// Whether this ring has all the given entries at the same or a newer version.
  func knows(_ others: [RingEntry]) -> Bool {
    others.allSatisfy { other in
      guard let index = index(covering: other.token) else { return false }
      return entries[index].token == other.token && entries[index].version >= other.version
    }
  }

  /// Returns a peer's ranges, with adjacent entries coalesced.
  func ranges(of peer: PeerName) -> [AddressRange] {
    var ranges: [AddressRange] = []
    for index in entries.indices where entries[index].peer == peer {
      let range = range(at: index)
      if let last = ranges.last, last.end == range.start {
        ranges[ranges.count - 1].end = range.end
      } else {
        ranges.append(range)
      }
    }
    return ranges
  }

  /// Returns how many addresses of a range each of its owners has.
  func shares(of range: AddressRange) -> [PeerName: UInt64] {
    var shares: [PeerName: UInt64] = [:]
    for index in (index(covering: range.start) ?? 0)..<entries.count {
      guard entries[index].token < range.end else { break }
      let count: UInt32 = self.range(at: index).intersection(range).count
      if count > 0 { shares[entries[index].peer, default: 0] += UInt64(count) }
    }
    return shares
  }

  var owners: Set<PeerName> { Set(entries.map(\.peer)) }

  /// The number of addresses in use, as last advertised by their owners.
  var usedCount: UInt64 {
    entries.indices.reduce(0) { $0 + UInt64(range(at: $1).count - entries[$1].free) }
  }

  /// Returns the other peers that advertise free space overlapping `range`, with their free counts.
  func donors(of range: AddressRange, except me: PeerName) -> [PeerName: UInt64] {
    var free: [PeerName: UInt64] = [:]
    for index in entries.indices
    where entries[index].peer != me && entries[index].free > 0
      && !self.range(at: index).intersection(range).isEmpty
    {
      free[entries[index].peer, default: 0] += UInt64(entries[index].free)
    }
    return free
  }

  /// Like `donors`, but without peers that have nothing left except the first and last address of
  /// the allocation range. Those two count as free, although no container can get them.
  func usefulDonors(of range: AddressRange, except me: PeerName) -> Set<PeerName> {
    let useful: [Int] = entries.indices.filter { index in
      let ends: UInt32 = (index == 0 ? 1 : 0) + (index == entries.count - 1 ? 1 : 0)
      return entries[index].free > ends && !self.range(at: index).intersection(range).isEmpty
    }
    return Set(useful.map { entries[$0].peer }).subtracting([me])
  }
}
