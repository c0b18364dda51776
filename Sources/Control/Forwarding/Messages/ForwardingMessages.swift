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
