// SPDX-License-Identifier: Apache-2.0

package import APICore
package import Claims
package import Forwarding
package import HostNetwork
package import Inet
package import Mesh
package import Routing

package indirect enum UnderlayRequest {
  /// The host's IPsec policies may have changed.
  case ipsecChanged
  /// `Effect.changeUnderlayPort` has finished.
  case portChanged
  /// Replaces the set of hosts for which a client needs next hops.
  case reach(Set<UnderlayAddress>, for: NextHopClient)
  /// Additional UDP ports on which peers' frames arrive.
  case meshPorts([UInt16])
  /// The inbound security associations whose ESP packets belong to Weft.
  case encryptedPackets(Set<InboundSAIdentifier>)
}

/// A consumer of next-hop resolution.
package enum NextHopClient: Hashable {
  /// Statically configured VTEPs.
  case endpoint
  /// The mesh's neighbours.
  case neighbour
}

package indirect enum HostPortRequest {
  /// Sends ARP probes for these addresses.
  case askFor([IPv4Address])
  /// Sends Ethernet frames into the switch, as far as there is room.
  case transmit([[UInt8]])
  /// Requests `ListenerRequest.kernelGroups` for weft0.
  case groupsWanted
}

package indirect enum HostAddressRequest {
  /// weft0 was created or adopted, and its port forwards.
  case linkReady(Link)
  /// Replaces the claims of all sources.
  case claimed(Set<HostAddressClaim>)
  /// No host has the named networks with these subnets any more.
  case networksEnded(Set<IPv4Prefix>)
}

package indirect enum AttachmentsRequest {
  /// Rechecks the interfaces of these containers.
  case recheck([PortIndex])
  /// Requests `ListenerRequest.kernelGroups` for a container.
  case groupsWanted(PortIndex)
  /// The label `weft.bandwidth` of a container has changed; nil if it was removed.
  case limit(PortIndex, Bandwidth?)
  /// ARP packets on the overlay claimed these addresses.
  case claims(Set<ARPClaim>)
  /// A confirmed address conflict: the claim did not come from the container itself.
  case addressConflict(ARPClaim)
}

package indirect enum FirewallRequest {
  /// The host address that serves DNS to containers on Docker bridges, if any.
  case bridgesResolver(IPv4Address?)
  /// Additional UDP ports used by peers.
  case meshPorts([UInt16])
  /// Replaces the service frontends implemented in nftables.
  case hostFrontends([ServiceFrontend])
  /// Replaces this host's imports for networks.
  case imports([FirewallRules.Import])
  /// The backends that can reply through this host without source NAT. Nil masquerades all clients.
  case servers(FirewallRules.NoSNATBackends?)
  /// Replaces the sorted pod addresses for which external clients are not masqueraded.
  case localPods([IPv4Address])
  case portForwards(PortForwardRules)
  case access(HostAccess)
  case lostBackends(Set<FirewallRules.LostBackend>)
}

/// The ports that only this host forwards.
package struct PortForwardRules: Equatable {
  package var redirections: [FirewallRules.PortForward] = []
  package var privateExports: [ServiceFrontend] = []
  package var publications: [PublishedPort] = []

  package init() {}
}

/// The underlay properties that other components depend on.
package struct UnderlayProperties: Equatable {
  /// The MTU for newly attached containers.
  package var overlayMTU: Int
  /// The underlay interface's MTU, or nil if the interface is unconfigured or missing.
  package var outerMTU: Int?
  /// The host's only address family; nil if the host is dual-stack or the family is unknown.
  package var onlyFamily: AddressFamily?
  /// The underlay interface's addresses that receive mesh traffic.
  package var addresses: [UnderlayAddress]
  /// The networks that the underlay interface is directly connected to.
  package var networks: [UnderlayPrefix]
  /// The underlay interface's name, or nil if the interface is unconfigured or missing.
  package var interface: String?
  /// Whether the underlay is an AF_XDP port in copy mode, where every packet passes the kernel.
  package var isXDPCopying: Bool = false

  package init(
    overlayMTU: Int, outerMTU: Int? = nil, onlyFamily: AddressFamily? = nil,
    addresses: [UnderlayAddress] = [], networks: [UnderlayPrefix] = [], interface: String? = nil
  ) {
    self.networks = networks
    self.interface = interface
    self.addresses = addresses
    self.overlayMTU = overlayMTU
    self.outerMTU = outerMTU
    self.onlyFamily = onlyFamily
  }
}

/// How outer packets reach a host.
package enum UnderlayPath: Equatable {
  /// The data plane builds the outer headers and sends on the underlay port.
  case direct(NextHop)
  /// Through kernel UDP sockets, with the reason why the direct path is unusable.
  case kernel(SocketRoute, because: String)
  /// The host is unreachable.
  case none(because: String)

  package var mtu: Int? {
    switch self {
    case .direct(let hop): hop.mtu
    case .kernel(let route, _): route.mtu
    case .none: nil
    }
  }

  /// The source address of the kernel's route to the host.
  package var source: UnderlayAddress? {
    switch self {
    case .direct(let hop): hop.sourceAddress
    case .kernel(let route, _): route.sourceAddress
    case .none: nil
    }
  }

  /// Returns the longest inner frame that fits in a VXLAN-in-ESP packet of `mtu` bytes.
  ///
  /// The IPv4 header, ESP header, IV and tag take 52 bytes. The payload, padded to a multiple of
  /// four, includes 18 bytes of UDP header, VXLAN header and ESP trailer.
  package static func encryptedFrameLengthMax(mtu: Int) -> Int { max(0, ((mtu - 52) & ~3) - 18) }

  /// Whether the host is reachable.
  package var isOpen: Bool {
    if case .none = self { false } else { true }
  }
}

/// A container on a VLAN.
package struct VLANMember {
  package let vlan: VLAN
  package let mac: MACAddress

  package init(vlan: VLAN, mac: MACAddress) {
    self.vlan = vlan
    self.mac = mac
  }
}

/// The addresses and isolation setting of the container at a port.
package struct AttachedContainer: Equatable {
  package let identity: IsolationRules.PermittedSourceAddresses
  /// The isolation requested at attach time, or nil for the default.
  package let isIsolated: Bool?
  /// Whether the port outlasts a guest that moves to another host, as in a live migration.
  package let canMigrate: Bool

  package init(
    mac: MACAddress, addresses: [IPv4Prefix], isIsolated: Bool?, canMigrate: Bool = false
  ) {
    identity = IsolationRules.PermittedSourceAddresses(mac: mac, addresses: addresses)
    self.isIsolated = isIsolated
    self.canMigrate = canMigrate
  }
}
