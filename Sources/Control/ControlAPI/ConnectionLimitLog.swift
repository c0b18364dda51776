// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// The clients that have used up their share of a server's connections within the last minute.
package final class ConnectionLimitLog: Sendable {
  private static let memory: Duration = .seconds(60)
  /// Clients that are remembered, so that many fill neither the status nor the log.
  private static let countMax: Int = 16

  private struct Entry {
    let problem: String
    var time: ContinuousClock.Instant
  }

  private let entries: Mutex<[String: Entry]> = Mutex([:])

  /// Nobody has so far.
  package init() {}

  /// A sentence for each.
  package var problems: [String] {
    entries.withLock { $0.values.filter { .now - $0.time < Self.memory }.map(\.problem).sorted() }
  }

  /// Remembers a client of a server by `key`; returns the sentence if it is news.
  func record(_ key: String, _ problem: () -> String) -> String? {
    entries.withLock { entries in
      entries = entries.filter { .now - $0.value.time < Self.memory }
      entries[key]?.time = .now
      guard entries[key] == nil, entries.count < Self.countMax else { return nil }
      entries[key] = Entry(problem: problem(), time: .now)
      return entries[key]?.problem
    }
  }
}
