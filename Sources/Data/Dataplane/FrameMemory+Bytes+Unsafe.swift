// SPDX-License-Identifier: Apache-2.0

internal import Glibc

/// Copies between frames and other memory.
///
/// Proof of safety: every buffer lies within a chunk. Ranges are checked against the frame's
/// length, and the other memory's size comes from a span or is guaranteed by the caller.
extension FrameMemory {
  /// Each range must lie within a chunk that the caller owns.
  @inline(__always)
  mutating func copy(_ count: Int, from source: UInt32, to target: UInt32) {
    unsafe UnsafeMutableRawPointer(base + Int(target)).copyMemory(
      from: base + Int(source), byteCount: count)
  }

  /// Copies as many bytes from `offset` as fit into `target`. Returns the count.
  @discardableResult
  public func read(
    _ frame: Frame, from offset: Int, into target: inout MutableSpan<UInt8>
  ) -> Int {
    let count = min(target.count, Int(frame.length) &- offset)
    guard offset >= 0, count > 0 else { return 0 }
    unsafe target.withUnsafeMutableBytes { bytes in
      guard let start = bytes.baseAddress else { return }
      unsafe gather(frame, from: offset, count: count, into: start)
    }
    return count
  }

  /// Copies `source` into a frame at `offset`. The range must lie within the frame.
  public mutating func scatter(_ source: Span<UInt8>, into frame: Frame, at offset: Int) {
    unsafe source.withUnsafeBytes { bytes in
      guard let start = bytes.baseAddress else { return }
      unsafe scatter(start, count: bytes.count, into: frame, at: offset)
    }
  }

  /// Copies `count` bytes at `offset` out of a frame. The range must lie within the frame.
  @unsafe
  func gather(
    _ frame: Frame, from offset: Int, count: Int, into target: UnsafeMutableRawPointer
  ) {
    precondition(
      offset >= 0 && count >= 0 && count <= Int(frame.length) &- offset, "bytes of the frame")
    var piece = piece(of: frame, at: offset)
    var done = 0
    while done < count {
      let part = min(Int(piece.length), count &- done)
      unsafe memcpy(target + done, base + Int(piece.address), part)
      done &+= part
      _ = advance(&piece)
    }
  }

  /// Copies `count` bytes into a frame at `offset`. The range must lie within the frame.
  @unsafe
  mutating func scatter(
    _ source: UnsafeRawPointer, count: Int, into frame: Frame, at offset: Int
  ) {
    precondition(
      offset >= 0 && count >= 0 && count <= Int(frame.length) &- offset, "bytes of the frame")
    var piece = piece(of: frame, at: offset)
    var done = 0
    while done < count {
      let part = min(Int(piece.length), count &- done)
      unsafe memcpy(base + Int(piece.address), source + done, part)
      done &+= part
      _ = advance(&piece)
    }
  }

  /// XORs the frame's byte at `offset` with `bits`.
  mutating func flip(_ bits: UInt8, of frame: Frame, at offset: Int) {
    precondition(offset >= 0 && offset < Int(frame.length), "a byte of the frame")
    let byte = unsafe base + Int(piece(of: frame, at: offset).address)
    unsafe byte.storeBytes(of: byte.load(as: UInt8.self) ^ bits, as: UInt8.self)
  }
}
