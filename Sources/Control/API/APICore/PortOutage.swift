// SPDX-License-Identifier: Apache-2.0

/// Why the client of a memif or DPDK port takes no frames. The raw values are sent to peers.
package enum PortOutage: String, Codable, Sendable {
  /// The port has not had a client yet.
  case awaited
  /// The client has been gone for longer than a handover takes.
  case disconnected
  /// The client is connected, but leaves its ring full.
  case stalled

  /// A value of a later version becomes `stalled`, which ends neither names nor connections.
  package init(from decoder: any Decoder) throws {
    self = Self(rawValue: try decoder.singleValueContainer().decode(String.self)) ?? .stalled
  }

  /// The cause and the remedy, to follow the name of the port.
  package var explanation: String {
    switch self {
    case .awaited, .disconnected:
      "has no client at its port; start the application or guest, and see the port in "
        + "`weft status -v` on its host"
    case .stalled:
      "takes no frames from the full ring of its port; resume or restart the application or guest"
    }
  }
}
