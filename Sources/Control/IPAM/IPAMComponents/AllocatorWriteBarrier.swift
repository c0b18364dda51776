// SPDX-License-Identifier: Apache-2.0

internal import IPAM
internal import Inet
internal import Mesh
internal import Store

/// Holds back the allocator's visible effects until the changes that caused them are durable.
///
/// One transaction is written at a time, and later changes are batched into the next. A failed
/// write loses nothing and is retried.
struct AllocatorWriteBarrier {
  /// An effect that is visible to peers or clients.
  enum DeferredEffect {
    case sendGossip([UInt8], on: GossipChannel, to: GossipRecipients)
    /// Completes the request with this ID.
    case answer(UInt64, Result<IPv4Prefix, AddressError>)
  }

  /// The delay before a failed write is retried.
  private static let pause = Duration.seconds(5)

  private var changes: [StoreChange] = []
  /// Effects that wait for `changes` or for the transaction in progress.
  private var deferredEffects: [DeferredEffect] = []
  private var inFlight: Transaction?
  private var writeRetryAt: MeshInstant?
  /// Effects that are ready to run.
  private var free: [DeferredEffect] = []
  /// The error of the last write, if it failed.
  private(set) var problem: String?

  private struct Transaction {
    var changes: [StoreChange]
    var deferredEffects: [DeferredEffect]
  }

  /// Queues a change. Effects added later wait for it.
  mutating func add(_ change: StoreChange) { changes.append(change) }

  /// Queues an effect to run once all earlier changes are durable.
  mutating func add(_ deed: DeferredEffect) {
    if changes.isEmpty, inFlight == nil { free.append(deed) } else { deferredEffects.append(deed) }
  }

  var isWriting: Bool { inFlight != nil }

  /// Removes and returns the ready effects, in order.
  mutating func takeDeferredEffects() -> [DeferredEffect] {
    defer { free = [] }
    return free
  }

  /// Starts the next transaction. Returns nil during a write or a retry delay, or if nothing is
  /// queued.
  mutating func takeChanges() -> [StoreChange]? {
    guard inFlight == nil, writeRetryAt == nil, !changes.isEmpty else { return nil }
    inFlight = Transaction(changes: changes, deferredEffects: deferredEffects)
    (changes, deferredEffects) = ([], [])
    return inFlight?.changes
  }

  /// Completes the current transaction, or requeues it if `problem` is set.
  mutating func recordSaved(_ problem: String?, at now: MeshInstant) {
    guard let transaction = inFlight else { return }
    inFlight = nil
    self.problem = problem
    guard problem == nil else {
      changes = transaction.changes + changes
      deferredEffects = transaction.deferredEffects + deferredEffects
      writeRetryAt = now.advanced(by: AllocatorWriteBarrier.pause)
      return
    }
    free += transaction.deferredEffects
    if changes.isEmpty {
      free += deferredEffects
      deferredEffects = []
    }
  }

  /// Ends the retry delay once it has elapsed.
  mutating func tryAgain(at now: MeshInstant) {
    if let end = writeRetryAt, end <= now { writeRetryAt = nil }
  }

  /// Withdraws a response that has not been delivered, and returns the address that it granted.
  mutating func withdraw(_ number: UInt64) -> IPv4Prefix? {
    let answer = deferredEffects.takeAnswer(number) ?? inFlight?.deferredEffects.takeAnswer(number)
    guard case .success(let prefix) = answer else { return nil }
    return prefix
  }
}

extension [AllocatorWriteBarrier.DeferredEffect] {
  fileprivate mutating func takeAnswer(_ number: UInt64) -> Result<IPv4Prefix, AddressError>? {
    for (index, deed) in enumerated() {
      guard case .answer(number, let result) = deed else { continue }
      remove(at: index)
      return result
    }
    return nil
  }
}
