// SPDX-License-Identifier: Apache-2.0

internal import Forwarding

/// Decides whether a worker without work polls or sleeps, from the waits between data frames, as
/// Linux's haltpoll does.
///
/// Polling through a wait saves one wakeup. That speeds up an application whose next frame depends
/// on the last, and whose waits are therefore all short. At a rate that something else dictates,
/// polling only costs processor time. Bulk transfers tolerate wakeup latency, and control frames
/// predict no further frame, so neither starts a poll. All times are timestamp counter ticks.
struct IdlePolicy {
  enum Action: Equatable {
    /// Execute this many CPU pause instructions before the next iteration.
    case pause(Int)
    case sleep
  }

  private let mode: IdleMode
  private let hasCPUQuota: Bool
  /// A moving average in which each wait has a weight of 1/32.
  private var meanWaitTicks: UInt64 = IdlePolicy.countedTicksMax
  private var waitStartTicks: UInt64 = 0
  private var pollEndTicks: UInt64 = 0
  private var emptyPolls: Int = 0
  /// The worker's running total of data frames at the last busy iteration.
  private var dataFrameCount: UInt64 = 0

  /// The mean wait below which polling pays: about 0.1 ms.
  static var shortTicks: UInt64 { 1 << 18 }
  /// The longest poll: about 0.4 ms.
  static var pollTicksMax: UInt64 { 4 &* shortTicks }
  /// A longer wait counts as this much, so that one stall does not end the polling.
  static var countedTicksMax: UInt64 { 16 &* shortTicks }
  /// The maximum number of CPU pause instructions between iterations.
  static var pausesMax: Int { 16 }

  init(mode: IdleMode, hasCPUQuota: Bool) { (self.mode, self.hasCPUQuota) = (mode, hasCPUQuota) }

  var pollingPays: Bool { mode == .spin || meanWaitTicks < Self.shortTicks && !hasCPUQuota }

  /// Records an iteration that has handled frames.
  mutating func record(
    dataFrameCount: UInt64, isStream: Bool, from started: UInt64, to ended: UInt64
  ) {
    emptyPolls = 0
    guard dataFrameCount != self.dataFrameCount else { return }
    let wait: UInt64 = min(started &- waitStartTicks, Self.countedTicksMax)
    meanWaitTicks = meanWaitTicks &- meanWaitTicks >> 5 &+ wait >> 5
    (self.dataFrameCount, waitStartTicks) = (dataFrameCount, ended)
    pollEndTicks = isStream ? ended : ended &+ Self.pollTicksMax
  }

  /// Excludes the time so far from the current wait, because the worker has chosen to delay.
  mutating func restartWait(at ticks: UInt64) { waitStartTicks = ticks }

  /// Returns a polling worker's action after an iteration without frames.
  mutating func step(at ticks: UInt64) -> Action {
    emptyPolls &+= 1
    guard mode == .adaptive, emptyPolls > 1, ticks >= pollEndTicks else {
      return .pause(min(emptyPolls, Self.pausesMax))
    }
    emptyPolls = 0
    return .sleep
  }
}
