// SPDX-License-Identifier: Apache-2.0

package import Inet

/// A path to a network namespace, and the inode that the path must still lead to.
package struct NamespaceReference: Hashable, Sendable {
  package let path: String
  package let inode: UInt64

  package init(path: String, inode: UInt64) { (self.path, self.inode) = (path, inode) }
}

/// A port of the host that the container runtime forwards to a container, as for `docker run -p`.
package struct RuntimePortBinding: Equatable, Sendable {
  /// The unspecified address stands for all host addresses of its family.
  let hostAddress: UnderlayAddress
  let hostPort: UInt16
  let containerPort: UInt16
  /// The IP protocol number.
  let transport: UInt8

  package init(
    hostAddress: UnderlayAddress, hostPort: UInt16, containerPort: UInt16, transport: UInt8
  ) {
    (self.hostAddress, self.hostPort) = (hostAddress, hostPort)
    (self.containerPort, self.transport) = (containerPort, transport)
  }

  /// Returns the container's port, if this binding forwards `port` at `address`.
  package func target(ofPort port: UInt16, at address: UnderlayAddress, transport: UInt8) -> UInt16?
  {
    let isBound: Bool =
      hostAddress == address || hostAddress.isAny && hostAddress.isIPv6 == address.isIPv6
    return isBound && port == hostPort && transport == self.transport ? containerPort : nil
  }
}

/// The rules for secondary interfaces that the host enforces, out of the containers' reach.
package struct HostEndFirewall: Equatable, Sendable {
  package struct Container: Equatable, Sendable {
    package var hostEnds: [HostEnd] = []
    package var overlayAddresses: [UnderlayAddress] = []
    /// The addresses of the container's interfaces other than Weft's.
    package var secondaryAddresses: [UnderlayAddress] = []
    package var bindings: [RuntimePortBinding] = []
    package var firewall = ContainerFirewall()

    package init() {}

    var addresses: [UnderlayAddress] { secondaryAddresses + overlayAddresses }
    var hasPolicy: Bool { firewall.hasPolicy }

    /// Includes the container itself, which may connect to its own published port.
    var ingress: [[ContainerFirewall.Rule]] {
      firewall.ingress.map { [.init(allows: true, peers: .init(addresses))] + $0 }
    }
  }

  /// Includes unrestricted containers, whose addresses others must not forge.
  package var containers: [Container] = []
  package var hostAddresses: [UnderlayAddress] = []
  /// The namespaces that have a table, for the next daemon to clean up.
  package var filteredNamespaces: [NamespaceReference] = []
  /// Leaves the previous daemon's rules for published ports in place, while bindings are unknown.
  package var keepsPublishedPorts: Bool = false
  /// Whether the clients that pass are logged too, and not only the refused ones.
  package var logsPassedPackets: Bool = false

  package init() {}

  package var isEmpty: Bool { !logsPassedPackets && containers.allSatisfy(\.firewall.isEmpty) }
}

/// Two ports of a bridge between which isolation has dropped an attempt to connect.
package struct IsolatedPorts: Hashable, Sendable {
  /// The names of the host's ends.
  package let client: String
  package let server: String

  package init(client: String, server: String) { (self.client, self.server) = (client, server) }
}

/// An open nftables connection to the host's tables for secondary interfaces.
package protocol HostEndNetfilter: AnyObject {
  /// Updates each table atomically; an empty firewall removes the tables.
  func install(_ firewall: HostEndFirewall) throws(HostNetworkError)
  /// Extends a set, if the bridge table has it.
  func add(_ addresses: Set<UnderlayAddress>, to set: ResolvedAddressSet) throws(HostNetworkError)
  /// Restores the tables that others have changed since they were written.
  func repair() throws(HostNetworkError)
  /// Returns what the tables have logged.
  func packetLog() throws(HostNetworkError) -> PacketLog
  /// Returns the recent attempts on bridges that containers share on purpose.
  func isolatedPorts() throws(HostNetworkError) -> Set<IsolatedPorts>
  /// Returns the `filteredNamespaces` that any daemon installed last.
  func filteredNamespaces() throws(HostNetworkError) -> [NamespaceReference]
  /// Returns the names of Docker's bridge ports whose containers have their interface.
  func runningBridgePorts() throws(HostNetworkError) -> Set<String>
  /// Drops the IP packets of Docker's other bridge ports, including future ones. Nil ends that.
  func blockBridgePorts(except running: Set<String>?) throws(HostNetworkError)
}
