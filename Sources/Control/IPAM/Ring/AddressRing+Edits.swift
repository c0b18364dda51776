// SPDX-License-Identifier: Apache-2.0

internal import Inet

// What an owner does to the ring. Others find out by versions: whatever changes an entry's owner or
// its end moves that entry's version on, so that whoever knows the version knows the tokens too.
extension AddressRing {
  /// Gives a part of the universe, none of it in use, to a peer.
  ///
  /// `free` counts what remains free in what is not given.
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

  /// Puts a range under a peer's name although others may think that it is theirs; nothing of it
  /// counts as free.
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

  /// How far versions jump when a range changes hands without its owner, and when an owner leaves.
  static let leap: UInt32 = 100

  /// Hands over all that a peer owns, except for some ranges.
  ///
  /// The versions jump, as that peer may have changed something that has not come around yet.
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
