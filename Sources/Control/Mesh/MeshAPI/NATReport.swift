// SPDX-License-Identifier: Apache-2.0

/// How other hosts see this host's mesh port.
package struct NATReport: Codable, Sendable, Equatable {
  /// The mapping behaviour of RFC 4787, section 4.1.
  package enum Mapping: String, Codable, Sendable {
    case untranslated
    case portPreserving = "port_preserving"
    case endpointIndependent = "endpoint_independent"
    case endpointDependent = "endpoint_dependent"
    /// The port is translated, and hosts at only one address have seen it.
    case undetermined
  }

  package var mapping: Mapping
  /// The address and UDP port outside of the NAT.
  package var address: String

  package init(mapping: Mapping, address: String) {
    (self.mapping, self.address) = (mapping, address)
  }
}
