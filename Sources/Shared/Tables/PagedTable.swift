// SPDX-License-Identifier: Apache-2.0

/// The root of a paged hash table, stored in a published page.
///
/// Hash bits 8 and up select a leaf page, through directory pages of 1,024 entries. The low 8 bits
/// select the key's home: a cache line of four among the leaf's 256 slots. Probing is linear and
/// wraps within the leaf. Nearly every lookup thus reads one line and compares its four keys
/// without unpredictable branches.
public struct PagedTableHeader: BitwiseCopyable, Sendable {
  /// A secret hash seed that prevents hash flooding.
  public var seed: UInt64
  /// The leaf count, a power of two, minus one.
  public var leafMask: UInt32
  public var count: UInt32
  /// The page indices of the directories.
  public var directories: [16 of UInt32]

  @inlinable
  public static var slotsPerLeaf: Int { 256 }
  @inlinable
  public static var leavesPerDirectory: Int { 1024 }
  @inlinable
  public static var leafCountMax: Int { 16 * 1024 }

  @inlinable
  public init(seed: UInt64) {
    self.seed = seed
    leafMask = 0
    count = 0
    directories = .init(repeating: 0)
  }

  /// Two rounds of multiply and fold. With one round, sequential addresses overflow some leaves and
  /// leave others empty.
  @inlinable
  @inline(__always)
  public static func hash(_ key: UInt64, seed: UInt64) -> UInt64 {
    let once = (key ^ seed) &* 0x9E37_79B9_7F4A_7C15
    let twice = (once ^ (once >> 32)) &* 0xD6E8_FEB8_6659_FD93
    return twice ^ (twice >> 32)
  }

  @inlinable
  @inline(__always)
  public func hash(_ key: UInt64) -> UInt64 { PagedTableHeader.hash(key, seed: seed) }

  /// The slot where probing starts, by the key's hash.
  @inlinable
  @inline(__always)
  public static func homeSlot(_ hash: UInt64) -> UInt64 { hash & 0xFC }
}

/// One slot of a leaf: 16 bytes, key 0 is an empty slot.
public struct PagedTableSlot: BitwiseCopyable, Sendable {
  public var key: UInt64
  public var value: UInt64

  @inlinable
  public init(key: UInt64, value: UInt64) {
    self.key = key
    self.value = value
  }
}
