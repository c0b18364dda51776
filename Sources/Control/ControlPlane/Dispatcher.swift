// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import HostNetwork
internal import IPAM
internal import Inet
internal import Logging
internal import Mesh
internal import Routing
internal import Store
internal import Transport

/// Has the parts of the control plane hear every event, one after the other in one fixed order, and
/// publishes once what came of it.
///
/// What a part tells is the next event for all of them, ahead of everything else. It knows nothing
/// of queues, threads and real clocks, so that whole hosts can run in a played world.
struct Dispatcher: ~Copyable {
  /// What whoever runs this is to do beside it, as it may take long.
  enum Effect {
    /// Ask the resolver for these names; the answers are `Event.nameAnswered`.
    case lookUp([String])
    /// Hear what routers say of packets from these UDP ports.
    case hearRouters(Set<UInt16>)
    /// Make these changes durable, all or none; what comes of it is `Event.saved` if that
    /// `isAwaited`.
    case save([StoreChange], isAwaited: Bool)
    /// Tell who asked for an address, by the request's number.
    case grant(UInt64, Result<Addresses.Grant, ControlPlaneError>)
    /// Have the packet filter hold these rules; what comes of it is `Event.enforced`.
    case enforce(FirewallRules)
    /// Check a replica; what comes of it is `Event.checked`.
    case check(String, HealthProbe)
    /// Answer health checks; what comes of it is `Event.healthPortsTaken`.
    case answerChecks([UInt16: HealthAnswer])
    /// Give the host an address in a subnet.
    case expose(IPv4Prefix)
  }

  /// What belongs to no part.
  private struct Own {
    var options: ControlPlane.Options
    let surroundings: Surroundings
    var loads: WorkerLoads = WorkerLoads()
    var effects: [Effect] = []
    /// Whether a successor has the host, and only the mesh's sessions are kept alive.
    var isRetired: Bool = false
  }

  private var own: Own

  /// What parts work with.
  var surroundings: Surroundings { own.surroundings }
  /// What the configuration said at the start.
  var options: ControlPlane.Options { own.options }
  /// How busy the workers were in the last second.
  var loads: WorkerLoads { own.loads }

  // The parts, in the order in which they hear of things. Tables come last: they publish.
  var underlay: Underlay
  var hostPort: HostPort
  var containers: Containers
  /// The two that keep containers apart.
  private var fences: (vlans: VLANs, isolation: Isolation)
  var vlans: VLANs { fences.vlans }
  var isolation: Isolation { fences.isolation }
  var endpoints: Endpoints
  /// Nil without a mesh in the configuration.
  var peers: Peers?
  /// Nil if this host gives out no addresses.
  var addresses: Addresses?
  /// Nil if containers have no names.
  var names: Names?
  var cluster: ClusterParts
  /// Nil if the packet filter is left alone.
  var firewall: Firewall?
  var tables: Tables

  /// Parts that have touched nothing yet; `start` does.
  init(
    _ options: ControlPlane.Options, model: consuming ForwardingModel, saved: ControlPlane.Saved,
    random: any RandomNumberGenerator & Sendable, _ surroundings: Surroundings
  ) {
    own = Own(options: options, surroundings: surroundings)
    underlay = Underlay(options, surroundings)
    hostPort = HostPort(options, random: random, surroundings)
    containers = Containers(options, random: random, surroundings)
    fences = (VLANs(surroundings), Isolation(options))
    endpoints = Endpoints(surroundings)
    if let allocation = options.allocation, allocation.obstacle == nil, let mesh = options.mesh,
      let name = mesh.name
    {
      addresses = Addresses(
        allocation, name: name, nickname: mesh.nickname, saved: saved.addresses, random: random,
        surroundings)
    }
    if let names = options.names, let mesh = options.mesh, let name = mesh.name {
      self.names = Names(
        names, name: name,
        // Who has divided the range with others is dialled by them, if it does not dial.
        hasNeighbours: !mesh.targets.isEmpty || !saved.targets.wanted.isEmpty
          || !saved.addresses.rows.isEmpty,
        defaultSubnet: options.allocation?.settings.defaultSubnet, saved: saved.names,
        random: random, surroundings)
    }
    cluster = ClusterParts(options, saved: saved, surroundings)
    if options.hasFirewall {
      firewall = Firewall(saved: saved.firewall, options, surroundings)
    }
    tables = Tables(model, surroundings)
  }

  private mutating func hear(_ event: Event, at now: MeshInstant, _ outbox: inout Outbox) {
    guard !own.isRetired else {
      peers?.hear(event, at: now, &outbox)
      return tables.hear(event, at: now, &outbox)
    }
    underlay.hear(event, at: now, &outbox)
    hostPort.hear(event, at: now, &outbox)
    containers.hear(event, at: now, &outbox)
    fences.vlans.hear(event, at: now, &outbox)
    fences.isolation.hear(event, at: now, &outbox)
    endpoints.hear(event, at: now, &outbox)
    peers?.hear(event, at: now, &outbox)
    addresses?.hear(event, at: now, &outbox)
    names?.hear(event, at: now, &outbox)
    cluster.hear(event, at: now, &outbox)
    firewall?.hear(event, at: now, &outbox)
    tables.hear(event, at: now, &outbox)
  }

  /// The channels of gossip that parts own.
  private var channels: Set<GossipChannel> {
    Set(
      Underlay.channels + HostPort.channels + Containers.channels + Endpoints.channels
        + (addresses == nil ? [] : Addresses.channels) + (names == nil ? [] : Names.channels)
        + ClusterDirectory.channels + Tables.channels)
  }

  /// When the parts want to hear `Event.due`; nil: not by themselves.
  var deadline: MeshInstant? {
    guard !own.isRetired else { return peers?.deadline }
    return [peers?.deadline, addresses?.deadline, names?.deadline, cluster.directory.deadline]
      .compactMap(\.self).min()
  }

  /// Brings an event, and all that follows from it, to an end.
  mutating func pass(_ event: Event) {
    var outbox = Outbox()
    outbox.tell(event)
    pass(&outbox)
  }

  /// Brings what a part had to say to an end.
  mutating func pass(_ outbox: inout Outbox) {
    let now = surroundings.clock()
    repeat {
      while let event = outbox.next() {
        switch event {
        case .lookUp(let names): own.effects.append(.lookUp(names))
        case .udpPorts(let ports): own.effects.append(.hearRouters(ports))
        case .save(let changes): own.effects.append(.save(changes, isAwaited: true))
        case .note(let changes): own.effects.append(.save(changes, isAwaited: false))
        case .granted(let number, let result): own.effects.append(.grant(number, result))
        case .enforce(let rules): own.effects.append(.enforce(rules))
        case .check(let key, let probe): own.effects.append(.check(key, probe))
        case .healthAnswers(let answers): own.effects.append(.answerChecks(answers))
        case .exposureWanted(let subnet): own.effects.append(.expose(subnet))
        default: hear(event, at: now, &outbox)
        }
      }
      tables.publish()
    } while outbox.published()
  }

  /// What is to be done since the last call.
  mutating func takeEffects() -> [Effect] {
    defer { own.effects = [] }
    return own.isRetired ? [] : own.effects
  }

  /// Notes how busy the workers were since the last call.
  mutating func measureLoads() { own.loads.measure(surroundings.engine.workers()) }

  // MARK: Start and stop

  /// Takes the host's network up: the host's own interface, the way to the others, what a
  /// predecessor left, endpoints, the mesh.
  ///
  /// What of the underlay is not there yet, as at boot, is waited for. `targets` are whom the mesh
  /// was to be connected with when weftd stopped. A `predecessor` carries frames meanwhile.
  mutating func start(
    after targets: StoredTargets, beside predecessor: (any RetiredDaemon)? = nil,
    random: any RandomNumberGenerator & Sendable,
    openTransport: (UnderlaySocketAddress) throws -> any MeshTransport
  ) throws(ControlPlaneError) {
    let now = surroundings.clock()
    var outbox = Outbox()
    tables.hold()
    let found = try underlay.find()
    try hostPort.open(overlayMTU: underlay.overlayMTU, &outbox)
    if hostPort.wasReused { firewall?.takeOver() }
    try underlay.begin(on: found, at: now, &outbox)
    pass(&outbox)
    try containers.takeOver(&outbox)
    outbox.tell(.configured(options))
    pass(&outbox)
    guard !tables.isShortOfEndpoints else { throw .tablesFull }
    if let mesh = options.mesh, let name = mesh.name {
      try openMesh(mesh, name: name, random: random, openTransport)
    }
    if let table = surroundings.engine.kernelTable, table.inheritance != nil {
      pass(.stationsInherited(table.inheritedStations))
      table.takeOver()
    }
    // Peers would take a second session of our name for that of another host.
    predecessor?.endSessions()
    joinMesh(after: targets)
    // Hardware addresses that a predecessor asked for go now.
    pass(.minute)
  }

  /// Opens the mesh's sockets, and dials nobody yet.
  mutating func openMesh(
    _ mesh: ControlPlane.MeshOptions, name: PeerName,
    random: any RandomNumberGenerator & Sendable,
    _ openTransport: (UnderlaySocketAddress) throws -> any MeshTransport
  ) throws(ControlPlaneError) {
    let transport: any MeshTransport
    do {
      transport = try openTransport(UnderlaySocketAddress(mesh.listenAddress, port: mesh.port))
    } catch {
      throw .mesh("\(error)")
    }
    let isCarried: Bool = options.isKernelCarrying && surroundings.engine.kernelTable != nil
    peers = Peers(
      mesh, name: name, vxlanPort: options.vxlanPort, copiesDSCP: options.copiesDSCP,
      facts: underlay.facts, leaseSeconds: isCarried ? options.leaseSeconds : nil,
      channels: channels, transport: transport,
      random: random, surroundings)
    surroundings.logger.info(
      "mesh",
      metadata: [
        "name": "\(name)", "port": "\(mesh.port)", "encrypted": "\(mesh.password != nil)",
      ])
    var outbox = Outbox()
    peers?.inherit(&outbox)
    pass(&outbox)
  }

  /// Dials whom the mesh is to be connected with.
  mutating func joinMesh(after targets: StoredTargets) {
    var outbox = Outbox()
    peers?.begin(after: targets, at: own.surroundings.clock(), &outbox)
    pass(&outbox)
  }

  /// Takes over what can be changed while frames pass: endpoints, the mesh's peers, passwords and
  /// age of keys, the MTU of containers attached from now on, what a stop does with attachments.
  ///
  /// Endpoints that stay as they are lose no frame; all changes are in one snapshot.
  mutating func reload(_ wanted: ControlPlane.Options) {
    own.options.keepsAttachments = wanted.keepsAttachments
    var outbox = Outbox()
    outbox.tell(.faults(wanted.faults))
    outbox.tell(.configured(wanted))
    pass(&outbox)
  }

  /// Leaves to a successor all that no two daemons can have at once.
  ///
  /// Workers, sessions and the server of names go on, by what holds now.
  mutating func retire() {
    own.isRetired = true
    peers?.retire()
    surroundings.engine.kernelTable?.retire()
    containers.closeExclusivePorts()
    for port in PortIndex.uplinks.map({ PortIndex($0) }) + [.sockets]
    where surroundings.engine.status(of: port) != nil {
      surroundings.closePort(port)
    }
    fences.vlans.end()
  }

  /// Closes the mesh's sessions.
  mutating func leaveMesh() {
    peers?.end()
    peers = nil
  }

  /// Ends what `retire` has left running, and changes nothing of the host.
  mutating func vanish() {
    names?.end()
    leaveMesh()
    _ = surroundings.engine.stop(keepsPrograms: true)
    surroundings.logger.info("stopped", metadata: ["attachments": "handed over"])
  }

  /// Takes everything down, in the opposite order; each step is done whatever happens to others.
  mutating func stop(keepsAttachments: Bool, keepsHostPair: Bool) {
    peers?.sayGoodbye()
    names?.end()
    leaveMesh()
    var left: [(what: String, problem: String)] = []
    if !keepsAttachments { left += containers.removeAll() }
    left += surroundings.engine.stop(keepsPrograms: keepsAttachments).map { ("a port", "\($0)") }
    fences.vlans.end()
    do { try underlay.end() } catch { left.append(("neighbours", "\(error)")) }
    if !keepsHostPair {
      do { try hostPort.remove() } catch { left.append(("weft0", "\(error)")) }
    }
    for (what, problem) in left {
      surroundings.logger.error(
        "left behind", metadata: ["what": "\(what)", "problem": "\(problem)"])
    }
    surroundings.logger.info(
      "stopped", metadata: ["attachments": "\(keepsAttachments ? "kept" : "removed")"])
  }
}
