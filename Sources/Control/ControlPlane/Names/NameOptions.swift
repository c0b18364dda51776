// SPDX-License-Identifier: Apache-2.0

package import DNS
package import Inet

extension ControlPlane {
  /// What the configuration says of the names of containers.
  package struct NameOptions: Sendable, Equatable {
    /// The domain, and what holds for all answers.
    package var zone: NameZone
    /// Where queries are answered beside the host's addresses on the overlay; 0.0.0.0: everywhere.
    package var addresses: Set<IPv4Address>
    /// The port of UDP and TCP that clients ask at.
    package var port: UInt16
    /// The file that names the servers to ask about all other names (resolv.conf(5)).
    package var resolverFile: String

    /// The configuration's defaults.
    package init(
      zone: NameZone = NameZone(), addresses: Set<IPv4Address> = [], port: UInt16 = 53,
      resolverFile: String = "/etc/resolv.conf"
    ) {
      self.zone = zone
      self.addresses = addresses
      self.port = port
      self.resolverFile = resolverFile
    }
  }
}
