// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import Glibc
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
  /// The thread that holds `lock`, or 0.
  private let owner = Atomic<pthread_t>(0)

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
    owner.store(pthread_self(), ordering: .relaxed)
    body()
    owner.store(0, ordering: .relaxed)
  }

  func checkIsolated() {
    precondition(owner.load(ordering: .relaxed) == pthread_self(), "the executor is not locked")
  }
}

extension ControlPlane {
  /// The actor's own executor (SE-0392).
  package nonisolated var unownedExecutor: UnownedSerialExecutor {
    unsafe executor.asUnownedSerialExecutor()
  }
}
