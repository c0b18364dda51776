// SPDX-License-Identifier: Apache-2.0

import Inet
import Sealing

// Keeps a table of paths for each peer, and applies the choices to sessions and to `forwarding`.
extension MeshStateMachine {
  /// How long a silent path is probed. Without neighbours, no other path can be negotiated.
  private var pathPatience: Duration { .seconds(sessionOfPeer.isEmpty ? 60 : 6) }

  func peering(with name: PeerName) -> MeshConnection.PeerState? {
    sessionOfPeer[name].flatMap { connections[$0]?.peering }
  }

  /// Runs at the end of every input.
  mutating func settlePaths() {
    guard options.traversalPorts != nil else { return direct.isStale = false }
    if direct.isStale {
      (direct.isStale, paths.areAddressesStale) = (false, true)
      reconcileDirectPeers()
      reconcileTables()
    }
    let due: [PeerName] = paths.deadlines.compactMap { $0.value <= now ? $0.key : nil }
    for name in due.sorted() { advancePaths(to: name) }
  }

  /// Changes a table, which is then advanced at the end of the input.
  mutating func updateTable(
    _ name: PeerName, _ change: (inout PathTable, MeshInstant) -> Void = { _, _ in }
  ) {
    guard var table: PathTable = paths.tables.removeValue(forKey: name) else { return }
    change(&table, now)
    (paths.tables[name], paths.deadlines[name]) = (table, now)
  }

  /// Creates a table for each peer that may have a choice of paths, and removes the others.
  private mutating func reconcileTables() {
    guard hasIdentity || options.passwords != nil || !paths.tables.isEmpty else { return }
    var uids: [PeerName: UInt64] = direct.peers.mapValues(\.uid)
    for route in forwarding.peers where uids[route.name] == nil {
      let hasSession: Bool = sessionOfPeer[route.name] != nil
      let isKept: Bool = hasSession && paths.tables[route.name] != nil
      if isKept || (hasSession ? peering(with: route.name)?.isMeasured == true : hasIdentity) {
        uids[route.name] = route.uid
      }
    }
    for (name, table) in paths.tables where uids[name] != table.uid {
      (paths.tables[name], paths.deadlines[name]) = (nil, now)
    }
    for (name, uid) in uids {
      let table: PathTable? = paths.tables[name]
      if table == nil { paths.tables[name] = PathTable(peer: name, uid: uid) }
      if table?.legs.isEmpty != true || table?.session != sessionOfPeer[name]
        || table?.defaultHop != defaultHop(to: name)
      {
        paths.deadlines[name] = now
      }
    }
  }

  // MARK: Timers

  /// Sends the probes that are due, chooses a path, and publishes the result.
  private mutating func advancePaths(to name: PeerName) {
    guard var table: PathTable = paths.tables.removeValue(forKey: name) else {
      paths.deadlines[name] = nil
      paths.silentPeers.remove(name)
      return publish(nil, to: name)
    }
    let peering: MeshConnection.PeerState? = peering(with: name)
    let former: PathChoice = table.choice
    table.expire(now: now)
    track(peering, of: name, in: &table)
    var deadline: MeshInstant? = advanceDirectSessions(with: name)
    if peering?.isMeasured != true, direct.peers[name]?.sessions.current == nil {
      table.prober.removePaths()
    }
    deadline = deadline.earlier(ping(name, peering, &table))
    noticeFailure(in: &table)
    let hasChanged: Bool = choose(for: name, peering, in: &table)
    deadline = deadline.earlier(advanceFinder(name, &table))
    deadline = deadline.earlier(queryRelays(about: name, peering, &table))
    let output: [OverlayProbe] = table.prober.takeOutput()
    if peering?.isMeasured == true || direct.peers[name]?.sessions.current != nil {
      probes += output
    }
    paths.tables[name] = table
    // The new path and its ping rate take effect in a second pass.
    paths.deadlines[name] = hasChanged ? now : deadline.earlier(table.deadline)
    if table.isSilent { paths.silentPeers.insert(name) } else { paths.silentPeers.remove(name) }
    if let peering, peering.isMeasured { steerSession(of: name, peering) }
    publish(link(to: name, self.peering(with: name), table), to: name)
    applyRelay(for: name, isWishNew: former.challengingRelay != table.choice.challengingRelay)
    if table.choice.kind != former.kind { recordMove(to: name, from: former, table.choice) }
  }

  /// Brings a table up to date with the peer's session.
  private func track(
    _ peering: MeshConnection.PeerState?, of name: PeerName, in table: inout PathTable
  ) {
    if table.session != sessionOfPeer[name] {
      (table.session, table.stream) = (sessionOfPeer[name], PathMonitor(isTCP: true))
      table.prober.setSessionRoute(nil)
    }
    table.defaultHop = defaultHop(to: name)
    table.prober.ownNetworks = paths.networks
    let link = peering?.isMeasured == true ? peering?.overlay.sleeveLink : nil
    table.prober.setSessionRoute(
      link?.isWorking == true ? link?.remote.map { PathRoute(remote: $0) } : nil)
    table.prober.record(peering?.fallback?.requests.evidence ?? peering?.overlay.latestHeartbeats)
    table.prober.acceptsRoutes =
      !options.forcesTCP && (peering?.isDistant == true || direct.peers[name] != nil)
  }

  /// Sends the pings that are due, and returns when the TCP path needs the next.
  private mutating func ping(
    _ name: PeerName, _ peering: MeshConnection.PeerState?, _ table: inout PathTable
  ) -> MeshInstant? {
    // On the local network, pings only have to find a host that has lost power.
    let least: Int = peering?.isDistant == false ? 500 : 200
    var pauses: PingPauses = table.activity.pauses(
      fastest: .milliseconds(min(max(least, 20 * paths.busyCount), 1000)))
    if table.failureEnd != nil { pauses.used = min(pauses.used ?? .seconds(1), .seconds(1)) }
    // A neighbour also relays frames, which end-to-end encryption lengthens.
    let wantedMTU: Int = peering == nil ? options.overlayMTU : min(options.underlayMTU, 65_000)
    table.prober.advance(
      pauses, patience: pathPatience, underlayMTU: options.underlayMTU, overlayMTU: wantedMTU,
      now: now)
    guard peering?.isMeasured == true, let session = table.session else { return nil }
    var pause: Duration? = table.activity.isInBurst ? pauses.unused : nil
    if table.isInDoubt, peering?.isDistant == true { pause = pause ?? .seconds(1) }
    if table.choice.kind == .tcp {
      pause = pauses.used ?? (table.stream.quality?.sampleCount ?? 0 < 3 ? .seconds(1) : nil)
    }
    if table.stream.pingAt(pause: pause).isDue(now) {
      table.streamSequence &+= 1
      table.stream.recordPing(table.streamSequence, now: now)
      send(.ping(table.streamSequence), on: session)
    }
    return table.stream.pingAt(pause: pause)
  }

  private func noticeFailure(in table: inout PathTable) {
    guard table.choice.relay == nil, table.straightMonitor?.state.hasFailed == true else { return }
    let now: MeshInstant = now
    table.recordFailure(now: now)
    // The other routes often fail with the one in use, as when this host has moved.
    table.prober.suspend(now: now) { !$0.monitor.hasAnswered(within: .seconds(1), now: now) }
  }

  // MARK: Choosing

  /// Returns whether the path or the ping rate has changed.
  private func choose(
    for name: PeerName, _ peering: MeshConnection.PeerState?, in table: inout PathTable
  ) -> Bool {
    let (former, wasInBurst): (PathKind?, Bool) = (table.choice.kind, table.activity.isInBurst)
    table.choice = table.choice.next(
      among: candidates(to: name, peering, table), isBulk: table.activity.isBulk, now: now)
    table.prober.usedRoute = table.choice.route
    if table.choice.kind != former, former != nil { table.choiceChangedAt = now }
    table.prober.asksForBurst = table.choice.needsSamples && peering?.isDistant != false
    if table.prober.asksForBurst { table.activity.beginBurst(now: now) }
    return table.choice.kind != former || table.activity.isInBurst != wasInBurst
  }

  /// Returns the rows of a table: the UDP routes, TCP, and the relays.
  func candidates(
    to name: PeerName, _ peering: MeshConnection.PeerState?, _ table: PathTable
  ) -> [PathCandidate] {
    let isForced: Bool = options.forcesTCP && peering?.fallback != nil
    var all: [PathCandidate] = table.prober.paths.map { path in
      PathCandidate(
        kind: .udp(path.route), quality: path.monitor.quality,
        rank: table.prober.rank(of: path.route),
        obstacle: isForced ? .excluded : table.prober.obstacle(of: path),
        isFresh: path.monitor.hasAnswered(within: .seconds(4), now: now),
        isPoliced: peering?.isDistant != false && table.isPoliced(path, now: now))
    }
    let isStreamUsed: Bool = peering?.fallback?.isWanted == true
    if isStreamUsed || (peering?.fallback != nil && peering?.isDistant == true && !all.isEmpty) {
      all.append(
        PathCandidate(
          kind: .tcp, quality: table.stream.quality,
          isFresh: table.stream.hasAnswered(within: .seconds(4), now: now)))
    }
    return isForced ? all : all + relayCandidates(to: name, table)
  }

  // MARK: Applying the choice

  /// Tells a measured session whether it is idle, has failed, or should use TCP.
  private mutating func steerSession(of name: PeerName, _ peering: MeshConnection.PeerState) {
    guard let table: PathTable = paths.tables[name], let session = table.session else { return }
    let isIdle: Bool = table.activity.level <= .sparse
    if peering.overlay.rests, peering.overlay.isIdle != isIdle {
      withOverlay(of: session) { $0.setIdle(isIdle, now: $1) }
    }
    if let problem: String = peering.isDistant ? deadEnd(of: name, peering, table) : nil {
      fastConvergence.begin(now: now)
      return end(session, SessionCloseReason(refusal: .overlay, problem: problem, isSilence: true))
    }
    // The queries for heartbeats run beside the last pings, so that TCP is ready when those fail.
    if table.isMissingAnswers, table.choice.kind != .tcp || table.stream.state.hasFailed {
      doubtUDP(of: session)
    }
    let prefersTCP: Bool =
      options.forcesTCP || (table.choice.kind == .tcp && table.choice.advantage != nil)
    guard peering.fallback?.isPreferred == !prefersTCP else { return }
    connections[session]?.peering?.fallback?.isPreferred = prefersTCP
    maintainFallback(of: session)
  }

  /// Says why a session should end before its timeout, so that frames and gossip take a relay.
  private func deadEnd(
    of name: PeerName, _ peering: MeshConnection.PeerState, _ table: PathTable
  ) -> String? {
    guard peering.isEstablished else { return nil }
    // The peer's first message on a session lists that session, so a description without the
    // session is a later one.
    if let known: PeerDescription = topology.peers[name], known.uid == peering.features.uid,
      compares(.topology, with: name), known.version > 0,
      known.connection(with: options.name) == nil
    {
      return "the peer has given up the connection"
    }
    let isReachable: Bool = table.legs.values.contains {
      $0.flags.contains(.isFresh) && $0.queriedAt.duration(to: now) < .seconds(2)
    }
    guard isReachable, table.isSilent, table.stream.state.hasFailed,
      table.directPath == nil, peering.fallback?.udpState == .down
    else { return nil }
    return "neither UDP nor TCP reaches the peer, which still answers a relay"
  }

  /// Returns the link for the best UDP route besides the session's; nil if the peer needs none.
  private func link(
    to name: PeerName, _ peering: MeshConnection.PeerState?, _ table: PathTable
  ) -> MeshForwardingState.DirectLink? {
    if let peer: DirectPeer = direct.peers[name], let keys: LinkKeySet = peer.keys {
      return MeshForwardingState.DirectLink(
        to: name, table, keys: keys, meshPort: options.port, offer: peer.finder.remote,
        searchTarget: peer.finder.searchTarget)
    }
    guard table.formerLink == nil, table.prober.path != nil, let peering, peering.isMeasured,
      let suite: CipherSuite = peering.overlay.sleeveLink?.security?.suite
    else { return table.formerLink?.link }
    // The session's keys apply.
    let keys = LinkKeySet(suite: suite, openings: [], renewedAt: MeshInstant(nanoseconds: 0))
    return MeshForwardingState.DirectLink(
      to: name, table, keys: keys, meshPort: options.port,
      offer: PathOffer(workerCount: UInt8(clamping: peering.features.workerCount ?? 1)),
      searchTarget: nil)
  }

  private mutating func publish(_ link: MeshForwardingState.DirectLink?, to name: PeerName) {
    let former: MeshForwardingState.DirectLink? = forwarding.directLinks[name]
    guard link != former else { return }
    forwarding.directLinks[name] = link
    direct.host.openPortCount = forwarding.directLinks.values.count { $0.traversalPort != nil }
    if !effects.contains(.forwardingChanged) { effects.append(.forwardingChanged) }
    if hasIdentity, sessionOfPeer[name] != nil { maintainRelayedPeers() }
    if link?.neighbour.sleeve?.remote != former?.neighbour.sleeve?.remote { isPlanNeeded = true }
    let isUsed: Bool = link?.neighbour.isEstablished == true
    guard isUsed != (former?.neighbour.isEstablished == true) else { return }
    direct.host.candidates.mapping = candidates.mapping
    let address: UnderlaySocketAddress? = (isUsed ? link : former)?.neighbour.sleeve?.remote
    record(
      .peers, .info, isUsed ? "direct path found" : "direct path ended",
      ["peer": name.description, "address": address?.description ?? ""])
  }

  /// Logs a move that measurements have caused, and the return.
  private mutating func recordMove(to name: PeerName, from former: PathChoice, _ choice: PathChoice)
  {
    guard let kind: PathKind = choice.kind, let advantage = choice.advantage,
      advantage != .rank || former.advantage ?? .rank != .rank
    else { return }
    let reason: String =
      switch advantage {
      case .loss, .policing: "less loss"
      case .roundTrip: "shorter round trip"
      case .rank: "the preferred path is good again"
      }
    let path: String =
      switch kind {
      case .udp(let route): "direct to \(route.remote)"
      case .tcp: "over TCP"
      case .relay(let relay): "relayed by \(title(of: relay))"
      }
    record(
      .peers, .info, "path changed", ["peer": name.description, "path": path, "reason": reason])
  }
}
