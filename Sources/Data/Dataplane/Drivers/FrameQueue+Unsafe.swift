// SPDX-License-Identifier: Apache-2.0

internal import Forwarding

/// Frames that wait for the end of a breath, in their order, to leave by few system calls.
///
/// Proof of safety: `frames` has `capacity` elements as long as this value lives; places are
/// masked.
@safe
struct FrameQueue: ~Copyable {
  private static var capacity: Int { 2048 }

  private let frames: UnsafeMutablePointer<Frame>
  private var first: Int = 0
  private(set) var count: Int = 0

  init() { unsafe frames = .allocate(capacity: Self.capacity) }

  deinit { unsafe frames.deallocate() }

  /// The frame at a place below `count`; the oldest is at 0.
  subscript(place: Int) -> Frame { unsafe frames[(first &+ place) & (Self.capacity &- 1)] }

  /// Adds a frame, or says why not.
  @inline(__always)
  mutating func append(_ frame: Frame) -> DropReason? {
    guard count < Self.capacity else { return .transmitRingFull }
    unsafe frames[(first &+ count) & (Self.capacity &- 1)] = frame
    count &+= 1
    return nil
  }

  /// Adds the frames of a run, as far as there is room.
  @inline(never)
  mutating func append(_ run: Run, of batch: inout Batch) -> Transfer {
    var transfer = Transfer()
    for row in run.first..<batch.rows.upperBound {
      guard run.has(row, of: &batch), case nil = append(batch.frames[row]) else { break }
      transfer.count &+= 1
      transfer.bytes &+= UInt64(batch.frames[row].length)
    }
    return transfer
  }

  /// Forgets the oldest frames.
  mutating func removeFirst(_ removed: Int) {
    count &-= removed
    // From the start again, so that the rest of the memory stays untouched.
    first = count == 0 ? 0 : first &+ removed
  }
}
