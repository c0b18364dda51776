// SPDX-License-Identifier: Apache-2.0

import Inet
import Sealing
import Wire

/// The direct paths to all peers that no session's UDP reaches.
struct DirectPeers: Sendable {
  var peers: [PeerName: DirectPeer] = [:]
  var host = PathFinder.Host()
  /// The underlay addresses of this host.
  var addresses: [UnderlayAddress] = []
  /// Whether the underlay can send from ports without a socket, as a NAT port search does.
  var canSearch: Bool = true
  /// The static Noise key for password handshakes, created on first use.
  var key: KeyPair?
  /// When each peer next needs `advanceDirectPeer`.
  var deadlines: [PeerName: MeshInstant] = [:]
  /// Whether the set of peers or this host's candidates may be outdated.
  var isStale: Bool = false
}

/// The keys and the path of one such peer.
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

  var path: DirectPath? { finder.prober.path }

  /// Returns nil without keys.
  func link(to name: PeerName, meshPort: UInt16) -> MeshForwardingState.DirectLink? {
    guard let suite: CipherSuite = sessions.openings.first?.suite else { return nil }
    let path: DirectPath? = path
    let extra: Int = path?.route.remote.address.extraHeaderLength ?? 0
    let sleeve = MeshForwardingState.Neighbour.Link(
      remote: path?.route.remote, localPort: path?.route.localPort ?? meshPort,
      isWorking: path?.isAnswering == true,
      frameLengthMax: (path?.search.mtu ?? 0) + EthernetHeader.length,
      datagramLengthMax: max(0, (path?.search.datagramLengthMax ?? 0) - extra), mayFragment: false,
      security: LinkKeySet(
        suite: suite, sealing: sessions.current?.sealing, openings: sessions.openings,
        renewedAt: sessions.current?.createdAt ?? MeshInstant(nanoseconds: 0)),
      lanes: path.map { _ in
        LinkLanes(remoteWorkerCount: Int(finder.remote.workerCount), arePortsOpen: false)
      })
    let neighbour = MeshForwardingState.Neighbour(
      name: name, connectionUID: uid, local: UnderlaySocketAddress(UnderlayAddress.any, port: 0),
      isEncrypted: true, fastdp: nil, sleeve: sleeve,
      chosen: path?.canCarry == true ? .sleeve : nil,
      finishesChecksums: path != nil && finder.remote.finishesChecksums)
    return MeshForwardingState.DirectLink(
      neighbour: neighbour, traversalPort: finder.prober.searched?.route.localPort,
      searchTarget: finder.searchTarget)
  }
}
