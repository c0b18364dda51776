// SPDX-License-Identifier: Apache-2.0

import HostAPI

/// Runs `UnderlayChoice` on this host.
enum UnderlayDetection {
  /// If the choice is ambiguous, returns nil and warns unless `isQuiet`.
  static func interface(towards hosts: [String], isQuiet: Bool = false) -> String? {
    let choice = UnderlayChoice(addresses: HostNetworkQueries.addresses(), read: FileIO.text)
    let found: String? = choice.interface(towards: hosts, source: HostNetworkQueries.source)
    guard found == nil, !isQuiet else { return found }
    StandardError.write(
      "weft: cannot determine the underlay interface from the routes, so kernel sockets are used; "
        + "set --interface for better performance")
    return nil
  }
}
