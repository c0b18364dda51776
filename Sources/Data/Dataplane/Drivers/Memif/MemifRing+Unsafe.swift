// SPDX-License-Identifier: Apache-2.0

internal import CIntrinsics
internal import CLinux

/// One ring in a client's memory, which the client may change in any way at any time.
///
///     0  cookie 4 | flags 2 | head 2      64  tail 2      128  descriptors, 16 bytes each:
///                                                  flags 2 | region 2 | length 4 | offset 4 | 4
///
/// In both directions the client moves the head and we move the tail: descriptors between them are
/// frames that it has sent, or buffers for us to fill. Cursors wrap at 2¹⁶. Our own is kept here,
/// and never read back.
///
/// Proof of safety: `base` has `length(order:)` bytes, aligned to 16, for as long as the client's
/// `MemifMemory` lives, which every queue's owner holds; places are masked.
@safe
struct MemifRing: BitwiseCopyable {
  /// A descriptor as it was at one moment; nothing else of it is ever used.
  struct Descriptor: BitwiseCopyable {
    /// Flags, region and length.
    let word: UInt64
    let offset: UInt32

    /// In the flags: the frame goes on in the next buffer.
    static var next: UInt64 { 1 }

    @inline(__always) var isContinued: Bool { word & Self.next != 0 }
    @inline(__always) var region: Int { Int(UInt16(truncatingIfNeeded: word >> 16)) }
    @inline(__always) var length: UInt32 { UInt32(truncatingIfNeeded: word >> 32) }
  }

  private let base: UnsafeMutableRawPointer
  private let mask: UInt16
  /// Descriptors that we are done with.
  var tail: UInt16 = 0
  /// The client's head as last seen; never more than a ring after `tail`.
  private var head: UInt16 = 0
  /// The event counter for its interrupts.
  let event: CInt

  /// Bytes of a ring with 2 to the power of `order` descriptors.
  static func length(order: Int) -> Int { 128 + 16 << order }

  @unsafe
  init(at base: UnsafeMutableRawPointer, order: Int, event: CInt) {
    unsafe self.base = base
    mask = UInt16(1 << order - 1)
    self.event = event
  }

  /// Whether it begins as a ring does.
  var hasCookie: Bool {
    unsafe cintrinsics_load_relaxed_32(base.assumingMemoryBound(to: UInt32.self)) == 0x3E3_1F20
  }

  /// Whether the side that receives by it asks for interrupts.
  var wantsInterrupts: Bool {
    get { unsafe cmemif_load_16(base + 4) & 1 == 0 }
    nonmutating set { unsafe cmemif_store_16(base + 4, newValue ? 0 : 1) }
  }

  /// Descriptors that are ours, as last seen.
  @inline(__always)
  var readyCount: Int { Int(head &- tail) }

  /// Whether none is ours now.
  var isEmpty: Bool { unsafe cmemif_load_16(base + 6) == tail }

  /// Looks at the head if fewer descriptors were seen than are wanted; false if it cannot be right.
  @inline(__always)
  mutating func refresh(wanting wanted: Int) -> Bool {
    guard readyCount < wanted else { return true }
    let claimed = unsafe cmemif_load_16(base + 6)
    guard claimed &- tail <= mask &+ 1 else { return false }
    head = claimed
    return true
  }

  /// Gives the descriptors before `tail` to the client.
  @inline(__always)
  func publish() { unsafe cmemif_store_16(base + 64, tail) }

  /// Reads the descriptor so many places after the tail.
  @inline(__always)
  func read(_ place: Int) -> Descriptor {
    let start = unsafe address(of: place)
    return unsafe Descriptor(
      word: cintrinsics_load_relaxed_64(start.assumingMemoryBound(to: UInt64.self)),
      offset: cintrinsics_load_relaxed_32((start + 8).assumingMemoryBound(to: UInt32.self)))
  }

  /// Says how many bytes the buffer at a place has got.
  @inline(__always)
  func write(_ place: Int, _ descriptor: Descriptor, length: UInt32, isContinued: Bool = false) {
    let word = descriptor.word & 0xFFFF_0000 | UInt64(length) << 32 | (isContinued ? 1 : 0)
    unsafe cintrinsics_store_relaxed_64(
      address(of: place).assumingMemoryBound(to: UInt64.self), word)
  }

  /// Asks for the descriptors of so many places, to be read or written soon.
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
    unsafe base + (128 &+ Int((tail &+ UInt16(truncatingIfNeeded: place)) & mask) &* 16)
  }
}
