// SPDX-License-Identifier: Apache-2.0

internal import Dispatch

/// Runs an actor on a dedicated dispatch queue that dispatch sources can also target.
///
/// Proof of safety: the queue owns each job and runs it exactly once. The actor retains the
/// executor, so the actor's unowned reference to it stays valid.
final class SerialQueueExecutor: SerialExecutor {
  /// Code running on this queue is isolated to the actor.
  let queue: DispatchQueue

  init(label: String) { queue = DispatchQueue(label: label) }

  func enqueue(_ job: consuming ExecutorJob) {
    let job = UnownedJob(job)
    let executor = unsafe asUnownedSerialExecutor()
    queue.async { unsafe job.runSynchronously(on: executor) }
  }

  func checkIsolated() { dispatchPrecondition(condition: .onQueue(queue)) }
}

extension ControlPlane {
  /// The actor's own executor (SE-0392).
  package nonisolated var unownedExecutor: UnownedSerialExecutor {
    unsafe executor.asUnownedSerialExecutor()
  }
}
