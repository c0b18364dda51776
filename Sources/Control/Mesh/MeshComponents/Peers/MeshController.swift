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
  /// The UDP port for static VTEPs.
  private let vxlanPort: UInt16
  private var options: Configuration.Mesh
  private var machine: MeshStateMachine
  private var targets: PeerTargets
  private var isDiscoveringNAT64: Bool = false
  private var nat64AgeSeconds: Int = 0
  /// Former neighbours to redial; nil without discovery, and once another daemon has the store.
  private var remembered: RememberedPeers?
  private var keys: LinkKeyInstaller
  private var restarting: RestartingNeighbours
  private var crashGateways = CrashGateways()
  /// Peers that the state machine does not know, but that were reported as restarting.
  private var absent: Set<PeerName> = []
  private var routes = PeerRoutes()
  /// When sleeve traffic was last counted.
  private var countedAt = MeshInstant(nanoseconds: 0)
  private var copiesDSCP: Bool
  /// Whether a batch of inputs is being handled, which defers emitting the mesh state.
  private var isInBatch: Bool = false
  private var isMeshStateDeferred: Bool = false
  /// Whether the keys may have changed since the forwarding tables were last published.
  private var hasUnpublishedKeys: Bool = false
  /// The values last sent, used to suppress duplicates.
  private var lastEmitted = CachedInputs()

  private struct CachedInputs {
    var facts = UnderlayProperties(overlayMTU: 0)
    /// The underlay addresses of neighbours, for which routes are resolved.
    var hosts: Set<UnderlayAddress> = []
    /// Additional UDP receive ports, for VXLAN and NAT traversal.
    var ports: [UInt16] = []
    var peerPaths: [PeerName: PeerPath]?
    var peerUIDs: [PeerName: UInt64] = [:]
    var viewPeers: [PeerName: UInt64] = [:]
    var findings: [PeerName: LinkFindings] = [:]
    var silentPeers: Set<PeerName> = []
    var distances: [PeerName: PeerDistance] = [:]
    var encryptedPackets: Set<InboundSAIdentifier> = []
    var targets = StoredPeerTargets(configured: [], wanted: [])
    var savedPeers = SavedPeers()
    var formerPeers: [PeerName: UnderlaySocketAddress] = [:]
  }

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
    self.vxlanPort = vxlanPort
    self.copiesDSCP = copiesDSCP
    self.options = options
    targets = PeerTargets(defaultPort: options.port, dependencies.logger)
    keys = LinkKeyInstaller(dependencies)
    lastEmitted.facts = facts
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
    restarting = RestartingNeighbours(
      inheriting: inherited, areTrusted: wanted.requiresEncryption,
      peers: table?.inheritance?.peers ?? [],
      timeout: .seconds(leaseSeconds ?? ControlPlaneOptions.defaultLeaseSeconds),
      at: dependencies.clock())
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
    absent = Set(restarting.neighbours.map(\.name))
    if !absent.isEmpty { outbox.emit(.peersRestarting(absent.sorted())) }
  }

  /// Dials the stored peer targets, or the configured ones if the configuration has changed.
  package func begin(
    after stored: StoredPeerTargets, peers: SavedPeers, at now: MeshInstant,
    _ outbox: inout EventOutbox
  ) {
    syncForwarding(&outbox)
    let facts: UnderlayProperties = lastEmitted.facts
    take(.addresses(facts.addresses, networks: facts.networks), at: now, &outbox)
    discoverNAT64(&outbox)
    let isSame = stored.configured == options.targets
    let wanted: [String] = isSame ? stored.wanted : options.targets
    lastEmitted.savedPeers = peers
    if options.hasDiscovery {
      remembered = RememberedPeers(peers, targets: wanted)
    } else if peers != SavedPeers() {
      outbox.save([SavedPeers().change])
    }
    connect(wanted, isReplacing: false, at: now, &outbox)
  }

  /// Tells neighbours that this host's kernel is about to stop forwarding.
  package func sendGoodbye() {
    let goodbyes: [OverlayProbe] = restarting.goodbyes
    if !goodbyes.isEmpty { send(goodbyes) }
  }

  /// Releases the listening port to a new daemon and announces the upgrade. Sessions stay open.
  package func retire(_ outbox: inout EventOutbox) {
    transport.stopListening()
    remembered = nil
    let neighbours: [MeshForwardingState.Neighbour] = machine.forwarding.neighbours.filter(
      \.outlivesDaemon)
    send(
      neighbours.flatMap { one in
        one.overlays.map { GracefulRestartMessage.upgrade.probe(for: one.name, by: $0) }
      })
    let overTCP: [PeerName] = neighbours.filter { $0.sleeve?.bridge != nil }.map(\.name)
    for name in Set(overTCP).union(machine.forwarding.directLinks.keys).sorted() {
      outbox.send(.peers(.sendGossip(GracefulRestartMessage.upgradeChannel, [], to: .peer(name))))
    }
  }

  private func expectUpgrade(of peer: PeerName) {
    let known: MeshForwardingState = machine.forwarding
    guard
      let one = known.neighbours.first(where: { $0.name == peer })
        ?? known.directLinks[peer]?.neighbour,
      restarting.expectUpgrade(of: one)
    else { return }
    dependencies.logger.info("peer is upgrading", metadata: ["peer": "\(peer)"])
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
    let hosts: [UnderlayAddress] = unwanted.compactMap { text in
      PeerTarget(text).flatMap { UnderlayAddress($0.host) }
    }
    remembered?.forget { hosts.contains($0) }
    recordTargets(at: now, &outbox)
  }

  /// Persists the peer targets if they changed.
  private func recordTargets(at now: MeshInstant, _ outbox: inout EventOutbox) {
    remembered?.setTargets(self.targets.texts)
    syncRememberedPeers(at: now, &outbox)
    let targets = StoredPeerTargets(configured: options.targets, wanted: targets.texts)
    guard targets != lastEmitted.targets else { return }
    lastEmitted.targets = targets
    outbox.save([.targets(targets)])
  }

  private func syncRememberedPeers(at now: MeshInstant, _ outbox: inout EventOutbox) {
    // With host keys, `MemberDialer` reconnects the cluster.
    if machine.hasIdentity { remembered?.forget { _ in true } }
    guard let saved = remembered?.saved, let peers = remembered?.peersToDial else { return }
    if saved != lastEmitted.savedPeers { outbox.save([saved.change]) }
    if peers != lastEmitted.formerPeers { take(.formerPeers(peers), at: now, &outbox) }
    (lastEmitted.savedPeers, lastEmitted.formerPeers) = (saved, peers)
  }

  // MARK: Events

  package var deadline: MeshInstant? {
    [machine.nextDeadline, targets.deadline, keys.deadline, restarting.deadline].compactMap(\.self)
      .min()
  }

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch event {
    case .workersReported: takeControlFrames(at: now, &outbox)
    case .due: advance(to: now, &outbox)
    case .second:
      nat64AgeSeconds += 1
      if nat64AgeSeconds >= 600 { discoverNAT64(&outbox) }
      recheck(at: now, &outbox)
      reportTraffic(at: now, &outbox)
      reportUnderlayTraffic(at: now, &outbox)
      reportDistances(&outbox)
      reportSleeveTraffic(at: now, &outbox)
      remembered?.track(machine.neighbourAddresses, connectedTargets: machine.connectedTargets)
      syncRememberedPeers(at: now, &outbox)
    case .configured(let wanted):
      adopt(wanted.mesh, at: now, &outbox)
      restarting.timeout = .seconds(wanted.config.attachments.leaseSeconds)
      guard wanted.config.underlay.copiesDSCP != copiesDSCP else { break }
      copiesDSCP = wanted.config.underlay.copiesDSCP
      emitMeshState(&outbox)
    case .gossipDelivered(let message) where message.channel == CrashGateways.channel:
      handleGatewayMessage(message, &outbox)
    case .gossipDelivered(let message)
    where message.channel == GracefulRestartMessage.upgradeChannel:
      if message.way == .unicast { expectUpgrade(of: message.source) }
    case .underlay(let facts): track(facts, at: now, &outbox)
    case .overlayAddresses(let prefixes): routes.setOverlayAddresses(prefixes.map(\.address))
    case .underlayPaths(let all):
      let former: PeerRoutes = routes
      routes.record(all, wanted: lastEmitted.hosts, inUse: machine.forwarding.neighbours.addresses)
      guard routes.underlayPaths != former.underlayPaths else { break }
      emitMeshState(&outbox)
      if routes.sources != former.sources { take(.sources(routes.sources), at: now, &outbox) }
      if let can: Bool = paths.canSearchPorts { take(.canSearchPorts(can), at: now, &outbox) }
    default: break
    }
  }

  package func handle(_ request: MeshRequest, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch request {
    case .mesh(.identity(let identity)):
      take(.identity(identity), at: now, &outbox)
      transport.setLimitsBySource(identity != nil)
      if !restarting.neighbours.isEmpty { syncForwarding(&outbox) }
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
    case .encryptedPacketsKnown(let areKnown): keys.recordIdentifiers(areTold: areKnown)
    case .readers where hasUnpublishedKeys:
      // That snapshot may still name a retired key, which must not be zeroed while in use.
      outbox.sendOncePublished(.tables(.readersWanted))
    case .readers(let published, let oldest):
      if keys.readers(published: published, oldest: oldest, at: now) {
        take(.keysRead(except: peersWithoutKeys), at: now, &outbox)
      }
    case .probes(let probes): send(probes)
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
    if let deadline = keys.deadline, deadline <= now {
      outbox.sendOncePublished(.tables(.readersWanted))
    }
    if let deadline = restarting.deadline, deadline <= now {
      takeControlFrames(at: now, &outbox)
      let (hasEnded, probes) = restarting.advance(to: now)
      if hasEnded { syncForwarding(&outbox) }
      if !probes.isEmpty { outbox.sendOncePublished(.peers(.probes(probes))) }
    }
    guard let deadline = machine.nextDeadline, deadline <= now else { return }
    // Process queued heartbeats first, so that a late timer does not cause false timeouts.
    takeControlFrames(at: now, &outbox)
    take(.deadline, at: now, &outbox)
  }

  /// Retries pending key work and rekeys links that are running out of nonces.
  private func recheck(at now: MeshInstant, _ outbox: inout EventOutbox) {
    if keys.areReadersWanted { outbox.sendOncePublished(.tables(.readersWanted)) }
    for neighbour in machine.forwarding.neighbours where neighbour.isEncrypted {
      for overlay in neighbour.overlays {
        guard let key = neighbour.link(by: overlay)?.security?.openings.first,
          keys.needsRekey(key)
        else { continue }
        take(.keyUsed(neighbour.name, overlay), at: now, &outbox)
      }
    }
    if keys.areMissing { syncForwarding(&outbox) }
  }

  private func reportSleeveTraffic(at now: MeshInstant, _ outbox: inout EventOutbox) {
    let busy: [PeerName] = keys.takeBusyNeighbours(among: machine.forwarding.neighbours)
    if !busy.isEmpty { take(.sleeveTraffic(from: busy, since: countedAt), at: now, &outbox) }
    countedAt = now
  }

  private func reportDistances(_ outbox: inout EventOutbox) {
    var distances: [PeerName: PeerDistance] = [:]
    for (name, time) in machine.roundTrips {
      distances[name] = PeerDistance(roundTrip: time, former: lastEmitted.distances[name])
    }
    if distances != lastEmitted.distances { outbox.send(.replicator(.peerDistances(distances))) }
    lastEmitted.distances = distances
  }

  private func reportTraffic(at now: MeshInstant, _ outbox: inout EventOutbox) {
    let counted: Set<PeerName> = machine.peersWithPathTables
    if !counted.isEmpty { take(.traffic(keys.packetCounts(of: counted)), at: now, &outbox) }
    let uncounted: [PeerName] = machine.forwarding.uncountedPeers
    if !uncounted.isEmpty { outbox.send(.tables(.trafficWanted(uncounted))) }
  }

  private func reportUnderlayTraffic(at now: MeshInstant, _ outbox: inout EventOutbox) {
    guard machine.forwarding.neighbours.contains(where: \.isSurveyedUnencrypted) else { return }
    var counts = PeerPacketCounts(sent: 0, received: 0)
    for port in [PortIndex.underlay, .sockets].compactMap(dependencies.engine.status) {
      counts.sent &+= port.counters[PortCounter.sentFrames.rawValue]
      counts.received &+= port.counters[PortCounter.receivedFrames.rawValue]
    }
    // The control frames among those packets must be counted first.
    takeControlFrames(at: now, &outbox)
    take(.underlayTraffic(counts), at: now, &outbox)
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
    let before = lastEmitted.facts
    lastEmitted.facts = facts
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
    if facts.interface != before.interface { emitMeshState(&outbox) }
    if facts.overlayMTU != before.overlayMTU {
      take(.overlayMTU(facts.overlayMTU), at: now, &outbox)
    }
  }

  // MARK: State machine

  /// Feeds an input to the state machine and executes its effects.
  private func take(
    _ input: MeshInput, at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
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
        keys.await()
        outbox.sendOncePublished(.tables(.readersWanted))
      case .gossipDelivered(let message): outbox.emit(.gossipDelivered(message))
      case .stateWanted(let channel, let audience):
        outbox.emit(.stateWanted(channel, by: audience))
      case .digestWanted(let channel): outbox.emit(.digestWanted(channel))
      case .peersFound(let peers):
        absent.subtract(peers)
        outbox.emit(.peersFound(peers))
      case .peersForgotten(let peers): emitForgotten(peers, &outbox)
      case .authentication(let outcome): outbox.emit(.authentication(outcome))
      case .note(let note): dependencies.logger.log(note)
      }
    }
    if machine.silentPeers != lastEmitted.silentPeers { syncPeerPaths(&outbox) }
    if machine.findings != lastEmitted.findings {
      lastEmitted.findings = machine.findings
      emitMeshState(&outbox)
    }
    // The probes' links must be in the published snapshot.
    if !probes.isEmpty { outbox.sendOncePublished(.peers(.probes(probes))) }
    lookUp(&outbox)
  }

  /// Reports departed peers as forgotten, or as restarting if they are expected back.
  private func emitForgotten(_ peers: [PeerName], _ outbox: inout EventOutbox) {
    func isExpected(_ peer: PeerName) -> Bool {
      restarting.isExpected(peer) || crashGateways.routes[peer] != nil
        || machine.forwarding.directLinks[peer] != nil
    }
    let (kept, gone) = (peers.filter(isExpected), peers.filter { !isExpected($0) })
    absent.formUnion(kept)
    absent.subtract(gone)
    if !kept.isEmpty { outbox.emit(.peersRestarting(kept)) }
    if !gone.isEmpty { outbox.emit(.peersForgotten(gone)) }
  }

  /// Whether only IPv6 leads to the internet. The host may still have IPv4 in its LAN.
  private var needsNAT64: Bool {
    if let family: AddressFamily = lastEmitted.facts.onlyFamily { return family == .ipv6 }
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
        if signal == .upgrade { expectUpgrade(of: frame.peer) }
        if restarting.handle(signal, from: frame.peer, at: now) { syncForwarding(&outbox) }
        // A beacon shows that the peer's daemon is running, but it may have no target to dial.
        if signal == .beacon, restarting.contains(frame.peer) {
          take(
            .peerIsBack(frame.peer, at: restarting.overdueAddress(of: frame.peer)), at: now, &outbox
          )
        }
      } else {
        take(.special(frame), at: now, &outbox)
      }
    }
  }

  /// Queues probes for the workers to send.
  private func send(_ probes: [OverlayProbe]) {
    lazy var paths: NeighbourPathBuilder = self.paths
    let orders: [ControlFrameRequest] = probes.compactMap {
      var order = ControlFrameRequest(
        name: $0.peer, overlay: Overlay($0.overlay), frameLength: $0.frameLength,
        connectionUID: $0.connectionUID, isFragmentable: $0.isFragmentable, lane: $0.lane)
      guard let route: PathRoute = $0.route else { return order }
      guard !routes.overlayRouted.contains(route.remote.address) else { return nil }
      order.path = paths.probePath(of: $0, in: machine.forwarding)
      return order.path == nil ? nil : order
    }
    // Loss is tolerable, because probes are repeated.
    if !dependencies.engine.order(orders) {
      dependencies.logger.debug("heartbeats lost: the worker is overloaded")
    }
  }

  // MARK: Crashed hosts

  private func handleGatewayMessage(_ message: GossipMessage, _ outbox: inout EventOutbox) {
    guard message.way == .unicast, message.source == message.neighbour,
      let neighbour = machine.forwarding.neighbours.first(where: { $0.name == message.source })
    else { return }
    guard let announcement = CrashGateways.Announcement(payload: message.payload) else {
      return outbox.send(.peers(.refuse(message, problem: "not a list of crashed hosts")))
    }
    crashGateways.record(announcement, from: neighbour)
    syncForwarding(&outbox)
  }

  /// How frames reach each peer that they can reach.
  package var peerPaths: [PeerName: PeerPath] { lastEmitted.peerPaths ?? [:] }

  /// Updates the routes through gateways, and tells the replicator which peers have a path.
  private func syncPeerPaths(_ outbox: inout EventOutbox) {
    let known: MeshForwardingState = machine.forwarding
    let previous: Set<PeerName> = Set(crashGateways.routes.keys)
    // With host keys, relayed frames are encrypted end to end, which no kernel can do.
    let neighbours: [MeshForwardingState.Neighbour] = machine.hasIdentity ? [] : known.neighbours
    let announcements = crashGateways.track(
      restarting.added(to: known), neighbours: neighbours, own: options.name ?? .unknown,
      crashed: restarting.crashed)
    for (neighbour, one) in announcements {
      outbox.send(.peers(.sendGossip(CrashGateways.channel, one.payload, to: .peer(neighbour))))
    }
    var paths: [PeerName: PeerPath] = restarting.paths
    for name in crashGateways.routes.keys {
      paths[name] = .retained
      if !previous.contains(name), !machine.knows(name) { absent.insert(name) }
    }
    for peer in known.peers where peer.nextHop != nil {
      paths[peer.name] = peer.nextHop == peer.name ? .routed : .relayed
    }
    for (name, link) in known.directLinks where link.neighbour.isEstablished {
      paths[name] = .routed
    }
    lastEmitted.silentPeers = machine.silentPeers
    for name in machine.silentPeers where !restarting.isExpected(name) { paths[name] = .silent }
    for name in known.limitedHosts { paths[name] = nil }
    if paths != lastEmitted.peerPaths { outbox.send(.replicator(.peerPaths(paths))) }
    let uids: [PeerName: UInt64] = machine.peerUIDs
    if uids != lastEmitted.peerUIDs { outbox.send(.replicator(.peerUIDs(uids))) }
    let viewPeers: [PeerName: UInt64] = machine.viewPeers
    if viewPeers != lastEmitted.viewPeers { outbox.emit(.viewPeers(viewPeers)) }
    (lastEmitted.peerPaths, lastEmitted.peerUIDs, lastEmitted.viewPeers) = (paths, uids, viewPeers)
  }

  // MARK: Data plane state

  /// The state machine's routes and neighbours, plus direct links and paths to restarting hosts.
  private var forwarding: MeshForwardingState {
    crashGateways.added(to: restarting.added(to: machine.forwarding)).mergingDirectLinks { one in
      (one.sleeve?.remote?.address).map(routes.isUsable) == true
    }
  }

  /// Propagates `forwarding` to the keys, the underlay and the forwarding tables.
  private func syncForwarding(_ outbox: inout EventOutbox) {
    restarting.track(machine.forwarding, at: dependencies.clock())
    if machine.hasIdentity { restarting.dropPaths(where: isForbidden) }
    syncPeerPaths(&outbox)
    let neighbours = forwarding.neighbours
    // A peer that has reconnected is about to be reported as found.
    let ended: [PeerName] = absent.filter { name in !neighbours.contains { $0.name == name } }
      .sorted()
    emitForgotten(ended, &outbox)
    let direct = machine.forwarding.directLinks.values
    // A direct link's keys stay installed beside a session's, as no key is installed twice.
    let links: [MeshForwardingState.Neighbour] = neighbours + direct.map(\.neighbour)
    keys.track(links, endToEnd: machine.forwarding.endToEnd)
    hasUnpublishedKeys = true
    let hosts: Set<UnderlayAddress> = links.addresses.union(direct.compactMap(\.searchTarget))
      .union(routes.loopedHosts)
    emit(hosts, as: \.hosts, &outbox) { .reach($0, for: .neighbour) }
    let ports: [UInt16] = otherPorts + Set(direct.compactMap(\.traversalPort)).sorted()
    emit(ports, as: \.ports, &outbox) { .meshPorts($0) }
    let encryptedPackets = neighbours.flatMap { neighbour in
      (neighbour.fastdp?.security?.openings ?? []).map {
        InboundSAIdentifier(address: neighbour.local.address, identifier: $0.identifier)
      }
    }
    emit(Set(encryptedPackets), as: \.encryptedPackets, &outbox) { .encryptedPackets($0) }
    emitMeshState(&outbox)
  }

  /// Whether an unencrypted path to a disconnected neighbour must not be retained.
  private func isForbidden(_ neighbour: MeshForwardingState.Neighbour) -> Bool {
    guard !machine.isRemoved(neighbour.name), let remote = neighbour.fastdp?.remote else {
      return true
    }
    return machine.requiresEncryption
      && !options.trustedSubnets.contains { $0.contains(remote.address) }
  }

  /// Sends an underlay request if `value` differs from the last one sent.
  private func emit<Value: Equatable>(
    _ value: Value, as known: WritableKeyPath<CachedInputs, Value>, _ outbox: inout EventOutbox,
    _ request: (Value) -> UnderlayRequest
  ) {
    guard lastEmitted[keyPath: known] != value else { return }
    lastEmitted[keyPath: known] = value
    outbox.send(.underlay(request(value)))
  }

  /// Defers updates of the forwarding tables. Call `endBatch` before the tables are published.
  package func beginBatch() { isInBatch = true }

  package func endBatch(_ outbox: inout EventOutbox) {
    isInBatch = false
    if isMeshStateDeferred { emitMeshState(&outbox) }
  }

  /// Call when the forwarding tables have received all messages and have attempted to publish.
  package func tablesPublished() { hasUnpublishedKeys = false }

  private func emitMeshState(_ outbox: inout EventOutbox) {
    isMeshStateDeferred = isInBatch
    guard !isInBatch, let name = options.name else { return }
    var meshState: MeshTableState = paths.meshState(
      of: forwarding, name: name, otherPorts: otherPorts)
    meshState.actAsGateway(to: Set(crashGateways.clients.keys))
    meshState.keepStations(behind: restarting.awaitedPeers)
    if machine.hasIdentity { paths.addEndToEnd(to: &meshState) { machine.endToEnd(with: $0) } }
    paths.addDirectLinks(of: machine.forwarding, to: &meshState)
    meshState.confine(
      machine.forwarding.limitedHosts, outsideTrees: machine.forwarding.peersOutsideTrees)
    outbox.send(.tables(.meshState(meshState)))
  }

  private var paths: NeighbourPathBuilder {
    NeighbourPathBuilder(
      underlayPaths: routes.underlayPaths, keySlots: keys.numbers, sleevePort: options.port,
      hasTCUnderlay: dependencies.engine.kernelTable?.hasTCUnderlay == true, copiesDSCP: copiesDSCP,
      workerCount: dependencies.engine.scalingStatus.isElastic
        ? 1 : dependencies.engine.workerCount, underlayInterface: lastEmitted.facts.interface,
      listenAddress: options.bindAddress, findings: machine.findings)
  }

  /// Additional VXLAN receive ports, each one above the mesh port of a dialled peer.
  ///
  /// Limited to four, and sorted so that the selection is stable.
  private var otherPorts: [UInt16] {
    let ports = Set(forwarding.neighbours.compactMap(\.fastdp?.localPort))
    let others: Set<UInt16> = [0, MeshUDPPorts.vxlan(options.port), options.port, vxlanPort]
    return Array(ports.subtracting(others).sorted().prefix(4))
  }

  /// Peers whose newest keys did not fit in the data plane.
  private var peersWithoutKeys: Set<PeerName> {
    guard keys.areMissing else { return [] }
    let known = keys.numbers
    let missing = forwarding.neighbours.filter { neighbour in
      neighbour.overlays.contains { overlay in
        let openings = neighbour.link(by: overlay)?.security?.openings ?? []
        return openings.contains { known[$0] == nil }
      }
    }
    let relayed = machine.forwarding.endToEnd.filter { $1.openings.contains { known[$0] == nil } }
    return Set(missing.map(\.name)).union(relayed.keys)
  }
}

// MARK: - Reports

extension MeshController {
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
      + Problem.present([
        .peerDaemonStopped: restarting.problem, .routeLoop: routes.loopProblem,
        .sourcePortsAvoided: machine.portProblem,
        .offloadAvoided: machine.segmentationProblem { paths.interface(to: $0) },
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
      forwarding: machine.forwarding, paths: paths, underlayPaths: routes.underlayPaths,
      restarting: restarting.neighbours, crashGateways: crashGateways
    ).complete(&report, isKnown: isKnown, title: title(of:))
    return report
  }

  /// Returns the encryption status of each peer with an encrypted link.
  package func securityReports(at now: MeshInstant) -> [PeerName: EncryptionReport] {
    let paths = paths
    var reports: [PeerName: EncryptionReport] = [:]
    for neighbour in forwarding.neighbours where neighbour.isEncrypted {
      guard let carrier = paths.carrier(of: neighbour),
        let security = neighbour.link(by: carrier)?.security
      else { continue }
      let age = security.renewedAt.duration(to: now).components.seconds
      reports[neighbour.name] = EncryptionReport(
        suite: security.suite, layout: carrier == .fastdp ? .esp : .sleeve,
        keyAgeSeconds: Int(clamping: age),
        counts: keys.counts(
          of: MeshTableState.Link.Name(peer: neighbour.name, overlay: Overlay(carrier))))
    }
    return reports
  }
}
