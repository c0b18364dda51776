// SPDX-License-Identifier: Apache-2.0

internal import Inet

// Local edits to the ring. Changing an entry's owner or end increments its version, so a peer that
// has the version also has the new tokens.
extension AddressRing {
  /// Donates an unallocated range to a peer. `free` counts the free addresses of the remaining
  /// parts.
  mutating func grant(
    _ range: AddressRange, to peer: PeerName, free: (AddressRange) -> UInt32
  ) {
    guard !range.isEmpty, let first = index(covering: range.start),
      let last = index(covering: range.end - 1)
    else { return }
    let end = self.range(at: last).end
    if range.end < end {
      let rest = AddressRange(range.end, end)
      entries.insert(
        RingEntry(rest.start, entries[last].peer, free: free(rest)), at: last + 1)
    }
    for index in first...last where entries[index].token >= range.start {
      entries[index].peer = peer
      entries[index].advance()
      entries[index].free = self.range(at: index).count
    }
    guard entries[first].token < range.start else { return }
    entries[first].advance()
    entries[first].free = free(AddressRange(entries[first].token, range.start))
    let next = first + 1 < entries.count ? entries[first + 1].token : allocationRange.end
    entries.insert(
      RingEntry(range.start, peer, free: min(next, range.end) - range.start), at: first + 1)
  }

  /// Forcibly assigns a possibly disputed range to a peer, with a free count of 0.
  mutating func assign(_ range: AddressRange, to peer: PeerName, above version: UInt32 = 0) {
    let before = self
    grant(range, to: peer) { rest in
      before.index(covering: rest.start).map { min(before.entries[$0].free, rest.count) } ?? 0
    }
    for index in entries.indices where range.contains(entries[index].token) {
      entries[index].free = 0
      guard entries[index].version <= version else { continue }
      entries[index].version = version
      entries[index].advance()
    }
  }

  /// The version increment when ranges are reclaimed or their owner leaves.
  static let leap: UInt32 = 100

  /// Transfers all of a peer's ranges except `kept`. Versions jump by `step` to supersede that
  /// peer's updates that are still in transit.
  mutating func transfer(
    from peer: PeerName, to heir: PeerName, step: UInt32 = leap, except kept: [AddressRange] = []
  ) {
    for index in entries.indices
    where entries[index].peer == peer && !kept.contains(entries[index].token) {
      entries[index].peer = heir
      entries[index].advance(by: step)
    }
  }
}
