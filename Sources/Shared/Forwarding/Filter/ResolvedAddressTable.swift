// SPDX-License-Identifier: Apache-2.0

public import Inet

/// The destinations that DNS responses have allowed for one port: a linear-probing hash table in
/// the memory of the `FilterTables`.
///
/// The control plane inserts while workers read, so a response needs no new snapshot. Entries are
/// removed by building a new image. A slot has an IPv6 or IPv4-mapped address, and then the offset
/// of a service list, or 0 if the slot is free. A service list has its length, then per range
/// (first, last), each `protocol << 16 | port`.
public struct ResolvedAddressTable: BitwiseCopyable, Sendable {
  /// The number of entries at which the table is half full.
  public static var capacity: Int { 4096 }
  public static var wordCount: Int { slotCount * 3 }
  private static var slotCount: Int { capacity * 2 }

  /// The memory of the `FilterTables`, which holds the slots and their service lists.
  private let words: SharedAtomicWords
  /// The index in `words` of the table's first slot.
  private let start: Int
  private let seed: UInt64

  public init(_ words: SharedAtomicWords, at start: Int, seed: UInt64) {
    (self.words, self.start, self.seed) = (words, start, seed)
  }

  private func slot(of address: IPv6Address, step: Int) -> Int {
    let prefix: UInt64 = ConnectionKey(addresses: address.high, ports: 0).hash(seed: seed)
    let hash: UInt64 = ConnectionKey(addresses: address.low, ports: 0).hash(seed: prefix)
    return start &+ ((Int(hash >> 40) &+ step) & (Self.slotCount &- 1)) &* 3
  }

  /// Only one thread may insert. Does nothing if the table is full.
  public func insert(_ address: IPv6Address, services list: Int) {
    for step in 0..<Self.slotCount {
      let place: Int = slot(of: address, step: step)
      guard words[place + 2] == 0 else { continue }
      (words[place], words[place + 1]) = (address.high, address.low)
      words[place + 2] = UInt64(list)
      return
    }
  }

  func allows(_ address: IPv6Address, service: UInt64) -> Bool {
    for step in 0..<Self.slotCount {
      let place: Int = slot(of: address, step: step)
      let list = Int(truncatingIfNeeded: words[place &+ 2])
      guard list != 0 else { return false }
      guard words[place] == address.high, words[place &+ 1] == address.low else { continue }
      for index in 0..<Int(words[list] & 0xFFFF_FFFF) {
        let range: UInt64 = words[list &+ 1 &+ index]
        if range >> 32 <= service, service <= range & 0xFFFF_FFFF { return true }
      }
    }
    return false
  }
}
