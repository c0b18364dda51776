// SPDX-License-Identifier: Apache-2.0

package import Components
internal import Config
package import Forwarding
package import ForwardingAPI
internal import HostNetwork
package import Inet
internal import Logging
package import Mesh
package import Routing

/// Maintains the forwarding tables: MAC addresses, ports, VTEPs and peers.
///
/// It is the only writer of the forwarding model. It applies desired state from other components
/// and MAC learning events from workers, and publishes once per event.
package final class ForwardingController: Component {
  private var model: ForwardingModel
  private let dependencies: Dependencies
  private var audits = AuditSchedule()
  /// Whether the latest snapshot contains all changes to the model.
  private var isPublished = true
  private var lastSnapshot: (generation: UInt64, at: MeshInstant)?
  private var endpoints: [StaticVTEPRoute.Name: EndpointIndex] = [:]
  private var peers: [PeerName: EndpointIndex] = [:]
  private var links: [MeshTableState.Link.Name: EndpointIndex] = [:]
  /// Desired state that did not fit in the tables, retried every second.
  private var leftOver = DeferredUpdates()
  /// The latest state of the mesh, including the `unconfirmed` peers.
  private var mesh: MeshTableState?
  /// The peers that are left out of the tables, so that no frame passes from or to them.
  private var unconfirmed: Set<PeerName> = []
  /// Nil without a fast path.
  private var fastPathWriter: FastPathTableWriter?
  private var denialLog = PolicyDenialLog()
  /// Whether publishing is suspended until the configuration arrives.
  private var isHeld: Bool = false
  /// The MAC address assigned to each container and to the host port.
  private var containersByPort: [PortIndex: MACAddress] = [:]
  private var pinned = PinnedMACs()
  private var isolation = IsolationRules()
  private var grants: [GrantRules] = []
  /// The floods that the neighbours want.
  private var interests: [PeerName: FloodInterest] = [:]
  /// Whether any peer's relayed frames are verified with an end-to-end key.
  private var hasKeyedPeers: Bool = false

  /// Desired state that did not fit in the tables.
  private struct DeferredUpdates {
    var endpoints: [StaticVTEPRoute]?
    var hasPeers: Bool = false
  }

  package init(_ model: consuming ForwardingModel, _ dependencies: Dependencies) {
    self.model = model
    self.model.shares = MACTableQuotas()
    self.model.tracker.setPrefix(dependencies.prefix)
    self.dependencies = dependencies
    fastPathWriter = dependencies.engine.kernelTable.map { FastPathTableWriter($0) }
  }

  /// Suspends publishing until `Event.configured`, so that restored ports cannot forward before
  /// their rules are known.
  package func hold() { isHeld = true }

  /// Publishes pending changes to the workers and the kernel fast path.
  package func publish() {
    guard !isHeld else { return }
    model.compileFilter()
    fastPathWriter?.track(model.tracker.terms)
    fastPathWriter?.withdraw(model.takeChangedStations())
    let wasPublished: Bool = isPublished
    isPublished = model.commit()
    if lastSnapshot?.generation != model.generation {
      lastSnapshot = (model.generation, dependencies.clock())
    }
    if isPublished {
      fastPathWriter?.enter()
    } else if wasPublished {
      dependencies.logger.error(
        "tables", metadata: ["problem": "no memory left for the next snapshot"])
    }
  }

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    audits.observe(event)
    switch event {
    case .portOpened(let port, let receivesFloods):
      model.addPort(port, receivesFloods: receivesFloods)
      if receivesFloods { learnAssignedMACs([port], at: now) }
    // Drain the closed port's learning events, which are rejected while its index is unused.
    case .portClosing: learn(at: now)
    case .workersReported: learn(at: now)
    case .resolvedAddressesReplaced(let port, let new): model.tracker.setResolved(new, at: port)
    case .resolvedAddressesAdded(let port, let new): model.tracker.addResolved(new, at: port)
    case .isolation(let rules):
      fastPathWriter?.track(rules)
      isolation = rules
      applyIsolation()
      pinned.track(rules)
    case .attachedContainer(let port, let attachedContainer):
      containersByPort[port] = attachedContainer?.identity.mac
      pinned.track(attachedContainer, at: port)
      model.tracker.setContainer(attachedContainer?.identity, of: port)
    case .hostMAC(let mac): containersByPort[.host] = mac
    case .filters(let filters):
      denialLog.collect(from: model.tracker, at: now, dependencies.logger)
      model.setFilters(filters)
    case .configured(let options):
      isHeld = false
      fastPathWriter?.vxlanPort = options.config.underlay.vxlanPort
      dependencies.engine.kernelTable?.setCarrying(options.isKernelCarrying)
      dependencies.engine.kernelTable?.setLease(seconds: options.config.attachments.leaseSeconds)
    case .second:
      dependencies.engine.kernelTable?.renew(isAudit: audits.isDue)
      learnAssignedMACs(Array(containersByPort.keys), at: now)
      if pinned.tick() { model.repeatLearnEvents() }
      model.tracker.sweep()
      let probes: [[UInt8]] = model.tracker.takeProbes(from: containersByPort[.host] ?? .zero)
      if !probes.isEmpty { outbox.send(.hostPort(.transmit(probes))) }
      denialLog.collect(from: model.tracker, at: now, dependencies.logger)
      if let routes = leftOver.endpoints { track(routes, at: now) }
      if leftOver.hasPeers, let mesh { track(mesh, at: now) }
    case .unconfirmedHosts(let hosts) where hosts != unconfirmed:
      unconfirmed = hosts
      if let mesh { track(mesh, at: now) }
    case .minute: sweep(at: now)
    default: break
    }
  }

  package func handle(
    _ request: ForwardingRequest, at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
    switch request {
    case .portLeft(let port): model.removePort(port)
    case .vlans(let table): model.setVLANs(table)
    case .endpoints(let routes): track(routes, at: now)
    case .meshState(let meshState): track(meshState, at: now)
    case .floodRules(let rules): model.setFloodRules(rules)
    case .floodInterest(let peer, let bytes):
      interests[peer] = bytes.flatMap { FloodInterest(bytes: $0) }
      applyInterest(of: peer)
    case .grants(let rules):
      grants = rules
      applyIsolation()
    case .running(let port, let connections): model.tracker.adopt(connections, at: port)
    case .frontends(let frontends): model.setFrontends(frontends)
    case .replicasLost(let lost): model.tracker.abortConnections(to: lost)
    case .returnPaths(let paths): model.tracker.setReturnPaths(paths)
    case .stationsInherited(let stations): learn(stations, at: now)
    case .claimed(let claim, let holder):
      // The claimant's location may only just have been seen.
      learn(at: now)
      // A claim from the holder's own port only means that it changed its MAC address.
      if location(of: claim.mac) != Location(holder) {
        outbox.send(.containers(.addressConflict(claim)))
      }
    case .readersWanted:
      outbox.send(
        .peers(.readers(published: isPublished ? model.generation : nil, oldest: model.oldestRead)))
    case .trafficWanted(let names):
      outbox.send(.peers(.mesh(.relayedTraffic(takeActivePeers(among: names, at: now)))))
    }
  }

  private func applyInterest(of peer: PeerName) {
    guard let index: EndpointIndex = peers[peer] else { return }
    model.setInterest(mesh?.floodRelays.contains(peer) == true ? nil : interests[peer], of: index)
  }

  /// Call when the mesh ends without closing its sessions one by one.
  package func forgetInterests() { interests = [:] }

  private func applyIsolation() {
    var rules: IsolationRules = isolation
    // Grants hold even if isolation is off.
    if !grants.isEmpty { (rules.gateway, rules.prefix) = (.host, dependencies.prefix) }
    model.setIsolation(rules, grants: grants)
  }

  private func takeActivePeers(among names: [PeerName], at now: MeshInstant) -> [PeerName] {
    var watched: [Location: PeerName] = [:]
    for name in names {
      if let index: EndpointIndex = peers[name] { watched[Location(peer: index)] = name }
    }
    return model.takeActive(among: Set(watched.keys), nowSeconds: now.seconds)
      .compactMap { watched[$0] }
  }

  package func servers(of port: PortIndex) -> [UnderlayAddress: Bool] {
    model.tracker.servers(of: port)
  }

  /// Applies the workers' pending MAC learning events.
  private func learn(at now: MeshInstant) {
    var learnEvents: [MACLearnEvent] = []
    dependencies.engine.takeLearnEvents { learnEvents.append($0) }
    for learnEvent in learnEvents { learn(learnEvent, at: now) }
  }

  private func learn(_ event: MACLearnEvent, at now: MeshInstant) {
    let mac = MACAddress(bits: event.mac)
    if event.location.isPeer, grants.contains(where: { peers[$0.peer] == event.location.endpoint }),
      model.stationCount(at: event.location) >= Self.limitedStationCountMax
    {
      return
    }
    guard event.location.isEndpoint, let port = pinned.port(of: mac), model.learns(at: port) else {
      return model.learn(event, nowSeconds: now.seconds)
    }
    pinned.recordClaim(to: mac, from: event.location)
    // Without an entry, frames for a silent container would be flooded to the claimant too.
    model.learn(MACLearnEvent(mac: event.mac, location: Location(port)), nowSeconds: now.seconds)
  }

  /// Imports the old daemon's MAC entries whose locations still exist.
  private func learn(
    _ stations: [MACAddress: InheritedFastPathState.MACLocation], at now: MeshInstant
  ) {
    for (mac, place) in stations {
      let location: Location? =
        switch place {
        case .port(let port): Location(port)
        case .peer(let name): peers[name].map { Location(peer: $0) }
        case .endpoint(let address, let network):
          endpoints[StaticVTEPRoute.Name(address: address, network: network)].map { Location($0) }
        }
      guard let location else { continue }
      learn(MACLearnEvent(mac: mac.bits, location: location), at: now)
    }
  }

  /// Inserts containers' MAC addresses directly during a MAC flood, which would crowd their
  /// learning events out of the rings, and for peers that query silent addresses.
  private func learnAssignedMACs(_ ports: [PortIndex], at now: MeshInstant) {
    guard hasKeyedPeers || !interests.isEmpty || !model.crowded.isEmpty else { return }
    for port in ports {
      guard let mac = containersByPort[port], model.location(of: mac) == nil, model.learns(at: port)
      else { continue }
      model.learn(MACLearnEvent(mac: mac.bits, location: Location(port)), nowSeconds: now.seconds)
    }
  }

  /// Ages out MAC entries that neither the workers nor the kernel have seen recently.
  private func sweep(at now: MeshInstant) {
    if let table = dependencies.engine.kernelTable {
      for station in stations(at: now) where table.takeSeenFlag(of: station.mac) {
        model.learn(
          MACLearnEvent(mac: station.mac.bits, location: station.location), nowSeconds: now.seconds)
      }
    }
    model.sweep(nowSeconds: now.seconds)
    learnAssignedMACs(Array(containersByPort.keys), at: now)
  }

  /// Recycles the indices of removed endpoints after their grace period.
  ///
  /// Learning events are drained first, so that none is attributed to an index's next owner.
  private func recoverIndices(at now: MeshInstant) {
    let vanished = model.vanishedEndpoints
    guard !vanished.isEmpty else { return }
    learn(at: now)
    model.reuseEndpoints(vanished)
  }

  // MARK: Static VTEPs

  private func track(_ routes: [StaticVTEPRoute], at now: MeshInstant) {
    recoverIndices(at: now)
    let wanted = Set(routes.map(\.name))
    for (name, index) in endpoints where !wanted.contains(name) {
      model.removeEndpoint(index)
      endpoints[name] = nil
    }
    var isShort = false
    for route in routes {
      let index =
        endpoints[route.name]
        ?? model.addEndpoint(
          address: route.name.address, network: route.name.network, underlayPort: .underlay)
      guard let index else {
        if leftOver.endpoints == nil { recordRefusal(of: route.name) }
        isShort = true
        continue
      }
      endpoints[route.name] = index
      model.setEndpoint(index, reached: route.path)
    }
    leftOver.endpoints = isShort ? routes : nil
    fastPathWriter?.track(routes, at: endpoints)
  }

  private func recordRefusal(of name: StaticVTEPRoute.Name) {
    dependencies.logger.error(
      "endpoint not added",
      metadata: [
        "address": "\(name.address)", "vni": "\(name.network)",
        "problem": "the forwarding tables are full",
      ])
  }

  // MARK: The mesh

  private func track(_ whole: MeshTableState, at now: MeshInstant) {
    mesh = whole
    var meshState: MeshTableState = whole
    meshState.peers.removeAll { unconfirmed.contains($0.name) }
    recoverIndices(at: now)
    let peersThere = Set(meshState.peers.map(\.name))
    for (name, index) in peers where !peersThere.contains(name) {
      model.removeEndpoint(index)
      peers[name] = nil
    }
    let linksThere = Set(meshState.links.map(\.name))
    for (name, index) in links where !linksThere.contains(name) {
      model.removeEndpoint(index)
      links[name] = nil
    }
    let hasRoom = add(meshState.peers) && add(meshState.links)
    if !hasRoom, !leftOver.hasPeers {
      dependencies.logger.error(
        "peers not added", metadata: ["problem": "the forwarding tables are full for now"])
    }
    leftOver.hasPeers = !hasRoom
    describe(meshState)
    fastPathWriter?.track(meshState, at: peers)
    let hadKeyedPeers: Bool = hasKeyedPeers
    hasKeyedPeers = meshState.peers.contains { $0.endToEnd.rules.contains(.verifies) }
    if hasKeyedPeers, !hadKeyedPeers { learnAssignedMACs(Array(containersByPort.keys), at: now) }
  }

  /// Adds new peers, neighbours first because distant ones may be forged. Returns false if the
  /// table is full.
  private func add(_ wanted: [MeshTableState.Peer]) -> Bool {
    let new = wanted.filter {
      peers[$0.name] == nil && ($0.shortID != nil || $0.hasRoute || $0.isAwaited)
    }
    for peer in new.filter(\.isNeighbour) + new.filter({ !$0.isNeighbour }) {
      guard let index = model.addPeer(named: peer.name, underlayPort: .sockets) else {
        return false
      }
      peers[peer.name] = index
    }
    return true
  }

  private func add(_ wanted: [MeshTableState.Link]) -> Bool {
    for link in wanted where links[link.name] == nil {
      let (peer, overlay) = (link.name.peer, link.name.overlay)
      guard let index = model.addLink(to: peer, by: overlay, underlayPort: .sockets) else {
        return false
      }
      links[link.name] = index
    }
    return true
  }

  private func describe(_ meshState: MeshTableState) {
    model.setMesh(
      shortID: meshState.shortID, port: meshState.vxlanPort, sleevePort: meshState.sleevePort,
      name: meshState.name, otherPorts: meshState.otherPorts)
    model.setNeighbours(meshState.sources)
    for link in meshState.links {
      guard let index = links[link.name] else { continue }
      model.setLink(index, shortID: link.shortID, path: link.path, receives: link.receives)
    }
    for peer in meshState.peers {
      guard let index = peers[peer.name] else { continue }
      model.setEndToEnd(peer.endToEnd, of: index)
      applyInterest(of: peer.name)
      model.setPeer(
        index, shortID: peer.shortID, path: peer.path,
        broadcast: peer.broadcast.compactMap { peers[$0] })
    }
    model.setMeshFlood(meshState.flood.compactMap { peers[$0] })
  }
}

// MARK: - Reports

extension ForwardingController {
  /// Resolves the endpoint indices in MAC entries and trace records.
  package struct EndpointLookup {
    package var endpoints: [EndpointIndex: StaticVTEPRoute.Name]
    package var peers: [EndpointIndex: PeerName]
  }

  /// The capacity of the MAC table.
  package static let stationCountMax = 131_072
  /// The share of a limited host. Its further addresses are reached by floods.
  private static let limitedStationCountMax: Int = 1024

  package var names: EndpointLookup {
    EndpointLookup(
      endpoints: Dictionary(endpoints.map { ($0.value, $0.key) }) { $1 },
      peers: Dictionary(peers.map { ($0.value, $0.key) }) { $1 })
  }

  /// Whether a configured VTEP did not fit in the tables.
  package var isShortOfEndpoints: Bool { leftOver.endpoints != nil }

  /// Pages that are free for further snapshots.
  var freePageCount: Int { model.freePageCount }

  /// The groups that each neighbour has listeners for.
  package var remoteGroups: [PeerName: [UnderlayAddress]] { interests.mapValues(\.groups) }

  /// The neighbours that get every group of this host.
  package var unfilteredPeers: [PeerName: UnfilteredReason] {
    (mesh?.flood ?? []).reduce(into: [:]) { all, peer in
      if mesh?.floodRelays.contains(peer) == true {
        all[peer] = .relay
      } else if interests[peer]?.wantsAllGroups != false {
        all[peer] = interests[peer] == nil ? .olderHost : .requested
      }
    }
  }

  /// Whether the peer has a forwarding table entry.
  package func knows(_ peer: PeerName) -> Bool { peers[peer] != nil }

  /// Whether the kernel fast path has a tunnel to the peer.
  func hasFastPathTunnel(to peer: PeerName) -> Bool {
    peers[peer].flatMap { fastPathWriter?.leads(to: Location(peer: $0)) } ?? false
  }

  func stations(at now: MeshInstant) -> [ForwardingModel.MACEntrySummary] {
    model.stations(nowSeconds: now.seconds)
  }

  package func location(of station: MACAddress) -> Location? { model.location(of: station) }

  package func report(of workers: [WorkerStatus], at now: MeshInstant) -> ForwardingTablesReport {
    var report = ForwardingTablesReport()
    report.snapshots = model.generation
    report.ageSeconds = UInt64(clamping: lastSnapshot?.at.duration(to: now).components.seconds ?? 0)
    report.learnEventsLost = workers.reduce(0) {
      $0 + $1.counters[WorkerCounter.learnEventsLost.rawValue]
    }
    if fastPathWriter != nil { report.kernelStations = UInt64(model.stationCount) }
    return report
  }

  /// Returns status messages about table quotas and MAC conflicts. `place` formats a location.
  package func problems(place: (Location) -> String) -> [Problem] {
    let counts = model.crowded.map { (count: model.stationCount(at: $0), bits: $0.bits) }
    let full: [String] = counts.filter { $0.count > 0 }.sorted(by: >).map {
      "\($0.count) \(place(Location(bits: $0.bits)))"
    }
    let stations: String? = full.abridged.map {
      "MAC table quota reached, so frames to further addresses are flooded: \($0); stop or isolate "
        + "the source of these addresses"
    }
    return Problem.present([
      .macQuotaReached: stations, .macDuplicated: pinned.problem(place: place),
    ])
      + model.tracker.imageProblems.coded(.filterMemory)
  }

  /// Rule names, keyed by the IDs in trace records.
  package var ruleNames: [UInt16: String] { model.tracker.ruleNames }

  /// Status messages about exhausted conntrack or punt path quotas.
  package var quotaProblems: [Problem] {
    model.tracker.quotaProblems.coded(.conntrackQuotaReached)
      + (dependencies.engine.kernelTable?.quotaProblems ?? [])
  }

  /// Nil without a filter or a frontend.
  package var filterReport: ConntrackReport? {
    let tracker = model.tracker
    guard tracker.isActive else { return nil }
    return ConntrackReport(
      entries: UInt64(tracker.entryCount), limit: UInt64(ConntrackQuotas.capacity),
      refused: denialLog.totals, problem: tracker.problem)
  }

  package func macCountReport() -> MACCountReport {
    MACCountReport(
      count: UInt64(model.stationCount), limit: UInt64(ForwardingController.stationCountMax),
      learned: model.counts.learned, moved: model.counts.moved, aged: model.counts.aged,
      refused: model.counts.refused)
  }
}

extension ForwardingController {
  package func macReports(at now: MeshInstant, interfaceName: (PortIndex) -> String) -> [MACReport]
  {
    let names = self.names
    return stations(at: now).compactMap { station in
      guard station.location.isEndpoint else {
        return MACReport(
          mac: station.mac, port: interfaceName(station.location.port),
          ageSeconds: station.ageSeconds)
      }
      if let peer = names.peers[station.location.endpoint] {
        return MACReport(mac: station.mac, peer: peer, ageSeconds: station.ageSeconds)
      }
      guard let endpoint = names.endpoints[station.location.endpoint] else { return nil }
      return MACReport(
        mac: station.mac, endpoint: endpoint.address, network: endpoint.network,
        ageSeconds: station.ageSeconds)
    }
  }

  /// Annotates each direct connection with whether it uses the kernel fast path, and if not, why.
  package func annotateFastPath(in report: inout MeshReport, blocker: String?) {
    for (place, connection) in report.connections.enumerated() where connection.underlay == "xdp" {
      let hasTunnel = connection.peer.map { hasFastPathTunnel(to: $0) } ?? false
      let reason =
        hasTunnel
        ? blocker
        : blocker ?? "the kernel forwards only unencrypted VXLAN, for hosts with a fast path"
      report.connections[place].underlay = reason == nil ? "kernel" : "segments"
      report.connections[place].underlayReason = reason ?? ""
    }
  }
}
