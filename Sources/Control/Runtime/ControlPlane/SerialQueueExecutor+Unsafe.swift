// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import HostNetwork
internal import Synchronization

/// Runs an actor on a dedicated dispatch queue that dispatch sources can also target.
///
/// A lock provides the isolation, so that another thread can use the idle actor without waking the
/// queue.
///
/// Proof of safety: the queue owns each job and runs it exactly once. The actor retains the
/// executor, so the actor's unowned reference to it stays valid.
final class SerialQueueExecutor: SerialExecutor {
  /// The queue that runs the actor's jobs. Other code on it enters the actor with `run`.
  let queue: DispatchQueue
  private let lock = Mutex(())
  /// The kernel's ID of the thread that holds `lock`, or 0.
  fileprivate let owner = Atomic<Int32>(0)
  fileprivate let jobCount = Atomic<UInt64>(0)

  init(label: String) { queue = DispatchQueue(label: label) }

  func enqueue(_ job: consuming ExecutorJob) {
    let job = UnownedJob(job)
    let executor = unsafe asUnownedSerialExecutor()
    queue.async { self.run { unsafe job.runSynchronously(on: executor) } }
  }

  /// Runs `body` isolated to the actor. Not reentrant.
  func run(_ body: () -> Void) { lock.withLock { _ in runAsOwner(body) } }

  /// Like `run`, but does nothing if the actor is busy. May overtake queued jobs.
  func runIfIdle(_ body: () -> Void) { _ = lock.withLockIfAvailable { _ in runAsOwner(body) } }

  private func runAsOwner(_ body: () -> Void) {
    jobCount.wrappingAdd(1, ordering: .relaxed)
    owner.store(SystemInfo.threadID, ordering: .relaxed)
    body()
    owner.store(0, ordering: .relaxed)
  }

  func checkIsolated() {
    precondition(
      owner.load(ordering: .relaxed) == SystemInfo.threadID, "the executor is not locked")
  }
}

extension ControlPlane {
  /// The number of jobs begun, which a timer raises each second, and the ID of the thread that runs
  /// one now. Never waits for the actor.
  package nonisolated var progress: (jobCount: UInt64, thread: Int32?) {
    let thread: Int32 = executor.owner.load(ordering: .relaxed)
    return (executor.jobCount.load(ordering: .relaxed), thread == 0 ? nil : thread)
  }

  /// The actor's own executor (SE-0392).
  package nonisolated var unownedExecutor: UnownedSerialExecutor {
    unsafe executor.asUnownedSerialExecutor()
  }
}
