// SPDX-License-Identifier: Apache-2.0

extension MeshStateMachine {
  /// When to deliver `MeshInput.deadline`, if at all.
  public var nextDeadline: MeshInstant? {
    gossipAt.earlier(topologyChannel.nextDeadline).earlier(routes.dueAt).earlier(dialAt)
      .earlier(echoes.dueAt)
      .earlier(responseDeadline).earlier(connectionsDeadline).earlier(longGossip.dueAt)
      .earlier(relayed.deadline).earlier(paths.deadlines.values.min())
  }

  var probeIntervals: ProbeIntervals { ProbeIntervals(neighbourCount: sessionOfPeer.count) }

  /// Whether the mesh is large enough for its dials and gossip to overload a host.
  var isPaced: Bool { topology.peers.count >= 16 }

  var overloadBackoff: Duration { isPaced ? overload.backoff : .zero }

  /// Records a connection's new deadline. The global deadline only moves earlier here, so that only
  /// the timer input scans all connections.
  mutating func deadlineChanged(of session: SessionIdentifier) {
    guard let deadline = connections[session]?.nextDeadline else { return }
    deadlines[session] = deadline
    connectionsDeadline = connectionsDeadline.earlier(deadline)
  }

  /// Runs all expired timers.
  mutating func advance() {
    let now = now
    if let due = nextDeadline, due <= now { overload.record(lateness: due.duration(to: now)) }
    (routes.backoff, topologyChannel.backoff) = (overloadBackoff, overloadBackoff)
    if !contests.isEmpty { resolveNameConflicts() }
    let due: [SessionIdentifier] = deadlines.compactMap { $0.value <= now ? $0.key : nil }
    for session in due.sorted(by: { $0.number < $1.number }) {
      advance(session)
      deadlines[session] = connections[session]?.nextDeadline
    }
    if echoes.dueAt.isDue(now) { sendEchoRequests() }
    if responseDeadline.isDue(now) { expireRequests() }
    if let debt = longGossip.takeDeferredSend(now: now),
      compares(debt.channel, with: debt.neighbour)
    {
      offerState(of: debt.channel, to: debt.neighbour)
    }
    if topologyChannel.collectAt.isDue(now) { collectGarbage() }
    if topologyChannel.updatesAt.isDue(now) { sendUpdates() }
    if let names = topologyChannel.takeAnnouncement(now: now) { announce(names) }
    if let due = gossipAt, due <= now {
      let next = due.advanced(by: MeshTiming.gossip)
      gossipAt = next > now ? next : now.advanced(by: MeshTiming.gossip)
      gossipEverything()
    }
    connectionsDeadline = deadlines.values.min()
    if dialAt.isDue(now) { isPlanNeeded = true }
  }

  private mutating func advance(_ session: SessionIdentifier) {
    guard let connection = connections[session] else { return }
    guard connection.silenceDeadline > now else { return endSilent(session) }
    guard let peering = connection.peering else { return }
    guard !peering.upgrade.deadline.isDue(now) else {
      let problem: String =
        connection.credential == nil
        ? Self.keyRequired(of: peering.features.name) : "the peer did not renew the session's keys"
      return end(session, SessionCloseReason(refusal: .credential, problem: problem))
    }
    if peering.upgrade.renewsAt.isDue(now) { renew(session) }
    if peering.heartbeatAt <= now {
      let quiet: Duration =
        peering.isEstablished ? probeIntervals.sessionHeartbeat : MeshTiming.heartbeatPending
      let pause: Duration = peering.isQuiet ? quiet : MeshTiming.heartbeat
      connections[session]?.peering?.heartbeatAt = now.advanced(by: pause)
      let seconds = UInt8(clamping: pause.components.seconds)
      send(.heartbeat, peering.isQuiet ? [seconds] : [], on: session)
    }
    if peering.overlay.nextDeadline.isDue(now) {
      withOverlay(of: session) { $0.advance(now: $1) }
    }
    if peering.fallback?.nextDeadline.isDue(now) == true { maintainFallback(of: session) }
    if peering.reauthentication?.nextDeadline.isDue(now) == true {
      withReauthentication(of: session) { $0.advance(now: $1) }
    }
    if connection.reflection.queryAt.isDue(now) { queryReflection(on: session) }
  }

  private mutating func endSilent(_ session: SessionIdentifier) {
    let problem: String =
      connections[session]?.peering.map {
        "no messages from the peer for \($0.silenceMax.components.seconds) s"
      } ?? "handshake timed out: is the remote host a Weft or Weave Net peer?"
    end(session, SessionCloseReason(refusal: .slow, problem: problem, isSilence: true))
  }

  /// Returns the matching sessions, sorted for deterministic output.
  func sessions(where predicate: (MeshConnection) -> Bool) -> [SessionIdentifier] {
    connections.filter { predicate($0.value) }.keys.sorted { $0.number < $1.number }
  }
}
