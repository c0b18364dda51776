// SPDX-License-Identifier: Apache-2.0

internal import CIntrinsics
internal import CLinux
internal import Forwarding
internal import Glibc
internal import Synchronization
internal import Telemetry

/// A worker on a thread of its own, pinned to its core.
///
/// Proof of safety: the box is retained for the thread and released by it; between start and join
/// only the thread touches the worker, and otherwise only the holder of its handle's command lock;
/// `join` happens once.
@safe
final class WorkerThread: @unchecked Sendable {
  private let box: Box
  /// The `pthread_t`.
  private(set) var thread: UInt64 = 0
  /// The kernel ID, or -1 before the start and after the join.
  private let identifier = Atomic<CInt>(-1)

  private final class Box {
    var worker: Worker
    var policy: IdlePolicy
    var contention = CoreContention()
    var moderator = WakeupModerator()
    var replies = ReplyPolling()
    var slices = SlicePolicy()
    let isAdaptive: Bool

    init(worker: consuming Worker, options: Engine.Options) {
      self.worker = worker
      policy = IdlePolicy(mode: options.idle, hasCPUQuota: options.hasCPUQuota)
      isAdaptive = options.idle == .adaptive
    }
  }

  init(
    worker: consuming Worker, core: Int, options: Engine.Options, commandEvent: CInt
  ) throws(EngineFailure) {
    worker.reader.goOffline()
    let failure: CInt = worker.io.ports.watch(commandEvent: commandEvent)
    guard failure == 0 else { throw .thread(core: core, number: -failure) }
    box = Box(worker: worker, options: options)
  }

  /// Starts the thread, once. Throws if it cannot be created or pinned.
  func start(on core: UInt32) throws(EngineFailure) {
    let context = unsafe Unmanaged.passRetained(box).toOpaque()
    let result = unsafe clinux_start_pinned_thread(
      core, "weft-worker-\(core)", &thread,
      { context in
        guard let context = unsafe context else { return }
        let box = unsafe Unmanaged<Box>.fromOpaque(context).takeRetainedValue()
        WorkerThread.run(box)
      }, context)
    guard result == 0 else {
      unsafe Unmanaged<Box>.fromOpaque(context).release()
      throw .thread(core: Int(core), number: -result)
    }
    identifier.store(clinux_identifier_of_thread(thread), ordering: .releasing)
  }

  var isRunning: Bool { kernelThread.identifier > 0 }
  var kernelThread: KernelThread { KernelThread(identifier: identifier.load(ordering: .acquiring)) }

  func join() {
    clinux_join_thread(thread)
    identifier.store(-1, ordering: .releasing)
  }

  /// Executes the worker's commands on the caller's thread. The worker must not be running.
  func takeCommands() { box.worker.takeCommands() }

  /// How long an idle worker sleeps during a `BucketMove`.
  private static var moveNanoseconds: UInt64 { 100_000 }

  /// The main loop: runs iterations, and polls or sleeps between them.
  private static func run(_ box: Box) {
    box.worker.io.memory.prefault()
    box.worker.reader.goOnline()
    clinux_request_precise_timers()
    var started = cintrinsics_ticks()
    box.worker.io.lanes.setTime(ticks: started)
    while true {
      box.worker.io.meter.chargedUntil = started
      let drawn = box.worker.runIteration()
      if box.worker.isStopping { break }
      let ended = cintrinsics_ticks()
      if drawn > 0 {
        if !box.worker.onlyRetried {
          box.worker.io.counters.add(ended &- started, to: WorkerCounter.busyTicks.rawValue)
        }
        box.policy.record(
          dataFrameCount: box.worker.dataFrameCount, isStream: box.worker.carriesStream,
          from: started, to: ended)
      }
      box.worker.output.floodLimiter.track(frameCount: drawn, at: ended)
      box.worker.io.lanes.setTime(ticks: ended)
      if let slice = box.slices.update(isBacklogged: box.worker.congestion.hasSlowInput, at: ended)
      {
        clinux_request_time_slice(slice)
      }
      if box.worker.fence.isEngaged {
        if drawn == 0 { clinux_sleep(Self.moveNanoseconds) }
        started = cintrinsics_ticks()
      } else if box.policy.pollingPays || box.worker.io.ports.bypassCount > 0,
        box.contention.allowsPolling(at: ended)
      {
        started = drawn > 0 ? ended : continuePolling(box, at: ended)
      } else {
        box.moderator.record(box.worker.arrivals, from: started, to: ended)
        if drawn > 0 { box.replies.record(box.worker.arrival, from: started, to: ended) }
        started = continueWithoutPolling(box, at: ended)
      }
    }
    box.worker.reader.goOffline()
  }

  /// Applies the `IdlePolicy`. Returns the timestamp counter at the start of the next iteration.
  @inline(__always)
  private static func continuePolling(_ box: Box, at ticks: UInt64) -> UInt64 {
    switch box.policy.step(at: ticks) {
    case .pause where box.isAdaptive && box.contention.isProbeDue(at: ticks): return probe(box)
    case .pause(let count): for _ in 0..<count { cintrinsics_pause() }
    case .sleep where box.worker.mustStayAwake: break
    case .sleep: return sleep(box, ignoringFramesFor: 0)
    }
    return ticks
  }

  /// Sleeps unless work is left or a reply is about to arrive. Returns the timestamp counter at the
  /// start of the next iteration.
  private static func continueWithoutPolling(_ box: Box, at ticks: UInt64) -> UInt64 {
    if box.worker.mayHaveWork || box.worker.mustStayAwake { return ticks }
    let delay: UInt64 = box.moderator.takeDelay(at: ticks)
    guard !box.worker.carriesStream else { return sleep(box, ignoringFramesFor: 0) }
    let action: ReplyPolling.Action =
      delay > 0 || !box.policy.pollingPays ? .sleep : box.replies.takeAction(at: ticks)
    guard action != .sleep else { return sleep(box, ignoringFramesFor: delay) }
    if action == .yield { sched_yield() }
    return cintrinsics_ticks()
  }

  /// Calls `sched_yield`, which causes a context switch if another thread waits for this core.
  /// Returns the CPU's timestamp counter at the start of the next iteration.
  private static func probe(_ box: Box) -> UInt64 {
    if box.worker.io.ports.bypassCount > 0 {
      box.contention.keepCore(at: cintrinsics_ticks())
    } else {
      box.contention.record(switches: clinux_yield(), at: cintrinsics_ticks())
    }
    box.worker.sharesCore = box.contention.isShared
    return cintrinsics_ticks()
  }

  /// Sleeps until frames or a command arrive, for at most one second.
  /// Returns the CPU's timestamp counter at the wakeup.
  ///
  /// The snapshot reader goes offline so that old pages can be reclaimed.
  private static func sleep(_ box: Box, ignoringFramesFor nanoseconds: UInt64) -> UInt64 {
    box.worker.io.counters.add(1, to: WorkerCounter.sleeps.rawValue)
    box.worker.reader.goOffline()
    if nanoseconds > 0 {
      clinux_sleep(nanoseconds)
      box.policy.restartWait(at: cintrinsics_ticks())
    }
    // A new snapshot wakes no worker, but may resolve queued frames.
    let limit: CInt = box.worker.output.unresolved.count > 0 ? 2 : 1000
    // A worker that must stay awake still has to learn which sockets are readable.
    let milliseconds: CInt = box.worker.enterSleep() ? limit : 0
    box.worker.io.ports.wait(milliseconds: milliseconds, memory: &box.worker.io.memory)
    box.worker.wakeUp()
    box.worker.reader.goOnline()
    let ticks: UInt64 = cintrinsics_ticks()
    box.worker.output.floodLimiter.track(frameCount: 0, at: ticks)
    box.worker.io.lanes.setTime(ticks: ticks)
    box.worker.doPeriodicWork(afterWakeupAt: ticks)
    return ticks
  }
}

/// Signals an eventfd.
func signal(_ event: CInt) { clinux_event_signal(event) }
