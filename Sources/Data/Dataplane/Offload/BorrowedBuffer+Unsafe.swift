// SPDX-License-Identifier: Apache-2.0

/// A message in a driver's receive buffer, readable and writable until that driver's next receive.
///
/// The `headroom` bytes before the message are accessible at negative offsets.
///
/// Proof of safety: the driver keeps the bytes valid for that long. The value is stored only in
/// locals and the batch's `GSOMetadata`, and a batch is fully processed before the next is
/// received. Every access is bounds-checked.
@safe
struct BorrowedBuffer: BitwiseCopyable {
  /// Bytes before the message.
  static var headroom: Int { 64 }

  private let start: UnsafeMutablePointer<UInt8>
  let count: Int

  @unsafe
  init(start: UnsafeMutablePointer<UInt8>, count: Int) {
    unsafe self.start = start
    self.count = count
  }

  /// Returns a pointer to the start of a range after checking its bounds.
  @unsafe @inline(__always)
  func address(of range: Range<Int>) -> UnsafeMutablePointer<UInt8> {
    precondition(range.lowerBound >= -Self.headroom && range.upperBound <= count, "lent bytes")
    return unsafe start + range.lowerBound
  }

  /// The source and the target may overlap.
  @inline(__always)
  mutating func copy(from offset: Int, to target: Range<Int>) {
    unsafe address(of: target)
      .update(from: address(of: offset..<(offset &+ target.count)), count: target.count)
  }

  @inline(__always)
  @_lifetime(borrow self)
  func bytes(_ range: Range<Int>) -> Span<UInt8> {
    let first: UnsafePointer<UInt8> = unsafe UnsafePointer(address(of: range))
    let span = unsafe Span(_unsafeStart: first, count: range.count)
    return unsafe _overrideLifetime(span, borrowing: self)
  }

  @inline(__always)
  @_lifetime(&self)
  mutating func mutableBytes(_ range: Range<Int>) -> MutableSpan<UInt8> {
    let first: UnsafeMutablePointer<UInt8> = unsafe address(of: range)
    let span = unsafe MutableSpan(_unsafeStart: first, count: range.count)
    return unsafe _overrideLifetime(span, mutating: &self)
  }
}
