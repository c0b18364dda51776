// SPDX-License-Identifier: Apache-2.0

/// Remembers recent floods, to tell a repeated one from a first, and to pace what they cause.
///
/// The cache is direct-mapped, so a collision makes a flood count as a first one.
struct RecentFloods: ~Copyable {
  /// Times are in units of 2²² ticks, which are 1 to 2 ms, and wrap.
  private struct Entry: BitwiseCopyable {
    var tag: UInt32 = 0
    /// Nil before the first repetition with a turn.
    var repeatedAt: UInt32?
    var lastAt: UInt32 = 0
    var turnAt: UInt32 = 0
  }

  struct Sighting {
    var isFirst: Bool
    /// True for the first flood, and then about ten times a second.
    var hasTurn: Bool
    /// Whether the first repetition with a turn was over a second ago.
    var isLasting: Bool
  }

  /// Longer than the second after which Linux repeats an ARP request.
  private static var memory: UInt32 { 2048 }
  private static var turnPause: UInt32 { 64 }
  private static var lastingTime: UInt32 { 1024 }

  private var entries = [256 of Entry](repeating: Entry())
  private var turnsUsedUntil = [64 of UInt64](repeating: 0)

  mutating func record(_ key: UInt64, at ticks: UInt64) -> Sighting {
    let hash: UInt64 = (key ^ key >> 32) &* 0x9E37_79B9_7F4A_7C15
    let (place, tag) = (Int(hash >> 56), UInt32(truncatingIfNeeded: hash >> 24) | 1)
    let now = UInt32(truncatingIfNeeded: ticks >> 22)
    let entry: Entry = entries[place]
    guard entry.tag == tag, now &- entry.lastAt < Self.memory else {
      entries[place] = Entry(tag: tag, lastAt: now, turnAt: now)
      return Sighting(isFirst: true, hasTurn: true, isLasting: false)
    }
    let hasTurn: Bool = now &- entry.turnAt >= Self.turnPause
    entries[place].lastAt = now
    let repeatedAt: UInt32 = entry.repeatedAt ?? now
    if hasTurn { (entries[place].turnAt, entries[place].repeatedAt) = (now, repeatedAt) }
    return Sighting(
      isFirst: false, hasTurn: hasTurn, isLasting: now &- repeatedAt >= Self.lastingTime)
  }

  /// Returns true about ten times a second for each key, after a burst of 16.
  mutating func takeTurn(_ key: UInt64, at ticks: UInt64) -> Bool {
    let place = Int((key &* 0x9E37_79B9_7F4A_7C15) >> 58)
    let (now, pause) = (ticks >> 22, UInt64(Self.turnPause))
    let next: UInt64 = max(turnsUsedUntil[place], now) &+ pause
    guard next <= now &+ 16 &* pause else { return false }
    turnsUsedUntil[place] = next
    return true
  }
}
