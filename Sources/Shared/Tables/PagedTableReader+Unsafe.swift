// SPDX-License-Identifier: Apache-2.0

public import CIntrinsics

/// Looks up keys in a published paged hash table.
///
/// Lookups have two steps, so that a batch can prefetch with `home(of:)` before calling
/// `probe(from:for:)`.
///
/// Proof of safety: the header and all its pages belong to a published generation that the reader
/// still holds. `PagedTableWriter` wrote all page indices, so they lie in the arena. Test builds
/// verify this with `PageAccessChecker`.
@safe
public struct PagedTableReader: BitwiseCopyable {
  /// The address of the arena's page 0.
  @usableFromInline let base: UnsafeRawPointer
  @usableFromInline let header: UnsafePointer<PagedTableHeader>
  /// The hash seed, cached from the header to avoid a load per key.
  public let seed: UInt64
  @usableFromInline let leafMask: UInt32
  @usableFromInline let accessChecker: PageAccessChecker

  @unsafe
  @inlinable
  public init(
    base: UnsafeRawPointer, header: UnsafePointer<PagedTableHeader>,
    accessChecker: PageAccessChecker = PageAccessChecker()
  ) {
    unsafe self.base = base
    unsafe self.header = header
    unsafe seed = header.pointee.seed
    let mask = unsafe header.pointee.leafMask
    leafMask = accessChecker.sawRoot() ? mask : 0
    self.accessChecker = accessChecker
  }

  /// The value returned for an absent key.
  @inlinable
  public static var missing: UInt64 { .max }

  @inlinable
  public var count: Int { Int(unsafe header.pointee.count) }

  /// Prefetches the slot where probing for `key` starts and returns its offset from `base`.
  @inlinable
  @inline(__always)
  public func home(of key: UInt64) -> UInt64 {
    let hash = PagedTableHeader.hash(key, seed: seed)
    let leaf = UInt32(truncatingIfNeeded: hash >> 8) & leafMask
    // `directories` follows the seed and the two 32-bit fields.
    let directories = unsafe UnsafeRawPointer(header) + 16
    let directory = unsafe directories.load(
      fromByteOffset: Int(leaf >> 10) &* 4, as: UInt32.self)
    guard accessChecker.sawRoot() else { return 0 }
    let page = unsafe base.load(
      fromByteOffset: Int(directory) &* 4096 &+ Int(leaf & 1023) &* 4, as: UInt32.self)
    guard accessChecker.saw(directory) else { return 0 }
    let home = UInt64(page) &* 4096 &+ PagedTableHeader.homeSlot(hash) &* 16
    unsafe cintrinsics_prefetch(base + Int(truncatingIfNeeded: home))
    return home
  }

  /// Completes a lookup started by `home(of:)`. Returns the value or `missing`. `key` must be
  /// nonzero.
  @inlinable
  @inline(__always)
  public func probe(from home: UInt64, for key: UInt64) -> UInt64 {
    let value = search(from: home, for: key)
    return accessChecker.saw(UInt32(truncatingIfNeeded: home >> 12))
      ? value : PagedTableReader.missing
  }

  /// Returns the value or `missing`. `key` must be nonzero.
  @inlinable
  public func value(for key: UInt64) -> UInt64 { probe(from: home(of: key), for: key) }

  /// Searches the home cache line's four slots, which nearly always suffices.
  ///
  /// The matching slot is computed without branches, so the remaining ones are predictable (see
  /// `pktbench table`).
  @inlinable
  @inline(__always)
  func search(from home: UInt64, for key: UInt64) -> UInt64 {
    let slots = unsafe slots(at: home)
    let (first, second) = unsafe (slots[0].key, slots[1].key)
    let (third, fourth) = unsafe (slots[2].key, slots[3].key)
    let place = (second == key ? 1 : 0) | (third == key ? 2 : 0) | (fourth == key ? 3 : 0)
    if unsafe slots[place].key == key { return unsafe slots[place].value }
    if first == 0 || second == 0 || third == 0 || fourth == 0 { return PagedTableReader.missing }
    return searchOn(from: home, for: key)
  }

  /// Probes linearly when the home line is full. Not inlined, to reduce register pressure in
  /// `search`.
  @inlinable
  @inline(never)
  func searchOn(from home: UInt64, for key: UInt64) -> UInt64 {
    let leaf = home & ~4095
    var offset = home & 4095
    for _ in 0..<PagedTableHeader.slotsPerLeaf {
      let slot = unsafe slots(at: leaf | offset)
      if unsafe slot.pointee.key == key { return unsafe slot.pointee.value }
      if unsafe slot.pointee.key == 0 { break }
      offset = (offset &+ 16) & 4095
    }
    return PagedTableReader.missing
  }

  @unsafe
  @inlinable
  @inline(__always)
  func slots(at offset: UInt64) -> UnsafePointer<PagedTableSlot> {
    unsafe (base + Int(truncatingIfNeeded: offset)).assumingMemoryBound(to: PagedTableSlot.self)
  }
}
