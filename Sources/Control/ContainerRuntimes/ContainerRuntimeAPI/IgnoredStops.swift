// SPDX-License-Identifier: Apache-2.0

package import Posix

/// Docker ignores the stop of a container whose restart has failed. The proxy notes such a stop in
/// a file, also while weftd is down, so that weftd does not make up for the restart.
package struct IgnoredStops: Sendable {
  private let directory: String

  /// `directory` contains weftd's API socket.
  package init(in directory: String) { self.directory = "\(directory)/stopped" }

  /// `startedAt` tells the container's last run from later ones.
  package func add(_ id: String, startedAt: String) throws(Errno) {
    if !Files.exists(directory) { try Files.makeDirectory(directory, mode: 0o700) }
    try Files.replace("\(directory)/\(id)", by: Array(startedAt.utf8), mode: 0o600)
  }

  package func contains(_ id: String, startedAt: String) -> Bool {
    Files.text("\(directory)/\(id)", limit: 256) == startedAt
  }

  package func remove(_ id: String) { Files.remove("\(directory)/\(id)") }
}
