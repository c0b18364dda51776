// SPDX-License-Identifier: Apache-2.0

internal import ClusterControl
internal import ControlEvents
internal import Dispatch
internal import Logging
internal import MeshControl
package import Store

/// The store, and what the control plane has found of it.
struct StoreState {
  /// Nil without a mesh, or if the store cannot be read.
  let writer: StoreWriter?
  /// Requests that wait for nothing but the disk, by their numbers in `ControlPlane.waiting`.
  var waiters: Set<UInt64> = []
  /// What was logged last.
  fileprivate var failure: StoreError?
  /// What `FailClosedRequest.policiesUnsaved` said last.
  fileprivate var lacksPolicies: Bool = false
  /// Whether something was to be kept without a writer.
  fileprivate var hasDropped: Bool = false
  fileprivate var secondsToRetry: Int = 0

  init(_ writer: StoreWriter?) { self.writer = writer }

  /// What is wrong, and what to do.
  var problems: [String] {
    guard let condition = writer?.condition else { return [] }
    let behind = condition.failure.map {
      "changes are not stored and would be lost if weftd stopped now; retrying: \($0)"
    }
    let lost =
      "\(condition.backlog.lostCount) removals were not stored because the write queue was full; "
      + "after the next start, remove any names or services that reappear"
    return [behind, condition.backlog.lostCount > 0 ? lost : nil].compactMap(\.self)
  }
}

// A change holds whether or not the disk takes it: a full disk is no reason to leave a container
// open. So a request does all of its steps first, by `change`, and waits for the disk last.
extension ControlPlane {
  /// Seconds from a write that has failed to the next try.
  private static let retrySeconds: Int = 2

  /// Runs a change and does what is left to do after it; nobody waits for the disk.
  func change<Value>(
    _ body: () throws(ControlPlaneError) -> Value
  ) throws(ControlPlaneError)
    -> Value
  {
    if isStopping { throw .stopping }
    defer { settle() }
    return try body()
  }

  /// The same, but returns once it is on the disk with all earlier changes; for a request's last
  /// step, as `ControlPlaneError.notSaved` says that all is done.
  func keep<Value: Sendable>(
    _ body: () throws(ControlPlaneError) -> Value
  ) async throws(ControlPlaneError) -> Value {
    let (value, changes) = try change { () throws(ControlPlaneError) in
      (try body(), takeChanges())
    }
    guard let writer = storeState.writer else {
      drop(changes)
      guard storeState.hasDropped else { return value }
      throw .notSaved("the store could not be opened; `weft status` says why")
    }
    // Also without changes: the same may have been wanted before, and not be written yet.
    let result = await withCheckedContinuation { continuation in
      writer.save(changes, areLasting: true) { continuation.resume(returning: $0) }
    }
    guard case .failure(let error) = result else { return value }
    checkStore()
    throw .notSaved(error.description)
  }

  /// Like `keep`, for a single call into a part.
  func commit<Value: Sendable>(
    _ body: (inout EventOutbox) throws(ControlPlaneError) -> Value
  ) async throws(ControlPlaneError) -> Value {
    try await keep { () throws(ControlPlaneError) in try dispatcher.run(body) }
  }

  /// Makes a change durable for somebody who keeps records beside the control plane.
  package func keep(record: StoreChange) async throws(ControlPlaneError) {
    try await commit { $0.save([record]) }
  }

  /// Does all that is to be done, except for writing what nobody waits for, which it returns.
  private func takeChanges() -> [StoreChange] {
    var changes: [StoreChange] = []
    for effect in dispatcher.takeEffects() {
      if case .save(let more, isAwaited: false) = effect { changes += more } else { run(effect) }
    }
    return changes
  }

  /// Has changes written, by whoever may wait for the disk.
  func save(_ changes: [StoreChange], isAwaited: Bool) {
    guard let writer = storeState.writer else { return drop(changes) }
    writer.save(changes, areLasting: !isAwaited) {
      [weak self, logger = dependencies.logger] result in
      switch result {
      case .success:
        // On this thread, if nothing else is on the queue: somebody waits, and waking another one
        // takes a fifth of the time that the disk takes.
        if isAwaited, let self {
          self.executor.queue.sync { self.assumeIsolated { $0.saveFinished(problem: nil) } }
        }
      // It may be told before `save` returns, and so on the actor's queue.
      case .failure(let error):
        if case .invalid = error { logger.error("not saved", metadata: ["problem": "\(error)"]) }
        self?.enqueue {
          if isAwaited { $0.saveFinished(problem: error.description) }
          $0.checkStore()
        }
      }
    }
  }

  private func saveFinished(problem: String?) {
    notify { $0.addresses?.saveFinished(problem: problem, at: dependencies.clock(), &$1) }
  }

  /// There is no writer for these changes; without a mesh nothing is promised to last.
  private func drop(_ changes: [StoreChange]) {
    guard dispatcher.options.mesh != nil, !changes.isEmpty else { return }
    storeState.hasDropped = true
    for case .record(let key, _) in changes where key.isOfPolicies { record(lacksPolicies: true) }
  }

  /// Has what failed written again when it is time; called each second.
  func retryStore() {
    checkStore()
    guard storeState.failure != nil else { return }
    storeState.secondsToRetry -= 1
    guard storeState.secondsToRetry <= 0 else { return }
    storeState.secondsToRetry = Self.retrySeconds
    storeState.writer?.retry()
  }

  /// Tells the log, the parts and those who wait how the store stands.
  private func checkStore() {
    guard let condition = storeState.writer?.condition else { return }
    if condition.failure != storeState.failure {
      storeState.failure = condition.failure
      if let error = condition.failure {
        dependencies.logger.error("not saved", metadata: ["problem": "\(error)"])
      } else {
        dependencies.logger.notice("the store is writable again")
      }
    }
    record(lacksPolicies: condition.backlog.hasRecord(where: \.isOfPolicies))
    guard let error = condition.failure else { return }
    for number in storeState.waiters {
      waiting.removeValue(forKey: number)?.resume(returning: .failure(.notSaved("\(error)")))
    }
  }

  private func record(lacksPolicies: Bool) {
    guard lacksPolicies != storeState.lacksPolicies else { return }
    storeState.lacksPolicies = lacksPolicies
    send(.restrictions(.policiesUnsaved(lacksPolicies)))
  }
}
