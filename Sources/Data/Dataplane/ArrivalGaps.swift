// SPDX-License-Identifier: Apache-2.0

/// Learns from the waits between data frames whether polling pays, as Linux's haltpoll does.
///
/// Polling through a wait saves one wakeup. That speeds up an application whose next frame depends
/// on the last, and whose waits are therefore all short. At a rate that something else dictates,
/// polling only costs processor time. All times are timestamp counter ticks.
struct ArrivalGaps {
  /// A moving average in which each wait has a weight of 1/32.
  private var meanTicks: UInt64 = ArrivalGaps.countedTicksMax
  /// The end of the last iteration with data frames, and the worker's total of those frames.
  private var last: (ticks: UInt64, frameCount: UInt64) = (0, 0)

  /// The mean wait below which the worker polls: about 0.1 ms.
  static var shortTicks: UInt64 { 1 << 18 }
  /// A longer wait counts as this much, so that one stall does not end the polling.
  static var countedTicksMax: UInt64 { 1 << 22 }

  var areShort: Bool { meanTicks < Self.shortTicks }

  /// Records an iteration that has handled frames.
  mutating func record(dataFrameCount: UInt64, from started: UInt64, to ended: UInt64) {
    guard dataFrameCount != last.frameCount else { return }
    let wait: UInt64 = min(started &- last.ticks, Self.countedTicksMax)
    meanTicks = meanTicks &- meanTicks >> 5 &+ wait >> 5
    last = (ended, dataFrameCount)
  }
}
