// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Telemetry

/// Reports a worker's progress in one punt queue to the tc programs, and measures the wait.
struct PuntProgress: BitwiseCopyable {
  let backlogs: PuntBacklogs
  /// The last skb mark not yet published as sent, or 0 if none.
  private var sentMark: UInt32 = 0
  /// The packets read since the last sampled frame, and that frame's wait in nanoseconds.
  private var packetCount: UInt64 = 0
  private var wait: UInt64 = 0
  /// The time and the position at which the current measurement of the drain rate began.
  private var rateStart: (time: UInt64, position: UInt64) = (0, 0)
  private var bytesPerMillisecond: UInt64 = 0

  init(_ backlogs: PuntBacklogs) { self.backlogs = backlogs }

  mutating func recordRead(packetCount count: UInt64, upTo position: UInt64) {
    backlogs.recordRead(upTo: position)
    packetCount &+= count
  }

  mutating func recordRead(_ mark: UInt32) {
    recordRead(packetCount: 1, upTo: backlogs.position(in: mark))
  }

  /// Publishes a mark only once it changes, because all segments of a kernel-segmented packet share
  /// one mark.
  mutating func recordSent(before mark: UInt32) {
    guard mark != sentMark else { return }
    if sentMark != 0 { backlogs.recordSent(sentMark) }
    sentMark = mark
  }

  /// Call after each read, with CLOCK_MONOTONIC in nanoseconds.
  mutating func sample(as kind: QueueKind, at now: UInt64, counters: CounterBlock) -> QueueSample {
    if let new: UInt64 = backlogs.takeWait(at: now) {
      counters.add(wait: new, packetCount: packetCount, in: kind)
      (wait, packetCount) = (new, 0)
    }
    let elapsed: UInt64 = now &- rateStart.time
    if elapsed >= QueueController.interval {
      bytesPerMillisecond = (backlogs.drawn &- rateStart.position) << 10 / (elapsed / 1_000_000)
      rateStart = (now, backlogs.drawn)
    }
    return QueueSample(
      wait: wait, length: backlogs.length << 10, bytesPerMillisecond: bytesPerMillisecond)
  }
}
