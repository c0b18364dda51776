// SPDX-License-Identifier: Apache-2.0

package import Inet

/// The addresses allocated to one owner on this host.
package struct AddressOwnerReport: Codable, Sendable, Equatable {
  /// Weave Net's name for the owner `host`.
  package static let hostInWeave: String = Owner.weaveHost.description
  /// The owner ID: a container ID, a network namespace path or `weft:expose`.
  package var holder: String
  package var addresses: [IPv4Prefix]

  package init(holder: String, addresses: [IPv4Prefix]) {
    self.holder = holder
    self.addresses = addresses
  }

  package var owner: Owner { Owner(holder) }

  /// The owner ID of the host's own overlay addresses.
  package static let host: String = Owner.host.description
  /// The anonymous owner ID. Each allocation is stored under its own address, so every request gets
  /// a new one.
  package static let nameless: String = Owner.anonymous.description

  /// Returns an attachment's owner ID: its namespace path, plus the interface name unless that is
  /// the default or chosen by Docker.
  package static func attachment(netns: String, interface: String) -> String {
    interface == APIDefaults.interfaceName || DockerName.container(linkedBy: netns) != nil
      ? netns : "\(netns) \(interface)"
  }
}
