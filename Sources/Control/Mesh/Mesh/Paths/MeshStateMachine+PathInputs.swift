// SPDX-License-Identifier: Apache-2.0

public import Inet

// Passes probes, messages, traffic counts and the kernel's routes to the path tables.
extension MeshStateMachine {
  /// The peers whose packets `MeshInput.traffic` must count.
  public var peersWithPathTables: Set<PeerName> { Set(paths.tables.keys) }

  /// The peers that have stopped answering under traffic, although their route still exists.
  public var silentPeers: Set<PeerName> { paths.silentPeers }

  // MARK: Probes

  /// Passes a frame to the peer's table. Returns false if the session needs the frame.
  mutating func takePathProbe(_ frame: OverlayControlFrame, on session: SessionIdentifier?) -> Bool
  {
    let name: PeerName = frame.peer
    let peering: MeshConnection.PeerState? = session.flatMap { connections[$0]?.peering }
    guard frame.overlay == .sleeve,
      peering?.isMeasured == true || forwarding.directLinks[name] != nil
    else { return false }
    // MTU probes do not say which of the two they belong to.
    if frame.content == .lengthTest {
      updateTable(name) { $0.prober.receiveLengthProbe(frame, now: $1) }
    }
    guard case .heartbeat(let bits, _) = frame.content else { return session == nil }
    if let uid = peering?.uid, bits == uid || bits ^ ~uid < UInt64(LanePortMonitor.laneCount) {
      return false
    }
    guard let probe = PathProbe(bits: bits) else { return session == nil }
    direct.peers[name]?.finder.receive(probe)
    updateTable(name) { table, now in
      if table.prober.receive(probe, from: frame.source, now: now) { table.failureEnd = nil }
      if probe.kind == .ping, probe.value == 1 { table.activity.beginBurst(now: now) }
      if probe.kind == .framesLost { table.recordLostFrames(now: now) }
    }
    if let session, peering?.isMeasured == true, probe.kind == .ping {
      reflectOtherSource(frame.source, on: session)
    }
    return true
  }

  mutating func pathsTooLong(to address: UnderlayAddress, pathMTU: Int) {
    for (name, table) in paths.tables
    where table.prober.paths.contains(where: { $0.route.remote.address == address }) {
      updateTable(name) { $0.prober.tooLong(to: address, pathMTU: pathMTU, now: $1) }
    }
  }

  // MARK: Messages

  mutating func send(_ message: PathMessage, on session: SessionIdentifier) {
    send(.overlayControl, [0, PathMessage.subTag] + message.bytes, on: session)
  }

  mutating func receivePathMessage(_ data: ArraySlice<UInt8>, on session: SessionIdentifier) {
    guard let peering = connections[session]?.peering, peering.isMeasured,
      let message = PathMessage(Array(data))
    else { return counts.overlays.badControls += 1 }
    let name: PeerName = peering.features.name
    switch message {
    case .addresses(let remote):
      connections[session]?.reflection.peerAddresses = remote.all
      let addresses: [UnderlaySocketAddress] = reachable(remote.all)
      updateTable(name) { table, _ in
        table.prober.localCandidates = remote.local
        table.prober.setOpenAddresses(addresses, pingsNow: true)
      }
    case .seenAt(let address):
      guard let known = connections[session]?.reflection.others, !known.contains(address) else {
        return
      }
      connections[session]?.reflection.others =
        known.suffix(PathCandidates.countMax - 1) + [address]
      direct.isStale = true
    case .ping(let sequence): send(.pong(sequence), on: session)
    case .pong(let sequence):
      updateTable(name) { table, now in
        if table.stream.recordPong(sequence, now: now) { table.failureEnd = nil }
      }
    case .legQuery(let peer, let time, let isInBurst, let wantsPromise):
      let leg: RelayLeg = leg(
        to: peer, queriedAt: time, isInBurst: isInBurst, wantsPromise: wantsPromise)
      send(.leg(peer, leg), on: session)
    case .leg(let peer, let leg): receive(leg, to: peer, from: name)
    }
  }

  /// Leaves out the addresses that this host has itself, or in whose family it has none.
  func reachable(_ addresses: [UnderlaySocketAddress]) -> [UnderlaySocketAddress] {
    addresses.map { nat64?.translating($0) ?? $0 }.filter { remote in
      !direct.addresses.contains(remote.address)
        && options.onlyFamily ?? remote.address.family == remote.address.family
    }
  }

  // MARK: The host

  public var nat64: NAT64Prefix? { dialScheduler.nat64 }

  mutating func recordTraffic(_ counts: [PeerName: PeerPacketCounts]) {
    let (now, wasIdle): (MeshInstant, Bool) = (now, paths.busyCount == 0)
    for (name, count) in counts {
      let hasFrames: Bool = paths.tables[name]?.activity.record(count, now: now) == true
      if paths.tables[name]?.frameLoss.record(count) == true { reportLostFrames(to: name) }
      direct.peers[name]?.finder.recordSecond(hasFrames: hasFrames, now: now)
      if hasFrames || paths.tables[name]?.failureEnd != nil { paths.deadlines[name] = now }
    }
    for name in counts.keys.sorted() { checkSessionMTU(of: name) }
    paths.busyCount = paths.tables.values.count { $0.activity.level > .sparse }
    if wasIdle, paths.busyCount > 0 { resumeReflectionQueries() }
    if paths.areAddressesStale { announceAddresses() }
  }

  private mutating func checkSessionMTU(of name: PeerName) {
    guard let table: PathTable = paths.tables[name], table.activity.level > .sparse,
      let session = table.session, let route = table.choice.route,
      route == table.prober.sessionRoute
    else { return }
    withOverlay(of: session) { $0.checkMTU(now: $1) }
  }

  private mutating func reportLostFrames(to name: PeerName) {
    updateTable(name) { table, _ in
      guard let route = table.prober.sessionRoute ?? table.prober.path?.route else { return }
      table.prober.send(PathProbe(kind: .framesLost), on: route)
    }
  }

  /// Ends the sessions that rest, because only new ones keep VXLAN ready.
  mutating func setNeedsVXLAN(_ needsVXLAN: Bool) {
    options.needsVXLAN = needsVXLAN
    for session in sessions(where: { needsVXLAN && $0.peering?.overlay.rests == true }) {
      redial(session, because: "VXLAN is needed now")
    }
  }

  /// Follows a change of the kernel's routes, rules or addresses. TCP would only time out, and the
  /// peers keep sending to the old address until then.
  mutating func sourcesChanged(_ sources: [UnderlayAddress: UnderlayAddress]) {
    let former: [UnderlayAddress: UnderlayAddress] = paths.sources
    paths.sources = sources
    let moved = Set(sources.filter { former[$0] ?? $1 != $1 }.keys)
    guard !moved.isEmpty else { return }
    for session in sessions(where: { $0.isOutbound && moved.contains($0.remote.address) }) {
      guard let connection: MeshConnection = connections[session], supportsReflection(connection),
        former[connection.remote.address] == connection.local.address
      else { continue }
      redial(session, because: "the route no longer leaves from \(connection.local.address)")
    }
    for (name, table) in paths.tables
    where table.prober.path.map({ moved.contains($0.route.remote.address) }) == true {
      updateTable(name) { $0.prober.suspend(now: $1) }
    }
  }
}
