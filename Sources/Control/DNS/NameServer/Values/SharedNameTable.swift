// SPDX-License-Identifier: Apache-2.0

internal import DNS
internal import Synchronization

/// Publishes the current `NameTable` to the server threads.
final class SharedNameTable: Sendable {
  private let version = Atomic<UInt64>(1)
  private let table: Mutex<NameTable>

  init(_ table: NameTable) { self.table = Mutex(table) }

  func publish(_ table: NameTable) {
    // Release the old table outside the lock.
    let previous = self.table.withLock { current in
      defer { current = table }
      return current
    }
    version.add(1, ordering: .releasing)
    _ = previous
  }

  /// One thread's cached copy of the table.
  struct Reader {
    private let published: SharedNameTable
    private var version: UInt64
    private(set) var table: NameTable

    init(_ published: SharedNameTable) {
      self.published = published
      version = published.version.load(ordering: .acquiring)
      table = published.table.withLock { $0 }
    }

    /// Switches to the latest table, at the cost of one atomic load if it is unchanged. Keeps the
    /// old one rather than block on the lock, unless `mayBlock`.
    mutating func refresh(mayBlock: Bool = false) {
      let newest = published.version.load(ordering: .acquiring)
      guard newest != version else { return }
      let latest: NameTable? =
        mayBlock ? published.table.withLock { $0 } : published.table.withLockIfAvailable { $0 }
      if let latest { (version, table) = (newest, latest) }
    }
  }
}
