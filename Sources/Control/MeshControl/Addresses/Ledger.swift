// SPDX-License-Identifier: Apache-2.0

internal import IPAM
internal import Inet
internal import Mesh
internal import Store

/// What the allocator did and nobody may see before it is durable.
///
/// One transaction is written at a time; whatever comes meanwhile goes into the next one together.
/// If the store cannot be written nothing is lost: everything waits, and is tried again.
struct Ledger {
  /// Something that others see.
  enum Deed {
    /// Say this on the channel.
    case say([UInt8], to: GossipAudience)
    /// Answer the request of a number.
    case answer(UInt64, Result<IPv4Prefix, AddressError>)
  }

  /// Until a store that failed is tried again.
  private static let pause = Duration.seconds(5)

  private var changes: [StoreChange] = []
  /// Deeds that follow from `changes`, or from those that are being written.
  private var deeds: [Deed] = []
  private var written: Transaction?
  private var pauseEnd: MeshInstant?
  /// Deeds that follow from nothing that is not durable.
  private var free: [Deed] = []
  /// Why nothing is written at present; nil if it is.
  private(set) var problem: String?

  private struct Transaction {
    var changes: [StoreChange]
    var deeds: [Deed]
  }

  /// Adds a change; the deeds that are added from now on follow from it.
  mutating func add(_ change: StoreChange) { changes.append(change) }

  /// Adds a deed, to be done once all changes before it are durable.
  mutating func add(_ deed: Deed) {
    if changes.isEmpty, written == nil { free.append(deed) } else { deeds.append(deed) }
  }

  /// Whether a transaction is being written.
  var isWriting: Bool { written != nil }

  /// Whether something can be done at once.
  var hasDeeds: Bool { !free.isEmpty }

  /// What can be done by now, in order.
  mutating func takeDeeds() -> [Deed] {
    defer { free = [] }
    return free
  }

  /// What is to be written now; nil while something is being written, or nothing waits.
  mutating func takeChanges() -> [StoreChange]? {
    guard written == nil, pauseEnd == nil, !changes.isEmpty else { return nil }
    written = Transaction(changes: changes, deeds: deeds)
    (changes, deeds) = ([], [])
    return written?.changes
  }

  /// What was taken last is durable, or is not because of a problem.
  mutating func noteSaved(_ problem: String?, at now: MeshInstant) {
    guard let transaction = written else { return }
    written = nil
    self.problem = problem
    guard problem == nil else {
      changes = transaction.changes + changes
      deeds = transaction.deeds + deeds
      pauseEnd = now.advanced(by: Ledger.pause)
      return
    }
    free += transaction.deeds
    if changes.isEmpty {
      free += deeds
      deeds = []
    }
  }

  /// Has a store that failed tried again when it is time.
  mutating func tryAgain(at now: MeshInstant) {
    if let end = pauseEnd, end <= now { pauseEnd = nil }
  }

  /// Takes back the answer to a request that nobody has seen yet; returns the address in it.
  mutating func withdraw(_ number: UInt64) -> IPv4Prefix? {
    let answer = deeds.takeAnswer(number) ?? written?.deeds.takeAnswer(number)
    guard case .success(let prefix) = answer else { return nil }
    return prefix
  }
}

extension [Ledger.Deed] {
  fileprivate mutating func takeAnswer(_ number: UInt64) -> Result<IPv4Prefix, AddressError>? {
    for (index, deed) in enumerated() {
      guard case .answer(number, let result) = deed else { continue }
      remove(at: index)
      return result
    }
    return nil
  }
}
