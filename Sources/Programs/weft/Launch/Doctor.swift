// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import ControlClient
import Glibc
import Reports

/// `weft doctor`.
struct Doctor: ParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    abstract: "Say what on this host is in Weft's way, and what to do.",
    usage: "weft doctor [--config <file>] [--socket <path>] [--json]",
    discussion: """
      Looks at the configuration, the kernel, the interface with its queues and offloads, routes, \
      ports, the firewall, rp_filter, the clock and limits. If weftd runs, it adds its problems \
      and what it has measured of the paths to its peers. Nothing is changed.

      A problem keeps something from working. A note costs speed, or may matter one day.

      EXAMPLES
        weft doctor
        weft doctor --config weft.toml --json

      EXIT CODES
        0     there is no problem
        1     there is one
        64    the command line is wrong
        69    weftd is not installed
        77    no permission: run it as root
      """)

  @Option(
    help: ArgumentHelp("The configuration; else that of 'weft launch'.", valueName: "file"),
    completion: .file())
  var config: String?

  @OptionGroup var daemon: SocketOptions

  @Flag(help: "Print JSON instead of text.")
  var json: Bool = false

  func run() throws {
    try LaunchFailure.told {
      guard geteuid() == 0 else {
        throw LaunchFailure("only root sees all of the host: run it with sudo", code: .permission)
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
    let errand: Errand = Errand(name: "doctor", failure: "the host cannot be looked at:")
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
      let text: String = "weftd does not run, so the paths to peers are not measured"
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
        "\(peer): \(connection.problem)", advice: "run 'weft doctor' there, too")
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
      .firewall, .note, "frames to \(peer) go by sleeve: \(connection.overlayReason)",
      advice: "for VXLAN let the UDP port above mesh.port pass, or with a password ESP")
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
