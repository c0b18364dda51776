// SPDX-License-Identifier: Apache-2.0

package import Inet

/// The packet filter for all interfaces of a container but loopback and `exemptInterfaces`.
package struct ContainerFirewall: Equatable, Sendable {
  package struct AddressSet: Hashable, Sendable {
    package var ipv4 = IntervalSet()
    package var ipv6 = IntervalSet()

    package init(_ addresses: [UnderlayAddress] = []) { insert(addresses) }

    package var isEmpty: Bool { ipv4.ranges.isEmpty && ipv6.ranges.isEmpty }

    package func contains(_ address: UnderlayAddress) -> Bool {
      address.ipv4.map { ipv4.contains(UInt128($0.bits)) } ?? ipv6.contains(address.mapped.number)
    }

    package mutating func insert(_ addresses: [UnderlayAddress]) {
      ipv4.insert(addresses.compactMap(\.ipv4).map { UInt128($0.bits) })
      ipv6.insert(addresses.filter(\.isIPv6).map(\.mapped.number))
    }

    package mutating func remove(_ addresses: [UnderlayAddress]) {
      ipv4.remove(addresses.compactMap(\.ipv4).map { UInt128($0.bits) })
      ipv6.remove(addresses.filter(\.isIPv6).map(\.mapped.number))
    }
  }

  package struct Rule: Equatable, Sendable {
    package let allows: Bool
    /// Remote addresses; nil matches any address.
    package let peers: AddressSet?
    /// Server ports by IP protocol number; nil matches any protocol.
    package let ports: [UInt8: IntervalSet]?
    /// Further remote addresses, learned from DNS responses; nil if none.
    package var resolved: ResolvedAddressSet?

    package init(allows: Bool, peers: AddressSet? = nil, ports: [UInt8: IntervalSet]? = nil) {
      (self.allows, self.peers, self.ports) = (allows, peers, ports)
    }
  }

  /// Weft's own interfaces and the container's internal bridges.
  package var exemptInterfaces: [InterfaceIndex] = []
  /// Packets from these addresses are dropped, replies included.
  package var blockedSources = AddressSet()
  /// The host's ends of containers in `blockedSources` whose packets pass by `weft.bridges`.
  package var openPorts: Set<String> = []
  /// Inbound rule lists, all of which must allow a connection. In each, the first match decides.
  package var ingress: [[Rule]] = []
  package var egress: [[Rule]] = []
  package var dns: DNSRedirect?
  package var replies: ReplyRoutes?
  /// Whether the connections that pass are logged too, and not only the refused ones.
  package var logsPassedPackets: Bool = false

  package init() {}

  package var hasPolicy: Bool { !ingress.isEmpty || !egress.isEmpty }

  package var logsPackets: Bool { hasPolicy || logsPassedPackets }

  package var isEmpty: Bool {
    blockedSources.isEmpty && !logsPackets && dns == nil && replies == nil
  }
}

/// An open nftables connection to a container's network namespace, which it keeps alive.
///
/// Closing one after a change waits for an RCU grace period. Connections that are released together
/// share the wait.
package protocol ContainerNetfilter: AnyObject {
  /// A number that changes with every nftables transaction in the namespace.
  func generation() throws(HostNetworkError) -> UInt64
  /// Replaces Weft's table atomically; an empty firewall removes the table.
  func install(_ firewall: ContainerFirewall) throws(HostNetworkError)
  /// Extends a set of the installed table, in one transaction.
  func add(_ addresses: Set<UnderlayAddress>, to set: ResolvedAddressSet) throws(HostNetworkError)
  /// Returns the servers of the tracked connections, each with whether any is still open.
  func servers() throws(HostNetworkError) -> [UnderlayAddress: Bool]
  /// Returns what the table of the `installed` firewall has logged.
  func packetLog(of installed: ContainerFirewall) throws(HostNetworkError) -> PacketLog
}
