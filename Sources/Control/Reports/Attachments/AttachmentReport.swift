// SPDX-License-Identifier: Apache-2.0

package import Inet

/// One container on the overlay, or on a VLAN.
package struct AttachmentReport: Codable, Sendable, Equatable {
  /// Whether the container's frames can flow.
  package enum State: String, Codable, Sendable {
    /// The interface is there and its port moves frames.
    case attached
    /// The interface is there, but no frame passes; `detail` says why.
    case down
  }

  /// What stands for the namespace of the host itself; Weave's users know it by this name.
  package static let host: String = "weave:expose"

  /// The name of the veth's end that the daemon holds.
  package var hostInterface: String
  /// The name of the container's end.
  package var interface: String
  /// The namespace as it was given: a path, or `pid 42`.
  package var netns: String
  /// The container's MAC address.
  package var mac: MACAddress
  /// The container's addresses; in the answer to a detach, those that were taken away.
  package var addresses: [IPv4Prefix]
  /// Those of IPv6, in the same order; nil if the cluster has no prefix.
  package var ipv6Addresses: [IPv6Prefix]?
  /// Whether frames can flow.
  package var state: State
  /// Why the state is what it is, as one sentence; empty if there is nothing to say.
  package var detail: String
  /// In the answer to an attach, the addresses that it was about; nil elsewhere.
  package var granted: [IPv4Prefix]?
  /// The short identifier that Docker has for the container; nil if it is none of Docker's.
  package var container: String?
  /// What Kubernetes calls it, `namespace/name`; nil on other hosts.
  package var pod: String?
  /// Whether it is kept to its own addresses and subnets; nil in the answer to a detach.
  package var isolated: Bool?
  /// What policies and services choose it by; nil if it has none.
  package var labels: [String: String]?
  /// In the answer to the attach of a container of Docker, its first process; nil elsewhere.
  package var pid: Int32?
  /// Where its default route by this interface leads; nil if it has none, or that is not known.
  package var gateway: IPv4Address?
  /// The number of its VLAN; nil on the overlay.
  package var vlan: UInt16?
  /// The host's interface to that VLAN.
  package var parent: String?
  /// Its socket and client if it is a memif port; without a container `netns` is that socket, too.
  package var memif: MemifReport?
  /// Its device if that is one of DPDK; then `netns` is `/dpdk/` and its name.
  package var dpdk: DPDKReport?

  /// Describes one attachment.
  package init(
    hostInterface: String, interface: String, netns: String, mac: MACAddress,
    addresses: [IPv4Prefix], state: State, detail: String = "", granted: [IPv4Prefix]? = nil
  ) {
    self.hostInterface = hostInterface
    self.interface = interface
    self.netns = netns
    self.mac = mac
    self.addresses = addresses
    self.state = state
    self.detail = detail
    self.granted = granted
  }

  /// What lists call it: its pod, its identifier in Docker, or its namespace.
  package var title: String { pod ?? container ?? ContainerNamespace.label(netns) }

  /// The prefix of its addresses of IPv6; nil if it has none.
  package var ipv6Prefix: ClusterPrefix? {
    ipv6Addresses?.first.map { ClusterPrefix(of: $0.address) }
  }

  /// Gives it the addresses of IPv6 that stand for its others.
  package mutating func mirror(in prefix: ClusterPrefix?) {
    ipv6Addresses = prefix.map { addresses.map($0.prefix) }
  }

  private enum CodingKeys: String, CodingKey {
    case labels
    case ipv6Addresses = "ipv6_addresses"
    case hostInterface = "host_interface"
    case interface, netns, mac, addresses, state, detail, granted, container, isolated, pid
    case vlan, parent, memif, dpdk, pod, gateway
  }
}
