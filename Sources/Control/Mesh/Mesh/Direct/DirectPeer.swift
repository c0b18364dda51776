// SPDX-License-Identifier: Apache-2.0

import Inet
import Sealing

/// The state of NAT traversal for all peers that no session's UDP reaches.
struct DirectPeers: Sendable {
  var peers: [PeerName: DirectPeer] = [:]
  var host = PathFinder.Host()
  /// The underlay addresses of this host.
  var addresses: [UnderlayAddress] = []
  /// Whether the underlay can send from ports without a socket, as a NAT port search does.
  var canSearch: Bool = true
  /// The static Noise key for password handshakes, created on first use.
  var key: KeyPair?
  /// Whether the set of peers or this host's candidates may be outdated.
  var isStale: Bool = false
}

/// The keys and the hole punching state of a peer that no session's UDP reaches.
struct DirectPeer: Sendable {
  /// The peer's incarnation: a random number chosen at daemon start.
  let uid: UInt64
  var nickname: String
  /// The end-to-end encrypted sessions with the peer.
  var sessions = RelayedPeer(timeoutMax: .seconds(120))
  var finder: PathFinder
  /// Whether gossip reaches the peer.
  var hasGossip: Bool = true
  /// When to end a password session because the peer now has a certificate; nil otherwise.
  var upgradeDeadline: MeshInstant?

  /// Nil before the handshake.
  var keys: LinkKeySet? {
    sessions.openings.first.map {
      LinkKeySet(
        suite: $0.suite, sealing: sessions.current?.sealing, openings: sessions.openings,
        renewedAt: sessions.current?.createdAt ?? MeshInstant(nanoseconds: 0))
    }
  }
}
