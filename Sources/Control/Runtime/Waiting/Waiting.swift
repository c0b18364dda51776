// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import Synchronization

// How the tasks of an actor wait for its state to change, without polling. A task suspends in
// `WaitQueue.wait` with a condition, and the actor calls `recheck` after each change.

/// The tasks that wait for a condition on the state of one actor, which owns the queue.
package final class WaitQueue {
  package enum Outcome: Sendable { case done, timedOut, cancelled }

  /// Resumes a task once, from whichever thread comes first.
  private final class Signal: Sendable {
    private struct State {
      var outcome: Outcome?
      var continuation: CheckedContinuation<Outcome, Never>?
    }

    private let state = Mutex(State())

    func attach(_ continuation: CheckedContinuation<Outcome, Never>) {
      update { $0.continuation = continuation }
    }

    func fire(_ outcome: Outcome) { update { $0.outcome = $0.outcome ?? outcome } }

    private func update(_ body: @Sendable (inout State) -> Void) {
      let current: State = state.withLock { state in
        body(&state)
        defer { if state.outcome != nil { state.continuation = nil } }
        return state
      }
      // Outside of the lock, which a cancellation handler takes while it holds the task's own.
      if let outcome = current.outcome { current.continuation?.resume(returning: outcome) }
    }
  }

  private var waiters: [ObjectIdentifier: (signal: Signal, isDone: () -> Bool)] = [:]

  package init() {}

  /// Suspends until `recheck` finds the condition true, unless it already is.
  package func wait(
    timeout: Duration?, isolation: isolated (any Actor)? = #isolation,
    until isDone: @escaping () -> Bool
  ) async -> Outcome {
    guard !isDone() else { return .done }
    let signal = Signal()
    waiters[ObjectIdentifier(signal)] = (signal, isDone)
    defer { waiters[ObjectIdentifier(signal)] = nil }
    if let timeout {
      DispatchQueue.global().asyncAfter(deadline: .now() + timeout / .seconds(1)) {
        signal.fire(.timedOut)
      }
    }
    return await withTaskCancellationHandler {
      // Capturing `isolation` keeps this closure on the actor, without two changes of thread.
      await withCheckedContinuation(isolation: isolation) { signal.attach($0) }
    } onCancel: {
      signal.fire(.cancelled)
    }
  }

  /// Call after each change that may make a condition true.
  package func recheck() {
    for (id, waiter) in waiters where waiter.isDone() {
      waiters[id] = nil
      waiter.signal.fire(.done)
    }
  }
}
