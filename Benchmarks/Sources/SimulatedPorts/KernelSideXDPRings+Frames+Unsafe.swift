// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Tables
internal import XDP

/// Simulates the kernel side of the AF_XDP rings for in-memory ports.
///
/// Proof of safety: the caller retains `frames`, the worker's memory. Ring entries are
/// bounds-checked against it before any access.
extension KernelSideXDPRings {
  /// Copies a frame into chunks from the fill ring and puts them on the RX ring.
  ///
  /// Returns false and drops the frame if chunks or RX ring entries run out.
  mutating func receive(_ bytes: Span<UInt8>, in frames: borrowing MappedMemory) -> Bool {
    let count = max(1, (bytes.count + UMEM.frameLengthMax - 1) / UMEM.frameLengthMax)
    guard Int(receive.room(for: UInt32(count))) >= count,
      Int(fill.ready(upTo: UInt32(count))) >= count
    else { return false }
    for index in 0..<count {
      guard let chunk = fill.next() else { return false }
      let offset = index * UMEM.frameLengthMax
      let length = min(UMEM.frameLengthMax, bytes.count - offset)
      let address = Int(chunk) + UMEM.headroom
      precondition(address + length <= frames.length, "the chunk is the worker's")
      let target = unsafe frames.base + address
      unsafe bytes.withUnsafeBytes { source in
        guard let start = source.baseAddress else { return }
        unsafe memcpy(target, start + offset, length)
      }
      let piece = XDPDescriptor(
        address: UInt64(address), length: UInt32(length), isContinued: index < count - 1)
      precondition(receive.append(piece), "there is room for all of them")
    }
    fill.release()
    receive.publish()
    return true
  }

  /// Drains the TX ring into the completion ring, calling `body` for each frame in order. Returns
  /// the frame count.
  ///
  /// Multi-buffer frames must be complete and are assembled in `scratch`.
  mutating func transmit(
    in frames: borrowing MappedMemory, scratch: inout [UInt8], _ body: (Span<UInt8>) -> Void
  ) -> Int {
    var count = 0
    scratch.removeAll(keepingCapacity: true)
    while let piece = transmit.next() {
      let isLast = piece.options & XDPDescriptor.continued == 0
      let bytes = unsafe KernelSideXDPRings.bytes(of: piece, in: frames)
      if !isLast || !scratch.isEmpty {
        unsafe scratch.append(contentsOf: bytes)
      }
      precondition(completion.append(piece.address), "both rings are equally long")
      guard isLast else { continue }
      if scratch.isEmpty { unsafe body(bytes.span) } else { body(scratch.span) }
      scratch.removeAll(keepingCapacity: true)
      count += 1
    }
    precondition(scratch.isEmpty, "the worker publishes whole frames")
    transmit.release()
    completion.publish()
    return count
  }

  @unsafe
  private static func bytes(
    of piece: XDPDescriptor, in frames: borrowing MappedMemory
  ) -> UnsafeBufferPointer<UInt8> {
    let end = piece.address.addingReportingOverflow(UInt64(piece.length))
    precondition(
      !end.overflow && end.partialValue <= UInt64(frames.length), "the frame is the worker's")
    let start = unsafe (frames.base + Int(piece.address)).assumingMemoryBound(to: UInt8.self)
    return unsafe UnsafeBufferPointer(start: start, count: Int(piece.length))
  }
}
