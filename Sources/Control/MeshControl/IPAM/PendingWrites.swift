// SPDX-License-Identifier: Apache-2.0

internal import IPAM
internal import Inet
internal import Mesh
internal import Store

/// What the allocator did and nobody may see before it is durable.
///
/// One transaction is written at a time; whatever comes meanwhile goes into the next one together.
/// If the store cannot be written nothing is lost: everything waits, and is tried again.
struct PendingWrites {
  /// Something that others see.
  enum DeferredEffect {
    /// Say this on the channel.
    case sendGossip([UInt8], to: GossipRecipients)
    /// Answer the request of a number.
    case answer(UInt64, Result<IPv4Prefix, AddressError>)
  }

  /// Until a store that failed is tried again.
  private static let pause = Duration.seconds(5)

  private var changes: [StoreChange] = []
  /// Deeds that follow from `changes`, or from those that are being written.
  private var deferredEffects: [DeferredEffect] = []
  private var written: Transaction?
  private var pauseEnd: MeshInstant?
  /// Deeds that follow from nothing that is not durable.
  private var free: [DeferredEffect] = []
  /// Why nothing is written at present; nil if it is.
  private(set) var problem: String?

  private struct Transaction {
    var changes: [StoreChange]
    var deferredEffects: [DeferredEffect]
  }

  /// Adds a change; the deeds that are added from now on follow from it.
  mutating func add(_ change: StoreChange) { changes.append(change) }

  /// Adds a deed, to be done once all changes before it are durable.
  mutating func add(_ deed: DeferredEffect) {
    if changes.isEmpty, written == nil { free.append(deed) } else { deferredEffects.append(deed) }
  }

  /// Whether a transaction is being written.
  var isWriting: Bool { written != nil }

  /// Whether something can be done at once.
  var hasDeeds: Bool { !free.isEmpty }

  /// What can be done by now, in order.
  mutating func takeDeferredEffects() -> [DeferredEffect] {
    defer { free = [] }
    return free
  }

  /// What is to be written now; nil while something is being written, or nothing waits.
  mutating func takeChanges() -> [StoreChange]? {
    guard written == nil, pauseEnd == nil, !changes.isEmpty else { return nil }
    written = Transaction(changes: changes, deferredEffects: deferredEffects)
    (changes, deferredEffects) = ([], [])
    return written?.changes
  }

  /// What was taken last is durable, or is not because of a problem.
  mutating func recordSaved(_ problem: String?, at now: MeshInstant) {
    guard let transaction = written else { return }
    written = nil
    self.problem = problem
    guard problem == nil else {
      changes = transaction.changes + changes
      deferredEffects = transaction.deferredEffects + deferredEffects
      pauseEnd = now.advanced(by: PendingWrites.pause)
      return
    }
    free += transaction.deferredEffects
    if changes.isEmpty {
      free += deferredEffects
      deferredEffects = []
    }
  }

  /// Has a store that failed tried again when it is time.
  mutating func tryAgain(at now: MeshInstant) {
    if let end = pauseEnd, end <= now { pauseEnd = nil }
  }

  /// Takes back the answer to a request that nobody has seen yet; returns the address in it.
  mutating func withdraw(_ number: UInt64) -> IPv4Prefix? {
    let answer = deferredEffects.takeAnswer(number) ?? written?.deferredEffects.takeAnswer(number)
    guard case .success(let prefix) = answer else { return nil }
    return prefix
  }
}

extension [PendingWrites.DeferredEffect] {
  fileprivate mutating func takeAnswer(_ number: UInt64) -> Result<IPv4Prefix, AddressError>? {
    for (index, deed) in enumerated() {
      guard case .answer(number, let result) = deed else { continue }
      remove(at: index)
      return result
    }
    return nil
  }
}
