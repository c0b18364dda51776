// SPDX-License-Identifier: Apache-2.0

internal import CIntrinsics
internal import CLinux
internal import Forwarding
internal import Glibc
internal import Telemetry

/// The main loop of a worker's thread.
extension Worker {
  /// Runs iterations until the command to stop, and waits between them as the policy says.
  mutating func run(by policy: inout WaitPolicy) {
    io.memory.prefault()
    reader.goOnline()
    clinux_request_precise_timers()
    var started: UInt64 = cintrinsics_ticks()
    var hasShortSlices: Bool = false
    while true {
      io.lanes.setTime(ticks: started)
      io.meter.chargedUntil = started
      let frameCount: Int = runIteration()
      if isStopping { break }
      let ended: UInt64 = cintrinsics_ticks()
      if frameCount > 0, !onlyRetried {
        io.counters.add(ended &- started, to: WorkerCounter.busyTicks.rawValue)
      }
      let action: WaitPolicy.Action = policy.action(
        after: WaitPolicy.Iteration(
          started: started, ended: ended, frameCount: frameCount, dataFrameTotal: dataFrameCount,
          arrivals: arrivals, mayHaveWork: mayHaveWork, mustStayAwake: mustStayAwake,
          hasBypassPort: io.ports.bypassCount > 0, isMovingBuckets: fence.isEngaged))
      if hasShortSlices != policy.wantsShortSlices(at: ended) {
        hasShortSlices.toggle()
        clinux_request_time_slice(hasShortSlices ? WaitPolicy.shortSliceNanoseconds : 0)
      }
      arrivals = Arrivals()
      started = action == .iterate ? ended : wait(action, since: ended, &policy)
      output.floodLimiter.follow(overloadPeriod: policy.overloadPeriod)
    }
    reader.goOffline()
  }

  /// Executes an action. Returns the timestamp counter at the start of the next iteration.
  private mutating func wait(
    _ action: WaitPolicy.Action, since ticks: UInt64, _ policy: inout WaitPolicy
  ) -> UInt64 {
    var next: UInt64 = ticks
    switch action {
    case .iterate: break
    case .pause(let count): for _ in 0..<count { cintrinsics_pause() }
    case .yield:
      sched_yield()
      next = cintrinsics_ticks()
    case .probe:
      let switches: UInt64 = clinux_yield()
      next = cintrinsics_ticks()
      policy.recordProbe(switches: switches, at: next)
    case .nap(let nanoseconds):
      clinux_sleep(nanoseconds)
      next = cintrinsics_ticks()
    case .sleep(let delay): next = sleep(afterDelay: delay, &policy)
    }
    if sharesCore != policy.sharesCore { sharesCore = policy.sharesCore }
    return next
  }

  /// Sleeps until frames or a command arrive, for at most one second. Returns the timestamp counter
  /// at the wakeup.
  ///
  /// The snapshot reader goes offline so that old pages can be reclaimed.
  @inline(never)
  private mutating func sleep(afterDelay nanoseconds: UInt64, _ policy: inout WaitPolicy) -> UInt64
  {
    io.counters.add(1, to: WorkerCounter.sleeps.rawValue)
    reader.goOffline()
    var delayEnd: UInt64?
    if nanoseconds > 0 {
      clinux_sleep(nanoseconds)
      delayEnd = cintrinsics_ticks()
    }
    // A new snapshot wakes no worker, but may resolve queued frames.
    let limit: CInt = output.unresolved.count > 0 ? 2 : 1000
    // A worker that must stay awake still has to learn which sockets are readable.
    let milliseconds: CInt = enterSleep() ? limit : 0
    io.ports.wait(milliseconds: milliseconds, memory: &io.memory)
    wakeUp()
    reader.goOnline()
    let ticks: UInt64 = cintrinsics_ticks()
    policy.recordWakeup(at: ticks, delayEndedAt: delayEnd)
    doPeriodicWork(afterWakeupAt: ticks)
    return ticks
  }
}
