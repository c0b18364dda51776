// SPDX-License-Identifier: Apache-2.0

import Inet

/// The sessions and the topology, as the parts that build on them may read them.
///
/// Do not keep a view: while one exists, each change to a session copies the table of sessions.
struct MeshView {
  let options: MeshStateMachine.Options
  let now: MeshInstant
  let sessions: SessionMachine
  let topology: Topology
  let routes: MeshRouteCache
  let forwarding: MeshForwardingState
  /// Whether discovered addresses are waiting to be dialled.
  let hasDiscoveryBacklog: Bool

  var connections: [SessionIdentifier: MeshConnection] { sessions.connections }
  var sessionOfPeer: [PeerName: SessionIdentifier] { sessions.sessionOfPeer }

  func peering(with name: PeerName) -> MeshConnection.PeerState? {
    sessions.connection(with: name)?.peering
  }

  func isRemoved(_ name: PeerName) -> Bool { sessions.isRemoved(name, by: options) }

  /// The topology's next hop to a peer, if frames can be sent there.
  func defaultHop(to name: PeerName) -> PeerName? {
    routes.established.unicast[name].flatMap { peering(with: $0)?.isEstablished == true ? $0 : nil }
  }

  /// Whether `relay` is a common neighbour that relays. Only hosts with keys choose their relays.
  func isRelay(_ relay: PeerName, to name: PeerName) -> Bool {
    guard options.hasIdentity, let known: PeerDescription = topology.peers[relay],
      !known.declinesToRelay,
      known.connection(with: name)?.isEstablished == true, relay != name,
      topology.peers[name]?.connection(with: relay)?.isEstablished == true
    else { return false }
    // Floods on the broadcast trees take the chosen path, and have no envelope.
    if topology.limited.contains(relay), routes.established.isInTrees(name) { return false }
    return defaultHop(to: relay) == relay && options.standing(of: name) == .certified
  }

  /// Whether both ends of the session with `name` have the feature `stream`.
  func sharesStreamFeature(with name: PeerName) -> Bool {
    peering(with: name)?.fallback != nil
  }
}
