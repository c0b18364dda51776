// SPDX-License-Identifier: Apache-2.0

import Inet
import Sealing

/// The Noise sessions with peers that are reached through relays (docs/internals/membership.md).
struct EndToEndMachine: Sendable {
  var peers: [PeerName: RelayedPeer] = [:]
  /// The peers last seen without a certificate, during a migration to keys.
  private var keyless: Set<PeerName> = []
  /// Until when each newly certified peer may still exchange frames hop by hop.
  private var graceEnds: [PeerName: MeshInstant] = [:]
  /// The earliest timer of any relayed peer, at which `maintain` must run.
  private(set) var deadline: MeshInstant?

  // MARK: Maintenance

  mutating func scheduleMaintenance(now: MeshInstant) { deadline = now }

  /// Begins and expires sessions to match the routes, and returns the keys for the data plane.
  mutating func maintain(
    tables: [PeerName: PathTable], _ mesh: MeshView, _ context: inout MeshContext
  ) -> [PeerName: MeshForwardingState.EndToEnd] {
    let former: Self = self
    self = Self()
    let limits: [PeerName: Int] = mesh.forwarding.neighbours.reduce(into: [:]) { limits, one in
      let direct: MeshForwardingState.Neighbour? = mesh.forwarding.directLinks[one.name]?.neighbour
      let hop: MeshForwardingState.Neighbour = direct.flatMap { $0.isEstablished ? $0 : nil } ?? one
      limits[one.name] = (hop.chosen == .fastdp ? hop.fastdp : hop.sleeve)?.frameLengthMax
    }
    var all: [PeerName: MeshForwardingState.EndToEnd] = [:]
    for route in mesh.options.hasIdentity ? mesh.forwarding.peers : [] {
      let name: PeerName = route.name
      let table: PathTable? = tables[name]
      let isRelayed: Bool =
        (route.nextHop != nil && route.nextHop != name) || table?.choice.challengingRelay != nil
      let hasKey: Bool =
        mesh.options.standing(of: name) == .certified || former.peers[name]?.current != nil
      if let peer: RelayedPeer = former.peers[name] ?? (isRelayed && hasKey ? RelayedPeer() : nil) {
        let limit = UInt16(clamping: route.nextHop.flatMap { limits[$0] } ?? .max)
        maintain(peer, name, isWanted: isRelayed && hasKey, frameLengthMax: limit, mesh, &context)
      }
      let isRequired: Bool = requiresEndToEnd(name, hasKey: hasKey, former, mesh)
      let peer: RelayedPeer? = peers[name]
      // The peer may send through another relay than this host, with another limit.
      let leg: UInt16? = route.nextHop.flatMap { table?.legs[$0]?.frameLengthMax }
      let remote: [UInt16?] = [
        peer?.current?.remoteFrameLengthMax,
        leg.flatMap { $0 >= RelayedSession.frameLengthMin ? $0 : nil },
      ]
      all[name] = MeshForwardingState.EndToEnd(
        isRequired: isRequired,
        sealing: peer?.current?.sealing, openings: peer?.openings ?? [],
        remoteFrameLengthMax: remote.compactMap(\.self).min().map(Int.init))
    }
    return all
  }

  /// Returns false while a migration allows hop-by-hop frames, and tracks the peer's grace period.
  private mutating func requiresEndToEnd(
    _ name: PeerName, hasKey: Bool, _ former: Self, _ mesh: MeshView
  ) -> Bool {
    guard mesh.options.acceptsKeylessPeers else { return true }
    guard hasKey else {
      keyless.insert(name)
      return false
    }
    let end: MeshInstant? =
      former.keyless.contains(name)
      ? mesh.now.advanced(by: SessionUpgrade.grace) : former.graceEnds[name]
    guard let end, mesh.now < end else { return true }
    graceEnds[name] = end
    deadline = deadline.earlier(end)
    return false
  }

  private mutating func maintain(
    _ peer: RelayedPeer, _ name: PeerName, isWanted: Bool, frameLengthMax: UInt16, _ mesh: MeshView,
    _ context: inout MeshContext
  ) {
    var peer: RelayedPeer = peer
    // A distant neighbour may have chosen a relay for its own direction.
    let isKept: Bool =
      isWanted || (peer.current != nil && mesh.peering(with: name)?.isDistant == true)
    peer.expiresAt = isKept ? nil : peer.expiresAt ?? mesh.now.advanced(by: RelayedPeer.overlap)
    guard !peer.expiresAt.isDue(mesh.now) else { return }
    let statuses: [RelayedMessage] = peer.advance(frameLengthMax: frameLengthMax, now: mesh.now)
    context.send(statuses.map(\.payload), on: .relayed, to: name)
    if isWanted, peer.handshakeAt <= mesh.now {
      handshake(with: name, mesh).begin(with: &peer, &context)
    }
    peers[name] = peer
    deadline = deadline.earlier(peer.deadline).earlier(
      isWanted ? peer.handshakeAt : nil)
  }

  /// Drops the sessions that the new identity's judge refuses, or all if this host's key changed.
  mutating func review(hasNewKey: Bool, _ mesh: MeshView) {
    deadline = mesh.now
    guard let judge = mesh.options.identity?.judge, !hasNewKey else {
      (peers, keyless) = ([:], Set(mesh.forwarding.peers.map(\.name)))
      return
    }
    for (name, peer) in peers {
      if peer.credentials.contains(where: { judge.refusal(of: $0, on: .review) != nil }) {
        peers[name] = nil
      }
      peers[name]?.resetBackoff(now: mesh.now)
    }
  }

  mutating func keysInstalled(except missing: Set<PeerName>, now: MeshInstant) {
    for name in peers.keys where !missing.contains(name) {
      peers[name]?.markKeysInstalled()
      deadline = now
    }
  }

  mutating func renew(_ key: FrameKey, of name: PeerName, now: MeshInstant) {
    peers[name]?.renew(key, now: now)
    deadline = now
  }

  // MARK: Handshakes

  private func handshake(with name: PeerName, _ mesh: MeshView) -> UnicastHandshake {
    UnicastHandshake(
      remote: name, channel: .relayed, label: "weft relayed", identity: mesh.options.identity)
  }

  mutating func receive(_ gossip: GossipMessage, _ mesh: MeshView, _ context: inout MeshContext) {
    let name: PeerName = gossip.source
    guard gossip.way == .unicast, let message = RelayedMessage(gossip.payload) else {
      return context.counts.unknownMessages += 1
    }
    guard mesh.options.hasIdentity, name != mesh.options.name, mesh.topology.peers[name] != nil
    else { return }
    var peer: RelayedPeer = peers[name] ?? RelayedPeer()
    handshake(with: name, mesh).receive(message, from: &peer, &context)
    (peers[name], deadline) = (peer, mesh.now)
  }
}
