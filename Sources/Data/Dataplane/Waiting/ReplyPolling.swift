// SPDX-License-Identifier: Apache-2.0

/// Lets a worker on a shared core poll for the reply to a request that it has just forwarded.
///
/// The client waits for that reply, so the core would otherwise halt, and waking a halted core
/// costs more than forwarding a frame. The worker polls only while replies are quick. On a busy
/// host polling would use up the worker's share of the core, and there replies stall regularly.
struct ReplyPolling {
  /// The time between yields: about 25 µs.
  static var yieldIntervalTicks: UInt64 { WaitTime.quick / 8 }
  /// Waits for a reply that look like another thread's time slice.
  static var stallTicks: Range<UInt64> { WaitTime.slice..<(8 &* WaitTime.slice) }

  /// When the last request was forwarded; nil once anything else has arrived.
  private var requestTicks: UInt64?
  /// Whether the previous request was answered within `WaitTime.quick`.
  private var wasReplyQuick: Bool = false
  private var nextYieldTicks: UInt64 = 0
  /// When the last wait ended that was as long as `stallTicks`.
  private var lastStallTicks: UInt64 = 0
  /// When the suspension of polling ends.
  private var resumeTicks: UInt64 = 0

  /// Records an iteration that has received frames. Small packets from one container are a
  /// request, and any packet from the underlay is a reply.
  mutating func record(_ arrivals: Arrivals, from started: UInt64, to ended: UInt64) {
    if let requestTicks {
      let wait: UInt64 = started &- requestTicks
      wasReplyQuick = arrivals.source == .underlay && wait < WaitTime.quick
      if Self.stallTicks.contains(wait) { recordStall(at: started) }
    }
    if case .accessPort = arrivals.source, arrivals.hasSmallPackets {
      requestTicks = ended
    } else {
      requestTicks = nil
    }
    // The first yield comes at once, because the worker may have preempted the client.
    nextYieldTicks = 0
  }

  private mutating func recordStall(at ticks: UInt64) {
    if ticks &- lastStallTicks < WaitTime.window / 2 { resumeTicks = ticks &+ 2 &* WaitTime.window }
    lastStallTicks = ticks
  }

  /// Returns how a worker without work waits for a reply, or nil if no quick reply is due.
  mutating func takeAction(at ticks: UInt64) -> WaitPolicy.Action? {
    guard wasReplyQuick, let requestTicks, ticks &- requestTicks < WaitTime.quick,
      ticks >= resumeTicks
    else { return nil }
    guard ticks >= nextYieldTicks else { return .iterate }
    nextYieldTicks = ticks &+ Self.yieldIntervalTicks
    return .yield
  }
}
