// SPDX-License-Identifier: Apache-2.0

internal import Inet

extension AddressRing {
  /// Returns this ring merged with a peer's copy.
  ///
  /// The rules are Weave Net's, with three differences. Updates that take away allocated addresses
  /// are accepted, and the caller wins those addresses back. Unknown tokens that follow an outdated
  /// entry are ignored. Equal versions with different owners are resolved immediately.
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

  /// Whether this result of a merge has raised the version of an entry that `me` already owned.
  func supersedesEntries(of me: PeerName, in earlier: AddressRing) -> Bool {
    earlier.entries.contains { old in
      guard old.peer == me, let index = index(covering: old.token) else { return false }
      return entries[index].peer == me && entries[index].version > old.version
    }
  }

  /// Chooses between two entries for the same token.
  private static func newer(
    _ mine: RingEntry, _ theirs: RingEntry, for me: PeerName
  ) -> RingEntry {
    var mine = mine
    if theirs.version > mine.version {
      guard mine.peer == me, theirs.peer == me else { return theirs }
      // The peer has a newer version of our own entry; supersede it.
      mine.version = theirs.version
      mine.advance()
      return mine
    }
    guard theirs.version == mine.version, theirs.peer != mine.peer else { return mine }
    if mine.peer == me {
      // Break the tie by name only: free counts change, so both or neither might yield.
      guard me < theirs.peer else { return theirs }
      mine.advance()
      return mine
    }
    // A donated range returns to us only with a higher version.
    return theirs.peer != me && theirs.free > mine.free ? theirs : mine
  }

  /// Clamps free counts to entry sizes, which shrink when merged tokens split an entry.
  mutating func limitFree() {
    for index in entries.indices where entries[index].free > range(at: index).count {
      entries[index].free = range(at: index).count
    }
  }
}
