// SPDX-License-Identifier: Apache-2.0

/// Records by name, made for one writer and any number of readers of earlier states.
///
/// The hash of a name leads to one of 256 pages, each one piece of memory without references. A
/// change happens in place, unless somebody still has the page's earlier state: then the page is
/// copied first, and the list of pages. So a copy of everything costs nothing, and the next change
/// some microseconds, also with 100,000 names.
struct PackedNameTable: Sendable {
  private var pages = [NameTablePage](repeating: NameTablePage(), count: 256)
  private let seed: UInt64
  /// How many names there are.
  private(set) var count = 0

  /// Starts empty; `seed` is a secret that hashes depend on.
  init(seed: UInt64) { self.seed = seed }

  func find(_ key: NameKey) -> PackedRecord? {
    let hash = key.hash(seed: seed)
    let page = Int(hash & 255)
    guard let slot = pages[page].slot(of: key, hash) else { return nil }
    return PackedRecord(words: pages[page].words, slot: slot)
  }

  /// Puts a record in the place of the name's earlier one; nil removes it.
  mutating func set(_ key: NameKey, to record: NameRecord?) {
    let hash = key.hash(seed: seed)
    count += pages[Int(hash & 255)].set(key, hash, to: record)
  }
}

/// The records of the names whose hashes lead here.
///
/// In its memory there are first slots of eight words, in one of which a name is: in that which
/// follows from the upper half of its hash, or in the next free one after that. With the name comes
/// what it has, if that is a single word, as an address is; so to answer for it touches one place
/// in memory. Whatever is longer is behind the slots.
///
/// A slot has the record's head (see `NameRecord`), the hash, a name of up to 40 bytes, and the
/// word or the place of what is outside: the name if it is longer, then the words.
struct NameTablePage: Sendable {
  static let slotSize = 8
  /// Words of a name that is in its slot.
  static let nameSizeMax = 5
  private static let slotCountMin = 4
  /// The head in a slot whose record was removed, which is no record's.
  private static let removed: UInt64 = 0xFF00

  private(set) var words = [UInt64](
    repeating: 0, count: NameTablePage.slotCountMin * NameTablePage.slotSize)
  /// A power of two.
  private var slotCount = NameTablePage.slotCountMin
  /// Slots that are in use, those of removed records included.
  private var usedCount = 0
  /// Words behind the slots that are no longer needed.
  private var wastedCount = 0

  /// Where the slot of a name begins.
  func slot(of key: NameKey, _ hash: UInt64) -> Int? {
    var slot = Int(hash >> 32) & (slotCount - 1)
    while true {
      let start = slot * NameTablePage.slotSize
      let head = words[start]
      if head == 0 { return nil }
      if words[start + 1] == hash, hasName(key, start, head) { return start }
      slot = (slot + 1) & (slotCount - 1)
    }
  }

  private func hasName(_ key: NameKey, _ start: Int, _ head: UInt64) -> Bool {
    let count = key.wordCount
    guard head != NameTablePage.removed, Int(head & 0xFF) == count else { return false }
    let first = count > NameTablePage.nameSizeMax ? Int(words[start + 7]) : start + 2
    for index in 0..<count where words[first + index] != key.words[index] { return false }
    return true
  }

  /// How many words a slot's record has behind the slots.
  private static func outsideCount(_ head: UInt64) -> Int {
    let nameCount = Int(head & 0xFF)
    let count = Int(head >> 32)
    return nameCount > nameSizeMax ? nameCount + count : count > 1 ? count : 0
  }

  /// Puts a record in the place of the name's earlier one; gives the change of the number of names.
  mutating func set(_ key: NameKey, _ hash: UInt64, to record: NameRecord?) -> Int {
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

  /// Takes the first free slot for a hash.
  private mutating func freeSlot(_ hash: UInt64) -> Int {
    var slot = Int(hash >> 32) & (slotCount - 1)
    while words[slot * NameTablePage.slotSize] != 0 { slot = (slot + 1) & (slotCount - 1) }
    usedCount += 1
    return slot * NameTablePage.slotSize
  }

  /// Makes the memory anew if too many slots are in use, or half of what is behind them is not.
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

/// A record in a page, where it is.
struct PackedRecord {
  /// The page's memory.
  let words: [UInt64]
  /// The record's head.
  private let head: UInt64
  /// Where the words are that it has.
  let first: Int
  /// What the name's hash is.
  let hash: UInt64

  init(words: [UInt64], slot: Int) {
    self.words = words
    head = words[slot]
    hash = words[slot + 1]
    let nameCount = Int(head & 0xFF)
    if nameCount > NameTablePage.nameSizeMax {
      first = Int(words[slot + 7]) + nameCount
    } else {
      first = head >> 32 > 1 ? Int(words[slot + 7]) : slot + 7
    }
  }

  var kind: NameRecord.Kind? { NameRecord.Kind(rawValue: head >> 8 & 0xFF) }
  var balancing: UInt64 { head >> 16 & 0xFF }
  /// Bytes of the name that it points to.
  var targetLength: Int { Int(head >> 24 & 0xFF) }
  /// How many words it has.
  var count: Int { Int(head >> 32) }
}
