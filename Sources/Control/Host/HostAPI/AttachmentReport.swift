// SPDX-License-Identifier: Apache-2.0

package import Inet

/// A container's interface on the overlay or a VLAN.
package struct AttachmentReport: Codable, Sendable, Equatable {
  package enum State: String, Codable, Sendable {
    /// The interface is forwarding traffic.
    case attached
    /// The interface exists but cannot forward; `detail` has the reason.
    case down
    /// Only the address is reserved. Only `API.listAllAttachments` has such reports.
    case stopped
  }

  /// The `netns` value of the host's own attachment, as in Weave Net.
  package static let host: String = AddressOwnerReport.hostInWeave

  /// The host end of the veth pair.
  package var hostInterface: String
  /// The container end of the veth pair.
  package var interface: String
  /// The namespace as it was given: a path, or `pid 42`.
  package var netns: String
  package var mac: MACAddress
  /// The assigned addresses; in a detach response, the removed ones.
  package var addresses: [IPv4Prefix]
  /// The IPv6 counterparts of `addresses`, in the same order; nil if IPv6 is disabled.
  package var ipv6Addresses: [IPv6Prefix]?
  /// Those of `addresses` that the interface does not have, as under gVisor; nil if it has all.
  package var missingAddresses: [IPv4Prefix]?
  package var state: State
  /// An explanation of `state`; may be empty.
  package var detail: String
  /// The addresses that an attach request asked for; nil in other responses.
  package var granted: [IPv4Prefix]?
  /// The short Docker container ID, if any.
  package var container: String?
  /// The name in `docker ps`; nil until Docker has described the container.
  package var containerName: String?
  /// True if the Docker container gets another address at its next start; otherwise nil.
  package var hasUnstableAddress: Bool?
  /// Whether this is an endpoint of a Docker network with a custom interface name. Not encoded.
  package var isNamedByDocker: Bool = false
  /// The Kubernetes pod, as `namespace/name`.
  package var pod: String?
  /// Whether the container is restricted to its own addresses and subnets; nil after a detach.
  package var isolated: Bool?
  /// Labels for policy and service selectors; nil if there are none.
  package var labels: [String: String]?
  /// The container's init process. Set only in a Docker attach response.
  package var pid: Int32?
  /// The default gateway through this interface; nil if absent or unknown.
  package var gateway: IPv4Address?
  /// The VLAN ID; nil on the overlay.
  package var vlan: UInt16?
  /// The host interface that carries the VLAN.
  package var parent: String?
  /// Set for a memif port. Without a container, `netns` is the socket path.
  package var memif: MemifReport?
  /// Set for a DPDK port, whose `netns` is `/dpdk/NAME`, or the socket if a request attached it.
  package var dpdk: DPDKReport?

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

  /// The display name.
  package var title: String { pod ?? containerName ?? identifier }

  /// The pod, Docker ID or namespace.
  package var identifier: String { pod ?? container ?? ContainerNamespace.label(netns) }

  /// The cluster prefix of `ipv6Addresses`, if any.
  package var ipv6Prefix: ContainerIPv6Prefix? {
    ipv6Addresses?.first.map { ContainerIPv6Prefix(of: $0.address) }
  }

  /// Derives `ipv6Addresses` from the IPv4 addresses.
  package mutating func mirror(in prefix: ContainerIPv6Prefix?) {
    ipv6Addresses = prefix.map { addresses.map($0.prefix) }
  }

  private enum CodingKeys: String, CodingKey {
    case labels
    case ipv6Addresses = "ipv6_addresses"
    case missingAddresses = "missing_addresses"
    case containerName = "container_name"
    case hasUnstableAddress = "unstable_address"
    case hostInterface = "host_interface"
    case interface, netns, mac, addresses, state, detail, granted, container, isolated, pid
    case vlan, parent, memif, dpdk, pod, gateway
  }
}
