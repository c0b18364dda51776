// SPDX-License-Identifier: Apache-2.0

import Inet
import Sealing

// Keys and hole punching for peers that no session's UDP reaches (docs/internals/paths.md).
extension PathMachine {
  /// The head start of discovery, which usually makes a new peer a neighbour.
  private func directDelay(_ mesh: MeshView) -> Duration {
    .milliseconds(250 + 50 * mesh.sessionOfPeer.count)
  }

  /// Changes a peer, which is then advanced at the end of the input.
  private mutating func updateDirectPeer(
    _ name: PeerName, _ mesh: MeshView, _ change: (inout DirectPeer, MeshInstant) -> Void
  ) {
    guard var peer: DirectPeer = direct.peers.removeValue(forKey: name) else { return }
    change(&peer, mesh.now)
    (direct.peers[name], deadlines[name]) = (peer, mesh.now)
  }

  private mutating func restartFinder(of name: PeerName, _ mesh: MeshView) {
    updateDirectPeer(name, mesh) { $0.finder.restart(now: $1) }
    tables[name]?.prober.verify()
  }

  // MARK: The set of peers

  mutating func reconcileDirectPeers(_ mesh: MeshView, _ context: inout MeshContext) {
    for (name, peer) in direct.peers.sorted(by: { $0.key < $1.key }) {
      let known: PeerDescription? = mesh.topology.peers[name]
      let hasRestarted: Bool = known.map { $0.uid != 0 && $0.uid != peer.uid } ?? false
      let hasGossip: Bool = known != nil && mesh.routes.all.unicast[name] != nil
      if hasRestarted || !mayHaveDirectPath(name, mesh) {
        removeDirectPeer(name, mesh)
      } else if hasGossip != peer.hasGossip {
        updateDirectPeer(name, mesh) { peer, now in
          peer.hasGossip = hasGossip
          peer.sessions.resetBackoff(now: now)
        }
        restartFinder(of: name, mesh)
      }
    }
    removeExcessDirectPeers(mesh, &context)
    var room: Int = self.room(mesh)
    for route in mesh.forwarding.peers where mesh.routes.all.unicast[route.name] != nil {
      // A peer with a session is already counted towards the limit.
      let cost: Int = mesh.sessionOfPeer[route.name] == nil ? 1 : 0
      if room >= cost, addDirectPeer(route.name, mesh) { room -= cost }
    }
    if !direct.peers.isEmpty { renewCandidates(mesh) }
  }

  /// How many more sessions or direct peers `mesh.connection_limit` allows; negative above it.
  private func room(_ mesh: MeshView) -> Int {
    let countMax: Int = mesh.options.connectionCountMax > 0 ? mesh.options.connectionCountMax : 1024
    let pathCount: Int = direct.peers.keys.count { mesh.sessionOfPeer[$0] == nil }
    return countMax - mesh.sessionOfPeer.count - pathCount
  }

  /// Removes direct peers until the connection limit holds. TCP sessions are kept, because they
  /// carry the gossip.
  ///
  /// Peers without a working UDP path are removed first, then peers with the least traffic. Peers
  /// that cannot be reached through a relay are removed last.
  private mutating func removeExcessDirectPeers(_ mesh: MeshView, _ context: inout MeshContext) {
    let excess: Int = -room(mesh)
    guard excess > 0 else { return }
    let names: [PeerName] = direct.peers.keys.filter { mesh.sessionOfPeer[$0] == nil }
    let ranked: [(Int, PathActivity.Level, PeerName)] = names.map { name in
      guard let table: PathTable = tables[name], let path = table.prober.path else {
        return (0, .idle, name)
      }
      guard direct.peers[name]?.hasGossip == true else { return (2, table.activity.level, name) }
      return path.canCarry ? (1, table.activity.level, name) : (0, .idle, name)
    }
    for (_, _, name) in ranked.sorted(by: <).prefix(excess) {
      // Without the empty note, the peer would lose frames and take this host for silent.
      let message: RelayedMessage? = direct.peers[name]?.sessions.note([])
      context.send([message?.payload].compactMap(\.self), on: .paths, to: name)
      removeDirectPeer(name, mesh)
    }
  }

  /// A router may forward only TCP, so a session replaces a path only once its own UDP passes.
  private func needsDirectPath(_ name: PeerName, _ mesh: MeshView) -> Bool {
    guard let connection: MeshConnection = mesh.sessions.connection(with: name) else { return true }
    guard connection.supportsReflection(mesh.options), let peering = connection.peering,
      let suite: CipherSuite = peering.overlay.sleeveLink?.security?.suite, suite != .secretbox
    else { return false }
    let isOnTCP: Bool = peering.fallback?.isUDPDown == true && peering.overlay.stream != .unused
    let hasDirectPath: Bool = direct.peers[name] != nil && tables[name]?.prober.path != nil
    return isOnTCP || (peering.overlay.lacksUDP && hasDirectPath)
  }

  private func mayHaveDirectPath(_ name: PeerName, _ mesh: MeshView) -> Bool {
    let isEnabled: Bool =
      mesh.options.hasDiscovery && mesh.options.overlays.contains(.sleeve)
      && !mesh.options.forcesTCP
    let canAuthenticate: Bool =
      mesh.options.passwords != nil || mesh.options.standing(of: name) == .certified
    return isEnabled && canAuthenticate && needsDirectPath(name, mesh) && !mesh.isRemoved(name)
  }

  /// Returns whether the peer was added.
  private mutating func addDirectPeer(_ name: PeerName, _ mesh: MeshView) -> Bool {
    guard direct.peers[name] == nil, name != mesh.options.name, mayHaveDirectPath(name, mesh),
      let known: PeerDescription = mesh.topology.peers[name], known.uid != 0
    else { return false }
    var peer = DirectPeer(
      uid: known.uid, nickname: known.nickname,
      finder: PathFinder(own: mesh.options.name, peer: name))
    peer.sessions.scheduleHandshake(at: mesh.now.advanced(by: directDelay(mesh)))
    (direct.peers[name], deadlines[name]) = (peer, mesh.now)
    return true
  }

  private mutating func removeDirectPeer(_ name: PeerName, _ mesh: MeshView) {
    direct.peers[name] = nil
    var link: MeshForwardingState.DirectLink? = mesh.sessionOfPeer[name].flatMap { _ in
      mesh.forwarding.directLinks[name]
    }
    link?.neighbour.chosen = nil
    link?.neighbour.sleeve?.security?.sealing = nil
    updateTable(name, now: mesh.now) { table, now in
      // The peer keeps sending on the path until its end of the session is established.
      if let link, table.prober.path != nil {
        table.formerLink = (link, now.advanced(by: .seconds(2)))
      }
      table.prober.removePaths()
    }
  }

  private mutating func renewCandidates(_ mesh: MeshView) {
    let former: PathCandidates = direct.host.candidates
    direct.host.candidates = ownCandidates(mesh)
    direct.host.traversalPorts = mesh.options.traversalPorts ?? 0..<0
    (direct.host.usedPorts, direct.host.nat64) = (mesh.options.usedUDPPorts, nat64)
    guard direct.host.candidates.adds(to: former) else { return }
    for name in direct.peers.keys { restartFinder(of: name, mesh) }
  }

  // MARK: Timers

  /// Advances the keys of a direct peer, and returns when to do so again.
  mutating func advanceDirectSessions(
    with name: PeerName, _ mesh: MeshView, _ context: inout MeshContext
  ) -> MeshInstant? {
    guard var peer: DirectPeer = direct.peers.removeValue(forKey: name) else { return nil }
    defer { direct.peers[name] = peer }
    return advanceSessions(of: &peer, name, mesh, &context)
  }

  /// Advances the hole punching of a direct peer, and returns when to do so again.
  mutating func advanceFinder(
    _ name: PeerName, _ table: inout PathTable, _ mesh: MeshView, _ context: inout MeshContext
  ) -> MeshInstant? {
    guard var peer: DirectPeer = direct.peers.removeValue(forKey: name) else { return nil }
    guard peer.hasGossip || table.prober.path != nil else {
      direct.isStale = true
      return nil
    }
    defer { direct.peers[name] = peer }
    guard peer.hasGossip, peer.sessions.current?.isInstalled == true else { return nil }
    if var offer = peer.finder.advance(
      &direct.host, &table.prober, random: &context.random, now: mesh.now)
    {
      offer.workerCount = UInt8(clamping: mesh.options.workerCount ?? 1)
      offer.finishesChecksums = mesh.options.hasSegments
      offer.propagatesSleeveECN = true
      offer.answersSurveys = mesh.options.workerCount != nil
      offer.answersECNSurveys = offer.answersSurveys
      let message: RelayedMessage? = peer.sessions.note(offer.bytes)
      context.send([message?.payload].compactMap(\.self), on: .paths, to: name)
    }
    return peer.finder.deadline
  }

  /// Renews and expires the peer's keys, and returns when to do so again.
  private mutating func advanceSessions(
    of peer: inout DirectPeer, _ name: PeerName, _ mesh: MeshView, _ context: inout MeshContext
  ) -> MeshInstant? {
    if peer.upgradeDeadline.isDue(mesh.now) {
      if !accepts(peer, mesh.options.identity?.judge) {
        peer.sessions.discardSessions(now: mesh.now)
      }
      peer.upgradeDeadline = nil
    }
    // Keys are renewed by gossip.
    if !peer.hasGossip { peer.sessions.postponeExpiry(now: mesh.now) }
    let statuses: [RelayedMessage] = peer.sessions.advance(frameLengthMax: .max, now: mesh.now)
    let deadline: MeshInstant? = peer.sessions.deadline.earlier(peer.upgradeDeadline)
    guard peer.hasGossip else { return deadline }
    context.send(statuses.map(\.payload), on: .paths, to: name)
    if peer.sessions.handshakeAt <= mesh.now, peer.sessions.current == nil, mesh.hasDiscoveryBacklog
    {
      peer.sessions.scheduleHandshake(
        at: mesh.now.advanced(by: directDelay(mesh) + context.overloadBackoff))
    } else if peer.sessions.handshakeAt <= mesh.now {
      handshake(with: name, mesh, &context).begin(with: &peer.sessions, &context)
    }
    return deadline.earlier(peer.sessions.handshakeAt)
  }

  // MARK: Authentication

  private mutating func handshake(
    with name: PeerName, _ mesh: MeshView, _ context: inout MeshContext
  ) -> UnicastHandshake {
    var identity: MeshIdentity? = mesh.options.identity
    if mesh.options.standing(of: name) != .certified {
      let key: KeyPair = direct.key ?? KeyPair(random: &context.random)
      direct.key = key
      identity = mesh.options.passwords.map(PasswordJudge.init)?.identity(
        of: mesh.options.name, key: key)
    }
    let label: String =
      mesh.options.standing(of: name) == .certified ? "weft paths" : "weft paths password"
    return UnicastHandshake(remote: name, channel: .paths, label: label, identity: identity)
  }

  private func accepts(_ peer: DirectPeer, _ judge: (any PeerJudge)?) -> Bool {
    guard let judge else { return peer.sessions.credentials.isEmpty }
    return peer.sessions.credentials.allSatisfy { judge.refusal(of: $0, on: .review) == nil }
  }

  /// Applies new passwords or a new judge. `hasNewCredential` renews all sessions.
  mutating func reviewDirectPeers(hasNewCredential: Bool, _ mesh: MeshView) {
    direct.isStale = true
    for (name, peer) in direct.peers {
      let isCertified: Bool = mesh.options.standing(of: name) == .certified
      let hasKey: Bool = isCertified && accepts(peer, mesh.options.identity?.judge)
      let hasPassword: Bool = accepts(peer, mesh.options.passwords.map(PasswordJudge.init))
      updateDirectPeer(name, mesh) { peer, now in
        peer.sessions.resetBackoff(now: now)
        guard hasKey || hasPassword else { return peer.sessions.discardSessions(now: now) }
        let mustUpgrade: Bool = isCertified && !hasKey && peer.upgradeDeadline == nil
        if mustUpgrade { peer.upgradeDeadline = now.advanced(by: SessionUpgrade.grace) }
        if mustUpgrade || hasNewCredential { peer.sessions.scheduleHandshake(at: now) }
      }
    }
  }

  // MARK: Inputs

  mutating func handleDirect(
    _ gossip: GossipMessage, _ mesh: MeshView, _ context: inout MeshContext
  ) {
    let name: PeerName = gossip.source
    guard gossip.way == .unicast, let message = RelayedMessage(gossip.payload) else {
      return context.counts.unknownMessages += 1
    }
    guard var peer: DirectPeer = direct.peers.removeValue(forKey: name) else { return }
    defer { (direct.peers[name], deadlines[name]) = (peer, mesh.now) }
    if message.kind != .note {
      let hadSession: Bool = peer.sessions.current != nil
      handshake(with: name, mesh, &context).receive(message, from: &peer.sessions, &context)
      if !hadSession, peer.sessions.current != nil { peer.finder.restart(now: mesh.now) }
    } else if let note: [UInt8] = peer.sessions.openNote(message) {
      if note.isEmpty { return peer.sessions.discardSessions(now: mesh.now) }
      guard var offer = PathOffer(note) else { return }
      if mesh.topology.limited.contains(name) {
        offer.candidates = offer.candidates.withoutPrivateAddresses
      }
      guard var table: PathTable = tables.removeValue(forKey: name) else { return }
      peer.finder.receive(
        offer, &direct.host, &table.prober, random: &context.random, now: mesh.now)
      table.prober.setOpenAddresses(reachable(offer.candidates.local, mesh), pingsNow: false)
      tables[name] = table
    }
  }

  mutating func directKeysInstalled(except missing: Set<PeerName>, _ mesh: MeshView) {
    for (name, peer) in direct.peers where peer.sessions.awaitsKeys && !missing.contains(name) {
      updateDirectPeer(name, mesh) { peer, _ in peer.sessions.markKeysInstalled() }
    }
  }

  mutating func renewDirectKey(_ key: FrameKey, of name: PeerName, _ mesh: MeshView) {
    updateDirectPeer(name, mesh) { $0.sessions.renew(key, now: $1) }
  }

  mutating func recordRelayedTraffic(from names: [PeerName], _ mesh: MeshView) {
    for name in names { updateDirectPeer(name, mesh) { $0.finder.recordReceived(now: $1) } }
  }

  // MARK: Dialling

  /// The addresses at which a peer without a session answers pings, and may accept TCP as well.
  /// With a session, the two hosts no longer depend on a relay for gossip.
  func answeringAddresses(of name: PeerName, _ mesh: MeshView) -> [UnderlaySocketAddress] {
    guard mesh.sessionOfPeer[name] == nil, let prober = tables[name]?.prober else { return [] }
    // Any other port is a mapping that a NAT has made for UDP alone.
    let offered: [UnderlaySocketAddress] = direct.peers[name]?.finder.remote.candidates.all ?? []
    return prober.paths.map(\.route.remote).filter(offered.contains)
  }

  func answeringAddresses(_ mesh: MeshView) -> [UnderlaySocketAddress] {
    direct.peers.keys.flatMap { answeringAddresses(of: $0, mesh) }
  }

  /// The answering addresses of the peers that have gossip and a direct path.
  func servedPeers(_ mesh: MeshView) -> [PeerName: [UnderlaySocketAddress]] {
    direct.peers.filter { $1.hasGossip && tables[$0]?.prober.hasPath == true }.keys
      .reduce(into: [:]) { $0[$1] = answeringAddresses(of: $1, mesh) }
  }
}
