// SPDX-License-Identifier: Apache-2.0

internal import Forwarding

/// Decides what a worker does between two iterations (docs/internals/dataplane.md, "Waiting").
///
/// This state machine makes no system call and reads no clock. `Worker.run` reports each iteration
/// and executes the action. All times are timestamp counter ticks.
struct WaitPolicy {
  /// What the policy needs to know of an iteration.
  struct Iteration {
    var started: UInt64
    var ended: UInt64
    /// The frames handled, or at least 1 if work is pending.
    var frameCount: Int = 0
    /// The worker's running total of frames other than heartbeats and probes.
    var dataFrameTotal: UInt64 = 0
    var arrivals = Arrivals()
    /// Whether frames may be left, such as those behind a full batch.
    var mayHaveWork: Bool = false
    /// Whether a queue could not wake the worker, or needs further iterations.
    var mustStayAwake: Bool = false
    /// Whether the worker has a memif or DPDK port, for which a wakeup costs more than many frames.
    var hasBypassPort: Bool = false
    /// Whether the worker takes part in a `BucketMove`, whose progress no descriptor signals.
    var isMovingBuckets: Bool = false
  }

  enum Action: Equatable {
    case iterate
    /// Execute this many CPU pause instructions.
    case pause(Int)
    /// Offer the core to other threads.
    case yield
    /// Yield, and then call `recordProbe`.
    case probe
    /// Ignore all frames for this many nanoseconds.
    case nap(nanoseconds: UInt64)
    /// Ignore all frames for this many nanoseconds, which may be 0, and then sleep until a frame or
    /// a command arrives. Call `recordWakeup` afterwards.
    case sleep(delayNanoseconds: UInt64)
  }

  /// The maximum number of CPU pause instructions between iterations.
  static var pausesMax: Int { 16 }
  /// A worker that has handled fewer frames since it was idle has only been off its core.
  static var overloadFramesMin: Int { 512 }
  /// How long an idle worker sleeps during a `BucketMove`.
  static var moveNanoseconds: UInt64 { 100_000 }
  static var shortSliceNanoseconds: UInt64 { 300_000 }

  private let mode: IdleMode
  private let hasCPUQuota: Bool
  private var contention = CoreContention()
  private var moderator = WakeupModerator()
  private var replies = ReplyPolling()

  /// A moving average of the waits between data frames, in which each has a weight of 1/32.
  private var meanWaitTicks: UInt64 = WaitTime.slice
  private var waitStartTicks: UInt64 = 0
  private var dataFrameTotal: UInt64 = 0
  private var pollEndTicks: UInt64 = 0
  private var emptyPolls: Int = 0
  /// Until this time the worker carries a stream. The time spans the ACKs between its batches.
  private var streamEndTicks: UInt64 = 0
  /// When the worker was last without work.
  private var idleTicks: UInt64 = 0
  private var periodStartTicks: UInt64 = 0
  private var framesSinceIdle: Int = 0
  private var isOverloaded: Bool = false
  private var shortSlicesEndTicks: UInt64 = 0

  init(mode: IdleMode, hasCPUQuota: Bool) {
    self.mode = mode
    self.hasCPUQuota = hasCPUQuota
  }

  /// Whether other threads want the worker's core.
  var sharesCore: Bool { contention.isShared }

  /// The start of the current `WaitTime.period`, if the worker has not been idle for a whole
  /// `WaitTime.window`. A shorter load is a burst, which the queues absorb.
  var overloadPeriod: UInt64? { isOverloaded ? periodStartTicks : nil }

  /// Whether the worker should ask for short time slices, as it does in a lasting overload.
  ///
  /// Such a worker never sleeps, so an application on its core would wait for a whole slice, and
  /// the worker for the application's. At other times, short slices cost requests per second.
  func wantsShortSlices(at ticks: UInt64) -> Bool { ticks < shortSlicesEndTicks }

  /// Whether the waits are so short that the next frame seems to depend on the last, as in Linux's
  /// haltpoll. At a rate that something else dictates, polling only costs processor time.
  private var pollingPays: Bool {
    mode == .spin || meanWaitTicks < WaitTime.quick / 2 && !hasCPUQuota
  }

  @inline(__always)
  mutating func action(after iteration: Iteration) -> Action {
    recordLoad(of: iteration)
    if iteration.isMovingBuckets {
      return iteration.frameCount > 0 ? .iterate : .nap(nanoseconds: Self.moveNanoseconds)
    }
    guard pollingPays || iteration.hasBypassPort, contention.allowsPolling(at: iteration.ended)
    else { return actionWithoutPolling(after: iteration) }
    return iteration.frameCount > 0 ? .iterate : actionWhilePolling(after: iteration)
  }

  /// Records the thread's total of involuntary context switches after `Action.probe`.
  mutating func recordProbe(switches: UInt64, at ticks: UInt64) {
    contention.record(switches: switches, at: ticks)
  }

  /// Records the end of a sleep. A delay that the worker chose is no wait for a frame.
  mutating func recordWakeup(at ticks: UInt64, delayEndedAt delayEnd: UInt64?) {
    if let delayEnd { waitStartTicks = delayEnd }
    recordIdle(at: ticks)
  }

  @inline(__always)
  private mutating func recordIdle(at ticks: UInt64) {
    isOverloaded = false
    idleTicks = ticks
    periodStartTicks = ticks
    framesSinceIdle = 0
  }

  @inline(__always)
  private mutating func recordLoad(of iteration: Iteration) {
    let now: UInt64 = iteration.ended
    guard iteration.frameCount > 0 else { return recordIdle(at: now) }
    emptyPolls = 0
    framesSinceIdle &+= iteration.frameCount
    if now &- periodStartTicks >= WaitTime.period, framesSinceIdle >= Self.overloadFramesMin {
      isOverloaded = now &- idleTicks >= WaitTime.window
      periodStartTicks = now
      if isOverloaded { shortSlicesEndTicks = now &+ WaitTime.verdict }
    }
    if iteration.arrivals.hasStream { streamEndTicks = now &+ WaitTime.slice }
    // A control frame predicts no further frame.
    guard iteration.dataFrameTotal != dataFrameTotal else { return }
    dataFrameTotal = iteration.dataFrameTotal
    // One stall does not end the polling.
    let wait: UInt64 = min(iteration.started &- waitStartTicks, WaitTime.slice)
    meanWaitTicks = meanWaitTicks &- meanWaitTicks >> 5 &+ wait >> 5
    waitStartTicks = now
    // A stream tolerates the latency of a wakeup.
    pollEndTicks = now < streamEndTicks ? now : now &+ 2 &* WaitTime.quick
  }

  /// For a worker without frames that has its core to itself.
  @inline(__always)
  private mutating func actionWhilePolling(after iteration: Iteration) -> Action {
    emptyPolls &+= 1
    guard mode == .adaptive else { return .pause(min(emptyPolls, Self.pausesMax)) }
    if emptyPolls > 1, iteration.ended >= pollEndTicks {
      emptyPolls = 0
      return iteration.mustStayAwake ? .iterate : .sleep(delayNanoseconds: 0)
    }
    if contention.isProbeDue(at: iteration.ended) {
      guard iteration.hasBypassPort else { return .probe }
      contention.keepCore(at: iteration.ended)
    }
    return .pause(min(emptyPolls, Self.pausesMax))
  }

  /// For a worker that has a light load, a CPU quota or a shared core.
  private mutating func actionWithoutPolling(after iteration: Iteration) -> Action {
    let now: UInt64 = iteration.ended
    moderator.record(iteration.arrivals, from: iteration.started, to: now)
    if iteration.frameCount > 0 {
      replies.record(iteration.arrivals, from: iteration.started, to: now)
    }
    if iteration.mayHaveWork || iteration.mustStayAwake { return .iterate }
    let isDelayed: Bool = moderator.takeDelay(at: now)
    guard now >= streamEndTicks else { return .sleep(delayNanoseconds: 0) }
    if isDelayed { return .sleep(delayNanoseconds: WakeupModerator.delayNanoseconds) }
    guard pollingPays, let action: Action = replies.takeAction(at: now) else {
      return .sleep(delayNanoseconds: 0)
    }
    return action
  }
}
