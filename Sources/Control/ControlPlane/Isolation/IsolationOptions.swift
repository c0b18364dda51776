// SPDX-License-Identifier: Apache-2.0

package import Inet

/// What the configuration says under `[isolation]`.
package struct IsolationOptions: Equatable, Sendable {
  /// Which attachments are isolated.
  package enum Scope: String, CaseIterable, Sendable {
    /// Those whose address was found for them, and those that ask for it.
    case allocated
    /// All but those that ask not to be.
    case all
    /// Not one.
    case off
  }

  /// What becomes of a protocol.
  package enum Treatment: String, CaseIterable, Sendable {
    /// It is forwarded.
    case pass
    /// It is dropped and counted.
    case drop
  }

  /// Which attachments are isolated.
  package var scope: Scope = .allocated
  /// Subnets that are kept apart beside the range and those of this host's containers.
  package var subnets: [IPv4Prefix] = []
  /// Where addresses of IPv6 may be, beside the link-local one.
  package var ipv6Prefixes: [IPv6Subnet] = []
  /// What becomes of protocols other than IPv4, ARP and IPv6.
  package var otherEtherTypes: Treatment = .pass
  /// Those of them that pass in any case.
  package var etherTypes: [UInt16] = []

  /// As without the section.
  package init() {}
}
