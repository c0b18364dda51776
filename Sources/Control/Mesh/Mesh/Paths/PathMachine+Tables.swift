// SPDX-License-Identifier: Apache-2.0

import Inet
import Sealing

// Keeps a table of paths for each peer, and turns the choices into outputs.
extension PathMachine {
  /// How long a silent path is probed. Without neighbours, no other path can be negotiated.
  private func pathPatience(_ mesh: MeshView) -> Duration {
    .seconds(mesh.sessionOfPeer.isEmpty ? 60 : 6)
  }

  /// Creates a table for each peer that may have a choice of paths, and removes the others.
  mutating func reconcileTables(_ mesh: MeshView) {
    guard mesh.options.hasIdentity || mesh.options.passwords != nil || !tables.isEmpty else {
      return
    }
    var uids: [PeerName: UInt64] = direct.peers.mapValues(\.uid)
    for route in mesh.forwarding.peers where uids[route.name] == nil {
      let hasChoice: Bool =
        mesh.peering(with: route.name).map { $0.isMeasured || tables[route.name] != nil }
        ?? mesh.options.hasIdentity
      if hasChoice { uids[route.name] = route.uid }
    }
    for (name, table) in tables where uids[name] != table.uid {
      (tables[name], deadlines[name]) = (nil, mesh.now)
    }
    for (name, uid) in uids {
      let table: PathTable? = tables[name]
      if table == nil { tables[name] = PathTable(peer: name, uid: uid) }
      let isCurrent: Bool =
        table?.legs.isEmpty == true && table?.session == mesh.sessionOfPeer[name]
        && table?.defaultHop == mesh.defaultHop(to: name)
      if !isCurrent { deadlines[name] = mesh.now }
    }
  }

  // MARK: Timers

  /// Sends the probes that are due, and chooses a path. Apply the outputs, then call `publish`.
  mutating func advancePaths(to name: PeerName, _ mesh: MeshView, _ context: inout MeshContext) {
    guard var table: PathTable = tables.removeValue(forKey: name) else {
      (deadlines[name], straightRoundTrips[name]) = (nil, nil)
      silentPeers.remove(name)
      return
    }
    let peering: MeshConnection.PeerState? = mesh.peering(with: name)
    let former: PathChoice = table.choice
    table.expire(now: mesh.now)
    track(peering, of: name, in: &table, mesh)
    var deadline: MeshInstant? = advanceDirectSessions(with: name, mesh, &context)
    if peering?.isMeasured != true, direct.peers[name]?.sessions.current == nil {
      table.prober.removePaths()
    }
    deadline = deadline.earlier(ping(name, peering, &table, mesh, &context))
    noticeFailure(in: &table, mesh)
    let hasChanged: Bool = choose(for: name, peering, in: &table, mesh)
    deadline = deadline.earlier(advanceFinder(name, &table, mesh, &context))
    deadline = deadline.earlier(queryRelays(about: name, peering, &table, mesh, &context))
    let output: [OverlayProbe] = table.prober.takeOutput()
    if peering?.isMeasured == true || direct.peers[name]?.sessions.current != nil {
      context.probes += output
    }
    tables[name] = table
    straightRoundTrips[name] =
      table.choice.relay == nil ? .some(table.straightMonitor?.quality?.roundTrip) : .none
    // The new path and its ping rate take effect in a second pass.
    deadlines[name] = hasChanged ? mesh.now : deadline.earlier(table.deadline)
    if table.isSilent { silentPeers.insert(name) } else { silentPeers.remove(name) }
    if let peering, peering.isMeasured { steerSession(of: name, peering, mesh) }
    if former.challengingRelay != table.choice.challengingRelay { outputs.append(.relaysChanged) }
    if table.choice.kind != former.kind {
      recordMove(to: name, from: former, table.choice, mesh, &context)
    }
  }

  /// Brings a table up to date with the peer's session.
  private func track(
    _ peering: MeshConnection.PeerState?, of name: PeerName, in table: inout PathTable,
    _ mesh: MeshView
  ) {
    if table.session != mesh.sessionOfPeer[name] {
      (table.session, table.stream) = (mesh.sessionOfPeer[name], PathMonitor(isTCP: true))
      table.prober.setSessionRoute(nil)
    }
    table.defaultHop = mesh.defaultHop(to: name)
    table.prober.ownNetworks = networks
    let link = peering?.isMeasured == true ? peering?.overlay.sleeveLink : nil
    table.prober.setSessionRoute(
      link?.isWorking == true ? link?.remote.map { PathRoute(remote: $0) } : nil)
    table.prober.record(peering?.fallback?.requests.evidence ?? peering?.overlay.latestHeartbeats)
    table.prober.setLoaded(table.activity.isLoaded)
    table.stream.queue.isLoaded = table.activity.isLoaded
    table.prober.acceptsRoutes =
      !mesh.options.forcesTCP && (peering?.isDistant == true || direct.peers[name] != nil)
  }

  /// Sends the pings that are due, and returns when the TCP path needs the next.
  private mutating func ping(
    _ name: PeerName, _ peering: MeshConnection.PeerState?, _ table: inout PathTable,
    _ mesh: MeshView, _ context: inout MeshContext
  ) -> MeshInstant? {
    // On the local network, pings only have to find a host that has lost power.
    let isLocal: Bool = peering?.isDistant == false
    let least: Int = isLocal ? 500 : 200
    var pauses: PingPauses = table.activity.pauses(
      fastest: .milliseconds(min(max(least, 20 * busyCount), 1000)), isLocal: isLocal)
    if table.failureEnd != nil { pauses.used = min(pauses.used ?? .seconds(1), .seconds(1)) }
    // A neighbour also relays frames, which end-to-end encryption lengthens.
    let wantedMTU: Int =
      peering == nil ? mesh.options.overlayMTU : min(mesh.options.underlayMTU, 65_000)
    table.prober.advance(
      pauses, patience: pathPatience(mesh), underlayMTU: mesh.options.underlayMTU,
      overlayMTU: wantedMTU,
      now: mesh.now)
    guard peering?.isMeasured == true, let session = table.session else { return nil }
    var pause: Duration? = table.activity.isInBurst ? pauses.unused : nil
    if table.isInDoubt, peering?.isDistant == true { pause = pause ?? .seconds(1) }
    if table.choice.kind == .tcp {
      pause = pauses.used ?? (table.stream.quality?.sampleCount ?? 0 < 3 ? .seconds(1) : nil)
    }
    if table.stream.pingAt(pause: pause).isDue(mesh.now) {
      table.streamSequence &+= 1
      table.stream.recordPing(table.streamSequence, now: mesh.now)
      context.send(.ping(table.streamSequence), on: session)
    }
    return table.stream.pingAt(pause: pause)
  }

  private func noticeFailure(in table: inout PathTable, _ mesh: MeshView) {
    guard table.choice.relay == nil, table.straightMonitor?.isUnresponsive == true else { return }
    table.recordFailure(now: mesh.now)
    // The other routes often fail with the one in use, as when this host has moved.
    table.prober.suspend(now: mesh.now) {
      !$0.monitor.hasAnswered(within: .seconds(1), now: mesh.now)
    }
  }

  // MARK: Choosing

  /// Returns whether the path or the ping rate has changed.
  private func choose(
    for name: PeerName, _ peering: MeshConnection.PeerState?, in table: inout PathTable,
    _ mesh: MeshView
  ) -> Bool {
    let (former, wasInBurst): (PathKind?, Bool) = (table.choice.kind, table.activity.isInBurst)
    table.choice = table.choice.next(
      among: candidates(to: name, peering, table, mesh), isBulk: table.activity.isBulk,
      now: mesh.now)
    table.prober.usedRoute = table.choice.route
    if table.choice.kind != former, former != nil { table.choiceChangedAt = mesh.now }
    table.prober.asksForBurst = table.choice.needsSamples && peering?.isDistant != false
    if table.prober.asksForBurst { table.activity.beginBurst(now: mesh.now) }
    return table.choice.kind != former || table.activity.isInBurst != wasInBurst
  }

  /// Returns the rows of a table: the UDP routes, TCP, and the relays.
  func candidates(
    to name: PeerName, _ peering: MeshConnection.PeerState?, _ table: PathTable, _ mesh: MeshView
  ) -> [PathCandidate] {
    let isForced: Bool = mesh.options.forcesTCP && peering?.fallback != nil
    var all: [PathCandidate] = table.prober.paths.map { path in
      PathCandidate(
        kind: .udp(path.route), quality: path.monitor.quality,
        rank: table.prober.rank(of: path.route),
        obstacle: isForced ? .excluded : table.prober.obstacle(of: path),
        isFresh: path.monitor.hasAnswered(within: .seconds(4), now: mesh.now),
        isPoliced: peering?.isDistant != false && table.isPoliced(path, now: mesh.now))
    }
    let isStreamUsed: Bool = peering?.fallback?.isWanted == true
    let mayBeatUDP: Bool = peering?.fallback != nil && peering?.isDistant == true && !all.isEmpty
    if isStreamUsed || mayBeatUDP {
      all.append(
        PathCandidate(
          kind: .tcp, quality: table.stream.quality,
          isFresh: table.stream.hasAnswered(within: .seconds(4), now: mesh.now)))
    }
    return isForced ? all : all + relayCandidates(to: name, table, mesh)
  }

  // MARK: Applying the choice

  /// Tells a measured session whether it is idle, has failed, or should use TCP.
  private mutating func steerSession(
    of name: PeerName, _ peering: MeshConnection.PeerState, _ mesh: MeshView
  ) {
    guard let table: PathTable = tables[name], let session = table.session else { return }
    let isIdle: Bool = table.activity.level < .steady
    if peering.overlay.rests, peering.overlay.isIdle != isIdle {
      outputs.append(.steer(session, .idle(isIdle)))
    }
    if let problem: String = peering.isDistant ? deadEnd(of: name, peering, table, mesh) : nil {
      return outputs.append(.abandon(session, problem: problem))
    }
    let queue: QueueDetector? =
      table.activity.level == .idle ? nil : table.prober[table.prober.sessionRoute]?.monitor.queue
    let delay: Duration = queue?.delay ?? .zero
    if let known: Duration = peering.fallback?.requests.queueDelay,
      max(known - delay, delay - known) > .milliseconds(100)
    {
      outputs.append(.steer(session, .queueDelay(delay)))
    }
    // The queries for heartbeats run beside the last pings, so that TCP is ready when those fail.
    if table.isMissingAnswers, table.choice.kind != .tcp || table.stream.state.hasFailed {
      outputs.append(.steer(session, .requestHeartbeats))
    }
    let prefersTCP: Bool =
      mesh.options.forcesTCP || (table.choice.kind == .tcp && table.choice.advantage != nil)
    guard peering.fallback?.isPreferred == !prefersTCP else { return }
    outputs.append(.steer(session, .preferTCP(prefersTCP)))
  }

  /// Says why a session should end before its timeout, so that frames and gossip take a relay.
  private func deadEnd(
    of name: PeerName, _ peering: MeshConnection.PeerState, _ table: PathTable, _ mesh: MeshView
  ) -> String? {
    guard peering.isEstablished else { return nil }
    let sendsDeltas: Bool =
      mesh.options.hasDigests && peering.features.digests.contains(GossipChannel.topology.name)
    // The peer's first message on a session lists that session, so a description without the
    // session is a later one.
    if let known: PeerDescription = mesh.topology.peers[name], known.uid == peering.features.uid,
      sendsDeltas, known.version > 0,
      known.connection(with: mesh.options.name) == nil
    {
      return "the peer has given up the connection"
    }
    let isReachable: Bool = table.legs.values.contains {
      $0.flags.contains(.isFresh) && $0.queriedAt.duration(to: mesh.now) < .seconds(2)
    }
    let hasUDPFailed: Bool =
      table.directPath == nil && peering.fallback?.requests.areUnanswered == true
    guard isReachable, table.isSilent, hasUDPFailed, table.stream.state.hasFailed else {
      return nil
    }
    return "neither UDP nor TCP reaches the peer, which still answers a relay"
  }

  /// Returns the link for the best UDP route besides the session's; nil if the peer needs none.
  private func link(
    to name: PeerName, _ peering: MeshConnection.PeerState?, _ table: PathTable, _ mesh: MeshView
  ) -> MeshForwardingState.DirectLink? {
    if let peer: DirectPeer = direct.peers[name], let keys: LinkKeySet = peer.keys {
      return MeshForwardingState.DirectLink(
        to: name, table, keys: keys, meshPort: mesh.options.port, offer: peer.finder.remote,
        searchTarget: peer.finder.searchTarget)
    }
    guard table.formerLink == nil, table.prober.path != nil, let peering, peering.isMeasured,
      let suite: CipherSuite = peering.overlay.sleeveLink?.security?.suite
    else { return table.formerLink?.link }
    // The session's keys apply.
    let keys = LinkKeySet(suite: suite, openings: [], renewedAt: MeshInstant(nanoseconds: 0))
    return MeshForwardingState.DirectLink(
      to: name, table, keys: keys, meshPort: mesh.options.port,
      offer: PathOffer(workerCount: UInt8(clamping: peering.features.workerCount ?? 1)),
      searchTarget: nil)
  }

  /// Reports the peer's direct link and next hop if they differ from those in use.
  mutating func publish(_ name: PeerName, _ mesh: MeshView, _ context: inout MeshContext) {
    publish(
      tables[name].flatMap { link(to: name, mesh.peering(with: name), $0, mesh) }, to: name, mesh,
      &context)
    if isNextHopOutdated(name, mesh) { outputs.append(.nextHopChanged) }
  }

  private mutating func publish(
    _ link: MeshForwardingState.DirectLink?, to name: PeerName, _ mesh: MeshView,
    _ context: inout MeshContext
  ) {
    let former: MeshForwardingState.DirectLink? = mesh.forwarding.directLinks[name]
    guard link != former else { return }
    outputs.append(.directLink(name, link))
    if former?.traversalPort != nil { direct.host.openPortCount -= 1 }
    if link?.traversalPort != nil { direct.host.openPortCount += 1 }
    let isUsed: Bool = link?.neighbour.isEstablished == true
    guard isUsed != (former?.neighbour.isEstablished == true) else { return }
    direct.host.candidates.mapping = ownCandidates(mesh).mapping
    let address: UnderlaySocketAddress? = (isUsed ? link : former)?.neighbour.sleeve?.remote
    context.record(
      .peers, .info, isUsed ? "direct path found" : "direct path ended",
      ["peer": name.description, "address": address?.description ?? ""])
  }

  /// Logs a move that measurements have caused, and the return.
  private func recordMove(
    to name: PeerName, from former: PathChoice, _ choice: PathChoice, _ mesh: MeshView,
    _ context: inout MeshContext
  ) {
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
      case .relay(let relay): "relayed by \(title(of: relay, mesh))"
      }
    context.record(
      .peers, .info, "path changed", ["peer": name.description, "path": path, "reason": reason])
  }
}
