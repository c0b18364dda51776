// SPDX-License-Identifier: Apache-2.0

internal import DNS
internal import APICore
internal import Components
internal import Config
internal import ContainerComponents
internal import DNSComponents
internal import Forwarding
internal import ForwardingComponents
internal import HostComponents
internal import HostNetwork
internal import IPAM
internal import IPAMComponents
internal import Inet
internal import Logging
internal import Mesh
internal import MeshComponents
internal import PolicyComponents
internal import Presence
internal import Replication
internal import Routing
internal import ServiceComponents
internal import Store
internal import Transport

/// Owns the components, delivers their messages in order, and publishes one snapshot when the queue
/// is empty.
///
/// The dispatcher uses no threads or real clocks, so that tests can simulate whole hosts.
final class Dispatcher {
  let dependencies: Dependencies
  /// The startup options, with reloadable settings updated.
  private(set) var options: ControlPlaneOptions
  private(set) var loads = WorkerLoads()
  /// How often messages have been delivered, which may have caused effects or moved a deadline.
  private(set) var roundCount: Int = 0
  private(set) var presence: PresenceTable
  private let savedPeers: SavedPeers
  private let savedDeclarations: [AppliedDeclaration]
  private var effects: [Effect] = []
  /// Whether a new daemon has taken over and only the mesh sessions are kept alive.
  private var isRetired: Bool = false

  /// The current value of `deliveryOrder`.
  private var components: [any Component] = []
  private var claimSources: [any ClaimSource] = []

  let underlay: UnderlayController
  let hostPort: HostPortController
  let hostAddresses: HostAddressController
  let containers: AttachmentController
  let clients: ClientMonitor
  let vlans: VLANController
  let isolation: IsolationController
  let listeners: ListenerController
  let endpoints: VTEPController
  /// Nil without a mesh in the configuration.
  private(set) var peers: MeshController? { didSet { listComponents() } }
  /// Manages host keys and cluster membership; nil without keys or a password.
  var members: MembershipController? { didSet { listComponents() } }
  /// Takes the place of `members` on a host with `mesh.members_file`.
  private(set) var memberList: MemberListController? { didSet { listComponents() } }
  let queries: QueryInbox
  let views: ViewExchange
  /// Nil if IPAM is disabled.
  private(set) var addresses: IPAMController?
  /// Nil if IPAM is disabled.
  private(set) var networks: NetworkController?
  /// Nil if DNS is disabled.
  private(set) var names: DNSController?
  let cluster: ClusterComponents
  /// Nil if Weft does not manage the firewall.
  private(set) var firewall: FirewallController?
  let secondaryInterfaces: SecondaryInterfaceFirewall
  let reconciler: ContainerReconciler
  let containerHost: ReconcilerHost
  let tables: ForwardingController
  private(set) lazy var intents = IntentReconciler(self, saved: savedDeclarations)
  /// Tells which ports the processes of the host use; nil if Weft does not manage the firewall.
  let packetFilter: (any PacketFilter)?

  /// Creates the components. The host is not modified until `start`.
  init(
    _ options: ControlPlaneOptions, model: consuming ForwardingModel,
    saved: ControlPlane.SavedState,
    random: any RandomNumberGenerator & Sendable, packetFilter: (any PacketFilter)? = nil,
    _ dependencies: Dependencies
  ) {
    self.packetFilter = packetFilter
    self.options = options
    self.dependencies = dependencies
    savedPeers = saved.peers
    presence = PresenceTable(isOnLimitedHost: options.isLimited)
    savedDeclarations = Array(saved.declarations.values)
    underlay = UnderlayController(options, dependencies)
    hostPort = HostPortController(options, random: random, dependencies)
    containers = AttachmentController(options, random: random, dependencies)
    vlans = VLANController(dependencies)
    isolation = IsolationController(options)
    listeners = ListenerController(options, dependencies)
    endpoints = VTEPController(dependencies)
    queries = QueryInbox(isLimited: options.isLimited)
    views = ViewExchange(isLimited: options.isLimited)
    if let allocation = options.allocation, allocation.blocker == nil, let mesh = options.mesh,
      let name = mesh.name
    {
      addresses = IPAMController(
        allocation, name: name, nickname: mesh.nickname, saved: saved.addresses,
        subnetRings: saved.subnetRings, history: saved.addressHistory,
        loans: Array(saved.loans.values), closed: Set(saved.closedAddresses.values),
        ephemeral: options.ephemeral, random: random, dependencies)
      networks = NetworkController(
        allocation.settings, name: name, nickname: mesh.nickname, saved: saved.networks,
        logger: dependencies.logger, at: dependencies.clock(), wallClock: dependencies.wallClock,
        route: dependencies.host.route(overlapping:),
        title: { [addresses] peer in
          let nickname: String = addresses?.nickname(of: peer) ?? ""
          return nickname.isEmpty ? "\(peer)" : nickname
        }, recentPeers: { [addresses] in addresses?.recentPeers ?? [] },
        hasDeparted: { [addresses] in addresses?.hasDeparted($0) ?? true })
    }
    if let names = options.names, let mesh = options.mesh, let name = mesh.name {
      self.names = DNSController(
        names, name: name,
        // A host with a saved IPAM ring expects inbound connections even if it has no targets.
        hasNeighbours: options.expectsPeers || !saved.targets.wanted.isEmpty
          || !saved.addresses.rows.isEmpty,
        defaultSubnet: options.allocation?.settings.defaultSubnet, saved: saved.names,
        random: random, dependencies)
    }
    cluster = ClusterComponents(options, saved: saved, dependencies)
    clients = ClientMonitor(inherited: cluster.replicator.announcedOutages, dependencies)
    let stored: [IPv4Prefix] = addresses?.addresses(of: .host) ?? []
    var leases: HostAddressLeases = saved.hostAddressLeases
    leases.merge(
      announced: cluster.replicator.exposedOnDemand,
      gateways: stored.filter { saved.firewall.gateways?.contains($0.address) == true })
    hostAddresses = HostAddressController(stored: stored, leases: leases, dependencies)
    if options.hasFirewall {
      firewall = FirewallController(saved: saved.firewall, options, dependencies)
    }
    secondaryInterfaces = SecondaryInterfaceFirewall(dependencies)
    tables = ForwardingController(model, dependencies)
    containerHost = ReconcilerHost(dependencies)
    reconciler = ContainerReconciler(containerHost, saved: saved.containers)
    containerHost.connect(to: self)
    listComponents()
  }

  /// Events, deadlines, gossip channels and claims all follow from this list. `tables` is last
  /// because it publishes.
  private var deliveryOrder: [(any Component)?] {
    guard !isRetired else { return [peers, tables] }
    var order: [(any Component)?] = [
      underlay, hostPort, hostAddresses, containers, clients, vlans, isolation, listeners,
      endpoints, peers, members, memberList, queries, views, addresses, networks, names,
    ]
    for component in cluster.deliveryOrder { order.append(component) }
    return order + [firewall, secondaryInterfaces, intents, reconciler, tables]
  }

  private func listComponents() {
    components = deliveryOrder.compactMap { $0 }
    claimSources = components.compactMap { $0 as? any ClaimSource }
  }

  private func deliver(_ message: Message, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch message {
    case .event(let event):
      for component in components { component.handle(event, at: now, &outbox) }
      if case .minute = event { deliver(.presence(.minute), at: now, &outbox) }
    case .presence(let input):
      guard let change: PresenceChange = presence.apply(input, at: now.time) else { break }
      deliver(.event(.presence(change)), at: now, &outbox)
    case .effect(let effect): effects.append(effect)
    case .peers(let request): peers?.handle(request, at: now, &outbox)
    case .tables(let request): tables.handle(request, at: now, &outbox)
    case _ where isRetired: break
    case .underlay(let request): underlay.handle(request, &outbox)
    case .hostPort(let request): hostPort.handle(request, &outbox)
    case .hostAddresses(let request): hostAddresses.handle(request, &outbox)
    case .hostAddressFreed(let address): addresses?.release(address, of: .host, at: now, &outbox)
    case .containers(let request): containers.handle(request, at: now, &outbox)
    case .views(let part, let all): views.replace(part, by: all, &outbox)
    case .viewPeers(let uids): views.setPeers(uids, &outbox)
    case .onVLAN(let port, let member):
      vlans.add(member, at: port, &outbox)
      secondaryInterfaces.vlanAttachmentChanged()
    case .listeners(let request): listeners.handle(request, at: now, &outbox)
    case .isolationDue: isolation.updateRules(&outbox)
    case .blockedSubnets(let subnets): isolation.block(subnets, &outbox)
    case .isolatedSubnets(let subnets): isolation.isolate(subnets, &outbox)
    case .subnetRings(let rings): addresses?.setRings(rings, at: now, &outbox)
    case .ringWanted(let ring, let isNew):
      addresses?.establish(ring, isNew: isNew, at: now, &outbox)
    case .reservedSubnets(let subnets): addresses?.reserve(subnets)
    case .subnetUsers(let users): addresses?.setSubnetUsers(users, at: now, &outbox)
    case .addressesVacated(let vacated): addresses?.recordRemoteUse(of: vacated, at: now, &outbox)
    case .names(let request): names?.handle(request, &outbox)
    case .failClosed(let request): cluster.failClosed.handle(request, &outbox)
    case .replicator(let request):
      if case .peerUIDs(let uids) = request {
        networks?.setPeerUIDs(uids)
        members?.setPeerUIDs(uids)
      }
      cluster.replicator.handle(request, at: now, &outbox)
    case .clusterViewChanged:
      cluster.applyView(at: now, &outbox)
      secondaryInterfaces.apply(cluster.replicator.currentView)
      secondaryInterfaces.addForwardedPorts(cluster.balancer.forwardedPorts)
    case .claimsChanged: cluster.resolveClaims(of: claimSources, &outbox)
    case .targetsResolved(let known): cluster.portForwards.setTargets(known, &outbox)
    case .soleEgress(let port, let isSoleEgress):
      cluster.sources.setSoleEgress(isSoleEgress, at: port, &outbox)
    case .localAddresses(let addresses): cluster.balancer.setLocalAddresses(addresses, &outbox)
    case .addressWanted(let user, let subnet):
      intents.requestAddress(for: user, in: subnet, at: now)
    case .firewall(let request): firewall?.handle(request, &outbox)
    }
  }

  private var channels: Set<GossipChannel> { Set(components.flatMap { type(of: $0).channels }) }

  /// The earliest time at which a component needs `Event.due`.
  var deadline: MeshInstant? { components.compactMap { $0.deadline }.min() }

  /// Delivers a message, and all messages that result from it.
  func send(_ message: Message) {
    run { $0.send(message) }
    if case .event(let event) = message, !isRetired { intents.advance(after: event) }
  }

  /// Calls into components and then delivers their messages, even if `body` throws.
  func run<Value, Failure: Error>(
    _ body: (inout EventOutbox) throws(Failure) -> Value
  ) throws(Failure) -> Value {
    var outbox = EventOutbox()
    defer { deliverAll(&outbox) }
    return try body(&outbox)
  }

  /// Delivers messages and publishes snapshots until the outbox is empty.
  private func deliverAll(_ outbox: inout EventOutbox) {
    let now = dependencies.clock()
    roundCount += 1
    repeat {
      drain(&outbox, at: now)
      cluster.egress.reconcile(self, &outbox)
      updateInterceptedNames(&outbox)
      members?.setAwaitsRing(addresses?.hasRing == false, &outbox)
      drain(&outbox, at: now)
      tables.publish()
      peers?.tablesPublished()
    } while outbox.published()
    updateClusterNames()
    guard let ports = secondaryInterfaces.reconcile(containers.all) else {
      return advanceReconciler()
    }
    cluster.sources.setReplyPorts(ports, &outbox)
    deliverAll(&outbox)
  }

  /// Delivers messages until the outbox is empty, without publishing a snapshot.
  private func drain(_ outbox: inout EventOutbox, at now: MeshInstant) {
    while let message = outbox.next() { deliver(message, at: now, &outbox) }
  }

  /// Lets a container reach a resolved name without a new snapshot. Returns false if that does not
  /// suffice, because a filter has to be rebuilt.
  func allowInPlace(_ resolved: ResolvedName, for client: IPv4Address) -> Bool {
    guard cluster.egress.canAllowInPlace(resolved, for: client) else { return false }
    var outbox = EventOutbox()
    cluster.egress.allow(resolved, for: client, self, &outbox)
    drain(&outbox, at: dependencies.clock())
    return secondaryInterfaces.isUpToDate
  }

  /// Delivers inputs of the mesh transport and publishes the forwarding tables once, so that the
  /// cost per input falls as a backlog grows.
  func receive(_ inputs: [MeshInput]) {
    let now: MeshInstant = dependencies.clock()
    var outbox = EventOutbox()
    peers?.beginBatch()
    for input in inputs {
      outbox.send(.peers(.mesh(input)))
      drain(&outbox, at: now)
    }
    peers?.endBatch(&outbox)
    deliverAll(&outbox)
  }

  /// Returns and clears the pending effects.
  func takeEffects() -> [Effect] {
    defer { effects = [] }
    let resolved: [StoreChange] = cluster.egress.takeChanges()
    if !resolved.isEmpty { effects.append(.save(resolved, isAwaited: false)) }
    return isRetired ? [] : effects
  }

  func measureLoads() { loads.measure(dependencies.engine.workers()) { lostBeforeWorkers } }

  // MARK: Start and stop

  /// Brings up weft0, the underlay, existing attachments, VTEPs and the mesh, in that order.
  ///
  /// An underlay that is not ready, as at boot, is picked up later. `targets` are the saved peer
  /// targets. During a handover, `predecessor` keeps forwarding meanwhile.
  func start(
    after targets: StoredPeerTargets, beside predecessor: (any DrainingDaemon)? = nil,
    random: any RandomNumberGenerator & Sendable,
    openTransport: (UnderlaySocketAddress) throws -> any MeshTransport
  ) throws(ControlPlaneError) {
    let now = dependencies.clock()
    var outbox = EventOutbox()
    tables.hold()
    let found = try underlay.find()
    try hostPort.open(overlayMTU: underlay.overlayMTU, &outbox)
    if hostPort.wasReused { firewall?.takeOver() }
    try underlay.begin(on: found, at: now, &outbox)
    deliverAll(&outbox)
    try containers.takeOver(&outbox)
    // Before any address is allocated, and before a network without claims is released.
    let limited: [LimitedHost] =
      options.enrolment?.limitedHosts(now: dependencies.wallClock()) ?? []
    if !limited.isEmpty { outbox.emit(.grants(limited)) }
    outbox.emit(.configured(options))
    deliverAll(&outbox)
    guard !tables.isShortOfEndpoints else { throw .tablesFull }
    if let mesh = options.mesh, let name = mesh.name {
      try openMesh(mesh, name: name, random: random, openTransport)
    }
    if let table = dependencies.engine.kernelTable, table.inheritance != nil {
      send(.tables(.stationsInherited(table.inheritedStations)))
      takeOver(table, from: predecessor)
    }
    // Peers would treat a second session under our name as a name collision.
    predecessor?.endSessions()
    joinMesh(after: targets)
    // Release the neighbour entries that the old daemon requested.
    send(.event(.minute))
    intents.adoptDeclarations()
  }

  /// Switches the ports to this daemon's programs. Punted frames wait until the old workers have
  /// sent the earlier ones, and until the old daemon's keys are installed.
  private func takeOver(_ table: any FastPathTable, from predecessor: (any DrainingDaemon)?) {
    guard let predecessor, predecessor.offersLinks, options.mesh?.isEncrypted == true else {
      return table.takeOver()
    }
    // A worker that does not respond pauses once it runs again, before it reads a frame.
    _ = dependencies.engine.setPuntPathPaused(true)
    table.takeOver()
    let links: HandedLinks = predecessor.takeLinks()
    run { peers?.inherit(links, at: dependencies.clock(), &$0) }
    if !dependencies.engine.setPuntPathPaused(false) {
      dependencies.logger.error("a worker does not respond; its frames wait until it runs again")
    }
    run { peers?.advanceContinuedLinks(to: dependencies.clock(), &$0) }
  }

  func releaseLinks() -> HandedLinks { run { peers?.releaseLinks(&$0) } ?? HandedLinks() }

  /// Opens the mesh sockets without dialling any peer.
  func openMesh(
    _ mesh: Configuration.Mesh, name: PeerName,
    random: any RandomNumberGenerator & Sendable,
    _ openTransport: (UnderlaySocketAddress) throws -> any MeshTransport
  ) throws(ControlPlaneError) {
    let transport: any MeshTransport
    do {
      transport = try openTransport(UnderlaySocketAddress(mesh.bindAddress, port: mesh.port))
    } catch {
      throw .mesh("\(error)")
    }
    let isCarried: Bool = options.isKernelCarrying && dependencies.engine.kernelTable != nil
    if let listed: ListedMembership = options.config.listedMembership {
      memberList = MemberListController(listed, options: mesh, name: name, dependencies)
    } else if mesh.isEncrypted {
      members = MembershipController(
        options, name: name, random: random, awaitsRing: addresses?.hasRing == false, dependencies)
    }
    peers = MeshController(
      mesh, name: name, vxlanPort: options.config.underlay.vxlanPort,
      copiesDSCP: options.config.underlay.copiesDSCP,
      facts: underlay.facts,
      leaseSeconds: isCarried ? options.config.attachments.leaseSeconds : nil,
      identity: members?.identity ?? memberList?.identity, channels: channels,
      transport: transport, random: random, dependencies)
    dependencies.logger.info(
      "mesh",
      metadata: [
        "name": "\(name)", "port": "\(mesh.port)", "encrypted": "\(mesh.isEncrypted)",
      ])
    run { peers?.inherit(&$0) }
  }

  /// Dials the configured and saved peer targets.
  func joinMesh(after targets: StoredPeerTargets) {
    run { peers?.begin(after: targets, peers: savedPeers, at: dependencies.clock(), &$0) }
    run { members?.begin(&$0) }
  }

  /// Applies the reloadable settings: VTEPs, peers, passwords, key lifetime, the MTU of new
  /// containers and the stop behaviour.
  ///
  /// All changes go into one snapshot, and unchanged VTEPs lose no frames.
  func reload(_ wanted: ControlPlaneOptions) {
    options.config.adopt(wanted.config)
    // The host name may have changed, but `hosts` must select the same for all components.
    var wanted: ControlPlaneOptions = wanted
    wanted.config.mesh.nickname = options.config.mesh.nickname
    var outbox = EventOutbox()
    outbox.emit(.faults(wanted.config.faults))
    outbox.emit(.configured(wanted))
    deliverAll(&outbox)
    intents.adoptDeclarations()
  }

  /// Releases exclusive resources to the new daemon.
  ///
  /// Workers, mesh sessions and the DNS server continue with their current state.
  func retire(keepsMemif: Bool) {
    isRetired = true
    listComponents()
    run { peers?.retire(&$0) }
    dependencies.engine.kernelTable?.retire()
    containers.closeExclusivePorts(keepsMemif: keepsMemif)
    for port in PortIndex.uplinks.map({ PortIndex($0) }) + [.sockets]
    where dependencies.engine.status(of: port) != nil {
      dependencies.closePort(port)
    }
    vlans.end()
  }

  /// Closes the memif ports without disconnecting their clients, and returns them with the tap.
  func releasePorts() -> HandedPorts {
    var handed = HandedPorts()
    for (name, port) in containers.memifPorts {
      handed.memif[name] = dependencies.engine.releaseMemifPort(port)
    }
    guard let tap = underlay.hostTap else { return handed }
    handed.memif[HandedPorts.underlayName] = dependencies.engine.releaseMemifPort(.underlay)
    handed.tap = tap.release()
    return handed
  }

  func leaveMesh() {
    peers?.end()
    (peers, members, memberList) = (nil, nil, nil)
    tables.forgetInterests()
  }

  /// Stops what `retire` left running, without modifying the host.
  func finishDraining() {
    names?.end()
    leaveMesh()
    underlay.cancelPortChange()
    _ = dependencies.engine.stop(keepsPrograms: true)
    dependencies.logger.info("stopped", metadata: ["attachments": "handed over"])
  }

  /// Shuts down in reverse order. A failed step is logged and does not prevent the others.
  ///
  /// Returns nothing unless `releasesPorts` is set.
  func stop(keepsAttachments: Bool, keepsHostPair: Bool, releasesPorts: Bool) -> HandedPorts {
    peers?.sendGoodbye()
    if keepsAttachments { updateClusterNames(isFinal: true) }
    names?.end()
    leaveMesh()
    var left: [(what: String, problem: String)] = []
    if !keepsAttachments { left += containers.removeAll() }
    secondaryInterfaces.stop(keepsAttachments: keepsAttachments)
    underlay.cancelPortChange()
    let handed: HandedPorts = releasesPorts ? releasePorts() : HandedPorts()
    left += dependencies.engine.stop(keepsPrograms: keepsAttachments).map { ("a port", "\($0)") }
    vlans.end()
    do { try underlay.end() } catch { left.append(("neighbours", "\(error)")) }
    if !keepsHostPair {
      do { try hostPort.remove() } catch { left.append(("weft0", "\(error)")) }
    }
    for (what, problem) in left {
      dependencies.logger.error(
        "left behind", metadata: ["what": "\(what)", "problem": "\(problem)"])
    }
    dependencies.logger.info(
      "stopped", metadata: ["attachments": "\(keepsAttachments ? "kept" : "removed")"])
    return handed
  }
}
