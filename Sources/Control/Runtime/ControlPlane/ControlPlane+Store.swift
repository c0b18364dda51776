// SPDX-License-Identifier: Apache-2.0

internal import Waiting
internal import APICore
package import Components
internal import Dispatch
internal import IPAMComponents
internal import Logging
internal import Replication
package import Store

/// The store writer and its error state.
struct StoreWriterState {
  /// A transaction that lasts so long is reported.
  private static let stallSeconds: Int = 10

  /// Nil without a mesh, or if the store cannot be read.
  let writer: StoreWriter?
  /// The last logged error.
  fileprivate(set) var failure: StoreError?
  /// How often the store was found failing, by which a request notices a new failure.
  fileprivate(set) var failedCheckCount: Int = 0
  /// Whether a policy change is unsaved, as last reported to `FailClosedController`.
  fileprivate var lacksPolicies: Bool = false
  /// Whether changes were discarded because there is no writer.
  fileprivate var hasDropped: Bool = false
  fileprivate var secondsToRetry: Int = 0
  private var transaction: Int?
  private var secondsInTransaction: Int = 0

  init(_ writer: StoreWriter?) { self.writer = writer }

  /// Call once per second.
  fileprivate mutating func checkProgress() {
    let current: Int? = writer?.transaction
    secondsInTransaction = current != nil && current == transaction ? secondsInTransaction + 1 : 0
    transaction = current
  }

  private var stall: String? {
    guard secondsInTransaction >= Self.stallSeconds else { return nil }
    return "the disk of store.path has not completed a write for \(Self.stallSeconds) s; new "
      + "addresses and other changes wait until the disk responds"
  }

  var problems: [Problem] {
    guard let condition = writer?.condition else { return [] }
    let behind = condition.failure.map {
      "changes are not stored and would be lost if weftd stopped now; retrying: \($0)"
    }
    let lost =
      "\(condition.backlog.lostCount) removals were not stored because the write queue was full; "
      + "after the next start, remove any names or services that reappear"
    return Problem.present([
      .storeFailed: stall ?? behind, .removalsLost: condition.backlog.lostCount > 0 ? lost : nil,
    ])
  }
}

extension ControlPlane {
  /// The delay before a failed write is retried.
  private static let retrySeconds: Int = 2

  /// Returns once all changes so far are durable. Use it as a request's last step, because
  /// `ControlPlaneError.notSaved` implies that the request was applied.
  func waitUntilSaved(including changes: [StoreChange] = []) async throws(ControlPlaneError) {
    if isStopping { throw .stopping }
    guard let writer = storeState.writer else {
      drop(changes)
      settle()
      guard storeState.hasDropped else { return }
      throw .notSaved("the store could not be opened; `weft status` says why")
    }
    // Flush even without changes: an identical earlier request may not have been written yet.
    let result = await withCheckedContinuation { continuation in
      writer.save(changes, areLasting: true) { continuation.resume(returning: $0) }
      settle()
    }
    guard case .failure(let error) = result else { return }
    checkStore()
    throw .notSaved(error.description)
  }

  /// Persists a record on behalf of code outside the control plane.
  package func save(record: StoreChange) async throws(ControlPlaneError) {
    try await waitUntilSaved(including: [record])
  }

  /// Queues changes for the store writer.
  func save(_ changes: [StoreChange], isAwaited: Bool) {
    guard let writer = storeState.writer else { return drop(changes) }
    writer.save(changes, areLasting: !isAwaited) {
      [weak self, logger = dependencies.logger] result in
      switch result {
      case .success:
        // Run inline if the queue is idle: a request is waiting, and waking another thread adds a
        // fifth to the write latency.
        if isAwaited, let self {
          self.executor.queue.sync { @Sendable in self.enter { $0.saveFinished(problem: nil) } }
        }
      // A failure may be reported synchronously on the actor's queue, so `sync` would deadlock.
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
    changeUnlessStopping {
      $0.addresses?.saveFinished(problem: problem, at: dependencies.clock(), &$1)
    }
  }

  /// Discards changes when there is no writer. Without a mesh, persistence is not expected.
  private func drop(_ changes: [StoreChange]) {
    guard dispatcher.options.mesh != nil, !changes.isEmpty else { return }
    storeState.hasDropped = true
    for case .record(let key, _) in changes where dispatcher.cluster.replicator.isOfPolicies(key) {
      record(lacksPolicies: true)
    }
  }

  /// Retries failed writes when due. Called every second.
  func retryStore() {
    storeState.checkProgress()
    checkStore()
    guard storeState.failure != nil else { return }
    storeState.secondsToRetry -= 1
    guard storeState.secondsToRetry <= 0 else { return }
    storeState.secondsToRetry = Self.retrySeconds
    storeState.writer?.retry()
  }

  /// Propagates the store's error state to the log, the components and waiting requests.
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
    record(
      lacksPolicies: condition.backlog.hasRecord(where: dispatcher.cluster.replicator.isOfPolicies))
    guard condition.failure != nil else { return }
    storeState.failedCheckCount += 1
    waiters.recheck()
  }

  private func record(lacksPolicies: Bool) {
    guard lacksPolicies != storeState.lacksPolicies else { return }
    storeState.lacksPolicies = lacksPolicies
    changeUnlessStopping { $1.send(.failClosed(.policiesUnsaved(lacksPolicies))) }
  }
}
