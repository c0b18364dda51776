// SPDX-License-Identifier: Apache-2.0

internal import Inet
public import Tables

/// The connections of all ports, for all workers and the kernel's programs, without a lock.
///
/// A slot has four words, as `cprograms_connection`; the layout outlasts a restart:
///
/// | word | from the top |
/// | --- | --- |
/// | 0, the tag | the key's ports and the flags; 0 if it is free, 1 while it is written |
/// | 1 | the key's addresses |
/// | 2 | the translation's ports and its remote address |
/// | 3 | the receiver, 8 bits of reach, 8 of marks |
///
/// A key is sought by double hashing. Reach belongs to the slot: the most steps that a key ever
/// took which began there. Behind the slots come four words with the seed and the version of the
/// rules, and four for each rule that refuses: frames, and the first one's key. Behind these, and
/// in this process alone, come the words of the `ConntrackQuotas`.
public struct ConntrackTable: BitwiseCopyable, Sendable {
  /// Entries at most.
  @inlinable public static var slotCount: Int { 1 << 18 }
  /// Refusals are counted for rules with numbers from 1 to below this.
  public static var ruleCount: Int { 4096 }
  /// Words that outlast a restart; a multiple of any size of pages up to 64 KiB.
  static var storedWordCount: Int { (slotCount + ruleCount) * 4 }
  @inlinable static var reachMax: Int { 31 }
  @inlinable static var keyMask: UInt64 { ~0xFF_FFFF }

  @usableFromInline let words: SharedWords

  /// The table in the words of a `memory(in:)`, whatever they hold.
  public init(_ words: SharedWords) { self.words = words }

  /// Maps a table; a predecessor's entries that are at the place stay, in nobody's share.
  public static func memory(
    in place: WordMemory.Backing = .process
  ) throws(MemoryError) -> WordMemory {
    try WordMemory(count: storedWordCount, in: place, privateCount: ConntrackQuotas.wordCount)
  }

  /// Who has how many of the entries.
  public var shares: ConntrackQuotas { ConntrackQuotas(words: words) }

  /// Makes slots unpredictable from outside; 0 in a new table.
  @inlinable
  public var seed: UInt64 {
    get { words[Self.slotCount &* 4] }
    nonmutating set { words[Self.slotCount &* 4] = newValue }
  }

  /// That of the newest rules by which entries may have been admitted.
  public var version: UInt64 {
    get { words[Self.slotCount &* 4 &+ 1] }
    nonmutating set { words[Self.slotCount &* 4 &+ 1] = newValue }
  }

  /// The first word of the slot that a key tries at a step.
  @inlinable
  @inline(__always)
  static func start(_ hash: UInt64, step: Int) -> Int {
    ((Int(hash >> 46) &+ step &* Int(hash >> 28 | 1)) & (slotCount &- 1)) &* 4
  }

  @inlinable
  @inline(__always)
  func reach(_ hash: UInt64) -> Int {
    Int(words[Self.start(hash, step: 0) &+ 3] >> 8) & Self.reachMax
  }

  /// Asks for the slot where a search begins.
  @inlinable
  @inline(__always)
  public func prefetch(_ hash: UInt64) { words.prefetch(Self.start(hash, step: 0)) }

  /// The slot and the flags of a key's entry.
  @inlinable
  @inline(__always)
  public func locate(
    _ key: ConnectionKey, hash: UInt64, _ direction: FlowDirection
  ) -> (slot: Int, flags: UInt64)? {
    let side = ConntrackEntry.Flag.passes(direction)
    var step = 0
    repeat {
      let start = Self.start(hash, step: step)
      let tag = words[start]
      if tag & (Self.keyMask | side) == key.ports | side, words[start &+ 1] == key.addresses {
        return (start >> 2, tag & ~Self.keyMask)
      }
      step &+= 1
    } while step <= reach(hash)
    return nil
  }

  /// Leaves a frame's marks; writes only if that changes them, so that cores do not take the line
  /// from each other.
  @inlinable
  @inline(__always)
  public func mark(_ slot: Int, _ marks: UInt64) {
    guard (words[slot &* 4 &+ 3] ^ marks) & (marks | ConntrackEntry.Mark.reset) != 0 else { return }
    change(slot, keeping: ~ConntrackEntry.Mark.reset, adding: marks)
  }

  /// Takes the mark `seen` away.
  public func unmark(_ slot: Int) { change(slot, keeping: ~ConntrackEntry.Mark.seen, adding: 0) }

  @usableFromInline
  func change(_ slot: Int, keeping: UInt64, adding: UInt64) {
    let place = slot &* 4 &+ 3
    var old = words[place]
    while !words.replace(old, with: old & keeping | adding, at: place) { old = words[place] }
  }

  /// Whether a slot has an entry.
  @inlinable
  public func isTaken(_ slot: Int) -> Bool { words[slot &* 4] > 1 }

  /// What is in a slot.
  public func connection(in slot: Int) -> ConntrackEntry? {
    let start = slot &* 4
    let (tag, addresses) = (words[start], words[start &+ 1])
    let (other, last) = (words[start &+ 2], words[start &+ 3])
    guard tag > 1, (words[start] ^ tag) & ~ConntrackEntry.Flag.stamp == 0 else { return nil }
    let half: UInt64 = 0xFFFF_FFFF
    let local = tag & ConntrackEntry.Flag.hairpin == 0 ? addresses & ~half : addresses << 32
    var found = ConntrackEntry(
      ConnectionKey(addresses: addresses, ports: tag & Self.keyMask),
      as: ConnectionKey(addresses: local | other & half, ports: other & ~half | tag & 0xFF00_0000),
      flags: tag & ~Self.keyMask, receiver: MACAddress(bits: last >> 16))
    (found.slot, found.marks) = (slot, last & 0xFF)
    return found
  }

  /// The entry for frames in a direction.
  public func find(_ key: ConnectionKey, _ direction: FlowDirection) -> ConntrackEntry? {
    guard let (slot, _) = locate(key, hash: key.hash(seed: seed), direction),
      let found = connection(in: slot), found.key == key
    else { return nil }
    return found
  }

  /// The entry that has the key and the direction of this one.
  public func rival(of one: ConntrackEntry) -> ConntrackEntry? {
    find(one.key, one.has(ConntrackEntry.Flag.passes(.egress)) ? .egress : .ingress)
  }

  /// The entry for the other direction; itself if it is not translated.
  public func partner(of one: ConntrackEntry) -> ConntrackEntry? {
    guard one.has(ConntrackEntry.Flag.translated) else { return one }
    let wanted = one.inverse
    guard let found = rival(of: wanted), found.translation == wanted.translation else { return nil }
    return found
  }

  /// Enters a connection in a holder's share, however large that is; nil if all slots are taken
  /// that it may have.
  public func insert(
    _ new: ConntrackEntry, for holder: ConntrackQuotas.ChargedAccounts
  ) -> ConntrackEntry? {
    let hash = new.key.hash(seed: seed)
    for step in 0...Self.reachMax {
      let start = Self.start(hash, step: step)
      guard words[start] == 0, words.replace(0, with: 1, at: start) else { continue }
      words[start &+ 1] = new.key.addresses
      words[start &+ 2] =
        new.translation.ports & ~0xFFFF_FFFF | new.translation.addresses & 0xFFFF_FFFF
      change(
        start >> 2, keeping: 0xFF00, adding: new.receiver.bits << 16 | ConntrackEntry.Mark.seen)
      // Added bits only ever make a number larger, whoever else adds some.
      if step > reach(hash) {
        change(Self.start(hash, step: 0) >> 2, keeping: .max, adding: UInt64(step) << 8)
      }
      shares.assign(start >> 2, to: holder)
      words[start] = new.key.ports | new.flags
      var entered = new
      entered.slot = start >> 2
      return entered
    }
    return nil
  }

  /// Gives an entry another stamp, unless it has changed since it was read.
  public func stamp(_ one: ConntrackEntry, _ stamp: UInt64) {
    let (tag, mask) = (one.key.ports | one.flags, ConntrackEntry.Flag.stamp)
    _ = words.replace(tag, with: tag & ~mask | stamp & mask, at: one.slot &* 4)
  }

  /// Removes an entry with its partner, unless it has changed since it was read.
  public func remove(_ one: ConntrackEntry) {
    let other = partner(of: one)
    guard free(one), let other, other.slot != one.slot else { return }
    _ = free(other)
  }

  private func free(_ one: ConntrackEntry) -> Bool {
    let tag = one.key.ports | one.flags
    guard words[one.slot &* 4] == tag else { return false }
    // First, as the slot is anybody's once it is free. An entry that stays after all gets its
    // holder back by the next sweep.
    shares.assign(one.slot, to: .nobody)
    return words.replace(tag, with: 0, at: one.slot &* 4)
  }

  /// Counts a frame that a rule refused; `key` has who opened the connection as its local end.
  public func countDenial(by rule: UInt16, of key: ConnectionKey) {
    let start = (Self.slotCount &+ Int(rule)) &* 4
    if words[start] == 0 { (words[start &+ 1], words[start &+ 2]) = (key.addresses, key.ports) }
    words.add(1, at: start)
  }

  /// The frames that a rule has refused since the last call, and the first of them.
  public func takeDenials(by rule: UInt16) -> (count: UInt64, sample: ConnectionKey) {
    let start = (Self.slotCount &+ Int(rule)) &* 4
    let count = words[start]
    defer { words.add(0 &- count, at: start) }
    return (count, ConnectionKey(addresses: words[start &+ 1], ports: words[start &+ 2]))
  }
}
