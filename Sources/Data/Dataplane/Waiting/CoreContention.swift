// SPDX-License-Identifier: Apache-2.0

/// Tells from a polling worker's involuntary context switches whether other threads want its core.
///
/// A worker that sleeps at once is rarely preempted, and so cannot see that its core has become
/// free. The verdict therefore expires, and fewer switches renew it than first led to it. On a busy
/// host, each renewal delays frames by a few time slices.
struct CoreContention {
  /// Whether the scheduler has recently preempted the worker often, to run other threads.
  private(set) var isShared: Bool = false
  /// The timestamp counter at the last probe.
  private var probeTicks: UInt64 = 0
  /// The timestamp counter at the start of the window, and the switch count that makes the core
  /// shared within the window. Nil while the verdict holds, and before the first probe.
  private var window: (start: UInt64, limit: UInt64)?

  /// The involuntary context switches within `WaitTime.window` that mark the core as shared.
  /// The threshold is meant to exceed what kernel threads cause on an otherwise idle core.
  static var switchesToShare: UInt64 { 8 }
  /// The lower threshold for a core that was shared at the last test.
  static var switchesToRenew: UInt64 { 2 }

  /// Whether the core is the worker's own, or the verdict is due for renewal.
  func allowsPolling(at ticks: UInt64) -> Bool {
    !isShared || window != nil || ticks &- probeTicks >= WaitTime.verdict
  }

  /// Whether an idle, polling worker should offer its core to other threads and call `record`.
  func isProbeDue(at ticks: UInt64) -> Bool { ticks &- probeTicks >= WaitTime.quick }

  /// Takes the place of `record` for a worker that must poll even on a shared core.
  mutating func keepCore(at ticks: UInt64) { (isShared, probeTicks, window) = (false, ticks, nil) }

  /// Records the thread's total of involuntary context switches.
  mutating func record(switches: UInt64, at ticks: UInt64) {
    probeTicks = ticks
    guard let current = window else {
      window = (ticks, switches &+ (isShared ? Self.switchesToRenew : Self.switchesToShare))
      return
    }
    if ticks &- current.start >= WaitTime.window {
      (isShared, window) = (false, (ticks, switches &+ Self.switchesToShare))
    } else if switches >= current.limit {
      (isShared, window) = (true, nil)
    }
  }
}
