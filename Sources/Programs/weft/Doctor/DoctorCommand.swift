// SPDX-License-Identifier: Apache-2.0

import APIClient
import ArgumentParser
import Flows
import Glibc
import HostAPI
import MeshAPI
import Posix
import Queries
import ServiceAPI
import StatusAPI

struct DoctorCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "doctor",
    abstract: "Check this host for problems and suggest fixes.",
    usage: "weft doctor [--config <file> | --all-hosts | --host <name>] [--socket <path>] [--json]",
    discussion: """
      Checks the configuration, kernel, underlay interface (queues and offloads), routes, ports, \
      firewall, rp_filter, clock and resource limits. If weftd is running, also reports its \
      problems, any NAT, and the state of the paths to its peers. Changes nothing.

      A problem breaks functionality. A note affects performance or may matter later.

      With --all-hosts or --host, each host's weftd makes the checks. --all-hosts omits the \
      checks that passed.

      EXAMPLES
        weft doctor
        weft doctor --config weft.toml --json

      EXIT CODES
        0     no problems found
        1     problems found, or a host did not answer
        64    usage error
        69    weftd is not installed
        77    permission denied: run as root
      """)

  @Option(
    help: ArgumentHelp(
      "The configuration file (default: the one written by 'weft launch').", valueName: "file"),
    completion: .file())
  var config: String?

  @OptionGroup var hosts: HostSelection

  @OptionGroup var daemon: DaemonSocketOptions

  @Flag(help: "Print JSON instead of text.")
  var json: Bool = false

  func validate() throws {
    if config != nil, !hosts.isLocal { throw ValidationError("--config works only on this host") }
  }

  func run() throws {
    guard !hosts.allHosts else { return try checkCluster() }
    if let host: String = hosts.host {
      return try show(
        daemon.withHost(host) { client throws(APIClientError) in
          completing(try client.call(API.checkHost), by: client)
        })
    }
    guard geteuid() == 0 else {
      throw LaunchFailure("checking the host requires root: use sudo", code: .permission)
    }
    let file: GeneratedConfigFile? = try GeneratedConfigFile.read(
      config ?? GeneratedConfigFile.path)
    let client = APIClient(
      socketPath: daemon.chosenPath ?? file?.socketPath ?? APIClient.defaultSocketPath)
    let local: [HostCheckResult?] = [
      HostRestrictions.docker, HostRestrictions.selinux, bans(client),
    ]
    try show(completing(ofHost(file) + local.compactMap(\.self), by: HostClient(daemon: client)))
  }

  /// `ofDaemon` reports a daemon that does not answer.
  private func bans(_ client: APIClient) -> HostCheckResult? {
    guard let mesh: MeshSummaryReport = try? client.call(API.status).mesh, mesh.peers > 1,
      let services: [BalancedServiceReport] = try? client.call(API.listBalancedServices)
    else { return nil }
    return SourceBans.finding(for: services, on: mesh.peer)
  }

  private func show(_ found: [HostCheckResult]) throws {
    print(json ? try JSONCoding.pretty(["findings": found]) : Self.text(found))
    if found.contains(where: { $0.level == .problem }) { throw ExitCode.failure }
  }

  private func checkCluster() throws {
    var answer: ClusterAnswer<[HostCheckResult]> = try daemon.ask(API.checkHost, ())
    for (index, host) in answer.hosts.enumerated() {
      let client = HostClient(daemon: daemon.client, host: host.local ? nil : "\(host.name)")
      answer.hosts[index].response = host.response.map { completing($0, by: client) }
    }
    let text: String = answer.sections { found in
      found.allSatisfy { $0.level == .ok } ? "ok" : Self.text(found.filter { $0.level != .ok })
    }
    print(json ? try JSONCoding.pretty(answer) + "\n" : text, terminator: "")
    answer.warnOfMissingHosts()
    guard answer.hosts.allSatisfy({ $0.response?.contains { $0.level == .problem } == false })
    else {
      throw ExitCode.failure
    }
  }

  /// Adds the daemon's problems and paths to the host checks, in output order.
  private func completing(_ checks: [HostCheckResult], by client: HostClient) -> [HostCheckResult] {
    let told: [String] = checks.map(\.sentence)
    let found: [HostCheckResult] =
      checks + ofDaemon(client).filter { !told.contains($0.sentence) } + ofContainers(client)
    return HostCheckResult.Check.allCases.flatMap { check in found.filter { $0.check == check } }
  }

  private func ofHost(_ file: GeneratedConfigFile?) throws -> [HostCheckResult] {
    if config != nil || file?.isPackageDefault == false {
      return try DaemonTasks.checkHost.run(config ?? GeneratedConfigFile.path)
    }
    let interface: String? = UnderlayDetection.interface(towards: [], isQuiet: true)
    let host = InstalledHost(file: file)
    let entries: [GeneratedConfigFile.Entry?] = [
      .text("underlay", "interface", interface),
      .text("mesh", "keys_directory", host.isMember ? host.keysDirectory : nil),
    ]
    let first = GeneratedConfigFile(entries.compactMap(\.self))
    let path: String = "/run/weft/doctor.\(getpid())"
    try FileIO.makeDirectory("/run/weft", mode: 0o755)
    try FileIO.replace(path, by: Array(first.text.utf8), mode: 0o600)
    defer { Files.remove(path) }
    let found: [HostCheckResult] = try DaemonTasks.checkHost.run(path)
    let summary: HostCheckResult =
      host.hasLostConfiguration
      ? HostCheckResult(
        .configuration, .problem, "this host has lost its configuration",
        advice: "restore \(GeneratedConfigFile.path), or run: weft stop; weft start")
      : HostCheckResult(.configuration, .ok, "the defaults for this host")
    return found.map { $0.check == .configuration && $0.level == .ok ? summary : $0 }
  }

  private func ofDaemon(_ client: HostClient) -> [HostCheckResult] {
    guard client.daemon.isServed() else {
      let text: String = "weftd is not running, so the paths to peers are not measured"
      let advice: String = "run \(InstalledHost.current.startCommand)"
      return [HostCheckResult(.daemon, .note, text, advice: advice)]
    }
    let status: StatusReport
    do { status = try client.call(API.status).consideringOwnLine } catch {
      return [HostCheckResult(.daemon, .problem, "\(error)")]
    }
    let paths: [HostCheckResult] = ((try? client.call(API.listConnections)) ?? []).compactMap {
      Self.finding(of: $0, overlayMTU: Int(status.overlayMTU))
    }
    let hosts: [PeerPathReport] = status.mesh?.paths ?? []
    let missing: [HostCheckResult] = hosts.filter { $0.path.kind == .unreachable }.map {
      HostCheckResult(.daemon, .note, "no path to \($0.peer.title)", advice: $0.path.advice ?? "")
    }
    let hasRelayedPath: Bool = hosts.contains { $0.path.kind == .relayed }
    return [HostCheckResult(.daemon, .ok, "weftd \(status.version) runs")]
      + [status.nat?.finding(hasRelayedPath: hasRelayedPath)].compactMap(\.self)
      + status.problems.map { HostCheckResult(.daemon, .problem, $0) } + missing + paths
  }

  private func ofContainers(_ client: HostClient) -> [HostCheckResult] {
    // `ofDaemon` reports a daemon that does not answer.
    guard client.daemon.isServed(), let all = try? client.call(API.listAttachments) else {
      return []
    }
    let names: [String] = Set(all.filter { $0.hasUnstableAddress == true }.map(\.title)).sorted()
    guard !names.isEmpty else { return [] }
    return [
      HostCheckResult(
        .daemon, .note,
        "the address changes at each start of \(names.joined(separator: ", ")), because Docker "
          + "before 29 does not say which container asks",
        advice: "recreate each, and its network, through the proxy (eval $(weft env)), or use --ip")
    ]
  }

  private static func finding(of connection: ConnectionReport, overlayMTU: Int) -> HostCheckResult?
  {
    let peer: String = connection.peer?.nickname ?? connection.address ?? "a peer"
    guard !connection.isSelfConnection else { return nil }
    guard connection.problem.isEmpty else {
      return HostCheckResult(
        .daemon, connection.state == .established ? .problem : .note,
        "\(peer): \(connection.problem)", advice: "also run 'weft doctor' on that host")
    }
    guard connection.state == .established else { return nil }
    if let small: HostCheckResult = connection.mtuFinding(overlayMTU: overlayMTU) { return small }
    // Between Weft hosts, encrypted sleeve is about as fast as ESP, which does not pass a NAT.
    guard connection.overlay == "sleeve", connection.path?.kind != .tcp,
      connection.overlayReason != ConnectionReport.avoidedPortsReason,
      connection.encrypted != true || connection.security?.suite == "secretbox"
    else {
      return nil
    }
    return HostCheckResult(
      .firewall, .note, "traffic to \(peer) uses sleeve: \(connection.overlayReason)",
      advice: "to use VXLAN, allow UDP port mesh.port + 1, or ESP with a password")
  }

  private static func text(_ findings: [HostCheckResult]) -> String {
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
