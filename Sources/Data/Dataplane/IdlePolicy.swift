// SPDX-License-Identifier: Apache-2.0

internal import Forwarding

/// Decides after each iteration whether a worker on its own core continues, pauses or sleeps.
///
/// An idle worker first spins with growing pauses, because the next frame often arrives within
/// microseconds, and then sleeps. It sleeps sooner during a stream: bulk transfers
/// tolerate wakeup latency, and their processes may need this core. Control frames and commands
/// predict no further frame. A spin after each would cost an idle host in proportion to its peers.
struct IdlePolicy {
  enum Action: Equatable {
    /// Start the next iteration at once.
    case again
    /// Execute this many CPU pause instructions before the next iteration.
    case pause(Int)
    case sleep
  }

  private let mode: IdleMode
  private var emptyPolls = 0
  private var emptyPollsLimit: Int = IdlePolicy.emptyPollsMax
  /// The worker's running total of data frames at the last busy iteration.
  private var dataFrameCount: UInt64 = 0
  /// The timestamp counter when a full spin was last granted for periodic work.
  private var housekeepingTicks: UInt64 = 0

  /// Empty iterations before sleeping: up to half a millisecond, depending on the CPU.
  static var emptyPollsMax: Int { 400 }
  /// Empty iterations before sleeping during a stream or without data frames. Each costs system
  /// calls.
  static var emptyPollsMin: Int { 1 }
  /// The maximum number of CPU pause instructions between iterations.
  static var pausesMax: Int { 16 }
  /// About one second of the timestamp counter.
  static var housekeepingInterval: UInt64 { 1 << 31 }

  init(mode: IdleMode) {
    self.mode = mode
  }

  /// Grants one full spin per `housekeepingInterval`, because the worker counts iterations to move
  /// idle ports to epoll, to lower fill targets and to wake a stalled driver.
  mutating func recordWakeup(at ticks: UInt64) {
    guard ticks &- housekeepingTicks >= Self.housekeepingInterval else { return }
    (housekeepingTicks, emptyPollsLimit) = (ticks, Self.emptyPollsMax)
  }

  /// Returns the action after an iteration that handled `drawn` frames. `dataFrameCount` is the
  /// worker's running total.
  mutating func step(after drawn: Int, dataFrameCount: UInt64, isStream: Bool = false) -> Action {
    guard drawn == 0 else {
      if dataFrameCount != self.dataFrameCount {
        (self.dataFrameCount, emptyPolls) = (dataFrameCount, 0)
        emptyPollsLimit = isStream ? Self.emptyPollsMin : Self.emptyPollsMax
      }
      return .again
    }
    emptyPolls &+= 1
    if mode == .adaptive && emptyPolls > emptyPollsLimit {
      (emptyPolls, emptyPollsLimit) = (0, Self.emptyPollsMin)
      return .sleep
    }
    return .pause(min(emptyPolls, IdlePolicy.pausesMax))
  }
}
