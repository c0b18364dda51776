// SPDX-License-Identifier: Apache-2.0

public import Inet
public import Tables

/// A lock-free connection table shared by all workers and the BPF programs.
///
/// Each slot is four words, matching `cprograms_connection`. The layout persists across restarts:
///
/// | word | contents, most significant first |
/// | --- | --- |
/// | 0, the tag | the key's ports and the flags; 0 if free, 1 while being written |
/// | 1 | the key's addresses |
/// | 2 | the translation's ports and remote address |
/// | 3 | the receiver, 8 bits of reach, 8 bits of marks |
///
/// Lookups use double hashing. A slot's reach bounds the probe length of all keys that hash to it.
/// After the slots come four words with the seed and policy version, then four words per deny rule
/// (unused, a sample key, and a bit for each shard that has counted denials). The process-private
/// `ConntrackQuotas` and `ConntrackShard`s come last.
public struct ConntrackTable: BitwiseCopyable, Sendable {
  @inlinable public static var slotCount: Int { 1 << 18 }
  /// Denials are counted for rule IDs in `1..<ruleCount`.
  public static var ruleCount: Int { 4096 }
  /// The number of words that persist across restarts. Page-aligned for page sizes up to 64 KiB.
  static var storedWordCount: Int { (slotCount + ruleCount) * 4 }
  @inlinable static var reachMax: Int { 31 }
  @inlinable static var keyMask: UInt64 { ~0xFF_FFFF }

  /// The connection slots, followed by the seed, denial records, quotas and shards.
  @usableFromInline let words: SharedAtomicWords
  var shard: ConntrackShard = .controlPlane

  /// Wraps the words from `memory(in:)`, keeping their contents.
  public init(_ words: SharedAtomicWords) { self.words = words }

  /// Maps a table. Entries left by the previous daemon are kept but not charged to any quota.
  public static func memory(
    in place: AtomicWordsMapping.Backing = .process
  ) throws(MemoryError) -> AtomicWordsMapping {
    try AtomicWordsMapping(
      count: storedWordCount, in: place,
      privateCount: ConntrackQuotas.wordCount + ConntrackShard.wordCount + Self.regionCount)
  }

  public var shares: ConntrackQuotas { ConntrackQuotas(words: words, shard: shard) }

  /// The secret hash seed. 0 in a new table.
  @inlinable
  public var seed: UInt64 {
    get { words[Self.slotCount &* 4] }
    nonmutating set { words[Self.slotCount &* 4] = newValue }
  }

  /// The newest policy version under which entries may have been allowed.
  public var version: UInt64 {
    get { words[Self.slotCount &* 4 &+ 1] }
    nonmutating set { words[Self.slotCount &* 4 &+ 1] = newValue }
  }

  /// Returns the word index of the slot probed at `step`.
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

  /// Prefetches the first slot of a lookup.
  @inlinable
  @inline(__always)
  public func prefetch(_ hash: UInt64) { words.prefetch(Self.start(hash, step: 0)) }

  /// Returns the slot and flags of a key's entry without decoding it.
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

  /// Sets state marks. Writes only on a change, to avoid cache line bouncing.
  @inlinable
  @inline(__always)
  public func mark(_ slot: Int, _ marks: UInt64) {
    guard (words[slot &* 4 &+ 3] ^ marks) & (marks | ConntrackEntry.Mark.reset) != 0 else { return }
    change(slot, keeping: ~ConntrackEntry.Mark.reset, adding: marks)
  }

  public func unmark(_ slot: Int) { change(slot, keeping: ~ConntrackEntry.Mark.seen, adding: 0) }

  @usableFromInline
  func change(_ slot: Int, keeping: UInt64, adding: UInt64) {
    let place = slot &* 4 &+ 3
    var old = words[place]
    while !words.replace(old, with: old & keeping | adding, at: place) { old = words[place] }
  }

  @inlinable
  public func isTaken(_ slot: Int) -> Bool { words[slot &* 4] > 1 }

  /// Decodes a slot. Returns nil if it is free or changed during the read.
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

  /// Looks up a connection's entry for one direction.
  public func find(_ key: ConnectionKey, _ direction: FlowDirection) -> ConntrackEntry? {
    guard let (slot, _) = locate(key, hash: key.hash(seed: seed), direction),
      let found = connection(in: slot), found.key == key
    else { return nil }
    return found
  }

  /// Looks up the entry for a frame from `sender`.
  ///
  /// One client address and port can reach a server through several gateways, so ingress entries
  /// with return paths may share a key. Returns another gateway's entry if `sender` has none.
  @inline(__always)
  public func find(
    _ key: ConnectionKey, _ direction: FlowDirection, from sender: MACAddress
  ) -> ConntrackEntry? {
    guard let found: ConntrackEntry = find(key, direction) else { return nil }
    guard direction == .ingress, found.hasReturnPath, found.receiver != sender else { return found }
    return returnPath(of: key, through: sender) ?? found
  }

  /// Returns the ingress entry of `key` whose replies return through `gateway`.
  @inline(never)
  private func returnPath(of key: ConnectionKey, through gateway: MACAddress) -> ConntrackEntry? {
    let hash: UInt64 = key.hash(seed: seed)
    for step in 0...reach(hash) {
      guard let entry: ConntrackEntry = connection(in: Self.start(hash, step: step) >> 2),
        entry.key == key, entry.has(ConntrackEntry.Flag.passes(.ingress)), entry.receiver == gateway
      else { continue }
      return entry
    }
    return nil
  }

  /// Changes the destination MAC address of a translated connection. Returns the updated entry.
  public func redirect(_ entry: ConntrackEntry, to receiver: MACAddress) -> ConntrackEntry {
    if let other: ConntrackEntry = partner(of: entry) {
      change(other.slot, keeping: 0xFFFF, adding: receiver.bits << 16)
    }
    change(entry.slot, keeping: 0xFFFF, adding: receiver.bits << 16)
    var updated: ConntrackEntry = entry
    updated.receiver = receiver
    return updated
  }

  /// Returns an existing entry with the same key and direction.
  public func conflictingEntry(of one: ConntrackEntry) -> ConntrackEntry? {
    let isEgress: Bool = one.has(ConntrackEntry.Flag.passes(.egress))
    return find(one.key, isEgress ? .egress : .ingress, from: one.receiver)
  }

  /// Returns the entry for the opposite direction, which is the same entry without NAT.
  public func partner(of one: ConntrackEntry) -> ConntrackEntry? {
    guard one.has(ConntrackEntry.Flag.translated) else { return one }
    let wanted = one.inverse
    guard let found = conflictingEntry(of: wanted), found.translation == wanted.translation else {
      return nil
    }
    return found
  }

  /// Inserts an entry and charges `holder` without checking its quota. Returns nil if all candidate
  /// slots are taken.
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
      // OR can only increase the reach, so concurrent updates are safe.
      if step > reach(hash) {
        change(Self.start(hash, step: 0) >> 2, keeping: .max, adding: UInt64(step) << 8)
      }
      shares.assign(start >> 2, to: holder)
      words[start] = new.key.ports | new.flags
      setUsed(true, region: (start >> 2) / Self.regionLength)
      var entered = new
      entered.slot = start >> 2
      return entered
    }
    return nil
  }

  /// Updates an entry's policy stamp, unless the entry changed since it was read.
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
    // Uncharge first, because a free slot can be reused at once. If the entry survives, the next
    // sweep recharges it.
    shares.assign(one.slot, to: .nobody)
    return words.replace(tag, with: 0, at: one.slot &* 4)
  }

  /// Counts a frame denied by a rule. The local end of `key` is the connection's initiator.
  public func countDenial(by rule: UInt16, of key: ConnectionKey) {
    let start = (Self.slotCount &+ Int(rule)) &* 4
    let (count, bit): (Int, UInt64) = (shard.denials(by: rule), 1 &<< UInt64(shard.number))
    if words[count] == 0 {
      (words[start &+ 1], words[start &+ 2]) = (key.addresses, key.ports)
      change(start >> 2, keeping: .max, adding: bit)
    }
    words.add(1, at: count)
  }

  /// Returns and resets a rule's denial count, with the key of one denied frame.
  public func takeDenials(by rule: UInt16) -> (count: UInt64, sample: ConnectionKey) {
    let start = (Self.slotCount &+ Int(rule)) &* 4
    var (count, shards): (UInt64, UInt64) = (0, words[start &+ 3])
    while shards != 0 {
      let place: Int = ConntrackShard(number: shards.trailingZeroBitCount).denials(by: rule)
      let part: UInt64 = words[place]
      if part != 0 { words.add(0 &- part, at: place) }
      (count, shards) = (count &+ part, shards & (shards &- 1))
    }
    return (count, ConnectionKey(addresses: words[start &+ 1], ports: words[start &+ 2]))
  }
}

// Hints that let a sweep skip empty slots. They miss entries that another process has inserted, and
// may miss one that is inserted during a sweep.
extension ConntrackTable {
  /// The number of consecutive slots that share a hint.
  @inlinable public static var regionLength: Int { 128 }
  @inlinable public static var regionCount: Int { slotCount / regionLength }

  private static var hints: Int {
    storedWordCount + ConntrackQuotas.wordCount + ConntrackShard.wordCount
  }

  public func isUsed(region: Int) -> Bool { words[Self.hints &+ region] != 0 }

  @inline(__always)
  public func setUsed(_ isUsed: Bool, region: Int) {
    // Workers would otherwise contend for the cache line.
    if self.isUsed(region: region) != isUsed { words[Self.hints &+ region] = isUsed ? 1 : 0 }
  }
}
