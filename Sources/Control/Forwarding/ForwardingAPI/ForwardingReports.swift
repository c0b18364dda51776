// SPDX-License-Identifier: Apache-2.0

package import Inet

/// The status of the kernel (tc BPF) fast path.
package struct FastPathReport: Codable, Sendable, Equatable {
  /// Frames forwarded in the kernel. They also count as received and sent.
  package var carried: UInt64
  /// Container frames and GSO packets dropped because the punt queue was full.
  package var lost: UInt64
  /// The remote hosts whose traffic currently uses the fast path.
  package var hosts: [UnderlayAddress]
  /// Why the fast path is limited or off; otherwise empty.
  package var reason: String

  package init(
    carried: UInt64 = 0, lost: UInt64 = 0, hosts: [UnderlayAddress] = [], reason: String = ""
  ) {
    self.carried = carried
    self.lost = lost
    self.hosts = hosts
    self.reason = reason
  }
}

/// The status of connection tracking for policies and services.
package struct ConntrackReport: Codable, Sendable, Equatable {
  /// The number of table entries, up to a second old.
  package var entries: UInt64
  /// The table's capacity.
  package var limit: UInt64
  /// Denied frames, by policy rule name.
  package var refused: [String: UInt64]
  /// A warning if policy changes are pending or the table cannot be shared.
  package var problem: String?

  package init(entries: UInt64, limit: UInt64, refused: [String: UInt64], problem: String?) {
    self.entries = entries
    self.limit = limit
    self.refused = refused
    self.problem = problem
  }

  /// The `refused` counts in descending order.
  package var ranking: [(key: String, value: UInt64)] {
    refused.sorted { ($1.value, $0.key) < ($0.value, $1.key) }
  }
}

/// The forwarding tables that workers and the kernel read.
package struct ForwardingTablesReport: Codable, Sendable, Equatable {
  /// The number of forwarding snapshots published.
  package var snapshots: UInt64 = 0
  /// The age of the latest snapshot. Snapshots are published only on change.
  package var ageSeconds: UInt64 = 0
  /// MAC learning events dropped because a worker's ring was full.
  package var learnEventsLost: UInt64 = 0
  /// The number of MAC addresses in the fast path table; nil without a fast path.
  package var kernelStations: UInt64?

  package init() {}

  private enum CodingKeys: String, CodingKey {
    case snapshots
    case ageSeconds = "age_seconds"
    case learnEventsLost = "hints_lost"
    case kernelStations = "kernel_stations"
  }
}
