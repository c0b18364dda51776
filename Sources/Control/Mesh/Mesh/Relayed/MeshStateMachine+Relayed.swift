// SPDX-License-Identifier: Apache-2.0

public import Inet

/// The state of end-to-end encryption with all peers.
struct RelayedPeers: Sendable {
  var peers: [PeerName: RelayedPeer] = [:]
  /// The peers last seen without a certificate, during a migration to keys.
  var keyless: Set<PeerName> = []
  /// Until when each newly certified peer may still exchange frames hop by hop.
  var graceEnds: [PeerName: MeshInstant] = [:]
  /// The earliest timer of any relayed peer, at which `maintainRelayedPeers` must run.
  var deadline: MeshInstant?
}

// Noise sessions with peers that are reached through relays (docs/internals/membership.md).
extension MeshStateMachine {
  private var acceptsKeylessPeers: Bool { options.passwords != nil || !requiresEncryption }

  /// Returns `forwarding.endToEnd` for any name, including a peer that has left the topology.
  public func endToEnd(with name: PeerName) -> MeshForwardingState.EndToEnd {
    forwarding.endToEnd[name]
      ?? MeshForwardingState.EndToEnd(
        isRequired: !acceptsKeylessPeers || standing(of: name) != .unknown, openings: [])
  }

  // MARK: Maintenance

  /// Begins and expires sessions to match the routes, and updates `forwarding.endToEnd`.
  mutating func maintainRelayedPeers() {
    let former: RelayedPeers = relayed
    relayed = RelayedPeers()
    let limits: [PeerName: Int] = forwarding.neighbours.reduce(into: [:]) { limits, one in
      let direct: MeshForwardingState.Neighbour? = forwarding.directLinks[one.name]?.neighbour
      let hop: MeshForwardingState.Neighbour = direct.flatMap { $0.isEstablished ? $0 : nil } ?? one
      limits[one.name] = (hop.chosen == .fastdp ? hop.fastdp : hop.sleeve)?.frameLengthMax
    }
    var all: [PeerName: MeshForwardingState.EndToEnd] = [:]
    for route in hasIdentity ? forwarding.peers : [] {
      let name: PeerName = route.name
      let table: PathTable? = paths.tables[name]
      let isRelayed: Bool =
        (route.nextHop != nil && route.nextHop != name) || table?.choice.challengingRelay != nil
      let hasKey: Bool = standing(of: name) == .certified || former.peers[name]?.current != nil
      if let peer: RelayedPeer = former.peers[name] ?? (isRelayed && hasKey ? RelayedPeer() : nil) {
        let limit = UInt16(clamping: route.nextHop.flatMap { limits[$0] } ?? .max)
        maintain(peer, name, isWanted: isRelayed && hasKey, frameLengthMax: limit)
      }
      let isRequired: Bool = requiresEndToEnd(name, hasKey: hasKey, former)
      let peer: RelayedPeer? = relayed.peers[name]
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
    guard all != forwarding.endToEnd else { return }
    forwarding.endToEnd = all
    if !effects.contains(.forwardingChanged) { effects.append(.forwardingChanged) }
  }

  /// Returns false while a migration allows hop-by-hop frames, and tracks the peer's grace period.
  private mutating func requiresEndToEnd(
    _ name: PeerName, hasKey: Bool, _ former: RelayedPeers
  ) -> Bool {
    guard acceptsKeylessPeers else { return true }
    guard hasKey else {
      relayed.keyless.insert(name)
      return false
    }
    let end: MeshInstant? =
      former.keyless.contains(name)
      ? now.advanced(by: SessionUpgrade.grace) : former.graceEnds[name]
    guard let end, now < end else { return true }
    relayed.graceEnds[name] = end
    relayed.deadline = relayed.deadline.earlier(end)
    return false
  }

  private mutating func maintain(
    _ peer: RelayedPeer, _ name: PeerName, isWanted: Bool, frameLengthMax: UInt16
  ) {
    var peer: RelayedPeer = peer
    // A distant neighbour may have chosen a relay for its own direction.
    let isKept: Bool = isWanted || (peer.current != nil && peering(with: name)?.isDistant == true)
    peer.expiresAt = isKept ? nil : peer.expiresAt ?? now.advanced(by: RelayedPeer.overlap)
    guard !peer.expiresAt.isDue(now) else { return }
    let statuses: [RelayedMessage] = peer.advance(frameLengthMax: frameLengthMax, now: now)
    emit(.relayed, statuses.map(\.payload), to: .peer(name))
    if isWanted, peer.handshakeAt <= now { beginHandshake(with: &peer, relayedTerms(with: name)) }
    relayed.peers[name] = peer
    relayed.deadline = relayed.deadline.earlier(peer.deadline).earlier(
      isWanted ? peer.handshakeAt : nil)
  }

  /// Drops the sessions that the new identity's judge refuses, or all if this host's key changed.
  mutating func reviewRelayedPeers(hasNewKey: Bool) {
    relayed.deadline = now
    guard let judge = options.identity?.judge, !hasNewKey else {
      (relayed.peers, relayed.keyless) = ([:], Set(forwarding.peers.map(\.name)))
      return
    }
    let now: MeshInstant = now
    for (name, peer) in relayed.peers {
      if peer.credentials.contains(where: { judge.refusal(of: $0, on: .review) != nil }) {
        relayed.peers[name] = nil
      }
      relayed.peers[name]?.resetBackoff(now: now)
    }
  }

  mutating func relayedKeysInstalled(except missing: Set<PeerName>) {
    for name in relayed.peers.keys where !missing.contains(name) {
      relayed.peers[name]?.markKeysInstalled()
      relayed.deadline = now
    }
  }

  // MARK: Handshakes

  private func relayedTerms(with name: PeerName) -> RelayedTerms {
    RelayedTerms(peer: name, channel: .relayed, label: "weft relayed", identity: options.identity)
  }

  mutating func handleRelayed(_ gossip: GossipMessage) {
    let name: PeerName = gossip.source
    guard gossip.way == .unicast, let message = RelayedMessage(gossip.payload) else {
      return counts.unknownMessages += 1
    }
    guard hasIdentity, name != options.name, topology.peers[name] != nil else { return }
    // Only peers in `forwarding` are maintained, and `forwarding` may lag behind the topology.
    if relayed.peers[name] == nil { isForwardingStale = true }
    var peer: RelayedPeer = relayed.peers[name] ?? RelayedPeer()
    receive(message, from: &peer, relayedTerms(with: name))
    (relayed.peers[name], relayed.deadline) = (peer, now)
  }
}
