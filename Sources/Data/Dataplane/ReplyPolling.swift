// SPDX-License-Identifier: Apache-2.0

/// Lets a worker on a shared core poll for the reply to a request that it has just forwarded.
///
/// The client waits for that reply, so the core would otherwise halt, and waking a halted core
/// costs more than forwarding a frame. The worker polls only while replies are quick. On a busy
/// host polling would use up the worker's share of the core, and there replies stall regularly.
/// All times are timestamp counter ticks.
struct ReplyPolling {
  /// What an iteration has received.
  enum Arrival {
    /// Small packets from one container.
    case request
    /// Packets from the underlay only.
    case reply
    case other
  }

  enum Action {
    case sleep
    case poll
    /// Call `sched_yield`, and poll afterwards.
    case yield
  }

  /// When the last request was forwarded; nil once anything else has arrived.
  private var requestTicks: UInt64?
  /// Whether the previous request was answered within `windowTicks`.
  private var wasReplyQuick: Bool = false
  private var nextYieldTicks: UInt64 = 0
  /// When the last wait ended that was as long as `stallTicks`.
  private var lastStallTicks: UInt64 = 0
  /// When the suspension of polling ends.
  private var resumeTicks: UInt64 = 0

  /// The longest that the worker polls for a reply: about 0.2 ms.
  static var windowTicks: UInt64 { 1 << 19 }
  /// The time between yields: about 25 µs.
  static var yieldIntervalTicks: UInt64 { 1 << 16 }
  /// Waits for a reply that look like another thread's time slice: about 1.5 to 13 ms.
  static var stallTicks: Range<UInt64> { (1 << 22)..<(1 << 25) }
  /// Two stalls within this time, about 50 ms, suspend polling.
  static var stallIntervalTicks: UInt64 { 1 << 27 }
  /// How long a suspension lasts: about 0.2 s.
  static var suspensionTicks: UInt64 { 1 << 29 }

  /// Records an iteration that has received frames, and the times of its start and end.
  mutating func record(_ arrival: Arrival, from started: UInt64, to ended: UInt64) {
    if let requestTicks {
      let wait: UInt64 = started &- requestTicks
      wasReplyQuick = arrival == .reply && wait < Self.windowTicks
      if Self.stallTicks.contains(wait) {
        if started &- lastStallTicks < Self.stallIntervalTicks {
          resumeTicks = started &+ Self.suspensionTicks
        }
        lastStallTicks = started
      }
    }
    // The first yield comes at once, because the worker may have preempted the client.
    (requestTicks, nextYieldTicks) = (arrival == .request ? ended : nil, 0)
  }

  /// Returns what a worker without work does next.
  mutating func takeAction(at ticks: UInt64) -> Action {
    guard wasReplyQuick, let requestTicks, ticks &- requestTicks < Self.windowTicks,
      ticks >= resumeTicks
    else { return .sleep }
    guard ticks >= nextYieldTicks else { return .poll }
    nextYieldTicks = ticks &+ Self.yieldIntervalTicks
    return .yield
  }
}
