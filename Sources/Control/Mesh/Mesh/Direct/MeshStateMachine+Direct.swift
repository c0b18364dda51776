// SPDX-License-Identifier: Apache-2.0

import Inet
import Sealing

// Direct paths to peers that no session's UDP reaches (docs/internals/direct-paths.md).
extension MeshStateMachine {
  /// The head start of discovery, which usually makes a new peer a neighbour.
  private var directDelay: Duration { .milliseconds(250 + 50 * sessionOfPeer.count) }

  /// How long a silent path is probed. Without neighbours, no other path can be negotiated.
  private var directPatience: Duration { .seconds(sessionOfPeer.isEmpty ? 60 : 6) }

  /// Runs at the end of every input.
  mutating func settleDirectPeers() {
    guard options.traversalPorts != nil else { return }
    if direct.isStale {
      direct.isStale = false
      reconcileDirectPeers()
    }
    let due: [PeerName] = direct.deadlines.compactMap { $0.value <= now ? $0.key : nil }
    for name in due.sorted() { advanceDirectPeer(name) }
  }

  /// Changes a peer, which is then advanced at the end of the input.
  private mutating func updateDirectPeer(
    _ name: PeerName, _ change: (inout DirectPeer, MeshInstant) -> Void
  ) {
    guard var peer: DirectPeer = direct.peers.removeValue(forKey: name) else { return }
    change(&peer, now)
    (direct.peers[name], direct.deadlines[name]) = (peer, now)
  }

  // MARK: The set of peers

  private mutating func reconcileDirectPeers() {
    for name in forwarding.directLinks.keys
    where direct.peers[name] == nil && sessionOfPeer[name] == nil {
      removeDirectPeer(name)
    }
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
          peer.finder.restart(now: now)
        }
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
      overlay.stream != .unused || (overlay.lacksUDP && direct.peers[name]?.path != nil),
      let suite: CipherSuite = overlay.sleeveLink?.security?.suite
    else { return false }
    return suite != .secretbox
  }

  private func mayHaveDirectPath(_ name: PeerName) -> Bool {
    (options.passwords != nil || standing(of: name) == .certified) && needsDirectPath(name)
      && options.hasDiscovery && options.overlays.contains(.sleeve) && !isRemoved(name)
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
    (direct.peers[name], direct.deadlines[name]) = (peer, peer.sessions.handshakeAt)
  }

  private mutating func removeDirectPeer(_ name: PeerName) {
    var link: MeshForwardingState.DirectLink?
    // The peer keeps sending on the path until its end of the session is established.
    if direct.peers[name]?.path != nil, sessionOfPeer[name] != nil {
      link = forwarding.directLinks[name]
      link?.neighbour.chosen = nil
      link?.neighbour.sleeve?.security?.sealing = nil
    }
    direct.peers[name] = nil
    direct.deadlines[name] = link == nil ? nil : now.advanced(by: .seconds(2))
    publish(link, to: name)
  }

  private mutating func renewCandidates() {
    let former: PathCandidates = direct.host.candidates
    direct.host.candidates = candidates
    direct.host.traversalPorts = options.traversalPorts ?? 0..<0
    guard direct.host.candidates.adds(to: former) else { return }
    for name in direct.peers.keys { updateDirectPeer(name) { $0.finder.restart(now: $1) } }
  }

  // MARK: Timers

  private mutating func advanceDirectPeer(_ name: PeerName) {
    guard var peer: DirectPeer = direct.peers.removeValue(forKey: name) else {
      return removeDirectPeer(name)
    }
    var deadline: MeshInstant? = advanceSessions(of: &peer, name)
    if (peer.path?.downSince?.advanced(by: directPatience)).isDue(now)
      || peer.sessions.current == nil
    {
      peer.finder.prober.path = nil
    }
    guard peer.hasGossip || peer.path != nil else { return removeDirectPeer(name) }
    // A neighbour also relays frames, which end-to-end encryption lengthens.
    let wantedMTU: Int =
      sessionOfPeer[name] == nil ? options.overlayMTU : min(options.underlayMTU, 65_000)
    peer.finder.prober.advance(underlayMTU: options.underlayMTU, overlayMTU: wantedMTU, now: now)
    if peer.hasGossip, peer.sessions.current?.isInstalled == true {
      if var offer: PathOffer = peer.finder.advance(&direct.host, random: &random, now: now) {
        offer.workerCount = UInt8(clamping: options.workerCount ?? 1)
        offer.finishesChecksums = options.hasSegments
        let message: RelayedMessage? = peer.sessions.note(offer.bytes)
        emit(.paths, [message?.payload].compactMap(\.self), to: .peer(name))
      }
      deadline = deadline.earlier(peer.finder.deadline)
    }
    let output: [OverlayProbe] = peer.finder.prober.takeOutput()
    if peer.sessions.current != nil { probes += output }
    direct.peers[name] = peer
    direct.deadlines[name] = deadline.earlier(peer.finder.prober.deadline)
    publish(peer.link(to: name, meshPort: options.port), to: name)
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

  private mutating func publish(_ link: MeshForwardingState.DirectLink?, to name: PeerName) {
    let former: MeshForwardingState.DirectLink? = forwarding.directLinks[name]
    guard link != former else { return }
    forwarding.directLinks[name] = link
    direct.host.openPortCount = forwarding.directLinks.values.count { $0.traversalPort != nil }
    if !effects.contains(.forwardingChanged) { effects.append(.forwardingChanged) }
    if hasIdentity, sessionOfPeer[name] != nil { maintainRelayedPeers() }
    let isUsed: Bool = link?.neighbour.isEstablished == true
    guard isUsed != (former?.neighbour.isEstablished == true) else { return }
    direct.host.candidates.mapping = candidates.mapping
    let address: UnderlaySocketAddress? = (isUsed ? link : former)?.neighbour.sleeve?.remote
    record(
      .peers, .info, isUsed ? "direct path found" : "direct path ended",
      ["peer": name.description, "address": address?.description ?? ""])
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
    if message.kind != .note {
      let hadSession: Bool = peer.sessions.current != nil
      receive(message, from: &peer.sessions, directTerms(with: name))
      if !hadSession, peer.sessions.current != nil { peer.finder.restart(now: now) }
    } else if let offer: PathOffer = peer.sessions.openNote(message).flatMap({ PathOffer($0) }) {
      peer.finder.receive(offer, &direct.host, random: &random, now: now)
    }
    (direct.peers[name], direct.deadlines[name]) = (peer, now)
  }

  mutating func receiveDirect(_ frame: OverlayControlFrame) {
    guard frame.overlay == .sleeve, forwarding.directLinks[frame.peer] != nil else {
      return counts.unknownDatagrams += 1
    }
    updateDirectPeer(frame.peer) { $0.finder.receive(frame, now: $1) }
  }

  /// Passes a neighbour's frame to its direct path. Returns false if the session needs the frame.
  mutating func takePathProbe(_ frame: OverlayControlFrame, on session: SessionIdentifier) -> Bool {
    guard frame.overlay == .sleeve, forwarding.directLinks[frame.peer] != nil,
      let uid: UInt64 = connections[session]?.peering?.uid
    else { return false }
    // MTU probes do not say which of the two they belong to.
    if frame.content == .lengthTest { receiveDirect(frame) }
    guard case .heartbeat(let bits, _) = frame.content, bits != uid,
      bits ^ ~uid >= UInt64(LanePortMonitor.laneCount)
    else { return false }
    receiveDirect(frame)
    return true
  }

  mutating func directKeysInstalled(except missing: Set<PeerName>) {
    for (name, peer) in direct.peers where peer.sessions.awaitsKeys && !missing.contains(name) {
      updateDirectPeer(name) { peer, _ in peer.sessions.markKeysInstalled() }
    }
  }

  mutating func recordDirectTraffic(_ counts: [PeerName: UInt64]) {
    let now: MeshInstant = now
    for (name, count) in counts
    where direct.peers[name]?.finder.recordSent(count, now: now) == true {
      direct.deadlines[name] = now
    }
  }

  mutating func recordRelayedTraffic(from names: [PeerName]) {
    for name in names { updateDirectPeer(name) { $0.finder.recordReceived(now: $1) } }
  }

  mutating func directPathsTooLong(to address: UnderlayAddress, pathMTU: Int) {
    for (name, peer) in direct.peers where peer.path?.route.remote.address == address {
      updateDirectPeer(name) { $0.finder.prober.tooLong(pathMTU: pathMTU, now: $1) }
    }
  }
}
