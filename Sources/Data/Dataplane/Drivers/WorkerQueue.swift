// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Telemetry

/// The worker's half of a driver: one queue of one port.
///
/// All of it is on the hot path. Only the worker that serves the queue calls it, by way of
/// `QueueDriver`, and never through this protocol.
protocol WorkerQueue: ~Copyable {
  /// Replaces the batch's frames by those that have come, whose chunks are the worker's from here
  /// on; what came and makes no frame goes to `losses`.
  ///
  /// Returns their bytes; nil if nothing came and `flush` has nothing new to do.
  mutating func receive(
    into batch: inout Batch, memory: inout FrameMemory, losses: LossCounter
  ) -> UInt64?

  /// Takes the frames of a run over, as far as there is room.
  mutating func transmit(
    _ run: TransmitRun, of batch: inout Batch, memory: inout FrameMemory
  ) -> TransmitCounts

  /// Takes a frame of any length over; if it cannot, it says why, and the frame stays the caller's.
  mutating func transmit(_ frame: Frame, memory: inout FrameMemory) -> DropReason?

  /// Ends a breath in which it received or transmitted, or before which it was unfinished.
  mutating func flush(memory: inout FrameMemory) -> FlushResult

  /// Hears what happens seldom.
  mutating func notice(_ event: QueueEvent, memory: inout FrameMemory)

  /// Whether its descriptor will tell of the next frame: none waits that it has not told of.
  var isQuiet: Bool { get }
}

extension WorkerQueue where Self: ~Copyable {
  mutating func notice(_ event: QueueEvent, memory: inout FrameMemory) {}
  var isQuiet: Bool { true }
}

/// What a queue is told besides frames.
enum QueueEvent: BitwiseCopyable {
  /// It is served from now on, in this slot, by which `FrameMemory` knows the chunks that it keeps.
  case started(slot: UInt16)
  /// Seconds have passed: it may keep fewer chunks.
  case aged
  /// The worker is about to wait for its descriptor.
  case watched
  /// The worker looks at it in every breath again.
  case polled
}

/// The rows of a batch from `first` on that go through one port and are each in one chunk.
struct TransmitRun: BitwiseCopyable {
  let first: Int
  let verdict: Verdict
  /// Bytes of the shortest frame that is no part of it.
  let limit: UInt32

  /// Whether a row of the batch is a part of it, if those before are.
  ///
  /// It changes nothing; of a batch that is only borrowed the compiler copies whole rows.
  @inline(__always)
  func has(_ row: Int, of batch: inout Batch) -> Bool {
    batch.verdicts[row] == verdict && batch.frames[row].length < limit
  }
}

/// Frames that a queue has taken over.
struct TransmitCounts: BitwiseCopyable {
  var count: Int = 0
  var bytes: UInt64 = 0
}

/// What came of a queue's `flush`.
struct FlushResult: BitwiseCopyable {
  /// System calls that made the kernel send.
  var calls: Int = 0
  /// Frames that the interface dropped after it was given them.
  var droppedCount: UInt64 = 0
  /// Whether the worker must not sleep, as something waits of which no descriptor will tell.
  var isOwing: Bool = false
  /// Whether the next breath has to flush again; so it is if it is owing.
  var isUnfinished: Bool = false
}

/// Counts what a port has received and no stage will see.
struct LossCounter {
  let worker: CounterBlock
  let port: CounterBlock

  /// Counts frames as received and dropped; not to be called within a change of the worker's block.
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
