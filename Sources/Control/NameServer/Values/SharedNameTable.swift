// SPDX-License-Identifier: Apache-2.0

internal import DNS
internal import Synchronization

/// The table that all answers come from, until there is another one.
final class SharedNameTable: Sendable {
  private let version = Atomic<UInt64>(1)
  private let table: Mutex<NameTable>

  init(_ table: NameTable) { self.table = Mutex(table) }

  func publish(_ table: NameTable) {
    // The former one is released after the lock.
    let former = self.table.withLock { current in
      defer { current = table }
      return current
    }
    version.add(1, ordering: .releasing)
    _ = former
  }

  /// What one thread answers from.
  struct Reader {
    private let published: SharedNameTable
    private var version: UInt64
    private(set) var table: NameTable

    init(_ published: SharedNameTable) {
      self.published = published
      version = published.version.load(ordering: .acquiring)
      table = published.table.withLock { $0 }
    }

    /// Takes the newest table; costs one look at a number if there is none.
    ///
    /// While another thread publishes one the former one serves a little longer: nobody waits here.
    mutating func refresh() {
      let newest = published.version.load(ordering: .acquiring)
      guard newest != version, let table = published.table.withLockIfAvailable({ $0 }) else {
        return
      }
      (self.version, self.table) = (newest, table)
    }
  }
}
