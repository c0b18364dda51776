// SPDX-License-Identifier: Apache-2.0

/// A copy-on-write hash table of DNS records, for one writer and many readers of snapshots.
///
/// Names hash to one of 256 flat pages. The first change after a snapshot copies only the page list
/// and the affected page, which takes microseconds even with 100,000 names.
struct PackedNameTable: Sendable {
  private var pages = [NameTablePage](repeating: NameTablePage(), count: 256)
  private let seed: UInt64
  private(set) var count = 0

  /// Creates an empty table with a secret hash seed.
  init(seed: UInt64) { self.seed = seed }

  func find(_ key: PackedDomainName) -> PackedRecord? {
    let hash = key.hash(seed: seed)
    let page = Int(hash & 255)
    guard let slot = pages[page].slot(of: key, hash) else { return nil }
    return PackedRecord(words: pages[page].words, slot: slot)
  }

  /// Inserts or replaces a name's record; nil removes it.
  mutating func set(_ key: PackedDomainName, to record: NameRecord?) {
    let hash = key.hash(seed: seed)
    count += pages[Int(hash & 255)].set(key, hash, to: record)
  }
}

/// One page of a `PackedNameTable`: linearly probed slots followed by an overflow area.
///
/// A slot has eight words: the header (see `NameRecord`), the hash, a name of up to 40 bytes, and
/// either a single value or an offset into the overflow area. A typical lookup therefore touches
/// only the slot. The overflow area holds the name, if it is longer, and then the values.
struct NameTablePage: Sendable {
  static let slotSize = 8
  /// The maximum length of an inline name, in words.
  static let nameSizeMax = 5
  private static let slotCountMin = 4
  /// The tombstone header of a removed record.
  private static let removed: UInt64 = 0xFF00

  /// The hash slots, `slotSize` words each, followed by the overflow area.
  private(set) var words = [UInt64](
    repeating: 0, count: NameTablePage.slotCountMin * NameTablePage.slotSize)
  /// The number of hash slots, a power of two.
  private var slotCount = NameTablePage.slotCountMin
  /// The number of occupied slots, including tombstones.
  private var usedCount = 0
  /// The number of dead words in the overflow area.
  private var wastedCount = 0

  /// Returns the word offset of a name's slot.
  func slot(of key: PackedDomainName, _ hash: UInt64) -> Int? {
    var slot = Int(hash >> 32) & (slotCount - 1)
    while true {
      let start = slot * NameTablePage.slotSize
      let head = words[start]
      if head == 0 { return nil }
      if words[start + 1] == hash, hasName(key, start, head) { return start }
      slot = (slot + 1) & (slotCount - 1)
    }
  }

  private func hasName(_ key: PackedDomainName, _ start: Int, _ head: UInt64) -> Bool {
    let count = key.wordCount
    guard head != NameTablePage.removed, Int(head & 0xFF) == count else { return false }
    let first = count > NameTablePage.nameSizeMax ? Int(words[start + 7]) : start + 2
    for index in 0..<count where words[first + index] != key.words[index] { return false }
    return true
  }

  /// Returns the number of words that a record occupies in the overflow area.
  private static func outsideCount(_ head: UInt64) -> Int {
    let nameCount = Int(head & 0xFF)
    let count = Int(head >> 32)
    return nameCount > nameSizeMax ? nameCount + count : count > 1 ? count : 0
  }

  /// Inserts, replaces or removes a record and returns the change in the record count.
  mutating func set(_ key: PackedDomainName, _ hash: UInt64, to record: NameRecord?) -> Int {
    let former = slot(of: key, hash)
    if let former { wastedCount += NameTablePage.outsideCount(words[former]) }
    defer { tidy() }
    guard let record else {
      if let former { words[former] = NameTablePage.removed }
      return former == nil ? 0 : -1
    }
    let start = former ?? freeSlot(hash)
    let count = key.wordCount
    let values = record.values
    words[start] = record.head(nameCount: count, count: values.count)
    words[start + 1] = hash
    if count <= NameTablePage.nameSizeMax {
      for index in 0..<count { words[start + 2 + index] = key.words[index] }
    }
    if NameTablePage.outsideCount(words[start]) == 0 {
      words[start + 7] = values.first ?? 0
    } else {
      words[start + 7] = UInt64(words.count)
      if count > NameTablePage.nameSizeMax { words += key.words[..<count] }
      words += values
    }
    return former == nil ? 1 : 0
  }

  /// Claims the first free slot for a hash and returns its word offset.
  private mutating func freeSlot(_ hash: UInt64) -> Int {
    var slot = Int(hash >> 32) & (slotCount - 1)
    while words[slot * NameTablePage.slotSize] != 0 { slot = (slot + 1) & (slotCount - 1) }
    usedCount += 1
    return slot * NameTablePage.slotSize
  }

  /// Rehashes if the load factor exceeds 2/3 or over half of the overflow area is dead.
  private mutating func tidy() {
    let outsideCount = words.count - slotCount * NameTablePage.slotSize
    guard usedCount * 3 > slotCount * 2 || wastedCount * 2 > outsideCount else { return }
    let former = words
    let slots = stride(from: 0, to: slotCount * NameTablePage.slotSize, by: NameTablePage.slotSize)
      .filter {
        former[$0] != 0 && former[$0] != NameTablePage.removed
      }
    slotCount = NameTablePage.slotCountMin
    while slotCount < slots.count * 2 { slotCount *= 2 }
    words = [UInt64](repeating: 0, count: slotCount * NameTablePage.slotSize)
    usedCount = 0
    wastedCount = 0
    for old in slots {
      let start = freeSlot(former[old + 1])
      for index in 0..<NameTablePage.slotSize { words[start + index] = former[old + index] }
      let count = NameTablePage.outsideCount(former[old])
      guard count > 0 else { continue }
      let place = Int(former[old + 7])
      words[start + 7] = UInt64(words.count)
      words += former[place..<place + count]
    }
  }
}

/// A view of a DNS record inside a `NameTablePage`.
struct PackedRecord {
  /// The storage of the whole page that holds the record.
  let words: [UInt64]
  private let slotHeader: UInt64
  /// The index in `words` of the record's first value.
  let first: Int
  let hash: UInt64

  init(words: [UInt64], slot: Int) {
    self.words = words
    slotHeader = words[slot]
    hash = words[slot + 1]
    let nameCount = Int(slotHeader & 0xFF)
    if nameCount > NameTablePage.nameSizeMax {
      first = Int(words[slot + 7]) + nameCount
    } else {
      first = slotHeader >> 32 > 1 ? Int(words[slot + 7]) : slot + 7
    }
  }

  var kind: NameRecord.Kind? { NameRecord.Kind(rawValue: slotHeader >> 8 & 0xFF) }
  var balancing: UInt64 { slotHeader >> 16 & 0xFF }
  /// The length of the PTR target in bytes.
  var targetLength: Int { Int(slotHeader >> 24 & 0xFF) }
  /// The number of value words.
  var count: Int { Int(slotHeader >> 32) }
}
