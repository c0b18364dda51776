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

extension PathMachine {
  /// A peer that would route through this host despite the marker. Peers that disagree about routes
  /// can loop frames, so this host then keeps relaying.
  func peerIgnoringRelayMarker(_ mesh: MeshView) -> PeerName? {
    mesh.sessionOfPeer.keys.filter { !mesh.sharesStreamFeature(with: $0) }.min()
      ?? echoes.peers.filter { $1.ignoresRequests && mesh.sessionOfPeer[$0] == nil }.keys.min()
  }

  func relayProblem(_ mesh: MeshView) -> String? {
    guard !mesh.options.relays, let peer: PeerName = peerIgnoringRelayMarker(mesh) else {
      return nil
    }
    return "this host still relays, because \(title(of: peer, mesh)) does not support mesh.relay = "
      + "false: upgrade that host"
  }
}
