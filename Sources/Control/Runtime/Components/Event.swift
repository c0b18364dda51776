// SPDX-License-Identifier: Apache-2.0

package import APICore
package import Config
package import Forwarding
package import HostAPI
package import HostNetwork
package import Inet
package import Mesh
package import Presence
package import Routing

/// A notification broadcast to all components. For a single recipient, use a request in `Message`.
package indirect enum Event {
  // MARK: External events

  /// The configuration was loaded or reloaded.
  case configured(ControlPlaneOptions)
  case faults([FaultInjectionRule])
  /// A timer tick, once per second.
  case second
  case minute
  /// A component's deadline has been reached.
  case due
  /// Netlink reported changes to the host's network.
  case hostChanged([NetworkEvent])
  /// Netlink reported changes in container namespaces.
  case containersChanged(Set<ContainerNetlinkEvent>)
  /// Workers have queued MAC learning events or punted frames.
  case workersReported
  /// The result of installing the firewall rules (`Effect.enforce`).
  case enforced(FirewallSyncResult)

  // MARK: From the underlay

  /// The underlay's MTU or address family changed.
  case underlay(UnderlayProperties)
  /// The current underlay path to each requested host.
  case underlayPaths([UnderlayAddress: UnderlayPath])

  // MARK: Ports

  /// A data plane port was opened and can be forwarded to.
  case portOpened(PortIndex, receivesFloods: Bool)
  /// No snapshot refers to the port any more, so its owner can close it.
  case portClosing(PortIndex)

  /// All of the host's overlay addresses, including manually assigned ones.
  case overlayAddresses([IPv4Prefix])
  /// The MAC address of weft0.
  case hostMAC(MACAddress?)

  // MARK: From containers

  /// A container was attached, or its addresses changed.
  case attached(AttachmentReport)
  /// A container was detached on request (`isWanted`) or disappeared.
  case detached(AttachmentReport, isWanted: Bool)
  /// The client of a memif or DPDK port takes no frames or, with nil, takes them again.
  case portOutage(PortIndex, PortOutage?)
  /// The addresses of all ports whose outage is `disconnected`.
  case addressesDisconnected(Set<IPv4Address>)

  // MARK: Isolation

  /// The container at a port, or nil once it is gone. Emitted before its frames can be forwarded.
  case attachedContainer(PortIndex, AttachedContainer?)
  case isolation(IsolationRules)

  // MARK: Cluster state

  /// The labels and pod name of the container at a port were set.
  case identitySet(PortIndex, ContainerIdentity)
  /// The new addresses of cluster-wide services, by name; nil for a service that was removed.
  case serviceAddressesChanged([String: IPv4Prefix?])

  // MARK: From policies

  /// Replaces the policy filters of all ports.
  case filters([PortIndex: PortFilter])
  /// Replaces the addresses that a port may reach by DNS name, with the next forwarding snapshot.
  case resolvedAddressesReplaced(PortIndex, ResolvedAddresses)
  /// Adds addresses that a port may reach by DNS name, at once and without a snapshot.
  case resolvedAddressesAdded(PortIndex, ResolvedAddresses)

  // MARK: From IPAM

  /// All overlay addresses that IPAM has allocated to the host itself.
  case hostAddresses([IPv4Prefix])
  /// All addresses of local interfaces that another host may use, because of a loan or its end.
  case addressesLost(Set<IPv4Address>)
  /// The local containers, running or not, that addresses now belong to; nil if no longer to any.
  case containerAddressesChanged([IPv4Address: ContainerAddress?])
  /// The subnets of the usable named networks, by name, and the default subnet.
  case networks([String: [IPv4Prefix]], defaultSubnet: IPv4Prefix)
  /// The subnets of all named networks outside the allocation range. They do not overlap.
  case outsideSubnets([IPv4Prefix])
  /// Describes the host's routes that overlap such subnets, by subnet. The host's addresses in
  /// these subnets stay allocated, but are missing from weft0 and `hostAddresses`.
  case routeCollisions([IPv4Prefix: String])

  // MARK: Gossip and membership

  case gossipDelivered(GossipMessage)
  /// A peer proved its key, or one end refused the other.
  case authentication(AuthenticationOutcome)
  /// Asks a gossip channel's owner to send the state that the recipients lack.
  case stateWanted(GossipChannel, by: GossipRecipients)
  /// Asks a gossip channel's owner for its digest. It must reply with `MeshRequest.digest`.
  case digestWanted(GossipChannel)
  /// The table of hosts' presence has changed.
  case presence(PresenceChange)

  // MARK: Ephemeral hosts

  /// This host is about to announce its end, and must stop relying on its borrowed addresses.
  case retiring
  /// All peers whose blocks are not confirmed. No frames are exchanged with them.
  case unconfirmedHosts(Set<PeerName>)

  // MARK: Limited hosts

  /// The limited hosts and their networks; a limited host gets only its own entry.
  case grants([LimitedHost])
  /// `grants` without the suspended networks. These decide what a limited host may see.
  case grantsInForce([LimitedHost])
  /// A limited host or, on a limited host, a full member has replaced a part of its view.
  case viewReceived(ViewPart, [UInt8], from: PeerName)
}
