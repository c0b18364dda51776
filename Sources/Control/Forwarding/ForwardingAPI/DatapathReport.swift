// SPDX-License-Identifier: Apache-2.0

/// How a host forwards frames, compared with what its configuration asks for.
package struct DatapathReport: Codable, Sendable, Equatable {
  /// A value of the key `datapath`.
  package enum Kind: String, Codable, Sendable {
    /// The kernel fast path, and workers on AF_PACKET for the other frames.
    case automatic
    case afPacket = "af_packet"
    case afXDP = "af_xdp"
  }

  package var configured: Kind
  package var active: Kind
  /// One sentence for each thing that does not run as configured, with the reason.
  package var fallbacks: [String]

  package init(configured: Kind, active: Kind, fallbacks: [String] = []) {
    self.configured = configured
    self.active = active
    self.fallbacks = fallbacks
  }
}
