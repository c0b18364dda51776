// SPDX-License-Identifier: Apache-2.0

package import Forwarding
package import HostNetwork
package import Inet
package import Routing

package indirect enum ForwardingRequest {
  /// Stops forwarding to a port that is about to be closed.
  case portLeft(PortIndex)
  /// Replaces the table of VLANs that have containers.
  case vlans(VLANTable)
  /// Replaces the static VTEPs and their paths.
  case endpoints([StaticVTEPRoute])
  case meshState(MeshTableState)
  /// Replaces the floods that the ports want; with nil, every flood goes to everybody.
  case floodRules(FloodRules?)
  /// A neighbour's encoded `FloodInterest`; nil once it no longer holds.
  case floodInterest(PeerName, [UInt8]?)
  /// Replaces what limited hosts may send and receive.
  case grants([GrantRules])
  /// The established connections of a container that is about to get its first filter.
  case running(PortIndex, [ExistingConnection])
  /// Replaces the data plane's service frontends.
  case frontends([Frontend])
  /// Resets the TCP connections of local clients to these replicas.
  case replicasLost([LostReplica])
  /// Replaces the gateways through which replies to external clients may return.
  case returnPaths(GatewayReturnPaths)
  /// MAC table entries read from the old daemon's BPF maps.
  case stationsInherited([MACAddress: InheritedFastPathState.MACLocation])
  /// An ARP packet claimed an address of the container at `holder`.
  case claimed(ARPClaim, holder: PortIndex)
  /// Requests a `MeshRequest.readers` reply with the snapshot generations in use.
  case readersWanted
  /// Requests a `MeshInput.relayedTraffic` reply about these peers.
  case trafficWanted([PeerName])
}

package indirect enum ListenerRequest {
  /// Whether the interface behind a port is promiscuous or takes all multicast.
  case takesAllFloods(PortIndex, Bool)
  /// The groups that the kernel has joined on the interface behind a port.
  case kernelGroups(PortIndex, Set<UnderlayAddress>)
  /// The mesh has started, and needs this host's `FloodInterest`.
  case interestWanted
  /// Computes the rules once for all changes in the queue.
  case rulesDue
}
