// SPDX-License-Identifier: Apache-2.0

/// Lets a worker on a shared core poll for the reply to a request that it has just forwarded.
///
/// The client waits for that reply, so the core would otherwise halt, and waking a halted core
/// costs more than forwarding a frame. The worker polls only while replies are quick, and while no
/// other thread has lasting work for the core. All times are timestamp counter ticks.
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
    /// Call `sched_yield` and then `recordYield`, and poll afterwards.
    case yield
  }

  /// When the last request was forwarded; nil once anything else has arrived.
  private var requestTicks: UInt64?
  /// Whether the previous request was answered within `windowTicks`.
  private var wasReplyQuick: Bool = false
  private var nextYieldTicks: UInt64 = 0
  /// When the worker may poll again after another thread has kept the core.
  private var resumeTicks: UInt64 = 0

  /// The longest wait for a reply: about 0.2 ms.
  static var windowTicks: UInt64 { 1 << 19 }
  /// The time between yields: about 25 µs.
  static var yieldIntervalTicks: UInt64 { 1 << 16 }
  /// A yield that takes longer has met a thread with lasting work: about 0.8 ms.
  static var yieldTicksMax: UInt64 { 1 << 21 }
  /// How long polling is then suspended: about 0.2 s. On a busy host, each attempt delays one reply by
  /// a time slice.
  static var suspensionTicks: UInt64 { 1 << 29 }

  /// Records an iteration that has received frames, and the times of its start and end.
  mutating func record(_ arrival: Arrival, from started: UInt64, to ended: UInt64) {
    if let requestTicks {
      wasReplyQuick = arrival == .reply && started &- requestTicks < Self.windowTicks
    }
    // The first yield comes at once, because the worker may have preempted the client.
    (requestTicks, nextYieldTicks) = (arrival == .request ? ended : nil, 0)
  }

  /// Returns what a worker without work does next.
  func action(at ticks: UInt64) -> Action {
    guard wasReplyQuick, let requestTicks, ticks &- requestTicks < Self.windowTicks,
      ticks >= resumeTicks
    else { return .sleep }
    return ticks >= nextYieldTicks ? .yield : .poll
  }

  mutating func recordYield(from started: UInt64, to ended: UInt64) {
    nextYieldTicks = ended &+ Self.yieldIntervalTicks
    if ended &- started > Self.yieldTicksMax { resumeTicks = ended &+ Self.suspensionTicks }
  }
}
