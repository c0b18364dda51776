// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import Synchronization

/// Writes to a store asynchronously with group commit: saves that arrive during one transaction
/// share the next.
public final class StoreWriter: Sendable {
  /// Called once with the result of a save.
  public typealias Completion = @Sendable (Result<Void, StoreError>) -> Void

  /// The last write error and the changes awaiting a retry.
  public struct BacklogStatus: Sendable {
    /// The error of the last write; nil if it succeeded.
    public fileprivate(set) var failure: StoreError?
    /// The changes that failed to be written and will be retried (saved with `areLasting`).
    public fileprivate(set) var backlog = StoreBacklog()
  }

  private struct PendingSave {
    /// The changes that are discarded if the write fails.
    let changes: [StoreChange]
    /// Called once the changes are durable or have failed.
    let then: Completion

    /// The approximate memory footprint in bytes.
    var size: Int { changes.reduce(64) { $0 + $1.size } }
  }

  private struct WriteQueue {
    var saves: [PendingSave] = []
    /// The approximate size of `saves` in bytes.
    var size: Int = 0
    /// The changes not attempted yet that will be retried if they fail (saved with `areLasting`).
    var retriedChanges = StoreBacklog()
    /// Whether the writer is running and will pick up new saves.
    var isWriting: Bool = false
    var isClosed: Bool = false
    var transactionCount: Int = 0
    var condition = BacklogStatus()
  }

  private enum FileState {
    case open(StoreDatabase)
    /// The path of a store that was unwritable at startup, with the contents read then.
    case awaited(String, StoredState)
    case closed
  }

  private let waiting: Mutex<WriteQueue> = Mutex(WriteQueue())
  private let fileState: Mutex<FileState>
  private let queue = DispatchQueue(label: "weft.store")
  private let queuedBytesMax: Int

  /// Takes ownership of a store. `sizeMax` bounds the approximate size of queued saves in bytes.
  public init(_ file: sending StoreDatabase, sizeMax: Int = 64 << 20) {
    fileState = Mutex(.open(file))
    self.queuedBytesMax = sizeMax
  }

  /// Opens and reads a store, even if its disk is currently read-only or full.
  public static func open(path: String) throws(StoreError) -> (StoreWriter, StoredState) {
    do throws(StoreError) {
      let file = try StoreDatabase(path: path)
      let contents: StoredState = try file.contents()
      return (StoreWriter(file), contents)
    } catch {
      switch error {
      case .readOnly, .full: break
      default: throw error
      }
      let contents: StoredState =
        FileSystem.isMissing(path) ? StoredState() : try StoreDatabase.contents(ofReadOnly: path)
      return (StoreWriter(awaiting: path, contents: contents, failure: error), contents)
    }
  }

  /// Creates a writer for a store that is not writable yet. Each write tries to open it, and fails
  /// if it no longer matches `contents`.
  private init(awaiting path: String, contents: StoredState, failure: StoreError) {
    fileState = Mutex(.awaited(path, contents))
    queuedBytesMax = 64 << 20
    waiting.withLock { $0.condition.failure = failure }
  }

  public var condition: BacklogStatus { waiting.withLock { $0.condition } }

  /// The number of the transaction in progress. It stays the same while the disk stalls.
  public var transaction: Int? { waiting.withLock { $0.isWriting ? $0.transactionCount : nil } }

  /// Queues changes to be written atomically.
  ///
  /// `then` runs on the writer's queue, in submission order, once they are durable or have failed.
  /// It must be quick and must not call `close`. An empty save reports whether the backlog is
  /// written.
  ///
  /// With `areLasting`, failed changes are retried on each later save, `retry` and `close`.
  ///
  /// For `StoreError.invalid`, `.overloaded` and `.closed`, `then` runs synchronously. `areLasting`
  /// changes are written despite `.overloaded`.
  public func save(
    _ changes: [StoreChange], areLasting: Bool = false, then: @escaping Completion
  ) {
    do throws(StoreError) {
      for change in changes { try change.check() }
      let save = PendingSave(changes: areLasting ? [] : changes, then: then)
      if try enqueue(save, retriedChanges: areLasting ? changes : []) {
        queue.async { self.writeAll() }
      }
    } catch { then(.failure(error)) }
  }

  /// Retries after a failed write. Call every few seconds.
  public func retry() {
    guard waiting.withLock({ $0.condition.failure != nil && !$0.isWriting }) else { return }
    save([]) { _ in }
  }

  /// Queues a save and returns whether the writer must be started.
  private func enqueue(
    _ save: PendingSave, retriedChanges: [StoreChange]
  ) throws(StoreError) -> Bool {
    let size = save.size
    return try waiting.withLock { waiting throws(StoreError) in
      guard !waiting.isClosed else { throw .closed }
      waiting.retriedChanges.add(retriedChanges)
      guard size <= queuedBytesMax - waiting.size else { throw .overloaded }
      waiting.saves.append(save)
      waiting.size += size
      defer { waiting.isWriting = true }
      return !waiting.isWriting
    }
  }

  /// Writes transactions until the queue is empty.
  private func writeAll() {
    while true {
      let (saves, retriedChanges) = waiting.withLock { waiting in
        let taken = (waiting.saves, waiting.retriedChanges)
        (waiting.saves, waiting.size, waiting.retriedChanges) = ([], 0, StoreBacklog())
        waiting.isWriting = !taken.0.isEmpty || !taken.1.isEmpty
        waiting.transactionCount += 1
        return taken
      }
      guard !saves.isEmpty || !retriedChanges.isEmpty else { return }
      let result = write(retriedChanges.changes, saves.flatMap(\.changes))
      for save in saves { save.then(result) }
    }
  }

  /// Writes the backlog and new changes in one transaction, and updates `condition`.
  private func write(
    _ retriedChanges: [StoreChange], _ others: [StoreChange]
  ) -> Result<Void, StoreError> {
    var next: BacklogStatus = condition
    next.backlog.add(retriedChanges)
    let changes: [StoreChange] = next.backlog.changes + others
    defer { waiting.withLock { $0.condition = next } }
    do throws(StoreError) {
      // An empty transaction does not prove that the disk has recovered.
      if try write(changes) { next.failure = nil }
      next.backlog.removeAll()
    } catch {
      next.failure = error
      if !changes.isEmpty { return .failure(error) }
    }
    return .success(())
  }

  /// Writes the changes, opening the file if needed. Returns whether the disk was accessed.
  private func write(_ changes: [StoreChange]) throws(StoreError) -> Bool {
    try fileState.withLock { fileState throws(StoreError) in
      switch fileState {
      case .closed: throw .closed
      case .open(let file):
        try file.write(changes)
        return !changes.isEmpty
      case .awaited(let path, let known):
        let file = try StoreDatabase(path: path)
        guard try file.contents() == known else { throw .exchanged(path) }
        try file.write(changes)
        fileState = .open(file)
        return true
      }
    }
  }

  /// Rejects further saves, completes the pending ones and closes the file.
  public func close() {
    waiting.withLock { $0.isClosed = true }
    queue.sync {
      writeAll()
      if !condition.backlog.isEmpty { _ = write([], []) }
      fileState.withLock { $0 = .closed }
    }
  }
}
