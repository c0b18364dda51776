// SPDX-License-Identifier: Apache-2.0

public import Inet

// Derives routes, forwarding state and discovered addresses from the topology.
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
      let hop = routes.established.unicast[name].flatMap { usable.contains($0) ? $0 : nil }
      let shortID = peer.shortID.flatMap { topology.owner(of: $0) == name ? $0 : nil }
      // An unreachable peer sends no floods to relay.
      let broadcast =
        hop != nil ? routes.established.broadcast(from: name).filter { usable.contains($0) } : []
      peers.append(
        MeshForwardingState.Peer(name: name, shortID: shortID, nextHop: hop, broadcast: broadcast))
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
      isEncrypted: overlay.key != nil, fastdp: overlay.fastdpLink,
      sleeve: overlay.sleeveLink, chosen: overlay.chosen,
      lacksGSO: !words.isEmpty && !words.contains(HandshakeFeatureFlag.segments),
      dropsECN: !words.isEmpty && !words.contains(HandshakeFeatureFlag.ecn),
      finishesChecksums: words.contains(HandshakeFeatureFlag.checksums))
    neighbour.outlivesDaemon =
      options.outlivesDaemon && words.contains(HandshakeFeatureFlag.restart)
    return neighbour
  }

  // MARK: Peer discovery

  func dialSchedulerState(withDiscovery: Bool) -> DialScheduler.MeshState {
    var view = DialScheduler.MeshState()
    view.connected = sessionOfPeer
    if options.connectionCountMax > 0 {
      view.room = max(0, options.connectionCountMax - sessionOfPeer.count)
    }
    guard withDiscovery else { return view }
    // An interface other than the underlay may have the other address family.
    if connections.values.allSatisfy({ $0.local.address.family == options.onlyFamily }) {
      view.onlyFamily = options.onlyFamily
    }
    for connection in connections.values where connection.peering != nil && !connection.isOutbound {
      view.inboundHosts.insert(connection.remote.address)
    }
    if options.hasDiscovery, view.room > 0 {
      let found = (discoveredAddresses ?? []).filter { sessionOfPeer[$0.peer] == nil }.map(
        \.address)
      view.discovered = Set(found).union(
        lostInboundPeers.addresses(except: sessionOfPeer, now: now))
      view.discovered.formUnion(formerPeers.filter { sessionOfPeer[$0.key] == nil }.values)
    }
    return view
  }

  /// A peer address learned from the topology.
  struct DiscoveredAddress: Hashable {
    let peer: PeerName
    let address: UnderlaySocketAddress
  }

  /// Returns the advertised addresses of peers that are not our neighbours.
  ///
  /// A peer can advertise any number of bogus peers, so addresses are taken round-robin by next
  /// hop, starting with each neighbour's own connections.
  func discover() -> [DiscoveredAddress] {
    let distant: Set<PeerName> = Set(topology.peers.keys).subtracting(sessionOfPeer.keys)
      .subtracting([options.name])
    guard !distant.isEmpty else { return [] }
    var said: [PeerName: [[PeerDescription.Connection]]] = [:]
    var heard = said
    for (name, peer) in topology.peers.sorted(by: { $0.key < $1.key }) where name != options.name {
      let others = peer.connections.filter { distant.contains($0.peer) }
        .prefix(DialScheduler.discoveredCountMax)
      guard !others.isEmpty else { continue }
      if sessionOfPeer[name] != nil {
        said[name] = [Array(others)]
      } else {
        heard[routes.all.unicast[name] ?? .unknown, default: []].append(Array(others))
      }
    }
    let neighbours = Set(said.keys).union(heard.keys).sorted()
    let lists = neighbours.map { (said[$0] ?? []).joined() + (heard[$0] ?? []).interleaved() }
    var found: Set<UnderlaySocketAddress> = []
    var discoveredAddresses: Set<DiscoveredAddress> = []
    var read: Set<AdvertisedAddress> = []
    for connection in lists.interleaved().prefix(Self.addressesLookedAtMax) {
      guard found.count < DialScheduler.discoveredCountMax else { break }
      let mention = AdvertisedAddress(connection)
      guard !read.contains(mention), let address = address(discovered: connection) else { continue }
      read.insert(mention)
      found.insert(address)
      discoveredAddresses.insert(DiscoveredAddress(peer: connection.peer, address: address))
    }
    return Array(discoveredAddresses)
  }

  /// A deduplication key, so that an address advertised by hundreds of peers is parsed once.
  private struct AdvertisedAddress: Hashable {
    let peer: PeerName
    let isOutbound: Bool
    /// Excludes the ephemeral port of an inbound connection.
    let address: String

    init(_ connection: PeerDescription.Connection) {
      (peer, isOutbound) = (connection.peer, connection.isOutbound)
      let text: String = connection.address
      let end: String.Index? = isOutbound ? nil : text.utf8.lastIndex(of: UInt8(ascii: ":"))
      address = end.map { String(decoding: text.utf8[..<$0], as: UTF8.self) } ?? text
    }
  }

  /// The limit on advertised connections scanned. It is high because most are duplicates.
  private static var addressesLookedAtMax: Int { 1 << 16 }

  /// Returns the address to dial for an advertised connection, or nil if it is invalid.
  private func address(discovered connection: PeerDescription.Connection) -> UnderlaySocketAddress?
  {
    guard var address = UnderlaySocketAddress(connection.address), address.address.isUnicast else {
      return nil
    }
    // An inbound connection has an ephemeral port; assume that the peer listens on ours.
    if !connection.isOutbound { address.port = options.port }
    return address.port == 0 ? nil : address
  }
}
