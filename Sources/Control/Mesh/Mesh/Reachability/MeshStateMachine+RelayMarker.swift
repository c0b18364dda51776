// SPDX-License-Identifier: Apache-2.0

import Inet

// A host that declines to relay lists a connection to itself, which all versions pass on unchanged.
extension PeerDescription {
  static let relayMarkerAddress: String = "no-relay"

  var declinesToRelay: Bool { connection(with: name)?.address == Self.relayMarkerAddress }

  var withoutRelayMarker: PeerDescription {
    guard declinesToRelay else { return self }
    var peer: PeerDescription = self
    peer.connections.removeAll { $0.peer == name }
    return peer
  }
}

extension MeshStateMachine {
  /// A peer that would route through this host despite the marker. Peers that disagree about routes
  /// can loop frames, so this host then keeps relaying.
  private var peerIgnoringRelayMarker: PeerName? {
    sessionOfPeer.keys.filter { !sharesStreamFeature(with: $0) }.min()
      ?? echoes.peers.filter { $1.ignoresRequests && sessionOfPeer[$0] == nil }.keys.min()
  }

  mutating func updateRelayMarker() {
    guard !options.relays else { return }
    let declines: Bool = peerIgnoringRelayMarker == nil
    guard declines != topology.own.declinesToRelay else { return }
    topology.setDeclinesToRelay(declines)
    topologyChanged(about: [], isUrgent: true)
  }

  var relayProblem: String? {
    guard !options.relays, let peer: PeerName = peerIgnoringRelayMarker else { return nil }
    return "this host still relays, because \(title(of: peer)) does not support mesh.relay = "
      + "false: upgrade that host"
  }
}
