// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import ForwardingAPI
import Foundation
import HostNetwork
import Inet
import MeshAPI
import StatusAPI
import Workloads

/// A `weftd` process on one of two hosts; the second dials the first. It has a private `/run` and a
/// temporary directory that `end` removes.
final class LabDaemon: Sendable {
  /// The daemon's executable and configuration.
  struct Options: Equatable, Sendable {
    /// The path of `weftd`, or nil for the one next to pktbench.
    var program: String?
    /// Nil omits the key, for builds that do not support it.
    var datapath: String?
    var underlayMode: String?
    var isEncrypted: Bool = false
    /// The result of `makeCluster`, for a host with keys.
    var tokenFile: String?
    /// The `KEY=VALUE` label of the host's containers.
    var label: String?
    var isOverIPv6: Bool = false
    /// Whether the daemon chooses its workers among its cores, as by default. Otherwise each core
    /// has one.
    var choosesWorkers: Bool = false
    /// Extra TOML appended to the configuration.
    var sections: String = ""
  }

  let process: LabProcess
  let host: LabNamespace
  private let program: String
  /// The path of the `weft` CLI next to the daemon, or else next to pktbench.
  private let client: String
  private let directory: URL
  /// The cores of the whole process; empty for all.
  private let affinity: [Int]
  private let run: ScenarioRun

  /// Creates a cluster's root key, and returns the path of a token with which both hosts join.
  static func makeCluster(
    in directory: String,
    dialling: (IPv4Address, IPv4Address) = (Tunnel.ofBench.local, Tunnel.ofBench.remote)
  ) throws -> String {
    let script: String = """
      umask 077
      "$0" init --offline --root-key "$1/root.key"
      "$0" invite --bootstrap --root-key "$1/root.key" \
        --address \(dialling.0) --address \(dialling.1) >"$1/token"
      """
    let client: String = try DaemonPair.path(of: "weft")
    try LabNamespace("cluster").output(of: ["sh", "-ec", script, client, directory])
    return directory + "/token"
  }

  /// Starts a daemon on the host with index `number`.
  convenience init(
    _ options: Options, on number: Int, of hosts: TwoHostTopology, cores: [Int], in run: ScenarioRun
  ) throws {
    let side: TwoHostTopology.Side = hosts.sides[number]
    let directory: URL = ScenarioRun.newDirectory()
    let program: String = try options.program ?? DaemonPair.path(of: "weftd")
    run.atEnd { try? FileManager.default.removeItem(at: directory) }
    try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: true)
    let password: String = directory.path + "/password"
    _ = FileManager.default.createFile(
      atPath: password, contents: Data("this one is not secret at all".utf8),
      attributes: [.posixPermissions: 0o600])
    let remote: String =
      options.isOverIPv6 ? Tunnel.ipv6(side.tunnel.remote) : "\(side.tunnel.remote)"
    let keys: String? = options.tokenFile.map {
      "token_file = '\($0)'\nkeys_directory = '\(directory.path)/keys'\nnickname = 'host\(number)'"
    }
    let file: URL = directory.appending(path: "weft.toml")
    let text: String = """
      \(options.datapath.map { "datapath = '\($0)'" } ?? "")
      [underlay]
      interface = "port1"
      \(options.underlayMode.map { "mode = '\($0)'" } ?? "")
      [workers]
      \(options.choosesWorkers ? "" : "cores = \(cores)")
      [api]
      socket = "\(directory.path)/weft.sock"
      [mesh]
      name = "02:00:00:00:00:0\(number + 1)"
      \(number == 0 ? "" : "peers = ['\(remote)']")
      \(options.isEncrypted ? "password_file = '\(password)'" : "")
      \(keys ?? "")
      \(options.sections)

      """
    try Data(text.utf8).write(to: file)
    try side.host.configure { (netlink) throws(HostNetworkError) in
      try netlink.change(try netlink.index(of: "lo"), .up)
    }
    try self.init(
      program, in: directory, on: side.host, affinity: options.choosesWorkers ? cores : [], run)
  }

  /// Starts a host of a mesh with keys and default settings. `number` makes its name unique.
  convenience init(
    _ program: String?, number: Int, tokenFile: String, on host: LabNamespace, in run: ScenarioRun
  ) throws {
    let directory = URL(filePath: try run.makeDirectory())
    let text: String = """
      [underlay]
      interface = "port1"
      [api]
      socket = "\(directory.path)/weft.sock"
      [mesh]
      name = "\(PeerName(bits: 0x0200_0000_0001 + UInt64(number)))"
      nickname = "host\(number)"
      token_file = "\(tokenFile)"
      keys_directory = "\(directory.path)/keys"

      """
    try Data(text.utf8).write(to: directory.appending(path: "weft.toml"))
    try self.init(
      program ?? DaemonPair.path(of: "weftd"), in: directory, on: host, affinity: [], run)
  }

  /// Restarts a stopped daemon with the same executable and files.
  convenience init(succeeding former: LabDaemon) throws {
    try self.init(
      former.program, in: former.directory, on: former.host, affinity: former.affinity, former.run)
  }

  private init(
    _ program: String, in directory: URL, on host: LabNamespace, affinity: [Int], _ run: ScenarioRun
  ) throws {
    (self.program, self.directory, self.host, self.run) = (program, directory, host, run)
    self.affinity = affinity
    let beside: String = URL(filePath: program).deletingLastPathComponent().path + "/weft"
    client =
      FileManager.default.isExecutableFile(atPath: beside)
      ? beside : try DaemonPair.path(of: "weft")
    let process = try LabProcess(
      "weftd", [program, "--config", directory.path + "/weft.toml"], in: host, cores: affinity)
    run.atEnd { process.end() }
    self.process = process
    try process.wait(until: "answers", seconds: 120, in: run) { api.isServed() }
  }

  var api: APIClient { APIClient(socketPath: directory.path + "/weft.sock") }

  var storePath: String { directory.path + "/weft.db" }

  /// Signals the daemon and waits for it to exit. Keeps its files.
  func stop(by signal: Int32) throws(ScenarioError) {
    guard process.end(by: signal, seconds: 60) else {
      throw ScenarioError(.failed, "weftd did not exit; last output: \(process.lastLines)")
    }
  }

  /// Waits until the connection to the other host is established.
  func awaitPeer() throws {
    try process.wait(until: "finds the other one", in: run) { try connection() != nil }
  }

  /// Returns the established peer connection, if any.
  func connection() throws -> ConnectionReport? {
    let all: [ConnectionReport] = try query(["status", "connections"])
    return all.first { $0.state == .established }
  }

  /// Waits until the frame accounting balances, and returns the status.
  func balancedStatus() throws -> StatusReport {
    var status: StatusReport = try query(["status"])
    try process.wait(until: "accounts for all frames", or: .failed, in: run) {
      if !status.frames.balanced { status = try query(["status"]) }
      return status.frames.balanced
    }
    return status
  }

  /// Attaches a container as `weft attach` does.
  func attach(
    _ container: LabNamespace, as address: IPv4Address, isIsolated: Bool = false,
    label: String? = nil
  ) throws {
    var options: [String] = isIsolated ? ["--isolation"] : []
    if let label { options += ["--label", label] }
    try command(["attach", "--netns", container.path, "\(address)/12"] + options)
  }

  /// Runs the `weft` CLI against this daemon and returns its output.
  @discardableResult
  func command(_ words: [String]) throws -> String {
    try run.check()
    return try host.output(of: [client] + words + ["--socket", directory.path + "/weft.sock"])
  }

  private func query<Answer: Decodable>(_ words: [String]) throws -> Answer {
    try JSONCoding.decode(Answer.self, from: Data(try command(words + ["--json"]).utf8))
  }

  /// Kills the daemon and removes its files. Idempotent.
  func end() {
    process.end()
    try? FileManager.default.removeItem(at: directory)
  }
}
