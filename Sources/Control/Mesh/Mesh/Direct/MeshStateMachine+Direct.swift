// SPDX-License-Identifier: Apache-2.0

import Inet
import Sealing

// Keys and hole punching for peers that no session's UDP reaches (docs/internals/paths.md).
extension MeshStateMachine {
  /// The head start of discovery, which usually makes a new peer a neighbour.
  private var directDelay: Duration { .milliseconds(250 + 50 * sessionOfPeer.count) }

  /// Changes a peer, which is then advanced at the end of the input.
  private mutating func updateDirectPeer(
    _ name: PeerName, _ change: (inout DirectPeer, MeshInstant) -> Void
  ) {
    guard var peer: DirectPeer = direct.peers.removeValue(forKey: name) else { return }
    change(&peer, now)
    (direct.peers[name], paths.deadlines[name]) = (peer, now)
  }

  private mutating func restartFinder(of name: PeerName) {
    updateDirectPeer(name) { $0.finder.restart(now: $1) }
    paths.tables[name]?.prober.verify()
  }

  // MARK: The set of peers

  mutating func reconcileDirectPeers() {
    for (name, peer) in direct.peers.sorted(by: { $0.key < $1.key }) {
      let known: PeerDescription? = topology.peers[name]
      let hasRestarted: Bool = known.map { $0.uid != 0 && $0.uid != peer.uid } ?? false
      let hasGossip: Bool = known != nil && routes.all.unicast[name] != nil
      if hasRestarted || !mayHaveDirectPath(name) {
        removeDirectPeer(name)
      } else if hasGossip != peer.hasGossip {
        updateDirectPeer(name) { peer, now in
          peer.hasGossip = hasGossip
          peer.sessions.resetBackoff(now: now)
        }
        restartFinder(of: name)
      }
    }
    for route in forwarding.peers where routes.all.unicast[route.name] != nil {
      addDirectPeer(route.name)
    }
    if !direct.peers.isEmpty { renewCandidates() }
  }

  /// A router may forward only TCP, so a session replaces a path only once its own UDP passes.
  private func needsDirectPath(_ name: PeerName) -> Bool {
    guard let session: SessionIdentifier = sessionOfPeer[name] else { return true }
    guard let connection: MeshConnection = connections[session], supportsReflection(connection),
      let overlay: OverlaySelector = connection.peering?.overlay,
      connection.peering?.fallback?.isUDPDown == true && overlay.stream != .unused
        || (overlay.lacksUDP && direct.peers[name] != nil
          && paths.tables[name]?.prober.path != nil),
      let suite: CipherSuite = overlay.sleeveLink?.security?.suite
    else { return false }
    return suite != .secretbox
  }

  private func mayHaveDirectPath(_ name: PeerName) -> Bool {
    (options.passwords != nil || standing(of: name) == .certified) && needsDirectPath(name)
      && options.hasDiscovery && options.overlays.contains(.sleeve) && !isRemoved(name)
      && !options.forcesTCP
  }

  private mutating func addDirectPeer(_ name: PeerName) {
    let countMax: Int = options.connectionCountMax > 0 ? options.connectionCountMax : 1024
    guard direct.peers[name] == nil, name != options.name, mayHaveDirectPath(name),
      direct.peers.count + sessionOfPeer.count < countMax,
      let known: PeerDescription = topology.peers[name], known.uid != 0
    else { return }
    var peer = DirectPeer(
      uid: known.uid, nickname: known.nickname, finder: PathFinder(own: options.name, peer: name))
    peer.sessions.scheduleHandshake(at: now.advanced(by: directDelay))
    (direct.peers[name], paths.deadlines[name]) = (peer, now)
  }

  private mutating func removeDirectPeer(_ name: PeerName) {
    direct.peers[name] = nil
    var link: MeshForwardingState.DirectLink? = sessionOfPeer[name].flatMap { _ in
      forwarding.directLinks[name]
    }
    link?.neighbour.chosen = nil
    link?.neighbour.sleeve?.security?.sealing = nil
    updateTable(name) { table, now in
      // The peer keeps sending on the path until its end of the session is established.
      if let link, table.prober.path != nil {
        table.formerLink = (link, now.advanced(by: .seconds(2)))
      }
      table.prober.removePaths()
    }
  }

  private mutating func renewCandidates() {
    let former: PathCandidates = direct.host.candidates
    direct.host.candidates = candidates
    direct.host.traversalPorts = options.traversalPorts ?? 0..<0
    (direct.host.usedPorts, direct.host.nat64) = (options.usedUDPPorts, nat64)
    guard direct.host.candidates.adds(to: former) else { return }
    for name in direct.peers.keys { restartFinder(of: name) }
  }

  // MARK: Timers

  /// Advances the keys of a direct peer, and returns when to do so again.
  mutating func advanceDirectSessions(with name: PeerName) -> MeshInstant? {
    guard var peer: DirectPeer = direct.peers.removeValue(forKey: name) else { return nil }
    defer { direct.peers[name] = peer }
    return advanceSessions(of: &peer, name)
  }

  /// Advances the hole punching of a direct peer, and returns when to do so again.
  mutating func advanceFinder(_ name: PeerName, _ table: inout PathTable) -> MeshInstant? {
    guard var peer: DirectPeer = direct.peers.removeValue(forKey: name) else { return nil }
    guard peer.hasGossip || table.prober.path != nil else {
      direct.isStale = true
      return nil
    }
    defer { direct.peers[name] = peer }
    guard peer.hasGossip, peer.sessions.current?.isInstalled == true else { return nil }
    if var offer = peer.finder.advance(&direct.host, &table.prober, random: &random, now: now) {
      offer.workerCount = UInt8(clamping: options.workerCount ?? 1)
      offer.finishesChecksums = options.hasSegments
      let message: RelayedMessage? = peer.sessions.note(offer.bytes)
      emit(.paths, [message?.payload].compactMap(\.self), to: .peer(name))
    }
    return peer.finder.deadline
  }

  /// Renews and expires the peer's keys, and returns when to do so again.
  private mutating func advanceSessions(
    of peer: inout DirectPeer, _ name: PeerName
  ) -> MeshInstant? {
    if peer.upgradeDeadline.isDue(now) {
      if !accepts(peer, options.identity?.judge) { peer.sessions.discardSessions(now: now) }
      peer.upgradeDeadline = nil
    }
    // Keys are renewed by gossip.
    if !peer.hasGossip { peer.sessions.postponeExpiry(now: now) }
    let statuses: [RelayedMessage] = peer.sessions.advance(frameLengthMax: .max, now: now)
    let deadline: MeshInstant? = peer.sessions.deadline.earlier(peer.upgradeDeadline)
    guard peer.hasGossip else { return deadline }
    emit(.paths, statuses.map(\.payload), to: .peer(name))
    if peer.sessions.handshakeAt <= now, peer.sessions.current == nil, hasDiscoveryBacklog {
      peer.sessions.scheduleHandshake(at: now.advanced(by: directDelay + overloadBackoff))
    } else if peer.sessions.handshakeAt <= now {
      beginHandshake(with: &peer.sessions, directTerms(with: name))
    }
    return deadline.earlier(peer.sessions.handshakeAt)
  }

  // MARK: Authentication

  private mutating func directTerms(with name: PeerName) -> RelayedTerms {
    var identity: MeshIdentity? = options.identity
    if standing(of: name) != .certified {
      let key: KeyPair = direct.key ?? KeyPair(random: &random)
      direct.key = key
      identity = options.passwords.map(PasswordJudge.init)?.identity(of: options.name, key: key)
    }
    let label: String = standing(of: name) == .certified ? "weft paths" : "weft paths password"
    return RelayedTerms(peer: name, channel: .paths, label: label, identity: identity)
  }

  private func accepts(_ peer: DirectPeer, _ judge: (any PeerJudge)?) -> Bool {
    guard let judge else { return peer.sessions.credentials.isEmpty }
    return peer.sessions.credentials.allSatisfy { judge.refusal(of: $0, on: .review) == nil }
  }

  /// Applies new passwords or a new judge. `hasNewCredential` renews all sessions.
  mutating func reviewDirectPeers(hasNewCredential: Bool) {
    direct.isStale = true
    for (name, peer) in direct.peers {
      let isCertified: Bool = standing(of: name) == .certified
      let hasKey: Bool = isCertified && accepts(peer, options.identity?.judge)
      let hasPassword: Bool = accepts(peer, options.passwords.map(PasswordJudge.init))
      updateDirectPeer(name) { peer, now in
        peer.sessions.resetBackoff(now: now)
        guard hasKey || hasPassword else { return peer.sessions.discardSessions(now: now) }
        let mustUpgrade: Bool = isCertified && !hasKey && peer.upgradeDeadline == nil
        if mustUpgrade { peer.upgradeDeadline = now.advanced(by: SessionUpgrade.grace) }
        if mustUpgrade || hasNewCredential { peer.sessions.scheduleHandshake(at: now) }
      }
    }
  }

  // MARK: Inputs

  mutating func handleDirect(_ gossip: GossipMessage) {
    let name: PeerName = gossip.source
    guard gossip.way == .unicast, let message = RelayedMessage(gossip.payload) else {
      return counts.unknownMessages += 1
    }
    guard var peer: DirectPeer = direct.peers.removeValue(forKey: name) else { return }
    defer { (direct.peers[name], paths.deadlines[name]) = (peer, now) }
    if message.kind != .note {
      let hadSession: Bool = peer.sessions.current != nil
      receive(message, from: &peer.sessions, directTerms(with: name))
      if !hadSession, peer.sessions.current != nil { peer.finder.restart(now: now) }
    } else if let offer: PathOffer = peer.sessions.openNote(message).flatMap({ PathOffer($0) }) {
      guard var table: PathTable = paths.tables.removeValue(forKey: name) else { return }
      peer.finder.receive(offer, &direct.host, &table.prober, random: &random, now: now)
      table.prober.setOpenAddresses(reachable(offer.candidates.local), pingsNow: false)
      paths.tables[name] = table
    }
  }

  mutating func directKeysInstalled(except missing: Set<PeerName>) {
    for (name, peer) in direct.peers where peer.sessions.awaitsKeys && !missing.contains(name) {
      updateDirectPeer(name) { peer, _ in peer.sessions.markKeysInstalled() }
    }
  }

  mutating func recordRelayedTraffic(from names: [PeerName]) {
    for name in names { updateDirectPeer(name) { $0.finder.recordReceived(now: $1) } }
  }
}
