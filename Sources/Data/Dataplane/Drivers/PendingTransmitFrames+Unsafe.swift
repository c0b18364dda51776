// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Wire

/// A FIFO of frames awaiting the next flush, used to batch system calls.
///
/// Proof of safety: `frames` has `capacity` elements for this value's lifetime, and indices are
/// masked.
@safe
struct PendingTransmitFrames: ~Copyable {
  private static var capacity: Int { 2048 }

  private let frames: UnsafeMutablePointer<Frame>
  /// The position of the oldest frame in the circular buffer `frames`.
  private var first: Int = 0
  private(set) var count: Int = 0

  init() { unsafe frames = .allocate(capacity: Self.capacity) }

  deinit { unsafe frames.deallocate() }

  /// The frame at an index below `count`, oldest first.
  subscript(place: Int) -> Frame { unsafe frames[(first &+ place) & (Self.capacity &- 1)] }

  /// Enqueues a frame. Returns a drop reason if the queue is full.
  @inline(__always)
  mutating func append(_ frame: Frame) -> DropReason? {
    guard count < Self.capacity else { return .transmitRingFull }
    unsafe frames[(first &+ count) & (Self.capacity &- 1)] = frame
    count &+= 1
    return nil
  }

  /// Enqueues as many frames of the run as fit.
  @inline(never)
  mutating func append(_ run: TransmitRun, of batch: inout Batch) -> TransmitCounts {
    var transfer = TransmitCounts()
    for row in run.first..<batch.rows.upperBound {
      guard run.has(row, of: &batch), case nil = append(batch.frames[row]) else { break }
      transfer.count &+= 1
      transfer.bytes &+= UInt64(batch.frames[row].length)
    }
    return transfer
  }

  mutating func removeFirst(_ removed: Int) {
    count &-= removed
    // Rewind when empty, so that the rest of the memory stays untouched.
    first = count == 0 ? 0 : first &+ removed
  }

  /// Returns the frames from `start` that can be coalesced into a GSO packet (GRO), or nil if fewer
  /// than two.
  ///
  /// `isChecked` verifies checksums first, so that coalescing cannot hide corruption.
  func run(
    from start: Int, joinsUDP: Bool, isChecked: Bool, _ memory: borrowing FrameMemory
  ) -> CoalescedSegments? {
    let first = memory.bytes(of: self[start])
    guard start &+ 1 < count, !self[start].isChained, var run = CoalescedSegments(first),
      joinsUDP || !run.layout.isUDP
    else { return nil }
    for place in (start &+ 1)..<count {
      let next = memory.bytes(of: self[place])
      guard !self[place].isChained, let longer = run.continued(by: next, after: first) else {
        break
      }
      if isChecked {
        if run.count == 1, !hasValidChecksum(first, run.layout) { break }
        if !hasValidChecksum(next, run.layout) { break }
      }
      run = longer
    }
    return run.count > 1 ? run : nil
  }

  /// Segments a GSO packet into the empty queue and frees it. Returns the number of segments
  /// dropped for lack of chunks.
  mutating func append(
    segmentsOf packet: Frame, _ offload: GSOMetadata, memory: inout FrameMemory
  ) -> UInt64 {
    for number in 0..<offload.segmentCount {
      if let frame = memory.segment(number, of: packet, offload) { _ = append(frame) }
    }
    memory.give(packet)
    return UInt64(offload.segmentCount &- count)
  }
}
