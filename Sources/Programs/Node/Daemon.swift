// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials
internal import APICore
internal import APIServer
internal import Components
package import Config
internal import ControlPlane
internal import Dataplane
internal import Discovery
internal import Dispatch
internal import DockerPlugin
internal import FastPath
internal import Forwarding
internal import Glibc
internal import HostAPI
package import HostNetwork
internal import Inet
package import Logging
internal import Mesh
internal import Observing
internal import Posix
internal import Routing
internal import Sealing
internal import Store
internal import Transport

/// A running weftd.
package struct Daemon: Sendable {
  package enum ExitReason: Sendable {
    /// The daemon was stopped or replaced.
    case done
    /// The replacement daemon has exited, so this one must restart.
    case needed
    /// The replacement daemon has failed, and this process must run again with the ports it kept.
    case resuming(FailedHandover)
  }

  private let configuration: Configuration
  private let file: ConfigurationLoader
  private let closedMesh: ClosedMeshGuard
  private let lastValid: LastValidFilesKeeper?
  /// Whether `configuration` is the copy of the last valid files.
  private let isFallback: Bool
  private let hostNames: HostNameTracker
  private let workers: WorkerPlan
  /// The cores of the workers that run from the start.
  private let cores: [Int]
  private let nonWorkerCores: [Int]
  /// The host's route destinations, except the default route and routes through weft0.
  private let routes: [IPv4Prefix]
  private let logger: Logger
  private let threshold: LogThreshold

  /// Selects the worker cores without changing the host.
  ///
  /// `file` is reread on SIGHUP, and `threshold` controls the level of `logger`.
  package init(
    configuration: Configuration, file: ConfigurationLoader, machine: SystemInfo, logger: Logger,
    threshold: LogThreshold, isFallback: Bool = false
  ) {
    var configuration: Configuration = configuration
    // After a failed handover, the current host name becomes the nickname.
    configuration.changedHostName = nil
    self.configuration = configuration
    self.file = file
    self.isFallback = isFallback
    lastValid = LastValidFilesKeeper(configurationPath: file.path, logger: logger)
    hostNames = HostNameTracker(configuration) { SystemInfo.hostName }
    closedMesh = ClosedMeshGuard(configurationPath: file.path, storePath: configuration.storePath)
    self.logger = logger
    self.threshold = threshold
    routes = machine.routes
    workers = WorkerPlan(configuration, on: machine)
    let cores: [Int] = workers.initialCores
    self.cores = cores
    nonWorkerCores = machine.cores.filter { !cores.contains($0) }
  }

  /// Removes the worker cores from this thread's affinity, unless none would remain. Call before
  /// starting other threads, so that busy-polling workers cannot starve them.
  package func leaveCoresToWorkers(_ machine: SystemInfo) {
    if !nonWorkerCores.isEmpty { machine.restrict(to: nonWorkerCores) }
  }

  /// Removes the kernel fast path left by a killed weftd. Does nothing while a daemon is running.
  package static func endLease() {
    let claim = DaemonLockHolder(after: nil, at: "", logger: Logger(label: "weftd"))
    do { try claim.take(canOverlap: false) } catch { return }
    FastPath.removeLeftovers(underlay: nil)
    claim.release()
  }

  /// Runs until SIGTERM, SIGINT or replacement by another weftd. SIGHUP reloads the configuration.
  ///
  /// Stopping removes all host state that the configuration does not ask to keep. With `isRolling`,
  /// a replaced daemon stays on standby.
  package func run(
    replacing predecessor: PreviousDaemon? = nil, after failure: FailedHandover? = nil,
    isRolling: Bool = false
  ) async throws(DaemonError) -> ExitReason {
    try closedMesh.check(configuration)
    let watchdogPeriod: Int? = try Watchdog.period(in: ProcessInfo.processInfo.environment)
    let readiness: ReadyFile? = isRolling ? ReadyFile() : nil
    configuration.remarks.log(to: logger)
    warnIfNoCoreIsLeft()
    if configuration.mesh.usesLibraryCiphers { CipherSuite.useLibrariesOnly() }
    let shortage = Daemon.openFileLimitError(
      limit: SystemInfo.raiseOpenFileLimit(), workers: cores.count,
      cores: cores.count + nonWorkerCores.count)
    if let shortage { throw DaemonError(.unavailable, shortage) }
    try predecessor?.checkRoom(for: configuration)
    for loss in predecessor == nil ? [] : HandoverLosses.ofDaemon(at: configuration.api.socket) {
      logger.warning("\(loss)")
    }
    let claim = DaemonLockHolder(after: predecessor, at: configuration.api.socket, logger: logger)
    claim.watchdogPeriod = watchdogPeriod
    claim.failure = failure
    if predecessor == nil, failure == nil { try claim.take(canOverlap: false) }
    defer { withExtendedLifetime(claim) {} }
    let hostProblems = HostProblemMonitor(logger: logger, clock: { .now }) {
      [configuration, cores] in
      HostFacts(configuration, workerCount: cores.count, wallClock: time(nil)).findings
    }
    var found = StartupResults(hostProblems: hostProblems, closedMesh: closedMesh)
    found.doctor = HostCheckRunner { [file, cores] in
      try HostDiagnostics.findings(inDaemonWith: file, workerCores: cores)
    }
    found.drift = driftMonitor()
    found.lastValid = lastValid
    found.inheritedList = predecessor?.containerList(at: configuration.api.socket, logger: logger)
    let control = try await startControlPlane(&found, claim)
    Task { [inherited = claim.inherited] in await onThread { inherited.closeUnclaimed() } }
    closedMesh.record(configuration, logger: logger)
    await recordForNextStart(configuration)
    logger.notice(
      "workers",
      metadata: [
        "count": "\(cores.count)", "cores": "\(coreList)", "ceiling": "\(workers.countMax)",
      ])
    AutomaticUnderlay(configuration).record(on: file.machineAtStart, logger: logger)
    let followedNames: HostNameTracker? = await control.hasCertifiedNickname ? nil : hostNames
    let reloads = ReloadCoordinator(
      running: configuration, hostName: await control.nickname,
      obstacle: SuccessorProcess.obstacle(isRolling: isRolling),
      failure: failure.map { _ in FailedHandover.reason }, hostNames: followedNames,
      nicknames: { await control.clusterNicknames },
      risk: { await control.portsToHandOver.flatMap(handoverRisk) },
      startSuccessor: { try SuccessorProcess.start(with: file, beside: configuration.api.socket) })
    let side = AuxiliaryServers(configuration, control, found, reloads: reloads, logger: logger)
    await reloads.begin(with: reloader(side.service, names: followedNames))
    found.inheritedList = nil
    var server = ControlServer(
      side.service, socketPath: configuration.api.socket, logger: logger
    ) { [logger, configuration, ports = claim.ports] in
      logger.notice("ready", metadata: ["socket": "\(configuration.api.socket)"])
      if ports?.hasStandby == true { SystemdNotifier.notify("MAINPID=\(getpid())") }
      // packaging/upgrade waits for this status.
      SystemdNotifier.notify("READY=1\nSTATUS=process \(getpid()) serves")
      ports?.confirm()
      readiness?.make()
    }
    server.limitLog = side.service.limitLog
    server.shutdown = side.shutdown
    var runner = ServiceRunner(
      services: [server.run, { await reloads.serveHangups() }] + side.all,
      shutdown: side.shutdown)
    runner.services.append { await reloads.followHostName() }
    var watch: HandoverListener?
    do {
      try server.prepare()
      watch = watchForSuccessor(control, side.service.discovery)
      if let watch { runner.services.append(watch.run) }
      if let watchdogPeriod, let engine = found.engine {
        let watchdog = Watchdog(microseconds: watchdogPeriod, control, engine, logger: logger)
        // The first service is the last to stop.
        runner.services.insert(watchdog.run, at: 0)
      }
      let survey = Task { [drift = found.drift] in
        _ = await drift?.current()
        await hostProblems.run()
      }
      defer { survey.cancel() }
      try await runner.run()
    } catch {
      _ = watch?.end()
      if predecessor == nil {
        await control.abandon()
      } else {
        // After a takeover, leave the kernel fast path forwarding, as after a crash.
        await control.retire(keepsMemif: true)
        await control.releasePorts().close()
        await control.finishDraining()
      }
      throw DaemonError(.unavailable, "the API cannot be served at api.socket: \(error)")
    }
    let successor: ReplacementDaemon? = watch?.end()
    await reloads.end(replacedBy: successor?.process)
    guard let successor else {
      await side.service.discovery.stop()
      await control.stop()
      if await control.isReset {
        HostReset.removeKernelState(underlay: configuration.underlay.interface)
        // The next start retries and reports a failure.
        if configuration.hasMesh { try? HostReset.openStore(at: configuration.storePath).0.close() }
      }
      return .done
    }
    return try await handOver(to: successor, reloads, isRolling: isRolling) {
      await successor.track(
        control, side.service.discovery, canOverlap: canOverlap && found.fastPathBlocker == nil,
        interim: InterimAPI(
          service: side.service, socket: configuration.api.socket, logger: logger),
        release: claim.release)
    }
  }

  /// Runs `steps`, which return whether the successor has taken over, and decides how to go on.
  private func handOver(
    to successor: ReplacementDaemon, _ reloads: ReloadCoordinator, isRolling: Bool,
    steps: () async -> Bool
  ) async throws(DaemonError) -> ExitReason {
    logger.notice("handing over")
    let process: pid_t = successor.process ?? 0
    let standby: ReplacedDaemonStandby? =
      isRolling ? await ReplacedDaemonStandby(logger: logger) : nil
    let hasSucceeded: Bool
    if let ports: OutgoingPorts = successor.ports, ports.offer.standsBy {
      let deferred = await DeferredSignals()
      hasSucceeded = await steps()
      let signals: [Int32] = await deferred.end()
      if hasSucceeded {
        await reloads.passMainProcess(to: process)
        let isService: Bool = ProcessInfo.processInfo.environment["NOTIFY_SOCKET"] != nil
        for number in signals where isService && process > 0 { kill(process, number) }
      } else if !signals.contains(SIGTERM) {
        logger.error("the new weftd has failed while taking over; this one goes on")
        return .resuming(
          FailedHandover(
            await ports.take(), offer: ports.offer, process: process,
            running: await reloads.running))
      }
    } else {
      if let risk: String = successor.ports.flatMap({ handoverRisk($0.offer.indices) }) {
        logger.warning("\(risk)")
      }
      await reloads.passMainProcess(to: process)
      hasSucceeded = await steps()
    }
    guard hasSucceeded || isRolling else {
      throw DaemonError(
        .failed,
        "the new weftd exited, or hung and was killed: see its log and start weftd again; until "
          + "then only the kernel fast path forwards")
    }
    return await standby?.wait() ?? .done
  }

  /// Opens the handover socket. If that fails, a new daemon has to stop this one with SIGTERM.
  private func watchForSuccessor(
    _ control: ControlPlane, _ discovery: DiscoveryService
  ) -> HandoverListener? {
    do {
      return try HandoverListener(beside: configuration.api.socket, discovery) { [canStandBy] in
        await control.portsToHandOver.map { PortOffer(standsBy: canStandBy, indices: $0) }
      }
    } catch {
      logger.warning("an upgrade will lose frames", metadata: ["problem": "\(error)"])
      return nil
    }
  }

  /// Whether old and new workers can run concurrently during an upgrade. XDP and DPDK need
  /// exclusive use of an interface.
  private var canOverlap: Bool {
    configuration.datapath != .engine && !isUnderlayOnXDP && configuration.dpdkDevices.isEmpty
  }

  private var isUnderlayOnXDP: Bool { [.xdp, .memif, .dpdk].contains(configuration.underlay.mode) }

  /// Whether this process can stay while a new daemon starts. DPDK returns its huge pages, which
  /// the new daemon needs, only when the process exits.
  private var canStandBy: Bool {
    configuration.dpdk.usesHugePages != true
      && configuration.dpdkDevices.allSatisfy { $0.pciAddress == nil }
  }

  /// A warning if a new daemon that fails would cut off the clients of these memif ports.
  private func handoverRisk(_ ports: [String: PortIndex]) -> String? {
    guard !canStandBy, !ports.isEmpty || configuration.underlay.mode == .memif else { return nil }
    return "this weftd must exit to release DPDK's NICs and huge pages, so a new one that fails "
      + "while taking over disconnects the memif clients: in that case, restart their applications"
  }

  /// Returns an error message if the open file limit is too low to attach a container. Checked
  /// first, because SwiftNIO aborts if it cannot open its per-core descriptors.
  static func openFileLimitError(limit: Int, workers: Int, cores: Int) -> String? {
    let needed = 36 + 18 * workers + 3 * cores
    guard limit < needed else { return nil }
    return "only \(limit) files may be open at once, and this host needs \(needed) before the first"
      + " container; raise the limit (LimitNOFILE= in its unit, ulimit -n)"
  }

  private func reloader(_ service: DaemonService, names: HostNameTracker?) -> ConfigurationReloader
  {
    ConfigurationReloader(
      logger: logger, threshold: threshold,
      read: { [file] (running) throws(DaemonError) in
        var next: Configuration = try file.read(whileServing: running.udpPorts, running: running)
        next.changedHostName = names?.changedName(for: next, running: running)
        return next
      },
      apply: { wanted in
        await onThread { closedMesh.record(wanted, logger: logger) }
        await service.control.reload(controlOptions(wanted))
        await service.recorder.configure(wanted.flows)
        await service.discovery.configure(networks: wanted.discovery.networks)
        if wanted.api.peerAccess == .off { await service.discovery.publisher.dismissWatchers() }
        if await !service.control.isReset { await recordForNextStart(wanted) }
      }, drift: service.drift)
  }

  private func recordForNextStart(_ running: Configuration) async {
    await onThread {
      lastValid?.record(running)
      hostNames.record(running, logger: logger)
    }
  }

  private func driftMonitor() -> ConfigurationDriftMonitor {
    ConfigurationDriftMonitor(running: configuration, isFallback: isFallback, clock: { .now }) {
      [file, closedMesh, configuration] () throws(DaemonError) -> Configuration in
      let next: Configuration = try file.read(isServed: true, running: configuration)
      try closedMesh.check(next)
      return next
    }
  }

  private func warnIfNoCoreIsLeft() {
    guard nonWorkerCores.isEmpty, configuration.workers.idle == .spin else { return }
    logger.warning(
      "busy-polling workers occupy all cores; remove one from workers.cores",
      metadata: ["cores": "\(coreList)"])
  }

  private var coreList: String { cores.map { "\($0)" }.joined(separator: ",") }

  /// Start-up state needed by the auxiliary servers.
  struct StartupResults {
    var dockerNetworks: [String: SavedDockerNetwork] = [:]
    var discovery: SavedDiscovery?
    var inheritedList: InheritedList?
    var engine: Engine?
    /// Why the configured kernel fast path is unavailable.
    var fastPathBlocker: String?
    var hostProblems: HostProblemMonitor?
    var drift: ConfigurationDriftMonitor?
    var doctor: HostCheckRunner?
    var closedMesh: ClosedMeshGuard?
    var lastValid: LastValidFilesKeeper?
  }

  /// Returns the forwarding engine, with the kernel fast path if it is enabled and supported.
  ///
  /// Takes the daemon lock as late as possible, because the old daemon keeps serving until then.
  private func datapath(
    _ engine: Engine, _ found: inout StartupResults, _ claim: DaemonLockHolder
  ) throws(DaemonError) -> any ForwardingEngine {
    found.engine = engine
    let programs =
      configuration.datapath == .engine
      ? nil : Result { try TCPrograms(workerCount: cores.count) }
    if case .failure(let error) = programs, claim.isAwaited, InheritedMaps() != nil {
      throw DaemonError(
        .unavailable,
        "cannot load the BPF programs, so the running weftd is not replaced: \(error); stop it "
          + "first to continue without the fast path")
    }
    let canInherit: Bool = (try? programs?.get()) != nil && !isUnderlayOnXDP
    try claim.take(canOverlap: canOverlap && canInherit)
    let hasWorkers: Bool = claim.retired != nil
    let maps: InheritedMaps? = canInherit ? InheritedMaps(peers: claim.retired?.peers ?? [:]) : nil
    if maps == nil {
      FastPath.removeLeftovers(underlay: configuration.underlay.interface)
    } else if !hasWorkers {
      FastPath.removeDevices()
    }
    guard let programs else { return engine }
    do {
      let fastPath = try FastPath(
        programs.get(), beside: engine, isUnderlayOnXDP: isUnderlayOnXDP,
        after: maps.map { FastPath.PreviousPrograms($0, hasWorkers: hasWorkers) })
      fastPath.startHeartbeat()
      return fastPath
    } catch {
      FastPath.removeLeftovers(underlay: configuration.underlay.interface)
      let problem: String = TCPrograms.lack ?? "\(error)"
      found.fastPathBlocker = "this kernel does not support the fast path: \(problem)"
      logger.warning("no fast path", metadata: ["problem": "\(problem)"])
      return engine
    }
  }

  private func startControlPlane(
    _ found: inout StartupResults, _ claim: DaemonLockHolder
  ) async throws(DaemonError) -> ControlPlane {
    let started: ControlPlane
    do {
      let memory = try SnapshotMemory(
        pageCount: 65_536, entryCountMax: ControlPlane.stationCountMax)
      var limits = ForwardingModel.Options()
      limits.stationCountMax = ControlPlane.stationCountMax
      let model = try ForwardingModel(
        memory: memory, seed: UInt64.random(in: .min ... .max), options: limits)
      let engine = try datapath(Engine(options: engineOptions, snapshot: memory), &found, claim)
      model.tracker.backing =
        engine.kernelTable?.connectionPlace ?? .file(configuration.api.socket + ".connections-1")
      var options = controlOptions(configuration)
      let hadStore: Bool = Files.exists(configuration.storePath)
      let kept = openStore(for: &options, &found)
      var random = SystemRandomNumberGenerator()
      try options.enrol(hadStore: hadStore, random: &random)
      started = try ControlPlane(
        options: options, host: try KernelHost(ipv6: options.ipv6Prefix), engine: engine,
        model: model,
        store: kept.writer, saved: kept.contents,
        packetFilter: configuration.firewall.isEnabled ? KernelPacketFilter() : nil,
        inherited: claim.inherited, logger: logger, random: random,
        openTransport: Daemon.transport(
          logger, connectionCountMax: configuration.mesh.connectionCountMax)
      ) {
        MeshInstant(nanoseconds: DispatchTime.now().uptimeNanoseconds)
      } wallClock: {
        time(nil)
      }
    } catch {
      throw DaemonError(.unavailable, "\(error)")
    }
    do {
      try await started.start(beside: claim.retired.take())
    } catch {
      throw DaemonError(.unavailable, error.description)
    }
    return started
  }

  /// Opens the store and loads the saved state.
  ///
  /// An unwritable store is still read, so that policies stay in force, and writes are retried. An
  /// unreadable store disables allocation and records the reason in `options`.
  private func openStore(
    for options: inout ControlPlaneOptions, _ found: inout StartupResults
  ) -> (writer: StoreWriter?, contents: ControlPlane.SavedState) {
    guard options.mesh != nil else { return (nil, ControlPlane.SavedState()) }
    let path = configuration.storePath
    do throws(StoreError) {
      let (writer, stored) = try StoreAdoption(configuration, logger: logger).open()
      let contents = try ControlPlane.SavedState(stored, from: path)
      found.dockerNetworks = try stored.records(.dockerNetwork, from: path)
      found.discovery = try stored.records(.discovery, from: path)[SavedDiscovery.recordName]
      if configuration.mesh.name == nil, let derived = options.mesh?.name {
        let known: [String: PersistedPeerName] = try stored.records(.identity, from: path)
        options.mesh?.name = keepName(
          derived, after: known[PersistedPeerName.recordName], in: writer)
      }
      return (writer, contents)
    } catch {
      logger.error("state is not persisted", metadata: ["problem": "\(error)"])
      options.allocation?.blocker = error.description
      var contents = ControlPlane.SavedState(isKnown: false)
      contents.recordFailure(error)
      return (nil, contents)
    }
  }

  /// Chooses and persists the peer name when the configuration has none.
  private func keepName(
    _ derived: PeerName, after known: PersistedPeerName?, in writer: StoreWriter
  ) -> PeerName {
    let identity: PersistedPeerName = Daemon.identity(called: derived).succeeding(known)
    if let known, known.name != identity.name {
      logger.warning(
        "the store belongs to another machine; this host uses a different peer name",
        metadata: ["before": "\(known.name)", "name": "\(identity.name)"])
    }
    // The control plane retries and reports failed writes.
    if identity != known { writer.save([identity.record], areLasting: true) { _ in } }
    return identity.name
  }

  private var engineOptions: Engine.Options {
    var options = Engine.Options(
      cores: workers.cores, idle: configuration.workers.idle,
      frameCount: configuration.workers.frames)
    options.usableCores = workers.usableCores
    options.scaling = workers.ceiling.map(Engine.Scaling.init)
    options.isChurning = ProcessInfo.processInfo.environment["WEFT_CHURN_WORKERS"] == "1"
    // With a further core for the control plane, the workers cannot exhaust the quota.
    options.hasCPUQuota = workers.quota.map { $0 < Double(workers.countMax + 1) } ?? false
    options.underlayMode = configuration.underlay.xdp
    options.usesTransmitRing = configuration.underlay.usesTransmitRing
    options.stationMode = configuration.attachments.xdp
    options.dpdk.usesHugePages = configuration.dpdk.usesHugePages
    options.dpdk.memoryMebibytes = configuration.dpdk.memoryMebibytes
    options.dpdk.allowsZeroCopy = configuration.dpdk.allowsZeroCopy
    options.dpdk.bondMemberCount = configuration.underlay.bondMembers.count
    options.dpdk.deviceNames = configuration.dpdkDevices.map(\.name)
    return options
  }
}

/// Holds the host's single-daemon lock for the daemon's lifetime.
private final class DaemonLockHolder {
  private let predecessor: PreviousDaemon?
  /// The API socket path.
  private let socket: String
  private var lock: DaemonLock?
  private var isHeld: Bool = false
  /// The old daemon, if it keeps forwarding during the handover.
  var retired: (any DrainingDaemon)?
  var watchdogPeriod: Int?
  /// The handover that this process has to recover from, if any.
  var failure: FailedHandover?
  /// The old daemon's memif ports and tap, once the lock is held.
  private(set) var ports: IncomingPorts?
  private let logger: Logger

  init(after predecessor: PreviousDaemon?, at socket: String, logger: Logger) {
    self.predecessor = predecessor
    self.socket = socket
    self.logger = logger
  }

  var inherited: InheritedPorts { ports?.inherited ?? failure?.inherited ?? InheritedPorts() }

  /// Whether the old daemon still holds the lock.
  var isAwaited: Bool { predecessor != nil && !isHeld }

  /// Releases the lock for a new daemon.
  func release() { lock = nil }

  /// Takes over from the old daemon, if any, and acquires the lock. Idempotent.
  func take(canOverlap: Bool) throws(DaemonError) {
    if isHeld { return }
    failure?.awaitExit()
    ports = predecessor?.requestPorts(at: socket, logger: logger)
    retired = try predecessor?.relieve(
      at: socket, canOverlap: canOverlap, ports: ports, logger: logger)
    if predecessor != nil, let watchdogPeriod { Watchdog.armForTakeover(period: watchdogPeriod) }
    let found: DaemonLock?
    do { found = try DaemonLock() } catch { throw DaemonError(.unavailable, "\(error)") }
    guard let taken = consume found else {
      throw DaemonError(
        .unavailable,
        "another weftd serves this host's network; stop it first, or start this one in a network"
          + " namespace of its own")
    }
    lock = consume taken
    isHeld = true
  }
}

extension Engine: PuntPathEngine {}

extension Daemon {
  /// The control plane's options, with a derived peer name if the file has none.
  private func controlOptions(_ configuration: Configuration) -> ControlPlaneOptions {
    var options = ControlPlaneOptions(
      configuration, hostName: hostNames.nameAtStart, routes: routes)
    if let mesh = options.mesh, mesh.name == nil {
      var random = SystemRandomNumberGenerator()
      options.mesh?.name = DefaultPeerName.derive(bridge: Daemon.bridgeAddress, random: &random)
    }
    return options
  }

  /// Returns this machine's current hardware identity with the given peer name.
  static func identity(called name: PeerName) -> PersistedPeerName {
    var links: [HostNetwork.Link] = []
    if var netlink = try? NetlinkSocket() { links = (try? netlink.links()) ?? [] }
    return PersistedPeerName(
      name: name, board: DefaultPeerName.board(),
      cards: StableMACAddress.cards(among: links, without: ""))
  }

  /// The address of Weave Net's bridge, if the host has one.
  private static var bridgeAddress: MACAddress? {
    guard var netlink = try? NetlinkSocket(), let bridge = try? netlink.link(named: "weave")
    else { return nil }
    return bridge.mac
  }

  /// Extra sessions allowed for handshakes in progress.
  private static let handshakeSessionAllowance = 64

  /// Returns a factory for the mesh transport, sized for the connection limit in each direction.
  static func transport(
    _ logger: Logger, connectionCountMax: Int
  )
    -> @Sendable (
      UnderlaySocketAddress, @escaping @Sendable (MeshInput) -> Void
    ) throws -> any MeshTransport
  {
    { address, receive in
      var options = TransportOptions()
      options.listen = address
      // Each connection may have a frame stream.
      let wanted =
        2 * (connectionCountMax > 0 ? connectionCountMax : 4096) + handshakeSessionAllowance
      options.acceptedSessionsMax = max(options.acceptedSessionsMax, wanted)
      options.dialedSessionsMax = max(options.dialedSessionsMax, wanted)
      return try NIOMeshTransport(options: options, logger: logger, receive: receive)
    }
  }
}
