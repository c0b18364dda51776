// SPDX-License-Identifier: Apache-2.0

import APIClient
import ArgumentParser
import HostAPI
import StatusAPI

struct ReloadCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "reload",
    abstract: "Apply the configuration files, and show what changed.",
    discussion: """
      weftd rereads weft.toml and weft.d, and the command waits until they are in effect. Invalid \
      files change nothing.

      If a key needs a restart, a new weftd takes over as in an upgrade, and containers stay \
      attached. If the new weftd cannot start, the old one goes on. Keys that no running host can \
      change, such as ipam.range, are refused.

      What commands have made stays; --dry-run lists it as drift. It also warns of each memif \
      client, guest and route that would be cut off.

      EXAMPLES
        weft reload
        weft reload --dry-run
        weft reload --json | jq .changed

      EXIT CODES
        0     the host is as its files say
        1     the new weftd failed, or a declaration did not take effect in time
        2     with --dry-run: the host differs from its files
        3     with --dry-run: the only difference is drift
      \(ExitCodeHelp.commonLines)
        78    invalid files or a refused key; nothing was changed
      """)

  /// How long an error may last, as while a port moves between two hosts that reload together.
  private static let errorGrace: Duration = .seconds(5)

  @Flag(help: "Only show the difference and the drift.")
  var dryRun: Bool = false

  @Option(help: ArgumentHelp("How long to wait for the changes.", valueName: "seconds"))
  var timeout: UInt16 = 90

  @OptionGroup var options: APIClientOptions

  func run() throws {
    // The socket is gone for a moment during another handover.
    let before: ReloadProgress = try DaemonPoller(options.daemon, seconds: min(Int(timeout), 3))
      .call(API.reloadProgress)
    let poller = DaemonPoller(options.daemon, seconds: Int(timeout))
    let losses: [String] = handoverLosses()
    if !dryRun, !losses.isEmpty, try poller.call(API.planReload).needsHandover {
      for line in losses { StandardError.write(TerminalSanitiser.line("weft: warning: \(line)")) }
    }
    var report: ReloadReport = try poller.call(dryRun ? API.planReload : API.reload)
    let isRefused: Bool = !report.errors.isEmpty
    if !isRefused, !dryRun { try complete(&report, poller) }
    if dryRun { report.warnings += before.pending + losses }
    for line in report.warnings.map({ "warning: \($0)" }) + report.errors {
      StandardError.write(TerminalSanitiser.line("weft: \(line)"))
    }
    try options.show(report) { $0.text(isDryRun: dryRun, warnsOfHandover: !losses.isEmpty) }
    if isRefused { throw ExitCode(LaunchFailure.Code.configuration.rawValue) }
    if !report.errors.isEmpty { throw ExitCode.failure }
    if dryRun, report.changed || !before.pending.isEmpty { throw ExitCode(2) }
    if dryRun, !report.drift.isEmpty { throw ExitCode(3) }
  }

  /// What a handover would cut off because the running daemon is older than this program.
  private func handoverLosses() -> [String] {
    let client: APIClient = options.daemon.client
    guard let status: StatusReport = try? client.call(API.status), !status.handsOverPorts else {
      return []
    }
    return status.handoverLosses(among: (try? client.call(API.listAttachments)) ?? [])
  }

  private func complete(_ report: inout ReloadReport, _ poller: DaemonPoller) throws {
    let progress: ReloadProgress
    var lastUnblocked: ContinuousClock.Instant = .now
    do throws(APIClientError) {
      progress = try poller.poll(API.reloadProgress) {
        if $0.replacing || $0.blocked != true { lastUnblocked = .now }
        return $0.failure != nil || !$0.replacing && $0.pending.isEmpty
          || .now - lastUnblocked >= Self.errorGrace
      }
    } catch {
      if report.needsHandover {
        StandardError.write("weft: the new weftd failed after the old one had left; see its log")
      }
      throw ErrorReporter.exit(error)
    }
    if let failure: String = progress.failure {
      report.changed = false
      report.errors = ["the new weftd did not start, and the old one goes on:"]
      report.errors += failure.split(separator: "\n").map(String.init)
    } else if progress.replacing {
      report.errors = ["the new weftd is still starting after \(timeout) s: see its log"]
    } else {
      let start: String = progress.blocked == true ? "" : "after \(timeout) s: "
      report.errors = progress.pending.map { start + $0 }
      try restartProxy(after: report)
    }
  }

  /// The proxy is a process of its own, which reads `[docker]` when it starts.
  private func restartProxy(after report: ReloadReport) throws {
    guard report.file == GeneratedConfigFile.path,
      report.changes.contains(where: { $0.subject.hasPrefix("docker") })
    else { return }
    if DockerProxyLauncher.isRunning { try DockerProxyLauncher.stop() }
    if try GeneratedConfigFile.read()?.proxySettings != nil { try DockerProxyLauncher.start() }
  }
}

extension ReloadReport {
  /// `warnsOfHandover` means that any handover from the running daemon would cut something off.
  func text(isDryRun: Bool, warnsOfHandover: Bool) -> String {
    guard changed || errors.isEmpty else { return "Nothing was changed.\n" }
    var lines: [String] = changes.map { (change: Change) -> String in
      let values: String = [change.from, change.to].compactMap(\.self).joined(separator: " -> ")
      let words: [String?] = [change.action.rawValue, change.subject, change.name]
      return words.compactMap(\.self).joined(separator: " ")
        + (values.isEmpty ? "" : ": \(values)")
    }
    if isDryRun, warnsOfHandover, !needsHandover {
      if !changed { lines.append("A reload would change nothing.") }
      lines.append("The warnings about a handover apply to the upgrade, not to this reload.")
    } else if !changed {
      lines.append(isDryRun ? "Nothing would change." : "Nothing changed.")
    }
    if needsHandover, errors.isEmpty {
      lines.append(isDryRun ? "A new weftd would take over." : "A new weftd has taken over.")
    }
    if isDryRun, !drift.isEmpty {
      lines += ["Drift, which is not in this host's files:"] + drift.map { "  \($0)" }
    }
    return lines.map { TerminalSanitiser.line($0) + "\n" }.joined()
  }
}
