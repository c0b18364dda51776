// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import Config
internal import Glibc
internal import HostAPI
internal import HostNetwork
internal import Logging

/// Runs the reloads of SIGHUP and of `weft reload` one at a time. For the latter, it starts a new
/// daemon if a key needs that.
actor ReloadCoordinator {
  private static let hostNameInterval: Duration = .seconds(2)

  private let hostName: String
  /// Nil if the host's certificate fixes its name.
  private var hostNames: HostNameTracker?
  /// Returns the nicknames of all hosts, if they are known.
  private let nicknames: @Sendable () async -> [String]?
  /// Why this daemon cannot be replaced; nil if it can.
  private let obstacle: String?
  /// Returns a warning about a handover at this time, if there is one.
  private let risk: @Sendable () async -> String?
  private let startSuccessor: @Sendable () throws -> SuccessorProcess
  private(set) var running: Configuration
  /// Nil until the daemon serves, and once it stops.
  private var reloader: ConfigurationReloader?
  private var lastTurn: Task<Void, Never>?
  private var successor: pid_t?
  private var failure: String?

  /// `failure` tells why an earlier handover has failed.
  init(
    running: Configuration, hostName: String, obstacle: String?, failure: String? = nil,
    hostNames: HostNameTracker? = nil,
    nicknames: @escaping @Sendable () async -> [String]? = { nil },
    risk: @escaping @Sendable () async -> String? = { nil },
    startSuccessor: @escaping @Sendable () throws -> SuccessorProcess
  ) {
    self.running = running
    self.hostName = hostName
    self.hostNames = hostNames
    self.nicknames = nicknames
    self.obstacle = obstacle
    self.failure = failure
    self.risk = risk
    self.startSuccessor = startSuccessor
  }

  var progress: ReloadProgress { ReloadProgress(replacing: successor != nil, failure: failure) }

  func begin(with reloader: ConfigurationReloader) { self.reloader = reloader }

  /// Called when the daemon stops serving, with the process that takes over, if any.
  func end(replacedBy process: pid_t?) {
    reloader = nil
    guard let successor, successor != process else { return }
    kill(successor, SIGKILL)
  }

  /// Makes `process` systemd's main process, if this daemon has started it. A unit without
  /// NotifyAccess=all ignores the successor's own message.
  func passMainProcess(to process: pid_t?) {
    if let successor, successor == process { SystemdNotifier.notify("MAINPID=\(successor)") }
  }

  func serveHangups() async {
    let hangups = await SignalStream(SIGHUP)
    for await _ in hangups.events { try? await inTurn { await self.reloadInPlace() } }
  }

  /// Applies the sections for a host name that comes after the start, as by DHCP.
  func followHostName() async {
    while (try? await Task.sleep(for: Self.hostNameInterval)) != nil {
      try? await inTurn { await self.adoptHostName() }
    }
  }

  func adoptHostName() async {
    guard successor == nil, let reloader, let renamed = hostNames?.follow(running) else { return }
    reloader.logger.notice(
      "the host name has changed", metadata: ["name": "\(renamed.changedHostName ?? hostName)"])
    var next: Configuration = running
    await reloader.adopt(renamed, into: &next)
    running = next
  }

  /// What the running configuration's `hosts` do not select as they should.
  func problems() async -> [Problem] {
    let unmatched: [String] = await unmatchedSections(of: running)
    return (hostNames?.problems(of: running) ?? [])
      + unmatched.prefix(8).coded(.configurationWarning)
  }

  private func unmatchedSections(of file: Configuration) async -> [String] {
    guard file.limitsHosts, let others: [String] = await nicknames() else { return [] }
    let own: String = file.mesh.nickname.isEmpty ? hostName : file.mesh.nickname
    return file.sections(matchingNoneOf: others + [file.changedHostName ?? own])
  }

  func reload(isDryRun: Bool) async throws -> ReloadReport {
    try await inTurn { try await self.applyFiles(isDryRun: isDryRun) }
  }

  private func inTurn<Value: Sendable>(
    _ work: @escaping @Sendable () async throws -> Value
  ) async throws -> Value {
    let turn = Task { [lastTurn] in
      await lastTurn?.value
      return try await work()
    }
    lastTurn = Task { _ = await turn.result }
    return try await turn.value
  }

  private func reloadInPlace() async {
    // It may have read the files already. The signal stays pending until it serves.
    if let successor { kill(successor, SIGHUP) }
    var next: Configuration = running
    await reloader?.reload(&next)
    running = next
  }

  private func applyFiles(isDryRun: Bool) async throws -> ReloadReport {
    guard let reloader, successor == nil else {
      throw ServiceError(.unavailable, "weftd is being replaced or stopped; try again", code: .busy)
    }
    let file: Configuration
    do { file = try reloader.files(for: running) } catch {
      var report = ReloadReport(file: running.file)
      report.errors = error.description.split(separator: "\n").map(String.init)
      return report
    }
    var report = ReloadReport(from: running, to: file, hostName: hostName, obstacle: obstacle)
    report.warnings += await unmatchedSections(of: file).prefix(100)
    if report.needsHandover, let warning: String = await risk() { report.warnings.append(warning) }
    guard !isDryRun, report.errors.isEmpty else { return report }
    failure = nil
    if report.needsHandover {
      // The new daemon applies the other keys too, so that its failure changes nothing.
      let keys: String = report.changes.filter(\.handover).map(\.subject).joined(separator: ",")
      reloader.logger.notice("starting a new weftd", metadata: ["keys": "\(keys)"])
      await replaceDaemon()
    } else {
      var next: Configuration = running
      await reloader.adopt(file, into: &next)
      running = next
    }
    return report
  }

  private func replaceDaemon() async {
    let process: SuccessorProcess
    do { process = try await onThread(startSuccessor) } catch { return fail("\(error)") }
    successor = process.id
    guard reloader != nil else { return end(replacedBy: nil) }
    Task {
      let (reason, isRunning) = await onThread(process.waitForFailure)
      guard reloader != nil else { return }
      if isRunning { kill(process.id, SIGKILL) }
      fail(reason)
    }
  }

  private func fail(_ reason: String) {
    (successor, failure) = (nil, reason)
    reloader?.logger.error("not replaced, this weftd goes on", metadata: ["problem": "\(reason)"])
  }
}
