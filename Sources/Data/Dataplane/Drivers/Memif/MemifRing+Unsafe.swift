// SPDX-License-Identifier: Apache-2.0

internal import CIntrinsics
internal import CLinux

/// A descriptor ring in shared memory, which the client can modify arbitrarily at any time.
///
///     0  cookie 4 | flags 2 | head 2      64  tail 2      128  descriptors, 16 bytes each:
///                                                  flags 2 | region 2 | length 4 | offset 4 | 4
///
/// In both directions the client advances the head and the server the tail. Descriptors between
/// them are received frames or empty buffers. Indices wrap at 2¹⁶. The tail is stored locally and
/// read back only by `resume()`.
///
/// Proof of safety: `base` has `length(order:)` bytes, 16-byte aligned, for the lifetime of the
/// `MemifMemory`, which every queue owner retains. Indices are masked.
@safe
struct MemifRing: BitwiseCopyable {
  /// A private copy of a descriptor, so that the client cannot change it after validation.
  struct Descriptor: BitwiseCopyable {
    /// Flags, region and length.
    let word: UInt64
    /// The buffer's byte offset in its region.
    let offset: UInt32

    /// The flag for a frame that continues in the next buffer.
    static var next: UInt64 { 1 }

    @inline(__always) var isContinued: Bool { word & Self.next != 0 }
    @inline(__always) var region: Int { Int(UInt16(truncatingIfNeeded: word >> 16)) }
    @inline(__always) var length: UInt32 { UInt32(truncatingIfNeeded: word >> 32) }
  }

  /// The start of the ring's header in shared memory. The descriptors follow the header.
  private let base: UnsafeMutableRawPointer
  private let indexMask: UInt16
  /// The index of the next descriptor to process.
  var tail: UInt16 = 0
  /// The cached head index, at most one ring size ahead of `tail`.
  private var head: UInt16 = 0
  /// The interrupt eventfd.
  let event: CInt

  /// Returns the size in bytes of a ring with 2^`order` descriptors.
  static func length(order: Int) -> Int { 128 + 16 << order }

  @unsafe
  init(at base: UnsafeMutableRawPointer, order: Int, event: CInt) {
    unsafe self.base = base
    indexMask = UInt16(1 << order - 1)
    self.event = event
  }

  /// Continues at the tail that another server has published. Any value is safe, because `refresh`
  /// checks the head against it.
  mutating func resume() {
    tail = unsafe cmemif_load_16(base + 64)
    head = tail
  }

  /// Whether the ring starts with the memif magic number.
  var hasCookie: Bool {
    unsafe cintrinsics_load_relaxed_32(base.assumingMemoryBound(to: UInt32.self)) == 0x3E3_1F20
  }

  /// Whether the ring's receiver has enabled interrupts.
  var wantsInterrupts: Bool {
    get { unsafe cmemif_load_16(base + 4) & 1 == 0 }
    nonmutating set { unsafe cmemif_store_16(base + 4, newValue ? 0 : 1) }
  }

  /// Available descriptors according to the cached head.
  @inline(__always)
  var readyCount: Int { Int(head &- tail) }

  /// Whether no descriptor is available, according to the shared head.
  var isEmpty: Bool { unsafe cmemif_load_16(base + 6) == tail }

  /// Reloads the head if fewer than `wanted` descriptors are available. Returns false if it is
  /// invalid.
  @inline(__always)
  mutating func refresh(wanting wanted: Int) -> Bool {
    guard readyCount < wanted else { return true }
    let claimed = unsafe cmemif_load_16(base + 6)
    guard claimed &- tail <= indexMask &+ 1 else { return false }
    head = claimed
    return true
  }

  /// Returns the descriptors before `tail` to the client.
  @inline(__always)
  func publish() { unsafe cmemif_store_16(base + 64, tail) }

  /// Reads the descriptor at an offset from the tail.
  @inline(__always)
  func read(_ place: Int) -> Descriptor {
    let start = unsafe address(of: place)
    return unsafe Descriptor(
      word: cintrinsics_load_relaxed_64(start.assumingMemoryBound(to: UInt64.self)),
      offset: cintrinsics_load_relaxed_32((start + 8).assumingMemoryBound(to: UInt32.self)))
  }

  /// Sets the length and flags of the descriptor at an offset from the tail.
  @inline(__always)
  func write(_ place: Int, _ descriptor: Descriptor, length: UInt32, isContinued: Bool = false) {
    let word = descriptor.word & 0xFFFF_0000 | UInt64(length) << 32 | (isContinued ? 1 : 0)
    unsafe cintrinsics_store_relaxed_64(
      address(of: place).assumingMemoryBound(to: UInt64.self), word)
  }

  /// Prefetches the descriptors at these offsets from the tail.
  @inline(__always)
  func prefetch(_ places: Range<Int>, isForWriting: Bool) {
    for place in stride(from: places.lowerBound, to: places.upperBound, by: 4) {
      if isForWriting {
        unsafe cmemif_prefetch_for_writing(address(of: place))
      } else {
        unsafe cintrinsics_prefetch(address(of: place))
      }
    }
  }

  @inline(__always)
  private func address(of place: Int) -> UnsafeMutableRawPointer {
    unsafe base + (128 &+ Int((tail &+ UInt16(truncatingIfNeeded: place)) & indexMask) &* 16)
  }
}
