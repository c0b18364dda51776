// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Forwarding

/// The shared state that keeps flows in order while their buckets move from donors to recipients.
///
/// When a recipient reads a frame, all earlier frames of that flow have reached the donor's
/// sockets. The recipient therefore holds what it has read until the donors have sent everything
/// that their sockets had at that time. Times are CLOCK_MONOTONIC nanoseconds.
struct BucketMove: BitwiseCopyable, Sendable {
  /// One cache line for the move, and one for each worker's progress.
  static var wordCount: Int { 8 * (1 + SnapshotMemory.workerCountMax) }
  /// How long a tc program that has read the old table may take to queue its frame.
  static var graceNanoseconds: UInt64 { 20_000_000 }

  let words: SharedAtomicWords

  private var donors: UInt64 { words[0] }
  private var recipients: UInt64 { words[1] }
  /// No frame of a moved bucket reaches a donor after this time.
  private var deadline: UInt64 { words[2] }

  /// Call before the steering table changes, with one bit for each worker.
  func begin(donors: UInt64, recipients: UInt64) {
    words[2] = .max
    words[0] = donors
    words[1] = recipients
  }

  func recordTableChange(at now: UInt64) { words[2] = now + Self.graceNanoseconds }

  var isComplete: Bool { mayForward(readAt: .max) }

  func end() { begin(donors: 0, recipients: 0) }

  func isDonor(_ worker: Int) -> Bool { (donors &>> worker) & 1 != 0 }

  func isRecipient(_ worker: Int) -> Bool { (recipients &>> worker) & 1 != 0 }

  /// Reports that a donor has sent all frames that were in its sockets at `time`.
  func recordCleared(_ worker: Int, at time: UInt64) { words[8 &* (worker &+ 1)] = time }

  func mayForward(readAt time: UInt64) -> Bool {
    var left: UInt64 = donors
    while left != 0 {
      if words[8 &* (left.trailingZeroBitCount &+ 1)] < min(time, deadline) { return false }
      left &= left &- 1
    }
    return true
  }
}

/// One worker's part in each `BucketMove`.
struct BucketFence: BitwiseCopyable {
  private let move: BucketMove
  private let worker: Int
  /// A recipient's time of its last read, while it holds frames; otherwise 0.
  private var readAt: UInt64 = 0
  /// A donor's time of its current barriers; otherwise 0.
  private var barrierAt: UInt64 = 0
  /// One bit for each `PuntQueue` that has not passed its barrier.
  private var pendingQueues: UInt8 = 0

  init(_ move: BucketMove, worker: Int) { (self.move, self.worker) = (move, worker) }

  /// Whether the worker must keep iterating, because no descriptor signals a move's progress.
  var isEngaged: Bool { readAt | barrierAt != 0 }

  /// Call between iterations, when all frames that were drawn have been sent.
  @inline(__always)
  mutating func reportProgress(of path: PuntReader, _ handoff: inout HandoffRings) {
    if move.isDonor(worker) { advanceBarriers(of: path, &handoff) } else { barrierAt = 0 }
  }

  @inline(never)
  private mutating func advanceBarriers(of path: PuntReader, _ handoff: inout HandoffRings) {
    if barrierAt != 0 {
      let wasPending: Bool = pendingQueues != 0
      for index in 0..<PuntQueue.count where path.hasPassedBarrier(PuntQueue(index: index)) {
        pendingQueues &= ~(1 &<< index)
      }
      guard pendingQueues == 0 else { return }
      // A frame that was handed off is sent only once the other worker has taken it.
      if wasPending { handoff.setBarriers() }
      guard handoff.hasPassedBarriers() else { return }
      move.recordCleared(worker, at: barrierAt)
    }
    (barrierAt, pendingQueues) = (clinux_monotonic_time(), 0b1111)
    for index in 0..<PuntQueue.count { path.setBarrier(PuntQueue(index: index)) }
  }

  @inline(__always)
  mutating func recordRead(at now: UInt64) { if move.isRecipient(worker) { readAt = now } }

  @inline(__always)
  mutating func mayForward() -> Bool {
    if readAt != 0, !move.isRecipient(worker) || move.mayForward(readAt: readAt) { readAt = 0 }
    return readAt == 0
  }
}
