// SPDX-License-Identifier: Apache-2.0

internal import Forwarding

/// Decides after each iteration whether the worker continues, pauses or sleeps.
///
/// An idle worker first spins with growing pauses, because the next frame often arrives within
/// microseconds, and then sleeps. It sleeps sooner during a stream: bulk transfers
/// tolerate wakeup latency, and their processes may need this core.
struct IdlePolicy {
  enum Action: Equatable {
    case again
    case pause(Int)
    case sleep
  }

  private let mode: IdleMode
  private var emptyPolls = 0
  private var wasStream: Bool = false

  /// Empty iterations before sleeping: tens of microseconds with a few ports.
  static var emptyPollsMax: Int { 400 }
  /// Empty iterations before sleeping during a stream. Each costs system calls.
  static var emptyPollsAfterStreamMax: Int { 1 }
  /// The maximum number of CPU pause instructions between iterations.
  static var pausesMax: Int { 16 }

  init(mode: IdleMode) {
    self.mode = mode
  }

  /// Returns the action after an iteration that received `drawn` frames.
  mutating func step(after drawn: Int, isStream: Bool = false) -> Action {
    guard drawn == 0 else {
      (emptyPolls, wasStream) = (0, isStream)
      return .again
    }
    emptyPolls &+= 1
    let limit: Int = wasStream ? IdlePolicy.emptyPollsAfterStreamMax : IdlePolicy.emptyPollsMax
    if mode == .adaptive && emptyPolls > limit {
      (emptyPolls, wasStream) = (0, false)
      return .sleep
    }
    return .pause(min(emptyPolls, IdlePolicy.pausesMax))
  }
}
