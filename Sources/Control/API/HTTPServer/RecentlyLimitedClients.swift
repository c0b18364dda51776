// SPDX-License-Identifier: Apache-2.0

package import APICore
import Synchronization

/// Tracks the clients that reached their connection quota in the last minute.
package final class RecentlyLimitedClients: Sendable {
  private static let memory: Duration = .seconds(60)
  /// Limits the number of tracked clients so that they cannot flood the status or the log.
  private static let countMax: Int = 16

  private struct Entry {
    let problem: String
    var time: ContinuousClock.Instant
  }

  private let entries: Mutex<[String: Entry]> = Mutex([:])

  package init() {}

  /// One message per client.
  package var problems: [Problem] {
    entries.withLock { $0.values.filter { .now - $0.time < Self.memory }.map(\.problem).sorted() }
      .coded(.apiClientLimited)
  }

  /// Records a quota violation. Returns the message to log, or nil if `key` is already recorded or
  /// the table is full.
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
