// SPDX-License-Identifier: Apache-2.0

internal import Inet

extension AddressRing {
  /// This ring with all that is newer in another copy of it.
  ///
  /// The rules are Weave's, with three differences. What Weave refuses because addresses are in use
  /// is taken, and the caller holds on to those addresses. What a copy says about tokens that are
  /// new to us is passed over where it is older than what we know: it tells of a past that was
  /// overruled. And two peers who own the same thing by the same version agree at once.
  func merging(_ other: AddressRing, for me: PeerName) -> AddressRing {
    var merged: [RingEntry] = []
    merged.reserveCapacity(entries.count)
    var (index, next) = (0, 0)
    var isOutdated = false
    while index < entries.count || next < other.entries.count {
      guard next < other.entries.count,
        index == entries.count || other.entries[next].token <= entries[index].token
      else {
        merged.append(entries[index])
        index += 1
        continue
      }
      let theirs = other.entries[next]
      next += 1
      if index < entries.count, entries[index].token == theirs.token {
        isOutdated = theirs.version < entries[index].version
        merged.append(Self.newer(entries[index], theirs, for: me))
        index += 1
      } else if !isOutdated {
        merged.append(theirs)
      }
    }
    guard merged.count <= IPAMMessageLimits.entryCount else { return self }
    var ring = self
    ring.entries = merged
    if seeds.isEmpty { ring.seeds = other.seeds }
    ring.limitFree()
    return ring
  }

  /// Of two statements about one token the one that holds.
  private static func newer(
    _ mine: RingEntry, _ theirs: RingEntry, for me: PeerName
  ) -> RingEntry {
    var mine = mine
    if theirs.version > mine.version {
      guard mine.peer == me, theirs.peer == me else { return theirs }
      // Others remember more about us than we do.
      mine.version = theirs.version
      mine.advance()
      return mine
    }
    guard theirs.version == mine.version, theirs.peer != mine.peer else { return mine }
    if mine.peer == me {
      // By name alone: what is free changes meanwhile, and then both might give way, or neither.
      guard me < theirs.peer else { return theirs }
      mine.advance()
      return mine
    }
    // What we gave away comes back by a higher version only.
    return theirs.peer != me && theirs.free > mine.free ? theirs : mine
  }

  /// No entry has more free addresses than addresses: tokens between may have come from elsewhere.
  mutating func limitFree() {
    for index in entries.indices where entries[index].free > range(at: index).count {
      entries[index].free = range(at: index).count
    }
  }
}
