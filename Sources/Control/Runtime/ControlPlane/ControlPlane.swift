// SPDX-License-Identifier: Apache-2.0

internal import Waiting
package import Components
internal import Config
internal import DNSAPI
internal import DNSComponents
internal import Dispatch
package import Forwarding
internal import ForwardingComponents
import HealthChecks
internal import HostComponents
package import HostNetwork
internal import IPAMAPI
internal import IPAMComponents
package import Inet
package import Logging
package import Mesh
internal import MeshAPI
internal import MeshComponents
internal import NameServer
internal import PolicyComponents
package import Routing
internal import ServiceComponents
package import Store
package import Transport

// Makes all forwarding decisions for a host.
//
// `ControlPlane` is an actor with its own executor. It serialises API requests, MAC learning
// events, netlink notifications and mesh messages, and passes them through `Dispatcher` to the
// components of the features. Each feature's Handlers/ folder extends the actor.

/// The control plane of one host.
package actor ControlPlane {
  nonisolated let executor: SerialQueueExecutor
  let dispatcher: Dispatcher
  let dependencies: Dependencies
  package var logger: Logger { dependencies.logger }
  var storeState: StoreWriterState
  let keyFiles = KeyFileQueue()
  private let startup: StartupParameters
  private var monitors: HostNetlinkMonitors
  private var listening = EventSources()
  /// Open while this host serves imports.
  var arpSocket: ARPSocket?
  /// Nil if Weft does not manage the firewall.
  var packetFilter: (any PacketFilter)? { dispatcher.packetFilter }
  private(set) var isStopping = false
  /// Whether the daemon is handing over and only keeps its mesh sessions alive.
  private var isRetired: Bool = false
  /// Whether a packet trace is running. Only one may run at a time.
  var isTracing = false
  /// Whether the host has left its cluster with `weft reset`.
  package internal(set) var isReset: Bool = false
  let waiters = WaitQueue()
  var ports = ConfiguredPortReconciler()
  /// The deadline for podman to finish creating each network, after which it counts as removed.
  var unstoredPodmanNetworks: [String: MeshInstant] = [:]
  var isCheckingPodmanNetworks: Bool = false
  /// Delays Docker containers' starts until their DNS is redirected, at most until `expiry`.
  var startGate: (gate: FileOpenGate, expiry: MeshInstant)?

  /// The dispatch sources and listeners that wake the actor.
  private struct EventSources {
    var sources: [any DispatchSourceProtocol] = []
    var timer: DeadlineTimer?
    /// Receives ICMP path MTU errors. Nil without the privilege or without a mesh.
    var watcher: PathMTUWatcher?
    var health: HealthServer?
  }

  private struct StartupParameters {
    let random: any RandomNumberGenerator & Sendable
    let openTransport: TransportFactory
    /// When the control plane started.
    let time: MeshInstant
    /// The addresses of the peers to dial, as saved by the previous run.
    let targets: StoredPeerTargets
  }

  var startedAt: MeshInstant { startup.time }

  /// The capacity of the MAC table.
  package static let stationCountMax: Int = ForwardingController.stationCountMax

  /// Creates a control plane from `saved` state. The host is not modified until `start()`.
  ///
  /// Address allocation requires a `store`. `wallClock` returns Unix time in seconds.
  package init(
    options: ControlPlaneOptions, host: any HostNetworking, engine: any ForwardingEngine,
    model: consuming ForwardingModel, store: StoreWriter? = nil,
    saved: SavedState = SavedState(), packetFilter: (any PacketFilter)? = nil,
    inherited: InheritedPorts = InheritedPorts(), logger: Logger,
    random: any RandomNumberGenerator & Sendable, openTransport: @escaping TransportFactory,
    clock: @escaping @Sendable () -> MeshInstant, wallClock: @escaping @Sendable () -> Int
  ) throws(ControlPlaneError) {
    do { monitors = try HostNetlinkMonitors() } catch { throw .host(error) }
    executor = SerialQueueExecutor(label: "weft.control")
    dependencies = Dependencies(
      host: host, engine: engine, logger: logger, clock: clock, wallClock: wallClock,
      prefix: options.ipv6Prefix, inherited: inherited)
    var options = options
    options.hasFirewall = packetFilter != nil
    dispatcher = Dispatcher(
      options, model: model, saved: saved, random: random, packetFilter: packetFilter, dependencies)
    storeState = StoreWriterState(store)
    startup = StartupParameters(
      random: random, openTransport: openTransport, time: clock(), targets: saved.targets)
  }

  // MARK: Start and stop

  /// Configures the host's network and starts monitoring it. Rolls back on failure.
  ///
  /// During a handover, each task is taken from `predecessor` as soon as this daemon is ready for
  /// it.
  package func start(
    beside predecessor: (any DrainingDaemon)? = nil
  ) async throws(ControlPlaneError) {
    if let firewall = dispatcher.firewall { packetFilter?.protect(firewall.hostRules) }
    let inputs = MeshInputQueue()
    do throws(ControlPlaneError) {
      try dispatcher.start(after: startup.targets, beside: predecessor, random: startup.random) {
        address throws in
        try self.startup.openTransport(address) { [weak self] input in
          if inputs.append(input) { self?.enqueue { $0.receive(from: inputs) } }
        }
      }
    } catch {
      await abandon()
      throw error
    }
    assumeGateways()
    recoverHostAddresses()
    dispatcher.names?.awaitNeighbours()
    watch()
    if predecessor == nil { answerNames() }
    if dispatcher.options.enrolment != nil { Task { await obtainFirstShare() } }
    settle()
    ports.adopt(dispatcher.options.config.ports, host: dispatcher.options.identity)
    await syncPorts(mayWait: false)
    guard let predecessor, dispatcher.names != nil else { return }
    // Let the old daemon serve DNS until we have received the other hosts' records.
    try await wait(for: "the names of other hosts", timeout: nil) { $0.names?.isComplete != false }
    answerNames(at: predecessor.takeNameSockets())
    settle()
  }

  /// Versions before 0.5.0 routed for every host address and did not record who had asked for it.
  /// An address in a named network is taken to be Weft's own, and any other that of `weft expose`.
  private func assumeGateways() {
    let named: [IPv4Prefix] = dispatcher.networks?.claimedSubnets ?? []
    let stored: [IPv4Prefix] = dispatcher.addresses?.addresses(of: .host) ?? []
    let exposed: [IPv4Prefix] = stored.filter { one in
      !named.contains { $0.length == one.length && $0.contains(one.address) }
    }
    dispatcher.run { dispatcher.firewall?.assumeGateways(exposed, &$0) }
  }

  /// Keeps the addresses of an exposed host whose store has lost them, so that they are not
  /// allocated again.
  private func recoverHostAddresses() {
    guard dispatcher.addresses?.addresses(of: .host).isEmpty == true,
      dispatcher.hostPort.wasReused, packetFilter?.hasTable == true
    else { return }
    dispatcher.run { dispatcher.hostAddresses.restore(dispatcher.hostPort.prefixes, &$0) }
  }

  /// Starts the DNS server. Failure is not fatal.
  private func answerNames(at inherited: DNSSockets? = nil) {
    guard let options = dispatcher.options.names, let table = dispatcher.names?.table else {
      return
    }
    var server = NameServer.Options(resolverFile: options.config.resolverFile)
    server.port = options.config.port
    if packetFilter != nil {
      server.redirects = [OverlayDNS.resolverAddress: HostRules.resolverBackend]
    }
    server.inheritedSockets = inherited?.ofHost ?? []
    let egress = ControlPlaneEgressDelegate(
      control: self, allowed: dispatcher.cluster.egress.index, logger: dependencies.logger)
    do throws(NameServerError) {
      dispatcher.names?.begin(
        try NameServer(server, table: table, egress: egress) { [weak self] note in
          self?.enqueue { $0.changeUnlessStopping { $0.names?.serverReported(note, &$1) } }
        }, after: inherited)
    } catch {
      dispatcher.names?.recordFailure(error)
    }
  }

  /// Shuts down in reverse order. Attachments are kept if so configured or if a new daemon is
  /// waiting. With `releasesPorts`, the memif clients and the tap are returned for that daemon.
  @discardableResult
  package func stop(
    forSuccessor isWaiting: Bool = false, releasesPorts: Bool = false
  ) async -> HandedPorts {
    if !isWaiting { prepareForDowngrade() }
    let keepsAttachments: Bool =
      (dispatcher.options.config.attachments.onStop == .keep || isWaiting)
      && !(isReset && dispatcher.containers.isEmpty)
    // The connections that this host translates depend on weft0, which holds the conntrack table,
    // and on the NAT rules.
    let forwardsToServices: Bool =
      !dispatcher.hostAddresses.addresses.isEmpty
      && (dispatcher.cluster.balancer.count > 0 || dispatcher.hostAddresses.hasClaims)
    return await end(
      keepsAttachments: keepsAttachments,
      keepsHostPair: keepsAttachments
        && (isWaiting || !dispatcher.containers.isEmpty || forwardsToServices),
      releasesPorts: releasesPorts)
  }

  /// Rolls back a failed start, leaving pre-existing interfaces in place.
  package func abandon() async {
    // The previous daemon may go on with the memif clients.
    if !isStopping { dispatcher.releasePorts().close() }
    _ = await end(keepsAttachments: true, keepsHostPair: dispatcher.hostPort.wasReused)
  }

  private func end(
    keepsAttachments: Bool, keepsHostPair: Bool, releasesPorts: Bool = false
  ) async -> HandedPorts {
    guard !isStopping else { return HandedPorts() }
    rejectRequests()
    stopListening()
    let handed: HandedPorts = dispatcher.stop(
      keepsAttachments: keepsAttachments, keepsHostPair: keepsHostPair, releasesPorts: releasesPorts
    )
    // A sync that removes the table may still be running and would be cut short by the exit.
    let mayHaveRules: Bool = dispatcher.firewall.map { $0.hasRules || $0.isChecking } ?? false
    if !keepsHostPair, mayHaveRules, let packetFilter {
      await withCheckedContinuation { continuation in
        packetFilter.enforce(FirewallRules()) { _ in continuation.resume() }
      }
    }
    await closeStore()
    return handed
  }

  private func rejectRequests() {
    isStopping = true
    startGate = nil
    listening.watcher?.stop()
    arpSocket = nil
    listening.health?.serve([:]) { _ in }
    waiters.recheck()
  }

  private func stopListening() {
    for source in listening.sources { source.cancel() }
    listening.sources = []
    listening.timer?.cancel()
  }

  private func closeStore() async {
    if await !keyFiles.drain() { dependencies.logger.error("membership changes are lost") }
    guard let store = storeState.writer else { return }
    let resolved: [StoreChange] = dispatcher.cluster.egress.takeChanges(isFinal: true)
    if !resolved.isEmpty { save(resolved, isAwaited: false) }
    // Close on another queue, because pending writes complete on the actor's queue.
    await onThread { store.close() }
    if let error = store.condition.failure, !store.condition.backlog.isEmpty {
      dependencies.logger.error("changes are lost", metadata: ["problem": "\(error)"])
    }
  }

  // MARK: Handover

  /// The indices of the memif ports; nil if `releasePorts` would return nothing.
  package var portsToHandOver: [String: PortIndex]? {
    let ports: [String: PortIndex] = dispatcher.containers.memifPorts
    return ports.isEmpty && dispatcher.underlay.hostTap == nil ? nil : ports
  }

  /// Stops serving the memif ports that `retire` has kept, and returns them.
  package func releasePorts() -> HandedPorts { dispatcher.releasePorts() }

  /// Releases the store, listening ports and control to the new daemon. Forwarding and DNS
  /// continue, and with `keepsMemif` so do the memif ports.
  package func retire(keepsMemif: Bool = false) async {
    rejectRequests()
    isRetired = true
    // Keep the first source, the worker reports, which delivers the neighbours' heartbeats.
    for source in listening.sources.dropFirst() { source.cancel() }
    dispatcher.retire(keepsMemif: keepsMemif)
    await closeStore()
  }

  package var hasLinksToHandOver: Bool { dispatcher.peers?.hasLinksToHandOver == true }

  /// Gives up the encrypted links once the new daemon's BPF programs receive all frames.
  package func releaseLinks() -> HandedLinks { dispatcher.releaseLinks() }

  /// Closes the mesh sessions once the new daemon's BPF programs receive all frames.
  package func endSessions() { dispatcher.leaveMesh() }

  /// Stops serving DNS and returns the sockets for the new daemon.
  package func yieldNameSockets() -> DNSSockets? { dispatcher.names?.yield() }

  /// Stops the services that `retire()` left running.
  package func finishDraining() {
    isRetired = false
    stopListening()
    dispatcher.finishDraining()
  }

  /// Applies the settings that can change at run time (see `Dispatcher.reload`).
  package func reload(_ wanted: ControlPlaneOptions) async {
    if wanted.config.declarations.contains(where: { $0.subject.kind == "policy" }) {
      try? await activateReplication()
    }
    guard !isStopping else { return }
    var wanted: ControlPlaneOptions = wanted
    if let enrolment = dispatcher.options.enrolment { wanted.adopt(enrolment) }
    dispatcher.reload(wanted)
    settle()
    ports.adopt(wanted.config.ports, host: dispatcher.options.identity)
    await syncPorts(mayWait: false)
    // The wait logs a timeout, and the keys take effect whenever they arrive.
    try? await wait(for: "the keys to be read", timeout: Self.keyFileTimeout) {
      $0.members?.isReadingKeys != true
    }
  }

  // MARK: Events

  /// Sets up the worker, netlink and timer event sources on the actor's queue.
  private func watch() {
    let queue = executor.queue
    let timer = DeadlineTimer(on: queue) { @Sendable [weak self] in
      self?.enter { $0.pass(.due) }
    }
    listening.timer = timer
    onReadable(dependencies.engine.learnEventFD) {
      $0.dependencies.engine.clearLearnEventFD()
      $0.pass(.workersReported)
    }
    onReadable(monitors.hostDescriptor) { $0.takeHostEvents() }
    onReadable(monitors.containerDescriptor) { $0.takeContainerEvents() }
    let second = DispatchSource.makeTimerSource(queue: queue)
    second.schedule(deadline: .now() + 1, repeating: 1, leeway: .milliseconds(100))
    second.setEventHandler { @Sendable in self.enter { $0.tick() } }
    let minute = DispatchSource.makeTimerSource(queue: queue)
    minute.schedule(deadline: .now() + 60, repeating: 60, leeway: .seconds(1))
    minute.setEventHandler { @Sendable in
      self.enter { $0.pass(.minute) }
      SystemInfo.trimMemory()
    }
    listening.sources += [second, minute]
    if let descriptor = monitors.ipsecDescriptor { onReadable(descriptor) { $0.takeIPsecEvents() } }
    for source in listening.sources { source.activate() }
  }

  private func onReadable(
    _ descriptor: Int32, _ body: @escaping @Sendable (isolated ControlPlane) -> Void
  ) {
    let source = DispatchSource.makeReadSource(fileDescriptor: descriptor, queue: executor.queue)
    source.setEventHandler { @Sendable in self.enter(body) }
    listening.sources.append(source)
  }

  private func takeIPsecEvents() {
    monitors.drainIPsec()
    send(.underlay(.ipsecChanged))
  }

  private func takeHostEvents() {
    let events = monitors.hostEvents(dependencies.logger)
    if !events.isEmpty { pass(.hostChanged(events)) }
  }

  private func takeContainerEvents() {
    let events = monitors.containerEvents(dependencies.logger)
    if !events.isEmpty { pass(.containersChanged(events)) }
  }

  private func tick() {
    dispatcher.measureLoads()
    for message in dependencies.engine.takeDriverMessages() {
      dependencies.logger.warning("DPDK", metadata: ["message": "\(message)"])
    }
    pass(.second)
    reconcilePorts()
    learnMemberAddresses()
    cleanUpNetworks()
    retryStore()
  }

  private func pass(_ event: Event) { send(.event(event)) }

  /// Delivers a message unless the daemon is stopping. A retired daemon still serves the mesh.
  private func send(_ message: Message) {
    switch message {
    case .peers(.mesh), .event(.due), .event(.workersReported):
      guard !isStopping || isRetired else { return }
    default: guard !isStopping else { return }
    }
    dispatcher.send(message)
    settle()
  }

  private func receive(from queue: MeshInputQueue) {
    let (inputs, hasMore) = queue.takeBatch()
    defer { if hasMore { enqueue { $0.receive(from: queue) } } }
    guard !isStopping || isRetired else { return }
    dispatcher.receive(inputs)
    settle()
  }

  /// Ends the handling of an event or a change.
  func settle() {
    runEffects()
    waiters.recheck()
  }

  /// Runs pending effects and rearms the deadline timer.
  func runEffects() {
    for effect in dispatcher.takeEffects() { run(effect) }
    removeUnusedStartGate()
    listening.timer?.set(dispatcher.deadline, now: dependencies.clock())
  }

  func run(_ effect: Effect) {
    switch effect {
    case .lookUp(let names): lookUp(names)
    case .watchPathMTU(let ports): watchPathMTU(ports)
    case .changeUnderlayPort(let change):
      Task {
        await onThread(change)
        send(.underlay(.portChanged))
      }
    case .save(let changes, let isAwaited): save(changes, isAwaited: isAwaited)
    case .sendOnceSaved(let channel, let payload, let peer):
      storeState.writer?.save([], areLasting: true) { [weak self] _ in
        self?.enqueue {
          $0.changeUnlessStopping {
            $1.send(.peers(.sendGossip(channel, payload, to: .peer(peer))))
          }
        }
      }
    case .writeKeyFiles(let write):
      keyFiles.write(write) { [weak self] outcome in
        self?.enqueue { $0.changeUnlessStopping { $0.members?.finish(outcome, &$1) } }
      }
    case .readKeyFiles(let read):
      keyFiles.read(read) { [weak self] outcome in
        self?.enqueue { $0.changeUnlessStopping { $0.members?.finish(outcome, &$1) } }
      }
    case .enforce(let rules):
      guard !isStopping else { return }
      packetFilter?.enforce(rules) { [weak self] findings in
        self?.enqueue { $0.pass(.enforced(findings)) }
      }
    case .check(let key, let probe):
      probe.run { [weak self] hasPassed in
        self?.enqueue {
          $0.changeUnlessStopping {
            $0.cluster.checks.checkFinished(key, hasPassed: hasPassed, &$1)
          }
        }
      }
    case .answerChecks(let answers):
      guard !isStopping else { return }
      listening.health =
        listening.health
        ?? HealthServer(hasIPv6: dispatcher.options.ipv6Prefix != nil, logger: dependencies.logger)
      listening.health?.serve(answers) { [weak self] taken in
        self?.enqueue { $0.dispatcher.cluster.health.setTakenPorts(taken) }
      }
    case .lookUpTarget(let host): Task { await lookUpTarget(host) }
    case .exchangeARP(let messages, let addresses): exchangeARP(messages, listeningFor: addresses)
    }
  }

  /// Runs `body` asynchronously on the actor's queue, in FIFO order.
  nonisolated func enqueue(_ body: @escaping @Sendable (isolated ControlPlane) -> Void) {
    executor.queue.async { self.enter(body) }
  }

  /// Enters the actor from a closure on its queue. That closure must be `@Sendable`, or it would
  /// inherit the actor's isolation before it has the executor's lock.
  nonisolated func enter(_ body: (isolated ControlPlane) -> Void) {
    executor.run { assumeIsolated(body) }
  }

  /// Resolves hostnames on background threads.
  private func lookUp(_ names: [String]) {
    let host = dependencies.host
    for name in names {
      DispatchQueue.global().async { [weak self] in
        let addresses = PeerTarget(name).map { host.addresses(ofName: $0.host) } ?? []
        self?.enqueue { $0.send(.peers(.nameAnswered(name, addresses))) }
      }
    }
  }

  /// Listens for ICMP errors. Without the privilege, path MTU discovery relies on probes alone.
  private func watchPathMTU(_ ports: Set<UInt16>) {
    guard dispatcher.options.mesh != nil else { return }
    if let watcher = listening.watcher { return watcher.setPorts(ports) }
    do throws(TransportError) {
      listening.watcher = try PathMTUWatcher(ports: ports) { [weak self] complaint in
        let input = MeshInput.datagramTooLong(
          destination: complaint.destination, pathMTU: complaint.pathMTU)
        self?.enqueue { $0.send(.peers(.mesh(input))) }
      }
    } catch {
      dependencies.logger.warning("cannot receive ICMP errors", metadata: ["problem": "\(error)"])
    }
  }
}

/// Opens the mesh sockets at an address and passes their input to the closure.
package typealias TransportFactory =
  @Sendable (UnderlaySocketAddress, @escaping @Sendable (MeshInput) -> Void) throws ->
  any MeshTransport
