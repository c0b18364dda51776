// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import FoundationEssentials
import HostAPI
import StatusAPI

/// Gathers the files of a bug report. A part that fails leaves its error in the file.
///
/// Left out on purpose: the store, the keys, `weft ui` and `ip xfrm state`, which print secrets,
/// and `weft ps --json` and flow records, because container labels often hold credentials.
struct BugReportCollector {
  typealias File = (name: String, text: String)

  private static let logLengthMax: Int = 512 << 10
  private static let daemonCommands: KeyValuePairs<String, [String]> = [
    "status.txt": ["status"], "status.json": ["status --json"],
    "cluster.txt": ["status --all-hosts", "networks"],
    "connections.json": ["status connections --json"],
    "mesh.txt": ["hosts", "status connections", "status targets", "status peers"],
    "containers.txt": ["ps", "status ipam", "status dns", "status macs"],
    "services.txt": ["service ls"], "policies.json": ["policy ls --json"],
  ]
  private static let hostCommands: KeyValuePairs<String, [String]> = [
    "system.txt": [
      "uname -a", "cat /etc/os-release", "lscpu", "cat /proc/loadavg /proc/meminfo",
      "docker \(DockerContext.offline) --version", "podman --version",
    ],
    "network.txt": [
      "ip -d -s address", "ip route show table all", "ip rule", "ip -6 rule", "ip neighbour",
      "tc -s qdisc", "bpftool net", "cat /proc/net/snmp", "cat /etc/resolv.conf",
      "sysctl -a -r all.forwarding|[.]rp_filter|conntrack_(count|max)|bridge-nf|gc_thresh",
    ],
    "firewall.txt": ["nft list ruleset", "iptables-legacy-save", "ip6tables-legacy-save"],
  ]

  /// The path of the configuration file; nil for the default.
  private let config: String?
  private let file: GeneratedConfigFile
  private let client: APIClient
  private let weft = ChildProgram(path: OCIRuntimeWrapper.program)

  init(config: String?, socket: String?) {
    self.config = config
    file = (try? .read(config ?? GeneratedConfigFile.path)) ?? GeneratedConfigFile(text: "")
    client = APIClient(socketPath: socket ?? file.socketPath, timeout: .seconds(10))
  }

  func files() -> [File] {
    let redactor = SecretRedactor(file)
    let version: String = output(of: try? DaemonLauncher.program(), ["--version"])
    var files: [File] = [
      ("version.txt", "weft \(Version.text)\n\(version)"),
      ("configuration.txt", redactor.configuration),
      ("doctor.txt", runWeft(["doctor"] + (config.map { ["--config", $0] } ?? []))),
    ]
    files += daemonFiles() + logs()
    files += Self.hostCommands.map { ($0, transcript(of: $1, by: runTool)) }
    if var interface: String = file.texts(of: "underlay.interface").first {
      if interface == "auto" {
        interface = (try? client.call(API.status))?.underlay.interface ?? ""
      }
      let commands: [String] = ["i", "k", "l", "g", "S"].map { "ethtool -\($0) \(interface)" }
      files.append(("underlay.txt", transcript(of: commands, by: runTool)))
    }
    return files.map { ($0.name, redactor.redacted($0.text)) }
  }

  /// Gives up after the first request, so that a hung daemon does not cost a timeout for each.
  private func daemonFiles() -> [File] {
    let metrics: Data
    do { metrics = try client.call(API.metrics) } catch { return [("status.txt", "\(error)\n")] }
    return [("metrics.txt", String(decoding: metrics, as: UTF8.self))]
      + Self.daemonCommands.map { ($0, transcript(of: $1, by: runWeft)) }
  }

  private func logs() -> [File] {
    let files: [File] = ["weftd.log", "weftd.log.1", "proxy.log"].compactMap { name in
      FileIO.tail("\(DaemonLauncher.logDirectory)/\(name)", length: Self.logLengthMax)
        .map { (name, $0) }
    }
    guard DaemonLauncher.manager(of: "weft.service") != nil else { return files }
    let commands: [String] = [
      "journalctl -o short-iso -n 3000 -u weft -u weft-proxy -u weft-standby",
      "journalctl -o short-iso -n 200 -k -p warning",
    ]
    return files + [("journal.txt", transcript(of: commands, by: runTool))]
  }

  private func transcript(of commands: [String], by run: ([String]) -> String) -> String {
    commands.map { command in
      (commands.count > 1 ? "# \(command)\n" : "")
        + run(command.split(separator: " ").map(String.init))
    }.joined(separator: "\n")
  }

  private func runWeft(_ words: [String]) -> String {
    output(of: weft, words + ["--socket", client.socketPath])
  }

  private func runTool(_ words: [String]) -> String {
    guard let tool = ChildProgram(words[0]) else { return output(of: nil, []) }
    guard let timeout = ChildProgram("timeout") else {
      return output(of: tool, Array(words.dropFirst()))
    }
    return output(of: timeout, ["-s", "KILL", "20", tool.path] + words.dropFirst())
  }

  private func output(of program: ChildProgram?, _ arguments: [String]) -> String {
    guard let program else { return "not installed\n" }
    return (try? program.run(arguments).output) ?? "did not start, or printed more than 2 MiB\n"
  }
}
