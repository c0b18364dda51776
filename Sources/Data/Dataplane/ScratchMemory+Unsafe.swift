// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Sealing
internal import Wire

/// A per-worker contiguous buffer for the largest datagram, used because ciphers cannot process
/// chained frames.
///
/// Proof of safety: `base` has `length` bytes, preceded by `BorrowedBuffer.headroom`, for this
/// value's lifetime. Every span borrows this value, and a lent buffer is kept only in locals.
@safe
struct ScratchMemory: ~Copyable {
  /// Outer headers and the longest UDP payload.
  static var length: Int { SleeveEncapsulation.length + SleeveEncapsulation.payloadLengthMax }

  private let base: UnsafeMutablePointer<UInt8>

  init() {
    unsafe base =
      UnsafeMutablePointer<UInt8>.allocate(capacity: BorrowedBuffer.headroom + ScratchMemory.length)
      + BorrowedBuffer.headroom
    unsafe base.initialize(repeating: 0, count: ScratchMemory.length)
  }

  deinit { unsafe (base - BorrowedBuffer.headroom).deallocate() }

  /// Returns the whole memory, for a GSO payload that is transmitted before the memory's next use.
  mutating func lend() -> BorrowedBuffer {
    unsafe BorrowedBuffer(start: base, count: ScratchMemory.length)
  }

  @_lifetime(borrow self)
  func bytes(_ count: Int) -> Span<UInt8> {
    precondition(0...ScratchMemory.length ~= count, "bytes of the scratch memory")
    let first: UnsafePointer<UInt8> = unsafe UnsafePointer(base)
    let span = unsafe Span(_unsafeStart: first, count: count)
    return unsafe _overrideLifetime(span, borrowing: self)
  }

  @_lifetime(&self)
  mutating func mutableBytes(_ range: Range<Int>) -> MutableSpan<UInt8> {
    precondition(
      range.lowerBound >= 0 && range.upperBound <= ScratchMemory.length,
      "bytes of the scratch memory")
    let first: UnsafeMutablePointer<UInt8> = unsafe base + range.lowerBound
    let span = unsafe MutableSpan(_unsafeStart: first, count: range.count)
    return unsafe _overrideLifetime(span, mutating: &self)
  }

  mutating func clear(_ count: Int) {
    precondition(0...ScratchMemory.length ~= count, "bytes of the scratch memory")
    unsafe _ = memset(base, 0, count)
  }

  /// Replaces the first `count` bytes with a frame's bytes from `offset` on.
  mutating func load(
    _ count: Int, of frame: Frame, from offset: Int, in memory: borrowing FrameMemory
  ) {
    var bytes = mutableBytes(0..<count)
    memory.read(frame, from: offset, into: &bytes)
  }

  /// Encrypts `range` in place. Returns false if the key is unavailable.
  mutating func seal(
    _ range: Range<Int>, _ key: UInt16, of keys: FrameKeys, isFragmentable: Bool = false,
    lane: UInt8 = 0
  ) -> Bool {
    var bytes = mutableBytes(range)
    return keys.seal(&bytes, key: key, isFragmentable: isFragmentable, lane: lane) == .done
  }

  /// Decrypts a packet through this buffer. On success both the frame and the buffer hold the
  /// plaintext.
  mutating func open(
    _ packet: Frame, in memory: inout FrameMemory, _ link: ReceiveKeyIndices, of keys: FrameKeys
  ) -> CryptoBatch.Outcome {
    var bytes = mutableBytes(0..<Int(packet.length))
    memory.read(packet, from: 0, into: &bytes)
    let outcome = keys.open(&bytes, key: link.opening, formerKey: link.previousReceiveKey)
    if outcome == .done { memory.scatter(bytes.span, into: packet, at: 0) }
    return outcome
  }
}

extension FrameMemory {
  /// Copies a frame, which may be a chain, to `place` in the scratch memory.
  func gather(_ frame: Frame, into scratch: inout ScratchMemory, at place: Int) {
    var bytes = scratch.mutableBytes(place..<(place &+ Int(frame.length)))
    read(frame, from: 0, into: &bytes)
  }

  /// Copies the first `length` bytes of the scratch memory into a frame at offset `place`.
  mutating func write(
    _ scratch: borrowing ScratchMemory, length: Int, into frame: Frame, at place: Int = 0
  ) {
    scatter(scratch.bytes(length), into: frame, at: place)
  }
}
