// SPDX-License-Identifier: Apache-2.0

/// A message in a driver's buffer, which the worker may read and write until it next asks that
/// driver for frames.
///
/// So may it `headroom` bytes before the message, at negative offsets.
///
/// Proof of safety: whoever makes one lends these bytes for so long. It is kept nowhere but in the
/// `GSOMetadata` of the batch and in locals, and the batch is carried to its end before the next
/// one is drawn. Every access is checked against the bounds.
@safe
struct BorrowedBuffer: BitwiseCopyable {
  /// Bytes before the message.
  static var headroom: Int { 64 }

  private let start: UnsafeMutablePointer<UInt8>
  /// Bytes of the message.
  let count: Int

  @unsafe
  init(start: UnsafeMutablePointer<UInt8>, count: Int) {
    unsafe self.start = start
    self.count = count
  }

  /// Where a range of the bytes begins.
  @unsafe @inline(__always)
  func address(of range: Range<Int>) -> UnsafeMutablePointer<UInt8> {
    precondition(range.lowerBound >= -Self.headroom && range.upperBound <= count, "lent bytes")
    return unsafe start + range.lowerBound
  }

  /// A range of the bytes, to read.
  @inline(__always)
  @_lifetime(borrow self)
  func bytes(_ range: Range<Int>) -> Span<UInt8> {
    let first: UnsafePointer<UInt8> = unsafe UnsafePointer(address(of: range))
    let span = unsafe Span(_unsafeStart: first, count: range.count)
    return unsafe _overrideLifetime(span, borrowing: self)
  }

  /// A range of the bytes, to write.
  @inline(__always)
  @_lifetime(&self)
  mutating func mutableBytes(_ range: Range<Int>) -> MutableSpan<UInt8> {
    let first: UnsafeMutablePointer<UInt8> = unsafe address(of: range)
    let span = unsafe MutableSpan(_unsafeStart: first, count: range.count)
    return unsafe _overrideLifetime(span, mutating: &self)
  }
}
