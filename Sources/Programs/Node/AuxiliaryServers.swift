// SPDX-License-Identifier: Apache-2.0

internal import Tuning
internal import APIServer
internal import Config
internal import ContainerRuntimeAPI
internal import ControlPlane
internal import Discovery
internal import DockerPlugin
internal import DockerProxy
internal import FoundationEssentials
internal import HTTPServer
internal import Logging
internal import Observing
internal import Podman
internal import Queries
internal import Synchronization

/// The daemon's services besides the API socket: the Docker plugin, TCP servers and flow recorder.
struct AuxiliaryServers {
  let service: DaemonService
  /// The services to run for the daemon's lifetime.
  private(set) var all: [ServiceRunner.Service] = []
  let shutdown = ShutdownDeadline()

  init(
    _ configuration: Configuration, _ control: ControlPlane, _ found: Daemon.StartupResults,
    reloads: ReloadCoordinator, logger: Logger
  ) {
    let monitorSettings = MonitorSettingsMerger(control)
    let clock: MonitorTimestampClock = MonitorTimestampClock {
      UInt64(max(0, Date().timeIntervalSince1970) * 1e9)
    }
    let recorder: FlowRecorder = FlowRecorder(
      configuration.flows, monitorSettings: monitorSettings, clock: clock, logger: logger
    ) { UInt64.random(in: .min ... .max) }
    let limitLog = RecentlyLimitedClients()
    let podman = PodmanWatcher(control)
    Task { await podman.resume() }
    var servers: [(key: String, run: AuxiliaryServer.Run)] = []
    var dockerWatcher: ContainerWatcher?
    var runtimes: [any ContainerSource] = [podman]
    let directory: String = configuration.api.socket.split(separator: "/").dropLast()
      .map { "/\($0)" }.joined()
    if let docker = configuration.docker.ifPresent {
      let name = docker.plugin.split(separator: "/").last?.dropLast(".sock".count) ?? ""
      let watcher = ContainerWatcher(
        control, called: String(name), networks: found.dockerNetworks, engineSocket: docker.engine,
        settings: docker.settingsFile, directory: directory, logger: logger)
      let driver = DockerPluginDispatcher(watcher) { UInt64.random(in: .min ... .max) }
      runtimes.append(watcher)
      dockerWatcher = watcher
      servers.append(
        ("docker.engine", { _ in await watcher.run() }))
      let sockets: [(String, String, DockerPluginDispatcher.Scope)] = [
        ("docker.plugin", docker.plugin, .local),
        ("api.socket", "\(directory)/swarm.sock", .global),
      ]
      for (key, path, scope) in sockets {
        let run: AuxiliaryServer.Run = {
          [driver, shutdown] onRunning in
          var server = ControlServer(socketPath: path, logger: logger, onRunning: onRunning) {
            await driver.respond(to: $0, $1, in: scope)
          }
          server.replacesListener = StandbySocket.exists(at: path)
          server.limitLog = limitLog
          server.shutdown = shutdown
          try await server.run()
        }
        servers.append((key, run))
      }
    }
    let queries = QueryExchange(
      firstID: .random(in: .min ... .max), clock: ContinuousClock(), send: control.sendQueryMessage)
    let outages = AuxiliaryServerErrors()
    let environment = DaemonDiscovery(
      control: control, queries: queries, socketPath: "\(directory)/discovery/docker.sock",
      group: configuration.discovery.group, outages: outages, limitLog: limitLog,
      shutdown: shutdown, logger: logger)
    let discovery = DiscoveryService(
      networks: configuration.discovery.networks, saved: found.discovery,
      inherited: found.inheritedList,
      isAfterBoot: !SystemFiles().exists("\(directory)/discovery"),
      publisher: ContainerPublisher(runtimes, environment), environment)
    var random = SystemRandomNumberGenerator()
    let service = DaemonService(
      context: RequestContext(control, runtime: dockerWatcher), recorder: recorder,
      capturer: PacketCapturer(monitorSettings: monitorSettings, clock: clock, logger: logger),
      podman: podman, queries: queries, discovery: discovery,
      fastPathBlocker: found.fastPathBlocker,
      pageAccess: configuration.ui.ifPresent.map { WebUIAccess(at: $0.address, random: &random) },
      hostProblems: found.hostProblems, doctor: found.doctor, docker: dockerWatcher,
      outages: outages, limitLog: limitLog, closedMesh: found.closedMesh,
      lastValid: found.lastValid, drift: found.drift,
      reloads: reloads)
    for case (let key, let address?, let isReadOnly) in [
      ("api.address", configuration.api.address, false),
      ("metrics.address", configuration.metrics.ifPresent?.address, true),
    ] {
      var server = TCPAPIServer(service, at: address, isReadOnly: isReadOnly, logger: logger)
      server.limitLog = service.limitLog
      server.shutdown = shutdown
      servers.append((key, { [server] in try await server.run(onRunning: $0) }))
    }
    if let access = service.pageAccess {
      var server = WebUIServer(service, access, logger: logger)
      server.limitLog = service.limitLog
      server.shutdown = shutdown
      servers.append(("ui.address", { [server] in try await server.run(onRunning: $0) }))
    }
    self.service = service
    all = servers.map {
      AuxiliaryServer(key: $0, outages: service.outages, logger: logger, serve: $1).run
    }
    all.append { await recorder.run() }
    all.append { [service] in
      await service.serveQueries(logger: logger) { await discovery.invalidate($0) }
    }
    all.append { await discovery.run() }
  }
}

/// A non-essential server that is restarted on failure instead of stopping the daemon.
struct AuxiliaryServer: Sendable {
  /// Serves until cancelled, calling `onRunning` once clients can connect.
  typealias Run = @Sendable (_ onRunning: @escaping @Sendable () -> Void) async throws -> Void

  /// The listen address, or its configuration key.
  let key: String
  let outages: AuxiliaryServerErrors
  let logger: Logger
  let serve: Run
  /// Replaces the usual advice.
  var advice: String?

  func message(for error: any Error) -> String {
    // The error of a Unix socket has its own advice.
    let usual: String? =
      error is ControlServerError
      ? nil : "stop the process that uses the address, or choose another"
    return "cannot listen on \(key): \(error)" + ((advice ?? usual).map { "; \($0)" } ?? "")
  }

  func run() async {
    while !Task.isCancelled {
      do { try await serve { outages.record(nil, of: key) } } catch {
        let problem: String = message(for: error)
        if outages.record(Problem(.listenerFailed, problem), of: key) {
          logger.error("not served", metadata: ["problem": "\(problem)"])
        }
      }
      try? await Task.sleep(for: .seconds(2))
    }
  }
}

/// The current errors of the auxiliary servers, for the status report.
final class AuxiliaryServerErrors: Sendable {
  /// The problems by configuration key or other source.
  private let reasons: Mutex<[String: Problem]> = Mutex([:])

  var problems: [Problem] { reasons.withLock { $0.values.sorted() } }

  func problem(of key: String) -> String? { reasons.withLock { $0[key]?.message } }

  /// Sets or clears a server's error. Returns whether it changed.
  @discardableResult
  func record(_ problem: Problem?, of key: String) -> Bool {
    reasons.withLock { reasons in
      defer { reasons[key] = problem }
      return reasons[key] != problem
    }
  }
}
