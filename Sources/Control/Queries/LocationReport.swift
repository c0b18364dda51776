// SPDX-License-Identifier: Apache-2.0

package import Inet

/// Where an address of a container, of a host or of a service's replica is.
package struct LocationReport: Codable, Equatable, Sendable {
  package enum Kind: String, Codable, Sendable {
    case container, host, replica
  }

  package let kind: Kind
  package let address: IPv4Prefix
  package let host: PeerName
  /// Whether `host` is the host that answered.
  package let local: Bool
  /// False for a name that only `host` knows, such as a Docker ID or a network namespace.
  package let isNameShared: Bool

  package init(_ kind: Kind, _ address: IPv4Prefix, host: PeerName, local: Bool, isNameShared: Bool)
  {
    (self.kind, self.address, self.host) = (kind, address, host)
    (self.local, self.isNameShared) = (local, isNameShared)
  }

  private enum CodingKeys: String, CodingKey {
    case kind, address, host, local
    case isNameShared = "shared_name"
  }
}
