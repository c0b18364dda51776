// SPDX-License-Identifier: Apache-2.0

package import Config
package import ControlTypes
package import Forwarding
package import HostNetwork
package import Inet
package import Mesh
package import Reports
package import Routing

/// A fact that several parts need. Input for a single part is a request in `Message`, or a call.
package indirect enum Event {
  // MARK: From outside

  /// The configuration was read; at the start, and again at each reload.
  case configured(ControlPlaneOptions)
  /// Ports are to be made bad on purpose as these say, and no others.
  case faults([FaultInjectionRule])
  /// A second has passed.
  case second
  /// A minute has passed.
  case minute
  /// Some part's deadline is reached.
  case due
  /// Somebody changed the host's network.
  case hostChanged([NetworkEvent])
  /// Something changed inside of containers.
  case containersChanged(Set<ContainerEvent>)
  /// Workers have something to tell: hints, or frames for the control plane.
  case workersReported
  /// What came of `Effect.enforce`.
  case enforced(FirewallSyncResult)

  // MARK: From the underlay

  /// What it leaves for others to know has changed.
  case underlay(UnderlayProperties)
  /// How the hosts are reached that somebody wants to reach.
  case ways([UnderlayAddress: UnderlayPath])

  // MARK: From whoever has a port

  /// A port is open; stations may be behind it.
  case portOpened(PortIndex, receivesFloods: Bool)
  /// No snapshot sends there any more; who has the port closes it now.
  case portClosing(PortIndex)

  /// The host has these addresses on the overlay, whoever gave it them.
  case overlayAddresses([IPv4Address])
  /// The hardware address of weft0.
  case hostStation(MACAddress?)

  // MARK: From containers

  /// A container is on the switch, or has other addresses.
  case attached(AttachmentReport)
  /// A container is gone, because somebody wanted it so or by itself.
  case detached(AttachmentReport, isWanted: Bool)

  // MARK: For isolation, and from it

  /// Who is behind a port, or with nil nobody; told before a frame of theirs can pass.
  case occupant(PortIndex, AttachedContainer?)
  /// These ports are isolated, and no others.
  case isolation(IsolationRules)

  // MARK: About the cluster

  /// It is known who the container at a port is.
  case introduced(PortIndex, ContainerIdentity)
  /// The addresses of all services, by their names.
  case serviceAddresses([String: IPv4Prefix])

  // MARK: From policies

  /// These ports are filtered, and no others.
  case filters([PortIndex: PortFilter])

  // MARK: From addresses

  /// The host itself was given these addresses on the overlay, and no others.
  case hostAddresses([IPv4Prefix])

  // MARK: From the mesh, for owners of channels (`GossipChannel`)

  /// A message came on a channel.
  case heard(GossipMessage)
  /// The owner of a channel is to say all that it knows and the audience lacks.
  case stateWanted(GossipChannel, by: GossipRecipients)
  /// The owner of a channel is to answer by `MeshRequest.digest`, in any case.
  case digestWanted(GossipChannel)
  /// These peers are there, though perhaps only by name.
  case peersFound([PeerName])
  /// These peers are gone: whatever is kept about them is to be forgotten.
  case peersForgotten([PeerName])
  /// The daemons of these peers are gone, but their containers are reached; `peersFound` or
  /// `peersForgotten` follows.
  case peersRestarting([PeerName])
}
