// SPDX-License-Identifier: Apache-2.0

/// A queue's state at one moment.
struct QueueSample: BitwiseCopyable, Equatable {
  /// How long frames wait, in nanoseconds.
  var wait: UInt64 = 0
  /// The backlog in bytes.
  var length: UInt64 = 0
  /// The measured drain rate of a punt queue. `length` divided by `wait` is too low while a queue
  /// shrinks, because the wait is that of an earlier frame.
  var bytesPerMillisecond: UInt64 = 0
}

/// Decides when the senders of one queue must slow down. Times are in nanoseconds.
///
/// As in CoDel (RFC 8289), a queue is congested once its wait has stayed above a target for an
/// interval, so bursts pass. CoDel then needs many seconds to reach the drop rate that dozens of
/// flows require on a LAN. Here the rate follows the wait directly.
struct QueueController: BitwiseCopyable {
  static var target: UInt64 { 5_000_000 }
  static var interval: UInt64 { 100_000_000 }
  /// Two GSO packets, which TCP Small Queues also allows each of the host's own connections.
  static var lengthMin: UInt64 { 128 << 10 }
  /// A longer time between two samples is a stall of the worker, for which no sender is to blame.
  private static var stepMax: UInt64 { 20_000_000 }
  /// Limits the loss of a flow that cannot shorten the queue, because other traffic fills it.
  private static var framesPerSignalMin: Int { 16 }
  /// Dozens of TCP flows that start together can need more than five intervals to shorten a queue.
  private static var ignoredIntervalsMax: Int { 20 }

  private(set) var isAboveTarget: Bool = false
  /// The consecutive intervals for which the queue has been congested.
  private(set) var congestedIntervals: UInt64 = 0
  /// The consecutive intervals with signals at their highest rate. Stays at the maximum until the
  /// congestion ends, because `limit` then keeps the wait lower.
  private var ignoredIntervals: Int = 0
  private var current = QueueSample()
  private var sampledAt: UInt64 = 0
  /// The elapsed part of the current interval, its first length and its shortest wait.
  private var elapsed: UInt64 = 0
  private var firstLength: UInt64 = 0
  private var shortestWait: UInt64 = 0
  /// The shortest wait since the start of the previous interval.
  private var standingWait: UInt64 = 0
  private var signalledAt: UInt64 = 0
  private var framesSinceSignal: Int = 0

  mutating func record(_ sample: QueueSample, at now: UInt64) {
    defer { (current, sampledAt) = (sample, now) }
    guard sample.wait > Self.target, sample.length > Self.lengthMin else {
      (isAboveTarget, congestedIntervals, ignoredIntervals) = (false, 0, 0)
      return
    }
    if isAboveTarget {
      (shortestWait, standingWait) = (
        min(shortestWait, sample.wait), min(standingWait, sample.wait)
      )
      elapsed &+= min(now &- sampledAt, Self.stepMax)
      guard elapsed >= Self.interval else { return }
      // What a burst or a stall has left behind drains by itself.
      if congestedIntervals > 0 || sample.length > firstLength &- firstLength / 32 {
        (congestedIntervals, standingWait) = (congestedIntervals &+ 1, shortestWait)
        if ignoredIntervals < Self.ignoredIntervalsMax {
          ignoredIntervals = isUrgent ? ignoredIntervals &+ 1 : 0
        }
      }
    }
    (isAboveTarget, elapsed, firstLength, shortestWait) = (true, 0, sample.length, sample.wait)
  }

  /// Whether signals come at their highest rate, so that only hard limits remain.
  var isUrgent: Bool { standingWait > 5 &* Self.target }

  /// Whether the senders ignore signals, or have filled half of a socket's send buffer.
  var isOverloaded: Bool {
    guard isAboveTarget, current.length > 2 &* Self.lengthMin else { return false }
    return current.length > 8 << 20
      || congestedIntervals >= 3 && current.wait > 8 &* Self.target
        && standingWait > 2 &* Self.target
  }

  /// Returns whether a packet of a heavy flow must carry a mark or lose a frame.
  ///
  /// At the target there is one signal per interval. The rate grows with the cube of the wait, up
  /// to 1,250 per second.
  mutating func takeSignal(frameCount: Int) -> Bool {
    guard congestedIntervals > 0 else { return false }
    framesSinceSignal &+= frameCount
    let sixteenths: UInt64 = min(standingWait &* 16 / Self.target, 80)
    let pause: UInt64 = min(sampledAt &- signalledAt, Self.interval)
    guard framesSinceSignal >= Self.framesPerSignalMin,
      pause &* sixteenths &* sixteenths &* sixteenths >= Self.interval &* 4096
    else { return false }
    (signalledAt, framesSinceSignal) = (sampledAt, 0)
    return true
  }

  /// The bytes that all senders together may queue, which drain in six times the target. One sender
  /// gets half of that.
  ///
  /// Nil while the senders respond to signals. The limit drops whole GSO packets of light flows
  /// too, and a single stream takes many seconds to regain its share after such a loss.
  func limit(capacity: UInt64) -> UInt64? {
    guard ignoredIntervals == Self.ignoredIntervalsMax else { return nil }
    let timely: UInt64 = current.bytesPerMillisecond &* (6 &* Self.target / 1_000_000)
    return min(max(timely, 4 &* Self.lengthMin), capacity)
  }
}
