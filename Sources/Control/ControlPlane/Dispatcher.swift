// SPDX-License-Identifier: Apache-2.0

internal import ClusterControl
internal import Config
internal import ControlEvents
internal import Forwarding
internal import HostControl
internal import HostNetwork
internal import IPAM
internal import Inet
internal import Logging
internal import Mesh
internal import MeshControl
internal import Routing
internal import Store
internal import Transport

/// Owns the parts, delivers their messages in order, and publishes one snapshot when none is left.
///
/// The dispatcher uses no threads or real clocks, so that tests can simulate whole hosts.
final class Dispatcher {
  let dependencies: Dependencies
  /// What the configuration said at the start.
  private(set) var options: ControlPlaneOptions
  /// How busy the workers were in the last second.
  private(set) var loads = WorkerLoads()
  private var effects: [Effect] = []
  /// Whether a successor has the host, and only the mesh's sessions are kept alive.
  private var isRetired: Bool = false

  // The parts, in the order in which they hear of things. Tables come last: they publish.
  let underlay: UnderlayController
  let hostPort: HostPortController
  let containers: AttachmentController
  let vlans: VLANController
  let isolation: IsolationController
  let endpoints: VTEPController
  /// Nil without a mesh in the configuration.
  private(set) var peers: MeshController?
  /// Nil if this host gives out no addresses.
  private(set) var addresses: IPAMController?
  /// Nil if containers have no names.
  private(set) var names: DNSController?
  let cluster: ClusterComponents
  /// Nil if the packet filter is left alone.
  private(set) var firewall: FirewallController?
  let secondaryInterfaces: SecondaryInterfaces
  let tables: ForwardingController

  /// Parts that have touched nothing yet; `start` does.
  init(
    _ options: ControlPlaneOptions, model: consuming ForwardingModel,
    saved: ControlPlane.SavedState,
    random: any RandomNumberGenerator & Sendable, _ dependencies: Dependencies
  ) {
    self.options = options
    self.dependencies = dependencies
    underlay = UnderlayController(options, dependencies)
    hostPort = HostPortController(options, random: random, dependencies)
    containers = AttachmentController(options, random: random, dependencies)
    vlans = VLANController(dependencies)
    isolation = IsolationController(options)
    endpoints = VTEPController(dependencies)
    if let allocation = options.allocation, allocation.blocker == nil, let mesh = options.mesh,
      let name = mesh.name
    {
      addresses = IPAMController(
        allocation, name: name, nickname: mesh.nickname, saved: saved.addresses, random: random,
        dependencies)
    }
    if let names = options.names, let mesh = options.mesh, let name = mesh.name {
      self.names = DNSController(
        names, name: name,
        // Who has divided the range with others is dialled by them, if it does not dial.
        hasNeighbours: !mesh.targets.isEmpty || !saved.targets.wanted.isEmpty
          || !saved.addresses.rows.isEmpty,
        defaultSubnet: options.allocation?.settings.defaultSubnet, saved: saved.names,
        random: random, dependencies)
    }
    cluster = ClusterComponents(
      options, saved: saved.cluster, names: saved.names.names, dependencies)
    if options.hasFirewall {
      firewall = FirewallController(saved: saved.firewall, options, dependencies)
    }
    secondaryInterfaces = SecondaryInterfaces(dependencies)
    tables = ForwardingController(model, dependencies)
  }

  private func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    guard !isRetired else {
      peers?.handle(event, at: now, &outbox)
      return tables.handle(event, at: now, &outbox)
    }
    underlay.handle(event, at: now, &outbox)
    hostPort.handle(event, at: now, &outbox)
    containers.handle(event, at: now, &outbox)
    vlans.handle(event, at: now, &outbox)
    isolation.handle(event, at: now, &outbox)
    endpoints.handle(event, at: now, &outbox)
    peers?.handle(event, at: now, &outbox)
    addresses?.handle(event, at: now, &outbox)
    names?.handle(event, at: now, &outbox)
    cluster.handle(event, at: now, &outbox)
    firewall?.handle(event, at: now, &outbox)
    secondaryInterfaces.handle(event, at: now, &outbox)
    tables.handle(event, at: now, &outbox)
  }

  private func deliver(_ message: Message, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch message {
    case .event(let event): handle(event, at: now, &outbox)
    case .effect(let effect): effects.append(effect)
    case .peers(let request): peers?.handle(request, at: now, &outbox)
    case .tables(let request): tables.handle(request, at: now, &outbox)
    case _ where isRetired: break
    case .underlay(let request): underlay.handle(request, &outbox)
    case .hostPort(let request): hostPort.handle(request, &outbox)
    case .containers(let request): containers.handle(request, at: now, &outbox)
    case .onVLAN(let port, let member): vlans.add(member, at: port, &outbox)
    case .isolationDue: isolation.updateRules(&outbox)
    case .names(let request): names?.handle(request, &outbox)
    case .restrictions(let request): cluster.restrictions.handle(request, &outbox)
    case .directory(let request): cluster.directory.handle(request, at: now, &outbox)
    case .clusterViewChanged: cluster.applyView(at: now, &outbox)
    case .onlyWayOut(let port, let isOnlyWay):
      cluster.sources.setOnlyWayOut(isOnlyWay, at: port, &outbox)
    case .localAddresses(let addresses): cluster.balancer.setLocalAddresses(addresses, &outbox)
    case .firewall(let request): firewall?.handle(request, &outbox)
    }
  }

  /// The channels of gossip that parts own.
  private var channels: Set<GossipChannel> {
    Set(
      UnderlayController.channels + HostPortController.channels + AttachmentController.channels
        + VTEPController.channels
        + (addresses == nil ? [] : IPAMController.channels)
        + (names == nil ? [] : DNSController.channels)
        + ClusterStateReplicator.channels + ForwardingController.channels)
  }

  /// When the parts want to hear `Event.due`; nil: not by themselves.
  var deadline: MeshInstant? {
    guard !isRetired else { return peers?.deadline }
    return [peers?.deadline, addresses?.deadline, names?.deadline, cluster.directory.deadline]
      .compactMap(\.self).min()
  }

  /// Broadcasts an event, and delivers all messages that result from it.
  func pass(_ event: Event) { send(.event(event)) }

  func send(_ message: Message) { run { $0.send(message) } }

  /// Calls into parts and then delivers the messages that they sent, even if `body` throws.
  func run<Value, Failure: Error>(
    _ body: (inout EventOutbox) throws(Failure) -> Value
  ) throws(Failure) -> Value {
    var outbox = EventOutbox()
    defer { pass(&outbox) }
    return try body(&outbox)
  }

  /// Brings what a part had to say to an end.
  func pass(_ outbox: inout EventOutbox) {
    let now = dependencies.clock()
    repeat {
      while let message = outbox.next() { deliver(message, at: now, &outbox) }
      tables.publish()
    } while outbox.published()
    secondaryInterfaces.reconcile(containers.all)
  }

  /// What is to be done since the last call.
  func takeEffects() -> [Effect] {
    defer { effects = [] }
    return isRetired ? [] : effects
  }

  /// Notes how busy the workers were since the last call.
  func measureLoads() { loads.measure(dependencies.engine.workers()) }

  // MARK: Start and stop

  /// Takes the host's network up: the host's own interface, the way to the others, what a
  /// predecessor left, endpoints, the mesh.
  ///
  /// What of the underlay is not there yet, as at boot, is waited for. `targets` are whom the mesh
  /// was to be connected with when weftd stopped. A `predecessor` carries frames meanwhile.
  func start(
    after targets: StoredTargets, beside predecessor: (any DrainingDaemon)? = nil,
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
    pass(&outbox)
    try containers.takeOver(&outbox)
    outbox.emit(.configured(options))
    pass(&outbox)
    guard !tables.isShortOfEndpoints else { throw .tablesFull }
    if let mesh = options.mesh, let name = mesh.name {
      try openMesh(mesh, name: name, random: random, openTransport)
    }
    if let table = dependencies.engine.kernelTable, table.inheritance != nil {
      send(.tables(.stationsInherited(table.inheritedStations)))
      table.takeOver()
    }
    // Peers would take a second session of our name for that of another host.
    predecessor?.endSessions()
    joinMesh(after: targets)
    // Hardware addresses that a predecessor asked for go now.
    pass(.minute)
  }

  /// Opens the mesh's sockets, and dials nobody yet.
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
    peers = MeshController(
      mesh, name: name, vxlanPort: options.config.underlay.vxlanPort,
      copiesDSCP: options.config.underlay.copiesDSCP,
      facts: underlay.facts,
      leaseSeconds: isCarried ? options.config.attachments.leaseSeconds : nil,
      channels: channels, transport: transport,
      random: random, dependencies)
    dependencies.logger.info(
      "mesh",
      metadata: [
        "name": "\(name)", "port": "\(mesh.port)", "encrypted": "\(mesh.password != nil)",
      ])
    run { peers?.inherit(&$0) }
  }

  /// Dials whom the mesh is to be connected with.
  func joinMesh(after targets: StoredTargets) {
    run { peers?.begin(after: targets, at: dependencies.clock(), &$0) }
  }

  /// Takes over what can be changed while frames pass: endpoints, the mesh's peers, passwords and
  /// age of keys, the MTU of containers attached from now on, what a stop does with attachments.
  ///
  /// Endpoints that stay as they are lose no frame; all changes are in one snapshot.
  func reload(_ wanted: ControlPlaneOptions) {
    options.config.adopt(wanted.config)
    var outbox = EventOutbox()
    outbox.emit(.faults(wanted.config.faults))
    outbox.emit(.configured(wanted))
    pass(&outbox)
  }

  /// Leaves to a successor all that no two daemons can have at once.
  ///
  /// Workers, sessions and the server of names go on, by what holds now.
  func retire() {
    isRetired = true
    peers?.retire()
    dependencies.engine.kernelTable?.retire()
    containers.closeExclusivePorts()
    for port in PortIndex.uplinks.map({ PortIndex($0) }) + [.sockets]
    where dependencies.engine.status(of: port) != nil {
      dependencies.closePort(port)
    }
    vlans.end()
  }

  /// Closes the mesh's sessions.
  func leaveMesh() {
    peers?.end()
    peers = nil
  }

  /// Ends what `retire` has left running, and changes nothing of the host.
  func finishDraining() {
    names?.end()
    leaveMesh()
    _ = dependencies.engine.stop(keepsPrograms: true)
    dependencies.logger.info("stopped", metadata: ["attachments": "handed over"])
  }

  /// Takes everything down, in the opposite order; each step is done whatever happens to others.
  func stop(keepsAttachments: Bool, keepsHostPair: Bool) {
    peers?.sendGoodbye()
    names?.end()
    leaveMesh()
    var left: [(what: String, problem: String)] = []
    if !keepsAttachments {
      left += containers.removeAll()
      secondaryInterfaces.removeAll()
    }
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
  }
}
