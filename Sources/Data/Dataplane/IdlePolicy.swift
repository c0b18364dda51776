// SPDX-License-Identifier: Apache-2.0

internal import Forwarding

/// Decides after every breath whether to take the next at once, to pause, or to sleep.
///
/// Under load there is no decision to pay for. After work ends, a bounded number of empty breaths
/// is spent pausing longer and longer, because the next frame often follows within microseconds;
/// then the worker sleeps until the kernel has something. After a long GSO packet it sleeps sooner:
/// a stream does not feel a wakeup, and its own ends may be waiting for this core.
struct IdlePolicy {
  enum Action: Equatable {
    case again
    case pause(Int)
    case sleep
  }

  private let mode: IdleMode
  private var emptyPolls = 0
  private var wasStream: Bool = false

  /// Empty breaths before sleeping: some tens of microseconds with a handful of ports.
  static var emptyPollsMax: Int { 400 }
  /// The same after a stream's packet.
  static var emptyPollsAfterStreamMax: Int { 20 }
  /// Processor pauses between two empty breaths at most.
  static var pausesMax: Int { 16 }

  init(mode: IdleMode) {
    self.mode = mode
  }

  /// What follows a breath that drew so many frames, with `isStream` a long GSO packet among them.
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
