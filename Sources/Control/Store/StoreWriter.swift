// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import Synchronization

/// Writes to a store on a queue of its own, so that nobody else waits for the disk.
///
/// Whatever is saved while a transaction is written goes into the next one together: a thousand
/// requests at once cost two or three writes.
public final class StoreWriter: Sendable {
  /// Told once what came of a save.
  public typealias Completion = @Sendable (Result<Void, StoreError>) -> Void

  /// How far the disk is behind.
  public struct BacklogStatus: Sendable {
    /// Why the last write failed; nil if it did not.
    public fileprivate(set) var failure: StoreError?
    /// Lasting changes that could not be written, and are tried again.
    public fileprivate(set) var backlog = StoreBacklog()
  }

  private struct PendingSave {
    /// Those that are given up if they cannot be written.
    let changes: [StoreChange]
    let then: Completion

    /// About how many bytes it takes.
    var size: Int { changes.reduce(64) { $0 + $1.size } }
  }

  private struct WriteQueue {
    var saves: [PendingSave] = []
    /// About how many bytes they take.
    var size: Int = 0
    /// Lasting changes that have not been tried yet.
    var lasting = StoreBacklog()
    /// Whether the queue has work, and will look at `saves` again.
    var isWriting: Bool = false
    var isClosed: Bool = false
    var condition = BacklogStatus()
  }

  private enum FileState {
    case open(StoreFile)
    /// A path that could not be written at the start, and what was read there.
    case awaited(String, StoredState)
    case closed
  }

  private let waiting: Mutex<WriteQueue> = Mutex(WriteQueue())
  private let place: Mutex<FileState>
  private let queue = DispatchQueue(label: "weft.store")
  private let sizeMax: Int

  /// Takes over a store; at most `sizeMax` bytes, more or less, wait to be written once.
  public init(_ file: sending StoreFile, sizeMax: Int = 64 << 20) {
    place = Mutex(.open(file))
    self.sizeMax = sizeMax
  }

  /// Opens a store and reads it, also if its disk is read-only or full at present.
  public static func open(path: String) throws(StoreError) -> (StoreWriter, StoredState) {
    do throws(StoreError) {
      let file = try StoreFile(path: path)
      let contents: StoredState = try file.contents()
      return (StoreWriter(file), contents)
    } catch {
      switch error {
      case .readOnly, .full: break
      default: throw error
      }
      let contents: StoredState =
        FileSystem.isMissing(path) ? StoredState() : try StoreFile.contents(ofReadOnly: path)
      return (StoreWriter(awaiting: path, contents: contents, failure: error), contents)
    }
  }

  /// For a store that holds `contents` and cannot be opened for writing yet, because of `failure`.
  ///
  /// Each write tries to open it. If it holds anything else by then, it is never written.
  private init(awaiting path: String, contents: StoredState, failure: StoreError) {
    place = Mutex(.awaited(path, contents))
    sizeMax = 64 << 20
    waiting.withLock { $0.condition.failure = failure }
  }

  /// How it stands at present.
  public var condition: BacklogStatus { waiting.withLock { $0.condition } }

  /// Saves these changes, all or none; returns at once.
  ///
  /// `then` is called on the writer's queue when the changes are on the disk or have failed, each
  /// after those of earlier saves. It is short, as the next transaction waits for it, and does not
  /// call `close`. With no changes it tells whether all earlier lasting ones are written.
  ///
  /// If they are `lasting` and cannot be written, they are tried again with each later save, by
  /// `retry`, and at the close.
  ///
  /// What is refused without being tried (`StoreError.invalid`, `.overloaded`, `.closed`) does not
  /// wait for anything: `then` is called before this returns. Lasting changes are written in spite
  /// of `.overloaded`.
  public func save(
    _ changes: [StoreChange], areLasting: Bool = false, then: @escaping Completion
  ) {
    do throws(StoreError) {
      for change in changes { try change.check() }
      let save = PendingSave(changes: areLasting ? [] : changes, then: then)
      if try enqueue(save, lasting: areLasting ? changes : []) { queue.async { self.writeAll() } }
    } catch { then(.failure(error)) }
  }

  /// Tries again if the last write has failed; for its owner to call every few seconds.
  public func retry() {
    guard waiting.withLock({ $0.condition.failure != nil && !$0.isWriting }) else { return }
    save([]) { _ in }
  }

  /// Returns whether the queue has to be woken.
  private func enqueue(_ save: PendingSave, lasting: [StoreChange]) throws(StoreError) -> Bool {
    let size = save.size
    return try waiting.withLock { waiting throws(StoreError) in
      guard !waiting.isClosed else { throw .closed }
      waiting.lasting.add(lasting)
      guard size <= sizeMax - waiting.size else { throw .overloaded }
      waiting.saves.append(save)
      waiting.size += size
      defer { waiting.isWriting = true }
      return !waiting.isWriting
    }
  }

  /// Writes until nothing waits.
  private func writeAll() {
    while true {
      let (saves, lasting) = waiting.withLock { waiting in
        let taken = (waiting.saves, waiting.lasting)
        (waiting.saves, waiting.size, waiting.lasting) = ([], 0, StoreBacklog())
        waiting.isWriting = !taken.0.isEmpty || !taken.1.isEmpty
        return taken
      }
      guard !saves.isEmpty || !lasting.isEmpty else { return }
      let result = write(lasting.changes, saves.flatMap(\.changes))
      for save in saves { save.then(result) }
    }
  }

  /// Writes one transaction, which begins with the backlog, and notes what came of it.
  private func write(_ lasting: [StoreChange], _ others: [StoreChange]) -> Result<Void, StoreError>
  {
    var next: BacklogStatus = condition
    next.backlog.add(lasting)
    let changes: [StoreChange] = next.backlog.changes + others
    defer { waiting.withLock { $0.condition = next } }
    do throws(StoreError) {
      // An empty transaction says nothing about the disk.
      if try write(changes) { next.failure = nil }
      next.backlog.removeAll()
    } catch {
      next.failure = error
      if !changes.isEmpty { return .failure(error) }
    }
    return .success(())
  }

  /// Returns whether the disk had anything to do.
  private func write(_ changes: [StoreChange]) throws(StoreError) -> Bool {
    try place.withLock { place throws(StoreError) in
      switch place {
      case .closed: throw .closed
      case .open(let file):
        try file.write(changes)
        return !changes.isEmpty
      case .awaited(let path, let known):
        let file = try StoreFile(path: path)
        guard try file.contents() == known else { throw .exchanged(path) }
        try file.write(changes)
        place = .open(file)
        return true
      }
    }
  }

  /// Refuses further saves, waits until all earlier ones are written and told, and closes the file.
  public func close() {
    waiting.withLock { $0.isClosed = true }
    queue.sync {
      writeAll()
      if !condition.backlog.isEmpty { _ = write([], []) }
      place.withLock { $0 = .closed }
    }
  }
}
