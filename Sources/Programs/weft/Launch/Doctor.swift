// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import ControlClient
import Glibc
import Reports

/// `weft doctor`.
struct Doctor: ParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    abstract: "Check this host for problems and suggest fixes.",
    usage: "weft doctor [--config <file>] [--socket <path>] [--json]",
    discussion: """
      Checks the configuration, kernel, underlay interface (queues and offloads), routes, ports, \
      firewall, rp_filter, clock and resource limits. If weftd is running, also reports its \
      problems and the state of the paths to its peers. Changes nothing.

      A problem breaks functionality. A note affects performance or may matter later.

      EXAMPLES
        weft doctor
        weft doctor --config weft.toml --json

      EXIT CODES
        0     no problems found
        1     problems found
        64    usage error
        69    weftd is not installed
        77    permission denied: run as root
      """)

  @Option(
    help: ArgumentHelp(
      "The configuration file (default: the one written by 'weft launch').", valueName: "file"),
    completion: .file())
  var config: String?

  @OptionGroup var daemon: SocketOptions

  @Flag(help: "Print JSON instead of text.")
  var json: Bool = false

  func run() throws {
    try LaunchFailure.told {
      guard geteuid() == 0 else {
        throw LaunchFailure("checking the host requires root: use sudo", code: .permission)
      }
      let file: LaunchFile? = try LaunchFile.read(config ?? LaunchFile.path)
      let client: ControlClient = ControlClient(
        socketPath: daemon.socket ?? LaunchOptions.variable("WEFT_SOCKET")
          ?? (file ?? LaunchFile([])).socketPath)
      var found: [HostFinding] = try ofHost(file)
      let told: [String] = found.map(\.sentence)
      found += ofDaemon(client).filter { !told.contains($0.sentence) }
      found = HostFinding.Check.allCases.flatMap { check in found.filter { $0.check == check } }
      print(json ? try JSONForm.pretty(["findings": found]) : Self.text(found))
      if found.contains(where: { $0.level == .problem }) { throw ExitCode.failure }
    }
  }

  private func ofHost(_ file: LaunchFile?) throws -> [HostFinding] {
    let errand: Errand = Errand(name: "doctor", failure: "cannot check the host:")
    if config != nil || file?.isStarter == false {
      return try errand.answer(about: config ?? LaunchFile.path)
    }
    let interface: String? = UnderlayChoice.interface(towards: [], isQuiet: true)
    let first: LaunchFile = LaunchFile(
      [.text("underlay", "interface", interface)].compactMap { $0 })
    let found: [HostFinding] = try errand.answer(about: Array(first.text.utf8))
    return found.map {
      $0.check == .configuration && $0.level == .ok
        ? HostFinding(.configuration, .ok, "as 'weft launch' would write it") : $0
    }
  }

  private func ofDaemon(_ client: ControlClient) -> [HostFinding] {
    guard client.isServed() else {
      let text: String = "weftd is not running, so the paths to peers are not measured"
      return [HostFinding(.daemon, .note, text, advice: "run: weft launch")]
    }
    let status: StatusReport
    do { status = try client.call(API.status) } catch {
      return [HostFinding(.daemon, .problem, "\(error)")]
    }
    let paths: [HostFinding] = ((try? client.call(API.listConnections)) ?? []).compactMap {
      Self.finding(of: $0, overlayMTU: Int(status.overlayMTU))
    }
    return [HostFinding(.daemon, .ok, "weftd \(status.version) runs")]
      + status.problems.map { HostFinding(.daemon, .problem, $0) } + paths
  }

  private static func finding(of connection: ConnectionReport, overlayMTU: Int) -> HostFinding? {
    let peer: String = connection.peer?.nickname ?? connection.address ?? "a peer"
    guard connection.problem.isEmpty else {
      return HostFinding(
        .daemon, connection.state == .established ? .problem : .note,
        "\(peer): \(connection.problem)", advice: "also run 'weft doctor' on that host")
    }
    guard connection.state == .established else { return nil }
    if let mtu = connection.mtu, mtu < overlayMTU {
      return HostFinding(
        .mtu, .note, "the path to \(peer) carries \(mtu) bytes of containers' \(overlayMTU)",
        advice: "set overlay.mtu = \(mtu) on all hosts")
    }
    guard connection.overlay == "sleeve", !connection.overlayReason.contains("faster") else {
      return nil
    }
    return HostFinding(
      .firewall, .note, "traffic to \(peer) uses sleeve: \(connection.overlayReason)",
      advice: "to use VXLAN, allow UDP port mesh.port + 1, or ESP if a password is set")
  }

  private static func text(_ findings: [HostFinding]) -> String {
    func padded(_ word: String, _ width: Int) -> String {
      word + String(repeating: " ", count: max(1, width - word.count))
    }
    var lines: [String] = []
    for finding in findings {
      let level: String = finding.level == .problem ? "PROBLEM" : finding.level.rawValue
      lines.append(padded(level, 9) + padded(finding.check.rawValue, 15) + finding.text)
      if !finding.advice.isEmpty { lines.append(padded("", 24) + finding.advice) }
    }
    return lines.map { TextTable.printable($0) }.joined(separator: "\n")
  }
}
