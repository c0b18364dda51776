// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Wire

/// Memory of a worker in which the longest datagram lies in one piece with its outer headers.
///
/// A packet is sealed as a whole, and in a worker's frame memory a long one is in many pieces.
///
/// Proof of safety: `base` has `length` bytes as long as this value lives, and whoever gets some of
/// them borrows it.
@safe
struct ScratchMemory: ~Copyable {
  /// Outer headers and the longest UDP payload.
  static var length: Int { SleeveEnvelope.length + SleeveEnvelope.payloadLengthMax }

  private let base: UnsafeMutablePointer<UInt8>

  init() {
    unsafe base = .allocate(capacity: ScratchMemory.length)
    unsafe base.initialize(repeating: 0, count: ScratchMemory.length)
  }

  deinit { unsafe base.deallocate() }

  /// The first `count` bytes, to read.
  @_lifetime(borrow self)
  func bytes(_ count: Int) -> Span<UInt8> {
    precondition(0...ScratchMemory.length ~= count, "bytes of the scratch memory")
    let first: UnsafePointer<UInt8> = unsafe UnsafePointer(base)
    let span = unsafe Span(_unsafeStart: first, count: count)
    return unsafe _overrideLifetime(span, borrowing: self)
  }

  /// A range of the bytes, to write.
  @_lifetime(&self)
  mutating func mutableBytes(_ range: Range<Int>) -> MutableSpan<UInt8> {
    precondition(
      range.lowerBound >= 0 && range.upperBound <= ScratchMemory.length,
      "bytes of the scratch memory")
    let first: UnsafeMutablePointer<UInt8> = unsafe base + range.lowerBound
    let span = unsafe MutableSpan(_unsafeStart: first, count: range.count)
    return unsafe _overrideLifetime(span, mutating: &self)
  }

  /// Makes the first `count` bytes zero.
  mutating func clear(_ count: Int) {
    precondition(0...ScratchMemory.length ~= count, "bytes of the scratch memory")
    unsafe _ = memset(base, 0, count)
  }
}
