// SPDX-License-Identifier: Apache-2.0

internal import NIOCore

/// The waiting datagrams of one lane, in order, under CoDel (RFC 8289).
///
/// Drops fall due by the time of the latest arrival instead of the clock. A burst that has ended
/// has no sender to slow down, and so loses nothing on a line of any rate.
struct LaneQueue {
  /// CoDel's parameters. They grow with the round trip, so that one connection fills a long line.
  struct Timing {
    let target: TimeAmount
    let interval: TimeAmount

    init(roundTrip: TimeAmount) {
      target = max(.milliseconds(5), .nanoseconds(roundTrip.nanoseconds / 2))
      interval = max(.milliseconds(100), roundTrip * 2)
    }
  }

  /// A backlog of two full datagrams is never too long.
  private static let toleratedLength: Int = 3000

  /// The bytes that the lane may still send in its turn; nil unless it is scheduled.
  var deficit: Int?
  private(set) var length: Int = 0
  private var records = CircularBuffer<(record: FrameStreamRecord, arrival: NIODeadline)>(
    initialCapacity: 1)
  /// Nil while the delay is below the target.
  private var nextDrop: NIODeadline?
  private var lastDrop: NIODeadline = .distantPast
  /// Sets the rate of drops.
  private var dropCount: Int = 0

  mutating func append(_ record: FrameStreamRecord, now: NIODeadline) {
    records.append((record, now))
    length += record.bytes.readableBytes
  }

  /// Removes datagrams from the oldest record; see `FrameStreamRecord.takeDatagrams`.
  mutating func take(length wanted: Int) -> FrameStreamRecord? {
    guard var first = records.popFirst() else { return nil }
    let taken: FrameStreamRecord = first.record.takeDatagrams(length: wanted)
    if first.record.bytes.readableBytes > 0 { records.prepend(first) }
    length -= taken.bytes.readableBytes
    return taken
  }

  /// Drops the datagrams that are due at the head, and returns their bytes.
  mutating func shorten(_ timing: Timing, now: NIODeadline) -> Int {
    let before: Int = length
    while takeDueDrop(timing, now: now) { _ = take(length: 1) }
    return before - length
  }

  private mutating func takeDueDrop(_ timing: Timing, now: NIODeadline) -> Bool {
    guard let oldest = records.first?.arrival, let newest = records.last?.arrival,
      now - oldest > timing.target, length > Self.toleratedLength
    else {
      nextDrop = nil
      return false
    }
    guard let due: NIODeadline = nextDrop else {
      nextDrop = now + timing.interval
      dropCount = now < lastDrop + timing.interval * 16 ? dropCount / 2 : 0
      return false
    }
    // CoDel alone takes many seconds to catch up with a sender that ignores loss.
    guard newest >= due else {
      return now < lastDrop + timing.interval && newest - oldest > timing.interval * 2
    }
    dropCount += 1
    let pause: Double = Double(timing.interval.nanoseconds) / Double(dropCount).squareRoot()
    (lastDrop, nextDrop) = (now, max(due, now - timing.target) + .nanoseconds(Int64(pause)))
    return true
  }
}
