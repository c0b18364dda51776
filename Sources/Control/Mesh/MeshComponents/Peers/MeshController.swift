// SPDX-License-Identifier: Apache-2.0

internal import HostNetwork
package import Components
package import Config
internal import Forwarding
package import Inet
internal import Logging
package import Mesh
package import MeshAPI
internal import Sealing
package import Store
package import Transport

/// Runs the mesh: the state machine for peers and routes, its sockets, and link encryption keys.
///
/// `MeshStateMachine` makes the decisions. This component feeds it input, executes its effects and
/// passes its routes to the forwarding tables.
package final class MeshController: Component {
  private let dependencies: Dependencies
  private let transport: any MeshTransport
  private var options: Configuration.Mesh
  private var machine: MeshStateMachine
  private var targets: PeerTargets
  /// The targets that only `mesh.token_file` names. They are not persisted.
  private var tokenPeers: [String] = []
  /// The token's last list. Its next read must not undo `weft forget`.
  private var offeredPeers: [String] = []
  private var isDiscoveringNAT64: Bool = false
  private var nat64AgeSeconds: Int = 0
  private var addressBook = PeerAddressBook()
  private var tracker: PeerPathTracker
  private var writer: MeshTableWriter
  private var sampler = TrafficSampler()

  /// Creates a mesh that knows only the old daemon's neighbours. `leaseSeconds` is nil without the
  /// kernel fast path.
  package init(
    _ options: Configuration.Mesh, name: PeerName, vxlanPort: UInt16, copiesDSCP: Bool,
    facts: UnderlayProperties, leaseSeconds: Int? = nil, identity: MeshIdentity? = nil,
    channels: Set<GossipChannel>, transport: any MeshTransport,
    random: any RandomNumberGenerator & Sendable,
    _ dependencies: Dependencies
  ) {
    self.dependencies = dependencies
    self.transport = transport
    self.options = options
    targets = PeerTargets(defaultPort: options.port, dependencies.logger)
    writer = MeshTableWriter(
      options, vxlanPort: vxlanPort, copiesDSCP: copiesDSCP, facts: facts, dependencies)
    var random = random
    let uid = UInt64.random(in: 1 ... .max, using: &random)
    let table: (any FastPathTable)? = dependencies.engine.kernelTable
    var wanted: MeshStateMachine.Options = options.machineOptions(
      name: name, uid: uid, facts: facts, channels: channels, hasSegments: table != nil)
    // Without the fast path's UDP GSO, as with AF_XDP and DPDK, ESP is faster than sleeve.
    (wanted.identity, wanted.needsVXLAN) = (identity, table == nil)
    wanted.hasFrameStreams = transport.frameStreamCounts != nil
    // If encryption is now required, inherit unencrypted tunnels only within trusted subnets.
    let inherited: [InheritedFastPathState.Neighbour] = (table?.inheritance?.neighbours ?? [])
      .filter {
        one in
        !wanted.requiresEncryption
          || options.trustedSubnets.contains { $0.contains(one.remote.address) }
      }
    let neighbours = RestartingNeighbours(
      inheriting: inherited, areTrusted: wanted.requiresEncryption,
      peers: table?.inheritance?.peers ?? [],
      timeout: .seconds(leaseSeconds ?? ControlPlaneOptions.defaultLeaseSeconds),
      at: dependencies.clock())
    tracker = PeerPathTracker(neighbours, dependencies.logger)
    (wanted.outlivesDaemon, wanted.prefix) = (leaseSeconds != nil, dependencies.prefix)
    wanted.workerCount = dependencies.engine.scalingStatus.ceiling
    wanted.traversalPorts = TraversalPorts.range
    wanted.usedUDPPorts = { [host = dependencies.host, logger = dependencies.logger] in
      do { return try host.usedUDPPorts() } catch {
        logger.warning(
          "no port search: cannot list the UDP ports in use", metadata: ["error": "\(error)"])
        return Set(TraversalPorts.range)
      }
    }
    wanted.channels.insert(CrashGateways.channel)
    wanted.limitedChannels = [.views, .limitedQueries, GracefulRestartMessage.upgradeChannel]
    wanted.channels.formUnion(wanted.limitedChannels.union([.queries]))
    wanted.shortID = inherited.first?.network.source
    machine = MeshStateMachine(wanted, random: random)
    transport.setLimitsBySource(identity != nil)
  }

  /// Adds the old daemon's neighbours to the forwarding tables. Call before dialling.
  package func inherit(_ outbox: inout EventOutbox) {
    syncForwarding(&outbox)
    tracker.reportInherited(&outbox)
  }

  /// Continues the old daemon's encrypted links until they have new sessions.
  package func inherit(_ links: HandedLinks, at now: MeshInstant, _ outbox: inout EventOutbox) {
    tracker.continued.inherit(
      links.neighbours(of: options.name ?? .unknown, port: options.port, at: now), at: now)
    syncForwarding(&outbox)
  }

  /// Dials the stored peer targets, or the configured ones if the configuration has changed.
  package func begin(
    after stored: StoredPeerTargets, peers: SavedPeers, at now: MeshInstant,
    _ outbox: inout EventOutbox
  ) {
    syncForwarding(&outbox)
    let facts: UnderlayProperties = writer.facts
    take(.addresses(facts.addresses, networks: facts.networks), at: now, &outbox)
    discoverNAT64(&outbox)
    outbox.send(.listeners(.interestWanted))
    let wanted: [String] = addressBook.open(stored, peers: peers, options: options, &outbox)
    connect(wanted, isReplacing: false, at: now, &outbox)
  }

  /// Tells neighbours that this host's kernel is about to stop forwarding.
  package func sendGoodbye() {
    let goodbyes: [OverlayProbe] = tracker.restarting.goodbyes
    if !goodbyes.isEmpty { writer.send(goodbyes, machine) }
  }

  /// Releases the listening port to a new daemon and announces the upgrade. Sessions stay open.
  package func retire(_ outbox: inout EventOutbox) {
    transport.stopListening()
    addressBook.close()
    writer.send(tracker.announceUpgrade(machine, &outbox), machine)
  }

  package var hasLinksToHandOver: Bool { !linksToHandOver.isEmpty }

  private var linksToHandOver: [MeshForwardingState.Neighbour] {
    tracker.continuable(machine) + tracker.continued.neighbours(missingIn: machine.forwarding)
  }

  /// Forwards the last frames, and gives up the keys of the links that a new daemon can continue.
  package func releaseLinks(_ outbox: inout EventOutbox) -> HandedLinks {
    if !dependencies.engine.drain() {
      dependencies.logger.warning("workers are still busy; the handover loses their queued frames")
    }
    // A datagram that is accepted from now on could be replayed to the new daemon.
    guard dependencies.engine.setPuntPathPaused(true) else {
      dependencies.logger.warning("a worker does not respond, so the new weftd gets no keys")
      return HandedLinks()
    }
    let handed = HandedLinks(
      of: linksToHandOver, owner: options.name ?? .unknown, release: writer.keys.release)
    tracker.announce(handed, machine, &outbox)
    return handed
  }

  package func end() { transport.stop() }

  /// Adds to or replaces the peers to dial. Each target is in `PeerTarget` syntax.
  package func connect(
    _ wanted: [String], isReplacing: Bool, at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
    take(targets.aim(at: wanted, isReplacing: isReplacing), at: now, &outbox)
    recordTargets(at: now, &outbox)
  }

  /// Stops dialling these peers. Existing connections stay open.
  package func forget(_ unwanted: [String], at now: MeshInstant, _ outbox: inout EventOutbox) {
    take(targets.drop(unwanted), at: now, &outbox)
    addressBook.forget(unwanted)
    recordTargets(at: now, &outbox)
  }

  private func setTokenPeers(_ wanted: [String], at now: MeshInstant, _ outbox: inout EventOutbox) {
    let dropped: [String] = tokenPeers.filter { !wanted.contains($0) }
    let added: [String] = wanted.filter {
      !offeredPeers.contains($0) && !targets.texts.contains($0)
    }
    offeredPeers = wanted
    tokenPeers = wanted.filter { tokenPeers.contains($0) || added.contains($0) }
    if !dropped.isEmpty { take(targets.drop(dropped), at: now, &outbox) }
    if !added.isEmpty { take(targets.aim(at: added, isReplacing: false), at: now, &outbox) }
  }

  /// Persists the peer targets if they changed.
  private func recordTargets(at now: MeshInstant, _ outbox: inout EventOutbox) {
    let wanted: [String] = targets.texts.filter { !tokenPeers.contains($0) }
    addressBook.record(StoredPeerTargets(configured: options.targets, wanted: wanted), &outbox)
    if let input = addressBook.sync(machine, &outbox) { take(input, at: now, &outbox) }
  }

  // MARK: Events

  package var deadline: MeshInstant? {
    machine.nextDeadline.earlier(targets.deadline).earlier(writer.keys.deadline)
      .earlier(tracker.deadline)
  }

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch event {
    case .workersReported: takeControlFrames(at: now, &outbox)
    case .due: advance(to: now, &outbox)
    case .second:
      nat64AgeSeconds += 1
      if nat64AgeSeconds >= 600 { discoverNAT64(&outbox) }
      recheck(at: now, &outbox)
      sampleTraffic(at: now, &outbox)
      addressBook.track(machine)
      if let input = addressBook.sync(machine, &outbox) { take(input, at: now, &outbox) }
    case .configured(let wanted):
      adopt(wanted.mesh, at: now, &outbox)
      tracker.restarting.timeout = .seconds(wanted.config.attachments.leaseSeconds)
      guard wanted.config.underlay.copiesDSCP != writer.copiesDSCP else { break }
      writer.copiesDSCP = wanted.config.underlay.copiesDSCP
      emitMeshState(&outbox)
    case .gossipDelivered(let message) where message.channel == CrashGateways.channel:
      if tracker.receive(message, machine, &outbox) { syncForwarding(&outbox) }
    case .gossipDelivered(let message)
    where message.channel == GracefulRestartMessage.upgradeChannel:
      tracker.receive(upgrade: message, machine)
      machine.avoidKeyIdentifiers(tracker.continued.keyIdentifiers)
    case .underlay(let facts): track(facts, at: now, &outbox)
    case .overlayAddresses(let prefixes): writer.routes.setOverlayAddresses(prefixes.map(\.address))
    case .underlayPaths(let all):
      let former: PeerRoutes = writer.routes
      writer.record(all, machine)
      guard writer.routes.underlayPaths != former.underlayPaths else { break }
      emitMeshState(&outbox)
      if writer.routes.sources != former.sources {
        take(.sources(writer.routes.sources), at: now, &outbox)
      }
      if let can: Bool = writer.paths.canSearchPorts {
        take(.canSearchPorts(can), at: now, &outbox)
      }
    default: break
    }
  }

  package func handle(_ request: MeshRequest, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch request {
    case .mesh(.identity(let identity)):
      take(.identity(identity), at: now, &outbox)
      transport.setLimitsBySource(identity != nil)
      if tracker.deadline != nil { syncForwarding(&outbox) }
    case .mesh(.received(let session, let bytes)) where !machine.isRegistered(session):
      take(.received(session, bytes), at: now, &outbox)
      if machine.isRegistered(session) { transport.handshakeSucceeded(on: session) }
    case .mesh(let input): take(input, at: now, &outbox)
    case .nameAnswered(NAT64Prefix.discoveryName, let addresses):
      isDiscoveringNAT64 = false
      if !needsNAT64 {
        setNAT64([], at: now, &outbox)
      } else if !addresses.isEmpty {
        // A failed lookup says nothing about the prefixes.
        setNAT64(NAT64Prefix.all(in: addresses), at: now, &outbox)
      }
    case .nameAnswered(let name, let addresses):
      let outcome = targets.answered(name, addresses, at: now)
      for dial in outcome.dials { transport.dial(dial.link, dial.remote) }
      for input in outcome.inputs { take(input, at: now, &outbox) }
      lookUp(&outbox)
    case .reachable:
      discoverNAT64(&outbox)
      // Redial now instead of waiting out the backoff.
      if !targets.texts.isEmpty { connect(targets.texts, isReplacing: false, at: now, &outbox) }
    case .tokenPeers(let wanted): setTokenPeers(wanted, at: now, &outbox)
    case .encryptedPacketsKnown(let areKnown): writer.keys.recordIdentifiers(areTold: areKnown)
    case .readers where writer.hasUnpublishedKeys:
      // That snapshot may still name a retired key, which must not be zeroed while in use.
      outbox.sendOncePublished(.tables(.readersWanted))
    case .readers(let published, let oldest):
      if writer.keys.readers(published: published, oldest: oldest, at: now) {
        take(.keysRead(except: writer.peersWithoutKeys(machine, tracker)), at: now, &outbox)
      }
    case .probes(let probes): writer.send(probes, machine)
    case .sendGossip(let channel, let payload, let audience):
      take(.sendGossip(channel, payload, to: audience), at: now, &outbox)
    case .digest(let channel, let digest): take(.digest(channel, digest), at: now, &outbox)
    case .refuse(let message, let problem):
      take(.refuse(message, problem: problem), at: now, &outbox)
    }
  }

  /// Handles expired timers.
  private func advance(to now: MeshInstant, _ outbox: inout EventOutbox) {
    for dial in targets.advance(to: now) { transport.dial(dial.link, dial.remote) }
    lookUp(&outbox)
    if let deadline = writer.keys.deadline, deadline <= now {
      outbox.sendOncePublished(.tables(.readersWanted))
    }
    if let deadline = tracker.restarting.deadline, deadline <= now {
      takeControlFrames(at: now, &outbox)
      let (hasEnded, probes) = tracker.restarting.advance(to: now)
      if hasEnded { syncForwarding(&outbox) }
      if !probes.isEmpty { outbox.sendOncePublished(.peers(.probes(probes))) }
    }
    advanceContinuedLinks(to: now, &outbox)
    guard let deadline = machine.nextDeadline, deadline <= now else { return }
    // Process queued heartbeats first, so that a late timer does not cause false timeouts.
    takeControlFrames(at: now, &outbox)
    take(.deadline, at: now, &outbox)
  }

  package func advanceContinuedLinks(to now: MeshInstant, _ outbox: inout EventOutbox) {
    let (hasEnded, beacons) = tracker.continued.advance(to: now)
    if hasEnded { syncForwarding(&outbox) }
    if !beacons.isEmpty { outbox.sendOncePublished(.peers(.probes(beacons))) }
  }

  /// Retries pending key work and renews the keys that are close to their usage limits.
  private func recheck(at now: MeshInstant, _ outbox: inout EventOutbox) {
    if writer.keys.areReadersWanted { outbox.sendOncePublished(.tables(.readersWanted)) }
    for (link, key) in writer.keys.newestReceiveKeys where writer.keys.needsRekey(key) {
      take(.keyUsed(link.peer, OverlayKind(link.overlay)), at: now, &outbox)
    }
    for (peer, key) in machine.forwarding.sessionReceiveKeys where writer.keys.needsRekey(key) {
      take(.sessionKeyUsed(peer, key), at: now, &outbox)
    }
    if writer.keys.areMissing { syncForwarding(&outbox) }
  }

  private func sampleTraffic(at now: MeshInstant, _ outbox: inout EventOutbox) {
    if let input = sampler.peerTraffic(machine, writer.keys, &outbox) {
      take(input, at: now, &outbox)
    }
    if let input = sampler.underlayTraffic(machine, dependencies.engine) {
      // The control frames among those packets must be counted first.
      takeControlFrames(at: now, &outbox)
      take(input, at: now, &outbox)
    }
    sampler.reportDistances(machine, &outbox)
    if let input = sampler.sleeveTraffic(machine, &writer.keys, at: now) {
      take(input, at: now, &outbox)
    }
  }

  /// Applies reloaded settings.
  ///
  /// Peers added at run time stay unless the configured list changed. Encryption cannot be switched
  /// on or off, and the rekey interval applies only to new connections.
  private func adopt(
    _ wanted: Configuration.Mesh?, at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
    guard let wanted else { return }
    let before = options
    options.reload(from: wanted)
    if wanted.targets != before.targets {
      (tokenPeers, offeredPeers) = ([], [])
      connect(wanted.targets, isReplacing: true, at: now, &outbox)
    }
    machine.setRekeyInterval(.seconds(wanted.rekeySeconds))
    if wanted.password == nil { take(.passwordsDropped, at: now, &outbox) }
    guard let ring = wanted.passwords, ring != before.passwords else { return }
    dependencies.logger.info(
      "passwords", metadata: ["accepted_besides": "\(wanted.acceptedPasswords.count)"])
    take(.passwords(ring), at: now, &outbox)
  }

  private func track(
    _ facts: UnderlayProperties, at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
    let before = writer.facts
    writer.facts = facts
    if let mtu = facts.outerMTU, mtu != before.outerMTU {
      take(.underlayMTU(mtu), at: now, &outbox)
    }
    if facts.onlyFamily != before.onlyFamily {
      take(.onlyFamily(facts.onlyFamily), at: now, &outbox)
      setNAT64([], at: now, &outbox)
      discoverNAT64(&outbox)
    }
    if (facts.addresses, facts.networks) != (before.addresses, before.networks) {
      take(.addresses(facts.addresses, networks: facts.networks), at: now, &outbox)
    }
    if (facts.interface, facts.isXDPCopying) != (before.interface, before.isXDPCopying) {
      emitMeshState(&outbox)
    }
    if facts.overlayMTU != before.overlayMTU {
      take(.overlayMTU(facts.overlayMTU), at: now, &outbox)
    }
  }

  // MARK: State machine

  /// Feeds an input to the state machine and executes its effects.
  private func take(
    _ input: MeshInput, at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
    switch input {
    // A session that ends now has been refused, and its keys must end with it.
    case .identity, .passwords, .passwordsDropped: tracker.continued.forgetAnnouncements()
    default: break
    }
    let effects = machine.handle(input, now: now)
    if case .received(let link, let bytes) = input { transport.consumed(bytes.count, on: link) }
    var probes: [OverlayProbe] = []
    for effect in effects {
      switch effect {
      case .dial(let link, let remote) where machine.isFrameStream(link):
        transport.dialFrameStream(link, remote)
      case .dial(let link, let remote):
        if !remote.address.isIPv6 { discoverNAT64(&outbox) }
        let dial = PeerHostnameCache.PendingDial(link: link, remote: remote)
        if !targets.hold(dial, at: now) { transport.dial(link, remote) }
      case .send(let link, let bytes): transport.send(bytes, on: link)
      case .bridge(let link, let hello, let hasLanes):
        transport.bridge(link, after: hello, hasLanes: hasLanes)
      case .close(let link): transport.close(link)
      case .probe(let probe): probes.append(probe)
      case .forwardingChanged: syncForwarding(&outbox)
      case .keysAwaited:
        writer.keys.await()
        outbox.sendOncePublished(.tables(.readersWanted))
      case .gossipDelivered(let message): outbox.emit(.gossipDelivered(message))
      case .stateWanted(let channel, let audience):
        outbox.emit(.stateWanted(channel, by: audience))
      case .floodInterest(let peer, let bytes): outbox.send(.tables(.floodInterest(peer, bytes)))
      case .digestWanted(let channel): outbox.emit(.digestWanted(channel))
      case .peersFound(let peers): tracker.report(found: peers, &outbox)
      case .peersForgotten(let peers): tracker.report(departed: peers, machine, &outbox)
      case .authentication(let outcome): outbox.emit(.authentication(outcome))
      case .note(let note): dependencies.logger.log(note)
      }
    }
    if machine.silentPeers != tracker.silentPeers {
      tracker.reportPaths(machine, options: options, &outbox)
    }
    if machine.findings != writer.findings || machine.ecnFindings != writer.ecnFindings {
      writer.findings = machine.findings
      writer.ecnFindings = machine.ecnFindings
      emitMeshState(&outbox)
    }
    // The probes' links must be in the published snapshot.
    if !probes.isEmpty { outbox.sendOncePublished(.peers(.probes(probes))) }
    lookUp(&outbox)
  }

  /// Whether only IPv6 leads to the internet. The host may still have IPv4 in its LAN.
  private var needsNAT64: Bool {
    if let family: AddressFamily = writer.facts.onlyFamily { return family == .ipv6 }
    func hasRoute(to address: UnderlayAddress) -> Bool {
      (try? dependencies.host.socketRoute(to: address)) != nil
    }
    return !hasRoute(to: UnderlayAddress(IPv4Address.defaultRouteProbe))
      && hasRoute(to: UnderlayAddress(IPv6Address.defaultRouteProbe))
  }

  private func discoverNAT64(_ outbox: inout EventOutbox) {
    nat64AgeSeconds = 0
    guard !isDiscoveringNAT64, !machine.nat64.isEmpty || needsNAT64 else { return }
    isDiscoveringNAT64 = true
    outbox.perform(.lookUp([NAT64Prefix.discoveryName]))
  }

  private func setNAT64(_ all: [NAT64Prefix], at now: MeshInstant, _ outbox: inout EventOutbox) {
    guard all != machine.nat64 else { return }
    take(.nat64(all), at: now, &outbox)
  }

  /// Starts pending hostname lookups off the queue.
  private func lookUp(_ outbox: inout EventOutbox) {
    let names = targets.lookUps()
    if !names.isEmpty { outbox.perform(.lookUp(names)) }
  }

  /// Processes the heartbeats, MTU probes and restart signals received by the workers.
  private func takeControlFrames(at now: MeshInstant, _ outbox: inout EventOutbox) {
    var frames: [OverlayControlFrame] = []
    dependencies.engine.takeControlFrames { frames.append(OverlayControlFrame($0)) }
    beginBatch()
    defer { endBatch(&outbox) }
    for frame in frames {
      if case .heartbeat(let number, _) = frame.content,
        let signal = GracefulRestartMessage(rawValue: number)
      {
        if signal == .upgrade { tracker.expectUpgrade(of: frame.peer, machine) }
        if signal == .beacon, tracker.continued.recordBeacon(from: frame.peer) {
          syncForwarding(&outbox)
        }
        if tracker.restarting.handle(signal, from: frame.peer, at: now) { syncForwarding(&outbox) }
        // A beacon shows that the peer's daemon is running, but it may have no target to dial.
        if signal == .beacon, tracker.restarting.contains(frame.peer) {
          take(
            .peerIsBack(frame.peer, at: tracker.restarting.overdueAddress(of: frame.peer)), at: now,
            &outbox
          )
        }
      } else {
        take(.special(frame), at: now, &outbox)
      }
    }
  }

  // MARK: Data plane state

  /// Propagates the forwarding state to the presence table, the underlay and the data plane.
  private func syncForwarding(_ outbox: inout EventOutbox) {
    tracker.track(machine, options: options, at: dependencies.clock(), &outbox)
    machine.avoidKeyIdentifiers(tracker.continued.keyIdentifiers)
    let neighbours: [MeshForwardingState.Neighbour] = writer.forwarding(machine, tracker).neighbours
    tracker.reportEnded(besides: neighbours, machine, &outbox)
    writer.prepareLinks(to: neighbours, machine, &outbox)
    emitMeshState(&outbox)
  }

  /// Defers updates of the forwarding tables. Call `endBatch` before the tables are published.
  package func beginBatch() { writer.isInBatch = true }

  package func endBatch(_ outbox: inout EventOutbox) {
    writer.isInBatch = false
    if writer.isMeshStateDeferred { emitMeshState(&outbox) }
  }

  /// Call when the forwarding tables have received all messages and have attempted to publish.
  package func tablesPublished() { writer.hasUnpublishedKeys = false }

  private func emitMeshState(_ outbox: inout EventOutbox) {
    writer.emitMeshState(machine, tracker, &outbox)
  }

  // MARK: Reports

  package var protection: [PeerName: PeerProtection] { machine.protection }

  package var requiresEncryption: Bool { machine.requiresEncryption }

  package var natReport: NATReport? { machine.natReport }

  /// Whether peers refuse this host because a running host has the same name.
  package func isDuplicate(at now: MeshInstant) -> Bool { machine.isDuplicate(now: now) }

  /// Whether there are no neighbours.
  package var isAlone: Bool { machine.forwarding.neighbours.isEmpty }

  package func problems(at now: MeshInstant) -> [Problem] {
    machine.problems(now: now).coded(.meshInconsistent)
      + machine.reachabilityProblems(now: now).coded(.peerPathBlocked)
      + machine.ecnProblems.coded(.ecnAvoided)
      + Problem.present([
        .peerDaemonStopped: tracker.restarting.problem, .routeLoop: writer.routes.loopProblem,
        .connectionLimitReached: machine.limitProblem,
        .sourcePortsAvoided: machine.portProblem,
        .offloadAvoided: machine.segmentationProblem { writer.paths.interface(to: $0) },
      ])
  }

  /// Returns an empty string if the nickname is unknown.
  package func nickname(of peer: PeerName) -> String { machine.nickname(of: peer) }

  /// Formats a peer as `nickname (name)`, or as its name alone.
  package func title(of peer: PeerName) -> String {
    let nickname = machine.nickname(of: peer)
    return nickname.isEmpty ? "\(peer)" : "\(nickname) (\(peer))"
  }

  package func nickname(of peer: PeerName) -> String? {
    let nickname: String = machine.nickname(of: peer)
    return nickname.isEmpty ? nil : nickname
  }

  /// The peers whose next hop is reached over sleeve.
  package var peersBySleeve: Set<PeerName> {
    let forwarding = machine.forwarding
    let hops = Set(forwarding.neighbours.filter { $0.chosen == .sleeve }.map(\.name))
    let reached = forwarding.peers.filter { peer in peer.nextHop.map(hops.contains) ?? false }
    return Set(reached.map(\.name))
  }

  /// Returns the mesh status. `isKnown` reports whether a peer is in the forwarding tables.
  package func report(at now: MeshInstant, isKnown: (PeerName) -> Bool) -> MeshReport {
    var report: MeshReport = machine.report(now: now)
    report.counts.frameStreams = transport.frameStreamCounts ?? MeshReport.FrameStreamCounts()
    ConnectionReporter(
      forwarding: machine.forwarding, paths: writer.paths,
      underlayPaths: writer.routes.underlayPaths,
      restarting: tracker.restarting.neighbours, crashGateways: tracker.crashGateways
    ).complete(&report, isKnown: isKnown, title: title(of:))
    return report
  }

  /// Adds the address and the traffic of each peer.
  package func completePaths(_ paths: inout [PeerPathReport]) {
    writer.complete(&paths, from: writer.forwarding(machine, tracker))
  }

  /// Returns the encryption status of each peer with an encrypted link.
  package func securityReports(at now: MeshInstant) -> [PeerName: EncryptionReport] {
    writer.securityReports(of: writer.forwarding(machine, tracker), at: now)
  }
}
