// SPDX-License-Identifier: Apache-2.0

package import Config
internal import ControlAPI
internal import ControlPlane
internal import Dataplane
internal import Dispatch
internal import DockerPlugin
internal import FastPath
internal import Forwarding
internal import Glibc
package import HostNetwork
internal import Inet
package import Logging
internal import Mesh
internal import Observing
internal import Reports
internal import Routing
internal import Store
internal import Transport

/// A running weftd.
package struct Daemon: Sendable {
  /// Why it runs no more.
  package enum ExitReason: Sendable {
    /// It was stopped or replaced.
    case done
    /// It was replaced by one that has ended, and is to start again.
    case needed
  }

  /// The version `--version` prints.
  package static var version: String { Version.text }

  private let configuration: Configuration
  private let file: ConfigurationFile
  private let cores: [Int]
  private let coresLeft: [Int]
  private let routes: [IPv4Prefix]
  private let logger: Logger
  private let threshold: LogThreshold

  /// Settles which cores the workers get.
  ///
  /// Nothing is touched yet.
  ///
  /// Without a list in the file it is all cores but the first, at least one. Where the underlay may
  /// go through AF_XDP it is no more than it has queues: a worker without a queue has others carry
  /// its frames, which costs a copy. UDP sockets are as many as there are workers, of which there
  /// are `socketWorkerCountMax` at most.
  ///
  /// `file` is read again at each SIGHUP; `threshold` is the one that `logger` writes by.
  package init(
    configuration: Configuration, file: ConfigurationFile, machine: SystemInfo, logger: Logger,
    threshold: LogThreshold
  ) {
    self.configuration = configuration
    self.file = file
    self.logger = logger
    self.threshold = threshold
    routes = machine.routes
    let underlay = configuration.underlay
    let queueCount = underlay.queueCount(on: machine)
    let cores =
      configuration.workers.cores ?? Daemon.defaultCores(of: machine.cores, queueCount: queueCount)
    self.cores = cores
    coresLeft = machine.cores.filter { !cores.contains($0) }
  }

  /// The workers' cores if the file names none; `queueCount` is the underlay's if it may go through
  /// AF_XDP and is there.
  static func defaultCores(of cores: [Int], queueCount: Int?) -> [Int] {
    let others = cores.count > 1 ? cores.dropFirst() : cores[...]
    let countMax = max(queueCount ?? WorkersSchema.socketWorkerCountMax, 1)
    return Array(others.prefix(min(countMax, Engine.workerCountMax)))
  }

  /// Keeps this thread, and every one it will start, off the workers' cores; called before anything
  /// else runs, so that a worker that never sleeps starves nobody.
  ///
  /// If the workers have all cores, nobody is kept off any.
  package func leaveCoresToWorkers(_ machine: SystemInfo) {
    if !coresLeft.isEmpty { machine.restrict(to: coresLeft) }
  }

  /// Ends what the kernel carries for a weftd that was killed; does nothing while one runs.
  package static func endLease() {
    let claim = DaemonLockHolder(after: nil, at: "")
    do { try claim.take(canOverlap: false) } catch { return }
    FastPath.removeLeftovers(underlay: nil)
    claim.release()
  }

  /// Runs until SIGTERM or SIGINT, or until another weftd has taken its place; SIGHUP has it read
  /// its file again.
  ///
  /// Whatever happens, nothing is left behind that a file in the configuration did not ask to
  /// keep. If it `isRolling` it stays, idle, after it was replaced.
  package func run(
    replacing predecessor: PreviousDaemon? = nil, isRolling: Bool = false
  ) async throws(DaemonError) -> ExitReason {
    let readiness: ReadyFile? = isRolling ? ReadyFile() : nil
    configuration.remarks.log(to: logger)
    warnIfNoCoreIsLeft()
    let shortage = Daemon.shortageOfFiles(
      limit: SystemInfo.raiseOpenFileLimit(), workers: cores.count,
      cores: cores.count + coresLeft.count)
    if let shortage { throw DaemonError(.unavailable, shortage) }
    try predecessor?.checkRoom(for: configuration)
    let claim = DaemonLockHolder(after: predecessor, at: configuration.api.socket)
    if predecessor == nil { try claim.take(canOverlap: false) }
    defer { withExtendedLifetime(claim) {} }
    let hostProblems = HostProblems(logger: logger, clock: { .now }) { [configuration, cores] in
      HostFacts(configuration, workerCount: cores.count, wallClock: time(nil)).findings
    }
    var found = StartupResults(hostProblems: hostProblems)
    let control = try await startControlPlane(&found, claim)
    logger.notice("workers", metadata: ["count": "\(cores.count)", "cores": "\(coreList)"])
    let side = AuxiliaryServers(configuration, control, found, logger: logger)
    var server = ControlServer(
      side.service, socketPath: configuration.api.socket, logger: logger
    ) { [logger, configuration] in
      logger.notice("ready", metadata: ["socket": "\(configuration.api.socket)"])
      // packaging/upgrade waits for this status.
      SystemdNotifier.notify("READY=1\nSTATUS=process \(getpid()) serves")
      readiness?.make()
    }
    server.limitLog = side.service.limitLog
    server.shutdown = side.shutdown
    var runner = ServiceRunner(
      services: [server.run, reloader(side.service).run] + side.all,
      shutdown: side.shutdown)
    var watch: HandoverListener?
    do {
      try server.prepare()
      watch = watchForSuccessor()
      if let watch { runner.services.append(watch.run) }
      let survey = Task { await hostProblems.run() }
      defer { survey.cancel() }
      try await runner.run()
    } catch {
      _ = watch?.end()
      if predecessor == nil {
        await control.abandon()
      } else {
        // The host was served, and the kernel is to go on as after a crash.
        await control.retire()
        await control.finishDraining()
      }
      throw DaemonError(.unavailable, "the API cannot be served at api.socket: \(error)")
    }
    guard let successor = watch?.end() else {
      await control.stop()
      return .done
    }
    logger.notice("handing over")
    let standby: ReplacedDaemonStandby? =
      isRolling ? await ReplacedDaemonStandby(logger: logger) : nil
    do {
      try await successor.track(
        control, canOverlap: canOverlap && found.fastPathBlocker == nil, release: claim.release)
    } catch {
      guard isRolling else { throw error }
    }
    return await standby?.wait() ?? .done
  }

  /// Nil if there can be no socket for it; a successor then stops this daemon by SIGTERM.
  private func watchForSuccessor() -> HandoverListener? {
    do { return try HandoverListener(beside: configuration.api.socket) } catch {
      logger.warning("an upgrade will lose frames", metadata: ["problem": "\(error)"])
      return nil
    }
  }

  /// Whether the workers of two daemons can run at once: XDP and DPDK leave an interface to one.
  private var canOverlap: Bool {
    configuration.datapath != .engine && !isUnderlayOnXDP && configuration.dpdkDevices.isEmpty
  }

  private var isUnderlayOnXDP: Bool { [.xdp, .memif, .dpdk].contains(configuration.underlay.mode) }

  /// Says that so few files may be open that no container could be attached; nil if they suffice.
  ///
  /// Asked before anything is touched, as swift-nio, which has some for each core, ends the process
  /// where it gets none.
  static func shortageOfFiles(limit: Int, workers: Int, cores: Int) -> String? {
    let needed = 36 + 18 * workers + 3 * cores
    guard limit < needed else { return nil }
    return "only \(limit) files may be open at once, and this host needs \(needed) before the first"
      + " container; raise the limit (LimitNOFILE= in its unit, ulimit -n)"
  }

  private func reloader(_ service: ControlPlaneService) -> ConfigurationReloader {
    ConfigurationReloader(
      configuration: configuration, logger: logger, threshold: threshold,
      read: { [file] (running) throws(DaemonError) in
        try file.read(whileServing: running.udpPorts)
      },
      apply: {
        await service.control.reload(controlOptions($0))
        await service.recorder.configure($0.flows)
      })
  }

  private func warnIfNoCoreIsLeft() {
    guard coresLeft.isEmpty, configuration.workers.idle == .spin else { return }
    logger.warning(
      "busy-polling workers occupy all cores; remove one from workers.cores",
      metadata: ["cores": "\(coreList)"])
  }

  private var coreList: String { cores.map { "\($0)" }.joined(separator: ",") }

  /// What the start finds for others than the control plane.
  struct StartupResults {
    var records = DockerRecords()
    /// Why there is no fast path although one is wanted.
    var fastPathBlocker: String?
    var hostProblems: HostProblems?
  }

  /// The engine, with the kernel beside it if that is wanted and can be.
  ///
  /// The host is claimed as late as can be: a predecessor serves until then.
  private func datapath(
    _ engine: Engine, _ found: inout StartupResults, _ claim: DaemonLockHolder
  ) throws(DaemonError) -> any ForwardingEngine {
    let programs = configuration.datapath == .engine ? nil : Result { try TCPrograms() }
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
      fastPath.beginPulse()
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
      model.tracker.place =
        engine.kernelTable?.connectionPlace ?? .file(configuration.api.socket + ".connections-1")
      var options = controlOptions(configuration)
      let kept = openStore(for: &options, &found.records)
      started = try ControlPlane(
        options: options, host: try KernelHost(ipv6: options.ipv6Prefix), engine: engine,
        model: model,
        store: kept.writer, saved: kept.contents,
        packetFilter: configuration.firewall.isEnabled ? KernelPacketFilter() : nil, logger: logger,
        random: SystemRandomNumberGenerator(),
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

  /// Opens what survived the last run.
  ///
  /// One that cannot be written is still read, so that policies hold as they did, and is written as
  /// soon as that can be. If it cannot be read no addresses are given out, and the options say why.
  private func openStore(
    for options: inout ControlPlaneOptions, _ records: inout DockerRecords
  ) -> (writer: StoreWriter?, contents: ControlPlane.SavedState) {
    guard options.mesh != nil else { return (nil, ControlPlane.SavedState()) }
    let path = configuration.storePath
    do throws(StoreError) {
      let (writer, stored) = try StoreWriter.open(path: path)
      let contents = try ControlPlane.SavedState(stored, from: path)
      records.networks = try stored.records(.dockerNetwork, from: path)
      records.containers = try stored.records(.dockerContainer, from: path)
      if configuration.mesh.name == nil, let derived = options.mesh?.name {
        let known: [String: MachineIdentity] = try stored.records(.identity, from: path)
        options.mesh?.name = keepName(derived, after: known[MachineIdentity.recordName], in: writer)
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

  /// The name of a host whose file gives it none; the store has it from now on.
  private func keepName(
    _ derived: PeerName, after known: MachineIdentity?, in writer: StoreWriter
  ) -> PeerName {
    let identity: MachineIdentity = Daemon.identity(called: derived).succeeding(known)
    if let known, known.name != identity.name {
      logger.warning(
        "the store belongs to another machine; this host uses a different peer name",
        metadata: ["before": "\(known.name)", "name": "\(identity.name)"])
    }
    // The control plane tries again what fails, and reports it.
    if identity != known { writer.save([identity.record], areLasting: true) { _ in } }
    return identity.name
  }

  private var engineOptions: Engine.Options {
    var options = Engine.Options(
      cores: cores, idle: configuration.workers.idle, frameCount: configuration.workers.frames)
    options.underlayMode = configuration.underlay.xdp
    options.stationMode = configuration.attachments.xdp
    options.dpdk.usesHugePages = configuration.dpdk.usesHugePages
    options.dpdk.memoryMebibytes = configuration.dpdk.memoryMebibytes
    options.dpdk.allowsZeroCopy = configuration.dpdk.allowsZeroCopy
    options.dpdk.deviceNames = configuration.dpdkDevices.map(\.name)
    return options
  }
}

/// Keeps the claim on the host for as long as the daemon runs.
private final class DaemonLockHolder {
  private let predecessor: PreviousDaemon?
  /// That of the API.
  private let socket: String
  private var claim: DaemonLock?
  private var isHeld: Bool = false
  /// The predecessor, if it goes on serving until it is relieved.
  var retired: (any DrainingDaemon)?

  init(after predecessor: PreviousDaemon?, at socket: String) {
    self.predecessor = predecessor
    self.socket = socket
  }

  /// Whether a predecessor still has the host.
  var isAwaited: Bool { predecessor != nil && !isHeld }

  /// Leaves the host to a successor.
  func release() { claim = nil }

  /// Relieves the predecessor and claims the host, unless that is done.
  func take(canOverlap: Bool) throws(DaemonError) {
    if isHeld { return }
    retired = try predecessor?.relieve(at: socket, canOverlap: canOverlap)
    let found: DaemonLock?
    do { found = try DaemonLock() } catch { throw DaemonError(.unavailable, "\(error)") }
    guard let taken = consume found else {
      throw DaemonError(
        .unavailable,
        "another weftd serves this host's network; stop it first, or start this one in a network"
          + " namespace of its own")
    }
    claim = consume taken
    isHeld = true
  }
}

extension Engine: PuntPathEngine {}

extension Daemon {
  /// The control plane's options, with a derived peer name if the file has none.
  private func controlOptions(_ configuration: Configuration) -> ControlPlaneOptions {
    var options = ControlPlaneOptions(
      configuration, hostName: SystemInfo.hostName, routes: routes)
    if let mesh = options.mesh, mesh.name == nil {
      var random = SystemRandomNumberGenerator()
      options.mesh?.name = DefaultPeerName.derive(bridge: Daemon.bridgeAddress, random: &random)
    }
    return options
  }

  /// What this machine is at present, which would be called `name`.
  static func identity(called name: PeerName) -> MachineIdentity {
    var links: [HostNetwork.Link] = []
    if var netlink = try? NetlinkSocket() { links = (try? netlink.links()) ?? [] }
    return MachineIdentity(
      name: name, board: DefaultPeerName.board(),
      cards: StableMACAddress.cards(among: links, without: ""))
  }

  /// The address of Weave Net's bridge, if the host has one.
  private static var bridgeAddress: MACAddress? {
    guard var netlink = try? NetlinkSocket(), let bridge = try? netlink.link(named: "weave")
    else { return nil }
    return bridge.mac
  }

  /// Links beside connections: sessions that nobody presented himself in yet.
  private static let strangerRoom = 64

  /// Opens the sockets of the mesh.
  ///
  /// It has room for as many links as the mesh has connections, in both directions.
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
      let wanted = (connectionCountMax > 0 ? connectionCountMax : 4096) + strangerRoom
      options.acceptedSessionsMax = max(options.acceptedSessionsMax, wanted)
      options.dialedSessionsMax = max(options.dialedSessionsMax, wanted)
      return try SocketTransport(options: options, logger: logger, receive: receive)
    }
  }
}
