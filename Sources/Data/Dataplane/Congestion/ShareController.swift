// SPDX-License-Identifier: Apache-2.0

/// Decides when the sender that dominates a punt queue must yield. Times are in nanoseconds.
///
/// A sender's share of a FIFO is its share of the backlog. Many streams refill the queue up to the
/// target of `QueueController` within a few round trips, while one stream needs many seconds to
/// widen its window as much. The dominant sender therefore gets signals below that target too.
struct ShareController: BitwiseCopyable {
  /// With a shorter wait, a further signal could leave the worker idle.
  private static var waitMin: UInt64 { 1_000_000 }
  private static var creditMax: UInt64 { 1_000_000_000 }
  private static var framesPerSignal: Int { 256 }

  /// Congestion fills the credit, which lasts while the queue has a backlog for half of the time.
  private var credit: UInt64 = 0
  private var hasBacklog: Bool = false
  private var sampledAt: UInt64 = 0
  private var framesSinceSignal: Int = 0

  var isActive: Bool { credit > 0 && hasBacklog }

  mutating func record(_ sample: QueueSample, isCongested: Bool, at now: UInt64) {
    let step: UInt64 = now &- sampledAt
    sampledAt = now
    hasBacklog = sample.wait > Self.waitMin && sample.length > QueueController.lengthMin
    if isCongested {
      credit = Self.creditMax
    } else if isActive, step <= QueueController.stepMax {
      credit = min(credit &+ step, Self.creditMax)
    } else {
      credit &-= min(step, credit)
    }
  }

  /// Returns whether a packet of the dominant sender must carry a mark or lose a frame.
  mutating func takeSignal(frameCount: Int) -> Bool {
    guard isActive else { return false }
    framesSinceSignal &+= frameCount
    guard framesSinceSignal >= Self.framesPerSignal else { return false }
    framesSinceSignal = 0
    return true
  }
}
