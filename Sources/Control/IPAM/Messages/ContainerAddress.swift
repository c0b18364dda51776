// SPDX-License-Identifier: Apache-2.0

package import Inet

/// An address of a Docker or podman container that exists, running or not. The field names are
/// stored.
package struct ContainerAddress: Codable, Equatable, Sendable {
  /// How Weft knows at the next start that the address is the container's.
  package enum Recognition: String, Codable, Sendable {
    /// Docker asks for the address that the proxy has written into the endpoint.
    case mark
    /// The runtime names the container or its static IP or MAC address.
    case runtime
  }

  /// Stands for a mark without an address.
  package static let emptyMark = IPv4Address(bits: 0)

  /// The short container ID.
  package let id: String
  package var name: String
  /// The address with the prefix length of its network.
  package let prefix: IPv4Prefix
  /// Nil if the container gets another address at its next start.
  package let recognition: Recognition?
  /// What the mark names instead of `prefix`, or `emptyMark`. Only a stopped container's mark can
  /// be corrected.
  package var outdatedMark: IPv4Address?
  /// True until the container has started with the address. Until then, a new name can give it
  /// another.
  package var isProvisional: Bool?
  /// The name of the image, if nothing else tells a partial copy of the mark from an `--ip`.
  package var image: String?
  /// The service that the container is a replica of.
  package var service: String?
  /// The fully qualified DNS names of the last run, in lower case.
  package var hostnames: [String] = []
  /// The path of podman's database; nil for a container of Docker.
  package var database: String?

  package init(id: String, name: String, prefix: IPv4Prefix, recognition: Recognition?) {
    (self.id, self.name, self.prefix, self.recognition) = (id, name, prefix, recognition)
  }

  /// Returns the address of a stopped container under a new name, which its DNS names follow unless
  /// the former name is among its `aliases`.
  package func renamed(to new: String, keeping aliases: [String]) -> ContainerAddress {
    var address: ContainerAddress = self
    address.name = new
    let former: String = name.lowercased()
    guard new != name, !aliases.contains(where: { $0.lowercased() == former }) else {
      return address
    }
    address.hostnames = hostnames.map {
      $0.hasPrefix(former + ".") ? new.lowercased() + $0.dropFirst(former.count) : $0
    }
    return address
  }
}
