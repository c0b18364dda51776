// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Sealing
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
  static var length: Int { SleeveEncapsulation.length + SleeveEncapsulation.payloadLengthMax }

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

  /// Replaces the first `count` bytes with a frame's bytes from `offset` on.
  mutating func load(
    _ count: Int, of frame: Frame, from offset: Int, in memory: borrowing FrameMemory
  ) {
    var bytes = mutableBytes(0..<count)
    memory.read(frame, from: offset, into: &bytes)
  }

  /// Seals what lies in `range`; false if there is no key for it.
  mutating func seal(
    _ range: Range<Int>, _ key: UInt16, of keys: FrameKeys, isFragmentable: Bool = false
  ) -> Bool {
    var bytes = mutableBytes(range)
    return keys.seal(&bytes, key: key, isFragmentable: isFragmentable) == .done
  }

  /// Opens a packet of the frame memory; if that is done it is open here as well.
  mutating func open(
    _ packet: Frame, in memory: inout FrameMemory, _ link: DecryptionKeys, of keys: FrameKeys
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

  /// Writes the first `length` bytes of the scratch memory into a frame that has room at `place`.
  mutating func write(
    _ scratch: borrowing ScratchMemory, length: Int, into frame: Frame, at place: Int = 0
  ) {
    scatter(scratch.bytes(length), into: frame, at: place)
  }
}
