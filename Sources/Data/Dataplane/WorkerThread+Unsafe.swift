// SPDX-License-Identifier: Apache-2.0

internal import CIntrinsics
internal import CLinux
internal import Forwarding
internal import Glibc
internal import Telemetry

/// A worker on a thread of its own, pinned to its core.
///
/// Proof of safety: the box is retained for the thread and released by it; between start and join
/// only the thread touches the worker; `join` happens once.
@safe
final class WorkerThread: @unchecked Sendable {
  private let box: Box
  /// The `pthread_t`.
  private(set) var thread: UInt64 = 0

  @safe
  private final class Box {
    var worker: Worker
    var policy: IdlePolicy
    /// The eventfd that wakes the worker.
    let commandEvent: CInt
    /// Descriptors to sleep on; the first is `commandEvent`.
    var waiting: UnsafeMutableBufferPointer<pollfd>

    init(worker: consuming Worker, mode: IdleMode, commandEvent: CInt) {
      self.worker = worker
      policy = IdlePolicy(mode: mode)
      self.commandEvent = commandEvent
      unsafe waiting = .allocate(capacity: PortTable.capacity + 2)
    }

    deinit { unsafe waiting.deallocate() }
  }

  /// Starts the thread. Throws if it cannot be created or pinned.
  init(
    worker: consuming Worker, core: UInt32, mode: IdleMode, commandEvent: CInt
  ) throws(EngineFailure) {
    box = Box(worker: worker, mode: mode, commandEvent: commandEvent)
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
  }

  func join() { clinux_join_thread(thread) }

  /// The main loop: runs iterations and applies the `IdlePolicy` between them.
  private static func run(_ box: Box) {
    box.worker.io.memory.prefault()
    var started = cintrinsics_ticks()
    while !box.worker.isStopping {
      let drawn = box.worker.runIteration()
      let ended = cintrinsics_ticks()
      if drawn > 0 {
        box.worker.io.counters.add(ended &- started, to: WorkerCounter.busyTicks.rawValue)
      }
      box.worker.output.floodLimiter.track(frameCount: drawn, at: ended)
      started = ended
      let action: IdlePolicy.Action = box.policy.step(
        after: drawn, dataFrameCount: box.worker.dataFrameCount, isStream: box.worker.carriesStream)
      switch action {
      case .again: break
      case .pause(let count): for _ in 0..<count { cintrinsics_pause() }
      case .sleep where box.worker.io.ports.alwaysPolledCount > 0: break
      case .sleep:
        sleep(box)
        started = cintrinsics_ticks()
        box.policy.recordWakeup(at: started)
        box.worker.output.floodLimiter.track(frameCount: 0, at: started)
      }
    }
    box.worker.reader.goOffline()
  }

  /// Sleeps until frames or a command arrive, for at most one second.
  ///
  /// The snapshot reader goes offline so that old pages can be reclaimed.
  private static func sleep(_ box: Box) {
    let count = unsafe box.worker.io.ports.fill(box.waiting, first: box.commandEvent)
    box.worker.io.counters.add(1, to: WorkerCounter.sleeps.rawValue)
    box.worker.reader.goOffline()
    let maySleep = box.worker.enterSleep()
    // A new snapshot wakes no worker, but may resolve queued frames.
    let milliseconds: CInt = box.worker.output.unresolved.count > 0 ? 2 : 1000
    let ready = maySleep ? unsafe poll(box.waiting.baseAddress, nfds_t(count), milliseconds) : 0
    box.worker.wakeUp()
    box.worker.reader.goOnline()
    if ready > 0, unsafe box.waiting[1].revents != 0 {
      box.worker.pollReady()
      box.worker.wakePuntPath()
    }
    if ready > 0, unsafe box.waiting[0].revents != 0 { clinux_event_clear(box.commandEvent) }
  }
}

/// Signals an eventfd.
func signal(_ event: CInt) { clinux_event_signal(event) }
