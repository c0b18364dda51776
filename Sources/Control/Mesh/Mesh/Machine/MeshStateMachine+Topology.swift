// SPDX-License-Identifier: Apache-2.0

public import Inet

// Derives routes and forwarding state from the topology.
extension MeshStateMachine {
  /// Schedules a route update and an announcement after our own description changed. `isUrgent`
  /// means that VXLAN frames are lost until peers learn of it.
  mutating func topologyChanged(about names: [PeerName], isUrgent: Bool = false) {
    routes.invalidate(now: now, fastConvergence: fastInterval)
    topologyChannel.schedule(about: names, isUrgent: isUrgent, now: now)
    if let fastInterval { topologyChannel.expedite(pause: fastInterval, now: now) }
  }

  /// The interval between announcements and route calculations during fast convergence, otherwise
  /// nil. It grows with the number of neighbours, as each must process every announcement.
  var fastInterval: Duration? {
    [fastConvergence, joining].compactMap { $0.pause(parts: 2, now: now) }.min()
      .map { max($0, .milliseconds(sessionOfPeer.count)) }
  }

  /// Whether the peer is in the topology.
  public func knows(_ peer: PeerName) -> Bool { topology.peers[peer] != nil }

  /// Removes unreachable peers from the topology.
  mutating func collectGarbage() {
    topologyChannel.collected()
    let known = topology.peers
    let (forgotten, isOwnChanged) = topology.collectGarbage(random: &random)
    forgottenPeers.keep(forgotten.compactMap { known[$0] }, now: now)
    if isOwnChanged { topologyChanged(about: [], isUrgent: true) }
    guard !forgotten.isEmpty else { return }
    for name in forgotten { departures[name] = nil }
    direct.isStale = true
    topologyChannel.merged = GossipDeduplicationCache()
    routes.invalidate(now: now, fastConvergence: fastInterval)
    ownerEffects.append(.peersForgotten(forgotten.sorted()))
  }

  // MARK: Routes

  /// Recomputes the gossip routes if they are stale.
  mutating func renewGossipRoutes() { routes.renewForGossip(topology) }

  mutating func calculateRoutes() {
    routes.calculate(topology, now: now)
    scheduleEchoes()
    quietRoundCount = 0
    isForwardingStale = true
    discoveredAddresses = nil
    isPlanNeeded = true
  }

  /// Updates only the stale links in `forwarding`. The costly full rebuild runs only if the set of
  /// established neighbours changed.
  mutating func renewLinks() {
    var changed: [(index: Int, neighbour: MeshForwardingState.Neighbour)] = []
    for now in staleLinks.compactMap({ neighbour($0) }) {
      guard let index = forwarding.neighbours.firstIndex(where: { $0.name == now.name }),
        forwarding.neighbours[index].isEstablished == now.isEstablished
      else { return renewForwarding() }
      if forwarding.neighbours[index] != now { changed.append((index, now)) }
    }
    staleLinks = []
    for (index, neighbour) in changed { forwarding.neighbours[index] = neighbour }
    if !changed.isEmpty { effects.append(.forwardingChanged) }
  }

  /// The UID of every daemon in `forwarding`, and of this one.
  public var peerUIDs: [PeerName: UInt64] {
    forwarding.peers.reduce(into: [options.name: options.uid]) { $0[$1.name] = $1.uid }
  }

  /// Rebuilds `forwarding` and emits `forwardingChanged` if it differs.
  mutating func renewForwarding() {
    isForwardingStale = false
    direct.isStale = true
    let neighbours = currentNeighbours()
    staleLinks = []
    let usable = Set(neighbours.filter(\.isEstablished).map(\.name))
    var peers: [MeshForwardingState.Peer] = []
    for (name, peer) in topology.peers.sorted(by: { $0.key < $1.key }) where name != options.name {
      guard !isRemoved(name) else { continue }
      let hop: PeerName? = routes.established.unicast[name].flatMap {
        usable.contains($0) ? chosenRelay(to: name) ?? $0 : nil
      }
      let shortID = peer.shortID.flatMap { topology.owner(of: $0) == name ? $0 : nil }
      // An unreachable peer sends no floods to relay.
      let broadcast =
        hop != nil ? routes.established.broadcast(from: name).filter { usable.contains($0) } : []
      peers.append(
        MeshForwardingState.Peer(
          name: name, shortID: shortID, nextHop: hop, broadcast: broadcast, uid: peer.uid))
    }
    let own = routes.established.broadcast(from: options.name).filter { usable.contains($0) }
    let shortID = topology.own.shortID.flatMap { topology.owner(of: $0) == options.name ? $0 : nil }
    var renewed = MeshForwardingState(
      shortID: shortID, neighbours: neighbours, peers: peers, broadcast: own)
    renewed.endToEnd = forwarding.endToEnd
    renewed.directLinks = forwarding.directLinks
    guard renewed != forwarding else { return }
    forwarding = renewed
    effects.append(.forwardingChanged)
  }

  /// Returns all neighbours sorted by name, rebuilding only those in `staleLinks`.
  private func currentNeighbours() -> [MeshForwardingState.Neighbour] {
    var known: ArraySlice<MeshForwardingState.Neighbour> = forwarding.neighbours[...]
    return sessionOfPeer.sorted { $0.key < $1.key }.compactMap { name, session in
      known = known.drop { $0.name < name }
      return known.first?.name == name && !staleLinks.contains(session)
        ? known.first : neighbour(session)
    }
  }

  private func neighbour(_ session: SessionIdentifier) -> MeshForwardingState.Neighbour? {
    guard let connection = connections[session], let peering = connection.peering else {
      return nil
    }
    let overlay = peering.overlay
    let words = peering.features.extensions
    var neighbour = MeshForwardingState.Neighbour(
      name: peering.features.name, connectionUID: peering.uid, local: connection.local,
      isEncrypted: overlay.isEncrypted, fastdp: overlay.fastdpLink,
      sleeve: overlay.sleeveLink, chosen: overlay.chosen,
      lacksGSO: !words.isEmpty && !words.contains(HandshakeFeatureFlag.segments),
      dropsECN: !words.isEmpty && !words.contains(HandshakeFeatureFlag.ecn),
      finishesChecksums: words.contains(HandshakeFeatureFlag.checksums))
    neighbour.trustedAddress = connection.trustedAddress
    neighbour.isDistant = peering.isDistant
    neighbour.outlivesDaemon =
      options.outlivesDaemon && words.contains(HandshakeFeatureFlag.restart)
    return neighbour
  }
}
