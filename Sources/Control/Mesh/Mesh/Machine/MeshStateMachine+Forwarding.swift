// SPDX-License-Identifier: Apache-2.0

public import Inet

// Derives the forwarding state from the sessions, the routes and the chosen paths.
extension MeshStateMachine {
  /// Updates only the stale links in `forwarding`. The costly full rebuild runs only if the set of
  /// established neighbours changed.
  mutating func renewLinks() {
    var changed: [(index: Int, neighbour: MeshForwardingState.Neighbour)] = []
    for link in staleLinks.compactMap({ sessions.neighbour($0, context) }) {
      guard let index = forwarding.neighbours.firstIndex(where: { $0.name == link.name }),
        forwarding.neighbours[index].isEstablished == link.isEstablished
      else { return renewForwarding() }
      if forwarding.neighbours[index] != link { changed.append((index, link)) }
    }
    staleLinks = []
    for (index, neighbour) in changed { forwarding.neighbours[index] = neighbour }
    if !changed.isEmpty { context.effects.append(.forwardingChanged) }
  }

  /// The UID of this daemon, and of every daemon in `forwarding` but those of limited hosts.
  public var peerUIDs: [PeerName: UInt64] {
    forwarding.peers.reduce(into: [context.options.name: context.options.uid]) {
      if !forwarding.limitedHosts.contains($1.name) { $0[$1.name] = $1.uid }
    }
  }

  /// The UIDs of the limited hosts in `forwarding` or, on a limited host, of the full members.
  public var viewPeers: [PeerName: UInt64] {
    guard !forwarding.limitedHosts.isEmpty else { return [:] }
    return forwarding.peers.reduce(into: [:]) {
      if forwarding.limitedHosts.contains($1.name) != context.options.isLimited {
        $0[$1.name] = $1.uid
      }
    }
  }

  /// Rebuilds `forwarding` and emits `forwardingChanged` if it differs.
  mutating func renewForwarding() {
    isForwardingStale = false
    paths.invalidate()
    let neighbours = currentNeighbours()
    staleLinks = []
    let usable = Set(neighbours.filter(\.isEstablished).map(\.name))
    let relays: [PeerName: PeerName] = paths.chosenRelays(view)
    var peers: [MeshForwardingState.Peer] = []
    for (name, peer) in gossip.topology.peers.sorted(by: { $0.key < $1.key })
    where name != context.options.name {
      guard !isRemoved(name) else { continue }
      let hop: PeerName? = gossip.routes.established.unicast[name].flatMap {
        usable.contains($0) ? relays[name] ?? $0 : nil
      }
      let shortID = peer.shortID.flatMap { gossip.topology.owner(of: $0) == name ? $0 : nil }
      // An unreachable peer sends no floods to relay.
      let broadcast =
        hop != nil
        ? gossip.routes.established.broadcast(from: name).filter { usable.contains($0) } : []
      peers.append(
        MeshForwardingState.Peer(
          name: name, shortID: shortID, nextHop: hop, broadcast: broadcast, uid: peer.uid))
    }
    let own = gossip.routes.established.broadcast(from: context.options.name).filter {
      usable.contains($0)
    }
    let shortID = gossip.topology.own.shortID.flatMap {
      gossip.topology.owner(of: $0) == context.options.name ? $0 : nil
    }
    var renewed = MeshForwardingState(
      shortID: shortID, neighbours: neighbours, peers: peers, broadcast: own)
    // A peer's next hop is also its ancestor in this host's broadcast tree.
    renewed.floodRelays = Set(gossip.routes.established.unicast.filter { $0 != $1 }.values)
    renewed.limitedHosts = gossip.topology.limited
    if !renewed.limitedHosts.isEmpty {
      renewed.peersOutsideTrees = Set(
        peers.map(\.name).filter { !gossip.routes.established.isInTrees($0) })
    }
    renewed.endToEnd = forwarding.endToEnd
    renewed.directLinks = forwarding.directLinks
    guard renewed != forwarding else { return }
    forwarding = renewed
    context.effects.append(.forwardingChanged)
  }

  /// Returns all neighbours sorted by name, rebuilding only those in `staleLinks`.
  private func currentNeighbours() -> [MeshForwardingState.Neighbour] {
    var known: ArraySlice<MeshForwardingState.Neighbour> = forwarding.neighbours[...]
    return sessions.sessionOfPeer.sorted { $0.key < $1.key }.compactMap { name, session in
      known = known.drop { $0.name < name }
      return known.first?.name == name && !staleLinks.contains(session)
        ? known.first : sessions.neighbour(session, context)
    }
  }

  mutating func setDirectLink(_ link: MeshForwardingState.DirectLink?, to name: PeerName) {
    let former: UnderlaySocketAddress? = forwarding.directLinks[name]?.neighbour.sleeve?.remote
    if link?.neighbour.sleeve?.remote != former { dialling.replan() }
    forwarding.directLinks[name] = link
    reportForwardingOnce()
    if hasIdentity, sessions.sessionOfPeer[name] != nil {
      relayed.scheduleMaintenance(now: context.now)
    }
  }

  mutating func renewEndToEnd() {
    let keys: [PeerName: MeshForwardingState.EndToEnd] = relayed.maintain(
      tables: paths.tables, view, &context)
    dispatch()
    guard keys != forwarding.endToEnd else { return }
    forwarding.endToEnd = keys
    reportForwardingOnce()
  }

  private mutating func reportForwardingOnce() {
    if !context.effects.contains(.forwardingChanged) { context.effects.append(.forwardingChanged) }
  }

  /// Returns `forwarding.endToEnd` for any name, including a peer that has left the topology.
  public func endToEnd(with name: PeerName) -> MeshForwardingState.EndToEnd {
    forwarding.endToEnd[name]
      ?? MeshForwardingState.EndToEnd(
        isRequired: !context.options.acceptsKeylessPeers
          || context.options.standing(of: name) != .unknown, openings: [])
  }
}
