// SPDX-License-Identifier: Apache-2.0

/// The status of one data plane worker thread.
package struct WorkerReport: Codable, Sendable, Equatable {
  /// What a worker does when there are no frames.
  package enum WorkerIdleStrategy: String, Codable, Sendable {
    /// Busy-polls briefly, then sleeps. On a shared core, polls only for quick replies.
    case adaptive
    /// Always busy-polls.
    case spin
  }

  package enum State: String, Codable, Sendable {
    /// Polling for frames.
    case running
    /// Blocked until a frame or a command arrives.
    case sleeping
  }

  package var index: UInt32
  /// The CPU that the worker is pinned to.
  package var core: UInt32
  package var idle: WorkerIdleStrategy
  package var state: State
  /// Whether the worker has found that other threads want its core. Nil from versions before 0.5.
  package var sharesCore: Bool?
  /// The number of loop iterations since start-up.
  package var breaths: UInt64
  /// The number of loop iterations that found no frame.
  package var idleBreaths: UInt64
  /// The busy time during the last interval, from 0 to 100.
  package var loadPercent: Double
  /// The number of free frame buffers.
  package var framesFree: UInt64
  /// The total number of frame buffers.
  package var framesTotal: UInt64
  package var frames: FrameAccountingReport
  /// False while the load does not need this worker. Nil from versions before 0.7.
  package var isActive: Bool?
  /// How long frames wait. Nil from versions before 0.7, as is `congestionMarks`.
  package var queues: [QueueReport]?
  /// Frames that the worker has marked with ECN to keep a queue short.
  package var congestionMarks: UInt64?

  package init(
    index: UInt32, core: UInt32, idle: WorkerIdleStrategy, state: State, sharesCore: Bool? = nil,
    breaths: UInt64, idleBreaths: UInt64, loadPercent: Double, framesFree: UInt64,
    framesTotal: UInt64, frames: FrameAccountingReport = FrameAccountingReport()
  ) {
    self.index = index
    self.core = core
    self.idle = idle
    self.state = state
    self.sharesCore = sharesCore
    self.breaths = breaths
    self.idleBreaths = idleBreaths
    self.loadPercent = percentage(loadPercent)
    self.framesFree = framesFree
    self.framesTotal = framesTotal
    self.frames = frames
  }

  private enum CodingKeys: String, CodingKey {
    case index, core, idle, state, breaths, frames, queues
    case congestionMarks = "congestion_marks"
    case isActive = "active"
    case sharesCore = "shares_core"
    case idleBreaths = "idle_breaths"
    case loadPercent = "load_percent"
    case framesFree = "frames_free"
    case framesTotal = "frames_total"
  }
}

/// The wait in one kind of a worker's queues, estimated from samples. A GSO packet counts once.
package struct QueueReport: Codable, Sendable, Equatable {
  /// `sparse`, `bulk` or `transmit`.
  package var name: String
  package var packets: UInt64
  /// The total wait of these packets.
  package var waitMicroseconds: UInt64
  /// The mean wait during the last interval. Nil if no packet was sampled.
  package var recentWaitMicroseconds: UInt64?

  package init(
    name: String, packets: UInt64, waitMicroseconds: UInt64, recentWaitMicroseconds: UInt64?
  ) {
    self.name = name
    self.packets = packets
    self.waitMicroseconds = waitMicroseconds
    self.recentWaitMicroseconds = recentWaitMicroseconds
  }

  private enum CodingKeys: String, CodingKey {
    case name, packets
    case waitMicroseconds = "wait_microseconds"
    case recentWaitMicroseconds = "recent_wait_microseconds"
  }
}

/// Frame accounting counters, with this invariant:
///
///     received + generated + copied + takenOver
///       == sent + punted + dropped + merged + held + handedOver
package struct FrameAccountingReport: Codable, Sendable, Equatable {
  package var received: UInt64
  /// Frames originated by the daemon.
  package var generated: UInt64
  /// Copies made for flooding.
  package var copied: UInt64
  package var sent: UInt64
  /// Frames handed to the control plane.
  package var punted: UInt64
  package var dropped: UInt64
  /// Frames coalesced into another frame.
  package var merged: UInt64
  /// Frames currently queued in the data plane.
  package var held: UInt64
  /// Frames received from another worker.
  package var takenOver: UInt64
  /// Frames handed off to the worker that owns the egress port.
  package var handedOver: UInt64
  /// Whether every frame was accounted for when the report was made.
  package private(set) var balanced: Bool

  /// Computes `balanced` with wrapping arithmetic, because the counters wrap.
  package init(
    received: UInt64 = 0, generated: UInt64 = 0, copied: UInt64 = 0, sent: UInt64 = 0,
    punted: UInt64 = 0, dropped: UInt64 = 0, merged: UInt64 = 0, held: UInt64 = 0,
    takenOver: UInt64 = 0, handedOver: UInt64 = 0
  ) {
    self.received = received
    self.generated = generated
    self.copied = copied
    self.sent = sent
    self.punted = punted
    self.dropped = dropped
    self.merged = merged
    self.held = held
    self.takenOver = takenOver
    self.handedOver = handedOver
    let sources = received &+ generated &+ copied &+ takenOver
    let ends = sent &+ punted &+ dropped &+ merged &+ held &+ handedOver
    self.balanced = sources == ends
  }

  private enum CodingKeys: String, CodingKey {
    case received, generated, copied, sent, punted, dropped, merged, held, balanced
    case takenOver = "taken_over"
    case handedOver = "handed_over"
  }
}

/// The number of frames dropped for one reason.
package struct DropReport: Codable, Sendable, Equatable {
  /// The reason's identifier, the same in code, metrics and JSON.
  package var reason: String
  /// A human-readable explanation of the drop reason.
  package var sentence: String
  package var frames: UInt64

  package init(reason: String, sentence: String, frames: UInt64) {
    self.reason = reason
    self.sentence = sentence
    self.frames = frames
  }
}

/// Clamps a percentage to 0…100 and rounds it to one decimal. Non-finite values become 0.
func percentage(_ share: Double) -> Double {
  guard share.isFinite else { return 0 }
  return (min(max(share, 0), 100) * 10).rounded() / 10
}
