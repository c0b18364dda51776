// SPDX-License-Identifier: Apache-2.0

import Inet

// Passes probes, messages, traffic counts and the kernel's routes to the path tables.
extension PathMachine {
  // MARK: Probes

  /// Passes a sleeve frame to the peer's table. Returns false if the session needs the frame.
  mutating func takePathProbe(_ frame: OverlayControlFrame, _ mesh: MeshView) -> Bool {
    let name: PeerName = frame.peer
    let session: SessionIdentifier? = mesh.sessionOfPeer[name]
    let peering: MeshConnection.PeerState? = session.flatMap { mesh.connections[$0]?.peering }
    guard peering?.isMeasured == true || mesh.forwarding.directLinks[name] != nil
    else { return false }
    // MTU probes do not say which of the two they belong to.
    if frame.content == .lengthTest {
      updateTable(name, now: mesh.now) { $0.prober.receiveLengthProbe(frame, now: $1) }
      // So short a probe means that the peer suspects a black hole, which replies would meet too.
      if frame.frameLength < PathMTUSearch.pathMTUMin, tables[name]?.activity.hasLongFrames == false
      {
        tables[name]?.activity.expectLongFrames(now: mesh.now)
        reportLongFrames(to: name)
      }
    }
    guard case .heartbeat(let bits, _) = frame.content else { return session == nil }
    if let uid = peering?.uid, bits == uid || bits ^ ~uid < UInt64(LanePortMonitor.laneCount) {
      return false
    }
    guard let probe = PathProbe(bits: bits) else { return session == nil }
    direct.peers[name]?.finder.receive(probe)
    updateTable(name, now: mesh.now) { table, now in
      if table.prober.receive(probe, from: frame.source, now: now) { table.failureEnd = nil }
      if probe.kind == .ping, probe.value == 1 { table.activity.beginBurst(now: now) }
      if probe.kind == .framesLost { table.recordLostFrames(now: now) }
    }
    if let session, peering?.fallback?.requests.isWaiting == true,
      frame.source == tables[name]?.prober.sessionRoute?.remote
    {
      outputs.append(.steer(session, .heard))
    }
    if let session, peering?.isMeasured == true, probe.kind == .ping {
      outputs.append(.steer(session, .reflect(frame.source)))
    }
    return true
  }

  mutating func pathsTooLong(to address: UnderlayAddress, pathMTU: Int, _ mesh: MeshView) {
    for (name, table) in tables
    where table.prober.paths.contains(where: { $0.route.remote.address == address }) {
      updateTable(name, now: mesh.now) { $0.prober.tooLong(to: address, pathMTU: pathMTU, now: $1) }
    }
  }

  // MARK: Messages

  mutating func receive(
    _ message: PathMessage, from name: PeerName, _ mesh: MeshView, _ context: inout MeshContext
  ) {
    guard let session: SessionIdentifier = mesh.sessionOfPeer[name] else { return }
    switch message {
    case .addresses(let remote):
      let addresses: [UnderlaySocketAddress] = reachable(remote.all, mesh)
      updateTable(name, now: mesh.now) { table, _ in
        table.prober.localCandidates = remote.local
        table.prober.setOpenAddresses(addresses, pingsNow: true)
      }
    case .seenAt: direct.isStale = true
    case .ping(let sequence): context.send(.pong(sequence), on: session)
    case .pong(let sequence):
      updateTable(name, now: mesh.now) { table, now in
        if table.stream.recordPong(sequence, now: now) { table.failureEnd = nil }
      }
    case .legQuery(let peer, let time, let isInBurst, let wantsPromise):
      let leg: RelayLeg = leg(
        to: peer, queriedAt: time, isInBurst: isInBurst, wantsPromise: wantsPromise, mesh)
      context.send(.leg(peer, leg), on: session)
    case .leg(let peer, let leg): receive(leg, to: peer, from: name, mesh)
    }
  }

  /// Leaves out the addresses that this host has itself, or in whose family it has none.
  func reachable(_ addresses: [UnderlaySocketAddress], _ mesh: MeshView) -> [UnderlaySocketAddress]
  {
    addresses.flatMap { nat64.translations(of: $0) + [$0] }.filter { remote in
      !direct.addresses.contains(remote.address)
        && mesh.options.onlyFamily ?? remote.address.family == remote.address.family
    }
  }

  // MARK: The host

  mutating func setAddresses(_ addresses: [UnderlayAddress], networks: [UnderlayPrefix]) {
    (direct.addresses, self.networks, direct.isStale) = (addresses, networks, true)
  }

  mutating func setNAT64(_ prefixes: [NAT64Prefix]) { (nat64, direct.isStale) = (prefixes, true) }

  mutating func setCanSearchPorts(_ can: Bool) { (direct.canSearch, direct.isStale) = (can, true) }

  /// Keeps a probe from counting as traffic.
  mutating func countProbe(_ probe: OverlayProbe) {
    tables.update(probe.peer) { $0.activity.countProbe(isLong: probe.isLong) }
  }

  mutating func recordTraffic(_ counts: [PeerName: PeerPacketCounts], _ mesh: MeshView) {
    (busyCount, activePeers) = (0, [])
    var isSteady: Bool = false
    for name in tables.keys.sorted() {
      guard let second = tables.update(name, { $0.recordTraffic(counts[name], now: mesh.now) })
      else { continue }
      if second.level > .sparse { busyCount += 1 }
      isSteady = isSteady || second.level == .steady
      guard counts[name] != nil else { continue }
      if second.hasFrames { activePeers.insert(name) }
      if second.hasLostFrames { reportLostFrames(to: name, mesh) }
      direct.peers.update(name) {
        $0.finder.recordSecond(hasFrames: second.hasFrames, now: mesh.now)
      }
      if second.hasFrames || second.hasFailed { deadlines[name] = mesh.now }
      guard second.level > .idle else { continue }
      if hasBlackHole(to: name, mesh) { tables.update(name) { $0.recordBlackHole(now: mesh.now) } }
      reportLongFrames(to: name)
      reportLoad(to: name, mesh)
    }
    if hasSteadyTraffic != isSteady {
      hasSteadyTraffic.toggle()
      outputs.append(.busy(hasSteadyTraffic))
    }
    if areAddressesStale { announceAddresses(mesh) }
  }

  private func hasBlackHole(to name: PeerName, _ mesh: MeshView) -> Bool {
    if let path: UDPPath = tables[name]?.directPath { return path.search.isRecovering }
    return mesh.peering(with: name)?.overlay.isRecoveringFromBlackHole == true
  }

  private mutating func reportLongFrames(to name: PeerName) {
    guard let table: PathTable = tables[name], table.activity.hasLongFrames,
      let session: SessionIdentifier = table.sessionInUse
    else { return }
    outputs.append(.steer(session, .longFrames))
  }

  private mutating func reportLoad(to name: PeerName, _ mesh: MeshView) {
    guard tables[name]?.activity.sendsLoad == true, let table: PathTable = tables[name],
      let session: SessionIdentifier = table.sessionInUse,
      let features: HandshakeFeatures = mesh.peering(with: name)?.features,
      !features.answersSurveys, table.activity.wantsPorts(remoteWorkerCount: features.workerCount)
    else { return }
    outputs.append(.steer(session, .load))
  }

  private mutating func reportLostFrames(to name: PeerName, _ mesh: MeshView) {
    updateTable(name, now: mesh.now) { table, _ in
      guard let route = table.prober.sessionRoute ?? table.prober.path?.route else { return }
      table.prober.send(PathProbe(kind: .framesLost), on: route)
    }
  }

  /// Follows a change of the kernel's routes, rules or addresses. TCP would only time out, and the
  /// peers keep sending to the old address until then.
  mutating func sourcesChanged(_ sources: [UnderlayAddress: UnderlayAddress], _ mesh: MeshView) {
    let former: [UnderlayAddress: UnderlayAddress] = self.sources
    self.sources = sources
    let moved = Set(sources.filter { former[$0] ?? $1 != $1 }.keys)
    guard !moved.isEmpty else { return }
    for session in mesh.sessions.all(where: { $0.isOutbound && moved.contains($0.remote.address) })
    {
      guard let connection: MeshConnection = mesh.connections[session],
        connection.supportsReflection(mesh.options),
        former[connection.remote.address] == connection.local.address
      else { continue }
      outputs.append(
        .steer(
          session, .redial(because: "the route no longer leaves from \(connection.local.address)")))
    }
    for (name, table) in tables
    where table.prober.path.map({ moved.contains($0.route.remote.address) }) == true {
      updateTable(name, now: mesh.now) { $0.prober.suspend(now: $1) }
    }
  }
}
