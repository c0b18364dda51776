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

  private struct Save {
    let changes: [StoreChange]
    /// Whether they are to be written later if they cannot be now.
    let isLasting: Bool
    let then: Completion

    /// About how many bytes it takes.
    var size: Int { changes.reduce(64) { $0 + $1.size } }
  }

  private struct Waiting {
    var saves: [Save] = []
    /// About how many bytes they take.
    var size = 0
    /// Whether the queue has work, and will look at `saves` again.
    var isWriting = false
    var isClosed = false
    /// What could not be written and is tried again with the next save.
    var backlog: [StoreChange] = []
  }

  /// Changes that are tried again at most.
  private static let backlogCountMax = 100_000

  private let waiting = Mutex(Waiting())
  private let file: Mutex<StoreFile?>
  private let queue = DispatchQueue(label: "weft.store")
  private let sizeMax: Int

  /// Takes over a store; at most `sizeMax` bytes, more or less, wait to be written.
  public init(_ file: sending StoreFile, sizeMax: Int = 64 << 20) {
    self.file = Mutex(file)
    self.sizeMax = sizeMax
  }

  /// Saves these changes, all or none; returns at once.
  ///
  /// `then` is called on the writer's queue when the changes are on the disk or have failed, each
  /// after those of earlier saves. It is short, as the next transaction waits for it, and does not
  /// call `close`. With no changes it tells that all earlier ones are written.
  ///
  /// If they are `lasting` and cannot be written, they are tried again before those of the next
  /// save, which then tells how it went.
  ///
  /// What is refused without being tried (`StoreError.invalid`, `.overloaded`, `.closed`) does not
  /// wait for anything: `then` is called before this returns.
  public func save(
    _ changes: [StoreChange], areLasting: Bool = false, then: @escaping Completion
  ) {
    do throws(StoreError) {
      for change in changes { try change.check() }
      if try enqueue(Save(changes: changes, isLasting: areLasting, then: then)) {
        queue.async { self.writeAll() }
      }
    } catch { then(.failure(error)) }
  }

  /// Returns whether the queue has to be woken.
  private func enqueue(_ save: Save) throws(StoreError) -> Bool {
    let size = save.size
    return try waiting.withLock { waiting throws(StoreError) in
      guard !waiting.isClosed else { throw .closed }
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
      let (saves, backlog) = waiting.withLock { waiting in
        let saves = waiting.saves
        waiting.saves = []
        waiting.size = 0
        waiting.isWriting = !saves.isEmpty
        return (saves, waiting.backlog)
      }
      guard !saves.isEmpty else { return }
      let result = write(backlog + saves.flatMap(\.changes))
      let isWritten = if case .success = result { true } else { false }
      let rest = isWritten ? [] : backlog + saves.filter(\.isLasting).flatMap(\.changes)
      waiting.withLock { $0.backlog = Array(Self.latest(rest).prefix(Self.backlogCountMax)) }
      for save in saves { save.then(result) }
    }
  }

  /// Without records that later ones replace: some are long, and change often.
  private static func latest(_ changes: [StoreChange]) -> [StoreChange] {
    var seen: Set<RecordKey> = []
    return changes.reversed().filter { change in
      if case .record(let key, _) = change { seen.insert(key).inserted } else { true }
    }.reversed()
  }

  private func write(_ changes: [StoreChange]) -> Result<Void, StoreError> {
    file.withLock { file in
      guard let file else { return .failure(.closed) }
      do throws(StoreError) { return .success(try file.write(changes)) } catch {
        return .failure(error)
      }
    }
  }

  /// Refuses further saves, waits until all earlier ones are written and told, and closes the file.
  public func close() {
    waiting.withLock { $0.isClosed = true }
    queue.sync {
      writeAll()
      file.withLock { $0 = nil }
    }
  }
}
