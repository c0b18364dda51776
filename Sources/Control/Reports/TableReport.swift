// SPDX-License-Identifier: Apache-2.0

/// The forwarding tables that workers and the kernel read.
package struct TableReport: Codable, Sendable, Equatable {
  /// Snapshots that were published.
  package var snapshots: UInt64 = 0
  /// Seconds since the last one; there is another only when something has changed.
  package var ageSeconds: UInt64 = 0
  /// Hints of workers that found their ring full.
  package var hintsLost: UInt64 = 0
  /// Stations in the kernel's table; nil without a fast path.
  package var kernelStations: UInt64?

  /// Nothing yet.
  package init() {}

  private enum CodingKeys: String, CodingKey {
    case snapshots
    case ageSeconds = "age_seconds"
    case hintsLost = "hints_lost"
    case kernelStations = "kernel_stations"
  }
}
