// SPDX-License-Identifier: Apache-2.0

internal import ClusterControl
internal import Config
internal import ControlEvents
internal import Dispatch
internal import Forwarding
internal import HostControl
package import HostNetwork
package import Inet
package import Logging
package import Mesh
internal import MeshControl
internal import NameServer
internal import Reports
package import Routing
package import Store
package import Transport
@_exported import ControlTypes
// Decides where frames go, and is the one place that does.
//
// `ControlPlane` is an actor with its own executor. It serialises API requests, hints from workers,
// netlink notifications and mesh messages, and passes them through `Dispatcher` to the parts in
// `HostControl`, `MeshControl` and `ClusterControl`. `Requests/` has the methods for the API.

/// The control plane of one host.
package actor ControlPlane {
  nonisolated let executor: SerialQueueExecutor
  let dispatcher: Dispatcher
  let dependencies: Dependencies
  var storeState: StoreState
  private let beginning: StartupParameters
  private var monitors: HostMonitors
  private var listening = EventSources()
  /// Nil if it is left alone.
  let packetFilter: (any PacketFilter)?
  private(set) var isStopping = false
  /// Whether it stops, but keeps its sessions alive for a successor that starts.
  private var isRetired: Bool = false
  var isTracing = false
  /// Who waits for an address.
  var waiting: AllocationWaiters = [:]
  /// The ports that the configuration asks for.
  var ports = ConfiguredPorts()

  /// What wakes the actor between its start and its end.
  private struct EventSources {
    var sources: [any DispatchSourceProtocol] = []
    var timer: DeadlineTimer?
    /// Hears what routers say of packets that are too long; nil if it may not, or without a mesh.
    var watcher: PathMTUWatcher?
    /// Nil until a load balancer may ask.
    var health: HealthServer?
  }

  /// What the start needs.
  private struct StartupParameters {
    let random: any RandomNumberGenerator & Sendable
    let openTransport: TransportFactory
    let time: MeshInstant
    /// Whom the mesh was to be connected with when weftd stopped.
    let targets: StoredTargets
  }

  /// When it was made.
  var startedAt: MeshInstant { beginning.time }

  /// Stations the forwarding tables hold at most.
  package static let stationCountMax: Int = ForwardingController.stationCountMax

  /// A control plane that has touched nothing yet; `start()` does.
  ///
  /// It begins with what was `saved`, and keeps in `store` what has to be there after a crash; it
  /// needs one if it gives out addresses. `wallClock` tells the seconds since 1970.
  package init(
    options: ControlPlaneOptions, host: any HostNetworking, engine: any ForwardingEngine,
    model: consuming ForwardingModel, store: StoreWriter? = nil,
    saved: SavedState = SavedState(), packetFilter: (any PacketFilter)? = nil, logger: Logger,
    random: any RandomNumberGenerator & Sendable, openTransport: @escaping TransportFactory,
    clock: @escaping @Sendable () -> MeshInstant, wallClock: @escaping @Sendable () -> Int
  ) throws(ControlPlaneError) {
    do { monitors = try HostMonitors() } catch { throw .host(error) }
    executor = SerialQueueExecutor(label: "weft.control")
    dependencies = Dependencies(
      host: host, engine: engine, logger: logger, clock: clock, wallClock: wallClock,
      prefix: options.ipv6Prefix)
    var options = options
    options.hasFirewall = packetFilter != nil
    self.packetFilter = packetFilter
    dispatcher = Dispatcher(options, model: model, saved: saved, random: random, dependencies)
    storeState = StoreState(store)
    beginning = StartupParameters(
      random: random, openTransport: openTransport, time: clock(), targets: saved.targets)
  }

  // MARK: Start and stop

  /// Takes the host's network up, and listens to it.
  ///
  /// If it throws, everything it made is taken down again and the host is as before. A
  /// `predecessor` is relieved of each task when this one can do it.
  package func start(
    beside predecessor: (any DrainingDaemon)? = nil
  ) async throws(ControlPlaneError) {
    do throws(ControlPlaneError) {
      try dispatcher.start(after: beginning.targets, beside: predecessor, random: beginning.random)
      {
        address throws in
        try self.beginning.openTransport(address) { [weak self] input in
          self?.enqueue { $0.send(.peers(.mesh(input))) }
        }
      }
    } catch {
      await abandon()
      throw error
    }
    dispatcher.names?.awaitNeighbours()
    watch()
    if predecessor == nil { answerNames() }
    settle()
    ports.adopt(dispatcher.options.config.ports, host: dispatcher.options.identity)
    await syncPorts(mayWait: false)
    guard let predecessor, dispatcher.names != nil else { return }
    // It knows the names of other hosts, which take us a moment to hear.
    while dispatcher.names?.isComplete == false { try? await Task.sleep(for: .milliseconds(10)) }
    answerNames(at: predecessor.takeNameSockets())
    settle()
  }

  /// Starts the server that answers queries for names; without it all the rest works.
  private func answerNames(at inherited: DNSSockets? = nil) {
    guard let options = dispatcher.options.names, let table = dispatcher.names?.table else {
      return
    }
    var server = NameServer.Options(resolverFile: options.config.resolverFile)
    server.port = options.config.port
    server.inheritedSockets = inherited?.ofHost ?? []
    do throws(NameServerError) {
      dispatcher.names?.begin(
        try NameServer(server, table: table) { [weak self] note in
          self?.enqueue { $0.notify { $0.names?.serverReported(note, &$1) } }
        }, after: inherited)
    } catch {
      dispatcher.names?.recordFailure(error)
    }
  }

  /// Takes everything down, in the opposite order; containers as the configuration says, unless a
  /// successor `isWaiting` for them.
  package func stop(forSuccessor isWaiting: Bool = false) async {
    let keepsAttachments = dispatcher.options.config.attachments.onStop == .keep || isWaiting
    await end(
      keepsAttachments: keepsAttachments,
      keepsHostPair: keepsAttachments
        && (!dispatcher.containers.isEmpty || dispatcher.hostPort.wasReused))
  }

  /// Gives a start up that cannot serve: what it made goes, what it found stays as it was.
  package func abandon() async {
    await end(keepsAttachments: true, keepsHostPair: dispatcher.hostPort.wasReused)
  }

  private func end(keepsAttachments: Bool, keepsHostPair: Bool) async {
    guard !isStopping else { return }
    rejectRequests()
    stopListening()
    dispatcher.stop(keepsAttachments: keepsAttachments, keepsHostPair: keepsHostPair)
    // A look that removes the table may still be under way, and would end with the process.
    let mayHaveRules: Bool = dispatcher.firewall.map { $0.hasRules || $0.isChecking } ?? false
    if !keepsHostPair, mayHaveRules, let packetFilter {
      await withCheckedContinuation { continuation in
        packetFilter.enforce(FirewallRules()) { _ in continuation.resume() }
      }
    }
    await closeStore()
  }

  private func rejectRequests() {
    isStopping = true
    listening.watcher?.stop()
    listening.health?.serve([:]) { _ in }
    for continuation in waiting.values { continuation.resume(returning: .failure(.stopping)) }
    waiting = [:]
  }

  private func stopListening() {
    for source in listening.sources { source.cancel() }
    listening.sources = []
    listening.timer?.cancel()
  }

  private func closeStore() async {
    guard let store = storeState.writer else { return }
    // Elsewhere, as what is still written is told on this actor's queue.
    await withCheckedContinuation { continuation in
      DispatchQueue.global().async {
        store.close()
        continuation.resume()
      }
    }
    if let error = store.condition.failure, !store.condition.backlog.isEmpty {
      dependencies.logger.error("changes are lost", metadata: ["problem": "\(error)"])
    }
  }

  // MARK: Handing over

  /// Leaves the store, the host's ports and all decisions to a successor; frames and queries for
  /// names are served as before.
  package func retire() async {
    rejectRequests()
    isRetired = true
    // The first is that of the workers' reports, which has the neighbours' heartbeats.
    for source in listening.sources.dropFirst() { source.cancel() }
    dispatcher.retire()
    await closeStore()
  }

  /// Closes the mesh's sessions, once the successor's programs have all frames.
  package func endSessions() { dispatcher.leaveMesh() }

  /// Takes no more queries for names, and gives the sockets at which they wait.
  package func yieldNameSockets() -> DNSSockets? { dispatcher.names?.yield() }

  /// Ends what has gone on since `retire()`.
  package func finishDraining() {
    isRetired = false
    stopListening()
    dispatcher.finishDraining()
  }

  /// Takes over what can be changed while frames pass (`Dispatcher.reload`).
  package func reload(_ wanted: ControlPlaneOptions) async {
    guard !isStopping else { return }
    dispatcher.reload(wanted)
    settle()
    ports.adopt(wanted.config.ports, host: dispatcher.options.identity)
    await syncPorts(mayWait: false)
  }

  // MARK: Events

  /// Listens to workers, to the kernel and to the clock; all of it on the actor's own queue.
  private func watch() {
    let queue = executor.queue
    let timer = DeadlineTimer(on: queue) { [weak self] in
      self?.assumeIsolated { $0.pass(.due) }
    }
    listening.timer = timer
    let hints = DispatchSource.makeReadSource(
      fileDescriptor: dependencies.engine.learnEventFD, queue: queue)
    hints.setEventHandler {
      self.assumeIsolated {
        $0.dependencies.engine.clearLearnEventFD()
        $0.pass(.workersReported)
      }
    }
    let news = DispatchSource.makeReadSource(fileDescriptor: monitors.hostDescriptor, queue: queue)
    news.setEventHandler { self.assumeIsolated { $0.takeHostEvents() } }
    let containerNews = DispatchSource.makeReadSource(
      fileDescriptor: monitors.containerDescriptor, queue: queue)
    containerNews.setEventHandler { self.assumeIsolated { $0.takeContainerEvents() } }
    let second = DispatchSource.makeTimerSource(queue: queue)
    second.schedule(deadline: .now() + 1, repeating: 1, leeway: .milliseconds(100))
    second.setEventHandler { self.assumeIsolated { $0.tick() } }
    let minute = DispatchSource.makeTimerSource(queue: queue)
    minute.schedule(deadline: .now() + 60, repeating: 60, leeway: .seconds(1))
    minute.setEventHandler { self.assumeIsolated { $0.pass(.minute) } }
    listening.sources = [hints, news, containerNews, second, minute]
    if let descriptor = monitors.ipsecDescriptor {
      let ipsecNews = DispatchSource.makeReadSource(fileDescriptor: descriptor, queue: queue)
      ipsecNews.setEventHandler { self.assumeIsolated { $0.takeIPsecEvents() } }
      listening.sources.append(ipsecNews)
    }
    for source in listening.sources { source.activate() }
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
    pass(.second)
    reconcilePorts()
    retryStore()
  }

  func pass(_ event: Event) { send(.event(event)) }

  /// Delivers a message unless the daemon is stopping. A retired daemon still serves the mesh.
  func send(_ message: Message) {
    switch message {
    case .peers(.mesh), .event(.due), .event(.workersReported):
      guard !isStopping || isRetired else { return }
    default: guard !isStopping else { return }
    }
    dispatcher.send(message)
    settle()
  }

  /// Calls into a part unless the daemon is stopping.
  func notify(_ body: (Dispatcher, inout EventOutbox) -> Void) {
    guard !isStopping else { return }
    dispatcher.run { body(dispatcher, &$0) }
    settle()
  }

  /// Does what is left to do after events: effects, and a timer for the parts' next deadline.
  func settle() {
    for effect in dispatcher.takeEffects() { run(effect) }
    listening.timer?.set(dispatcher.deadline, now: dependencies.clock())
  }

  func run(_ effect: Effect) {
    switch effect {
    case .lookUp(let names): lookUp(names)
    case .watchPathMTU(let ports): watchPathMTU(ports)
    case .save(let changes, let isAwaited): save(changes, isAwaited: isAwaited)
    case .enforce(let rules):
      guard !isStopping else { return }
      packetFilter?.enforce(rules) { [weak self] findings in
        self?.enqueue { $0.pass(.enforced(findings)) }
      }
    case .check(let key, let probe):
      probe.run { [weak self] hasPassed in
        self?.enqueue {
          $0.notify { $0.cluster.checks.checkFinished(key, hasPassed: hasPassed, &$1) }
        }
      }
    case .answerChecks(let answers):
      guard !isStopping else { return }
      listening.health =
        listening.health ?? HealthServer(hasIPv6: dispatcher.options.ipv6Prefix != nil)
      listening.health?.serve(answers) { [weak self] taken in
        self?.enqueue { $0.dispatcher.cluster.health.setTakenPorts(taken) }
      }
    case .expose(let subnet): Task { await expose(forServicesIn: subnet) }
    case .grant(let number, let result):
      waiting.removeValue(forKey: number)?.resume(returning: result)
    }
  }

  /// Runs something on the actor's queue, after what is there.
  nonisolated func enqueue(_ body: @escaping @Sendable (isolated ControlPlane) -> Void) {
    executor.queue.async { self.assumeIsolated(body) }
  }

  /// Has the resolver asked for names, on threads that may wait.
  private func lookUp(_ names: [String]) {
    let host = dependencies.host
    for name in names {
      DispatchQueue.global().async { [weak self] in
        let addresses = PeerTarget(name).map { host.addresses(ofName: $0.host) } ?? []
        self?.enqueue { $0.send(.peers(.nameAnswered(name, addresses))) }
      }
    }
  }

  /// Listens to routers; without the privilege to do so, paths are found out by tests alone.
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

/// Opens the mesh's sockets at an address; what arrives goes to the closure.
package typealias TransportFactory =
  @Sendable (UnderlaySocketAddress, @escaping @Sendable (MeshInput) -> Void) throws ->
  any MeshTransport
