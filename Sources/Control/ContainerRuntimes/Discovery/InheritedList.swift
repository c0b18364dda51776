// SPDX-License-Identifier: Apache-2.0

import ContainerRuntimeAPI

/// The socket's list, as one daemon passes it to the next during an upgrade. Later versions must
/// read these fields. The list is never stored, because labels can contain secrets.
package struct InheritedList: Codable, Sendable {
  struct Entry: Codable {
    let container: ListedContainer
    let host: String
    let isLocal: Bool
  }

  let entries: [Entry]

  /// Returns the containers by ID. The new daemon's configuration may name fewer `networks`.
  func containers(on networks: [String]) -> [String: HostedContainer?] {
    var all: [String: HostedContainer?] = [:]
    for entry in entries {
      guard let shown = entry.isLocal ? entry.container : entry.container.restricted(to: networks)
      else { continue }
      all[shown.id] = HostedContainer(shown, on: entry.host, isLocal: entry.isLocal)
    }
    return all
  }
}
