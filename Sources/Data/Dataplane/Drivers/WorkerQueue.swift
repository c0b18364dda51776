// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Telemetry

/// The worker side of a driver: one queue of one port.
///
/// All methods are on the hot path. Only the queue's worker calls them, always through
/// `QueueDriverDispatch`.
protocol WorkerQueue: ~Copyable {
  /// Replaces the batch's contents with received frames, whose chunks the worker then owns. Receive
  /// drops are counted in `losses`.
  ///
  /// Returns the byte count, or nil if nothing arrived and no `flush` is needed.
  mutating func receive(
    into batch: inout Batch, memory: inout FrameMemory, losses: DriverDropCounter
  ) -> UInt64?

  /// Takes ownership of as many frames of the run as fit.
  mutating func transmit(
    _ run: TransmitRun, of batch: inout Batch, memory: inout FrameMemory
  ) -> TransmitCounts

  /// Takes ownership of a frame of any length, or returns a drop reason and leaves it to the
  /// caller.
  mutating func transmit(_ frame: Frame, memory: inout FrameMemory) -> DropReason?

  /// Called at the end of an iteration if the queue was used or its last flush was unfinished.
  mutating func flush(memory: inout FrameMemory) -> FlushResult

  /// Handles an infrequent state change.
  mutating func notice(_ event: QueueEvent, memory: inout FrameMemory)

  /// Whether no frames are buffered, so that the worker can safely sleep on the descriptor.
  var isQuiet: Bool { get }

  /// Whether received frames wait in the worker's chunks for the next `receive`. That call must
  /// return those frames before it reads more, since a queue moves only without any.
  var holdsFrames: Bool { get }

  /// Called last on a worker from which the queue moves away.
  func leaveWorker()
}

extension WorkerQueue where Self: ~Copyable {
  mutating func notice(_ event: QueueEvent, memory: inout FrameMemory) {}
  var isQuiet: Bool { true }
  var holdsFrames: Bool { false }
  func leaveWorker() {}
}

/// A state change that the worker reports to a queue.
enum QueueEvent: BitwiseCopyable {
  /// The worker starts polling the queue. `FrameMemory` tracks the queue's chunks by `slot`.
  case started(slot: UInt16)
  /// A tick every few seconds, on which the queue may shrink its buffers.
  case aged
  /// The worker is about to stop polling and wait on the queue's descriptor.
  case watched
  /// The worker resumes polling the queue in every iteration.
  case polled
  /// The queue's descriptor is readable.
  case readable
}

/// Consecutive single-buffer frames of a batch, starting at `first`, with the same egress port.
struct TransmitRun: BitwiseCopyable {
  /// The batch index of the first frame.
  let first: Int
  let verdict: Verdict
  /// The exclusive upper bound on frame length.
  let limit: UInt32

  /// Returns whether the frame at `row` continues the run.
  ///
  /// `batch` is `inout` only because the compiler would copy the arrays of a borrowed batch.
  @inline(__always)
  func has(_ row: Int, of batch: inout Batch) -> Bool {
    batch.verdicts[row] == verdict && batch.frames[row].length < limit
  }
}

/// The frames and bytes that a queue accepted.
struct TransmitCounts: BitwiseCopyable {
  var count: Int = 0
  var bytes: UInt64 = 0
}

/// The outcome of `WorkerQueue.flush`.
struct FlushResult: BitwiseCopyable {
  /// The number of TX system calls.
  var calls: Int = 0
  /// Frames dropped after the queue had accepted them.
  var droppedCount: UInt64 = 0
  /// Whether work is pending that no descriptor will signal, so that the worker must not sleep.
  var hasPendingWork: Bool = false
  /// Whether the next iteration must flush again. Always set if `hasPendingWork` is.
  var isUnfinished: Bool = false
}

/// Counts frames that a driver drops before they enter the pipeline.
struct DriverDropCounter {
  let worker: CounterBlock
  let port: CounterBlock

  /// Counts frames as received and dropped. Must not be called between `begin` and `end` of the
  /// worker's counters.
  @inline(never)
  func add(_ count: Int = 1, _ reason: DropReason) {
    let count = UInt64(truncatingIfNeeded: count)
    port.add(count, to: PortCounter.receivedFrames.rawValue)
    worker.begin()
    worker.add(count, to: WorkerCounter.received.rawValue)
    worker.add(count, to: WorkerCounter.index(of: reason))
    worker.end()
  }
}
