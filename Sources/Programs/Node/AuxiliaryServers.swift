// SPDX-License-Identifier: Apache-2.0

internal import Config
internal import ControlAPI
internal import ControlPlane
internal import DockerPlugin
internal import FoundationEssentials
internal import Inet
internal import Logging
internal import Observing
internal import Synchronization

/// What the daemon serves beside the API's socket: Docker, ports of TCP, and flows.
struct AuxiliaryServers {
  /// The daemon for whoever asks it.
  let service: ControlPlaneService
  /// What is to run for as long as the daemon does.
  private(set) var all: [ServiceRunner.Service] = []
  let shutdown = ShutdownDeadline()

  init(
    _ configuration: Configuration, _ control: ControlPlane, _ found: Daemon.StartupResults,
    logger: Logger
  ) {
    let watch = MonitoringControl(control)
    let clock: ObservingClock = ObservingClock {
      UInt64(max(0, Date().timeIntervalSince1970) * 1e9)
    }
    let recorder: FlowRecorder = FlowRecorder(
      configuration.flows, watch: watch, clock: clock, logger: logger
    ) { UInt64.random(in: .min ... .max) }
    var service = ControlPlaneService(
      control: control, recorder: recorder,
      capturer: PacketCapturer(watch: watch, clock: clock, logger: logger),
      fastPathBlocker: found.fastPathBlocker)
    service.hostProblems = found.hostProblems
    var random = SystemRandomNumberGenerator()
    service.pageAccess = configuration.ui.ifPresent.map {
      WebUIAccess(at: $0.address, random: &random)
    }
    var servers: [(key: String, run: AuxiliaryServer.Run)] = []
    if let docker = configuration.docker.ifPresent {
      let directory = configuration.api.socket.split(separator: "/").dropLast().map { "/\($0)" }
        .joined()
      var driver = DockerDriver(service, records: found.records, logger: logger) {
        UInt64.random(in: .min ... .max)
      }
      let name = docker.plugin.split(separator: "/").last?.dropLast(".sock".count) ?? ""
      let watch = ContainerWatcher(
        service, driver, called: String(name), records: found.records, engineSocket: docker.engine,
        settings: docker.settingsFile, directory: directory, logger: logger)
      driver.watch = watch
      service.docker = (watch, docker.settingsFile)
      servers.append(
        ("docker.engine", { _ in await watch.run() }))
      let sockets: [(String, String, DockerDriver.Scope)] = [
        ("docker.plugin", docker.plugin, .local),
        ("api.socket", "\(directory)/swarm.sock", .global),
      ]
      for (key, path, scope) in sockets {
        let run: AuxiliaryServer.Run = {
          [limitLog = service.limitLog, driver, shutdown] onRunning in
          var server = ControlServer(socketPath: path, logger: logger, onRunning: onRunning) {
            await driver.answer($0, in: scope)
          }
          server.limitLog = limitLog
          server.shutdown = shutdown
          try await server.run()
        }
        servers.append((key, run))
      }
    }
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
      var server = WebUIServer(service, access, files: WebUIAssets.all, logger: logger)
      server.limitLog = service.limitLog
      server.shutdown = shutdown
      servers.append(("ui.address", { [server] in try await server.run(onRunning: $0) }))
    }
    self.service = service
    all = servers.map {
      AuxiliaryServer(key: $0, outages: service.outages, logger: logger, serve: $1).run
    }
    all.append { await recorder.run() }
  }
}

/// A server that is tried again while it cannot serve, which is no reason for the daemon to end.
private struct AuxiliaryServer: Sendable {
  /// Serves until it is stopped, and says when clients can connect.
  typealias Run = @Sendable (_ onRunning: @escaping @Sendable () -> Void) async throws -> Void

  /// The key of the configuration that says where it listens.
  let key: String
  let outages: ServerOutages
  let logger: Logger
  let serve: Run

  func run() async {
    while !Task.isCancelled {
      do { try await serve { outages.record(nil, of: key) } } catch {
        let problem = """
          cannot listen on \(key): \(error); stop the process that uses the address, or choose \
          another
          """
        if outages.record(problem, of: key) {
          logger.error("not served", metadata: ["problem": "\(problem)"])
        }
      }
      try? await Task.sleep(for: .seconds(2))
    }
  }
}

/// Why servers beside the API do not serve.
final class ServerOutages: Sendable {
  private let reasons: Mutex<[String: String]> = Mutex([:])

  /// A sentence for each.
  var problems: [String] { reasons.withLock { $0.values.sorted() } }

  /// A server has a problem, or with nil none any more; returns whether that is news.
  @discardableResult
  fileprivate func record(_ problem: String?, of key: String) -> Bool {
    reasons.withLock { reasons in
      defer { reasons[key] = problem }
      return reasons[key] != problem
    }
  }
}
