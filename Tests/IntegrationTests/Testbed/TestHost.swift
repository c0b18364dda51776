// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport

/// One host with its own weftd, config file and socket.
final class TestHost {
  /// A host's name, underlay address, remote VTEP address and worker core.
  struct Place {
    let name: String
    let address: String
    let peer: String
    let core: Int

    static let a = Place(name: "a", address: "192.0.2.1", peer: "192.0.2.2", core: 0)
    static let b = Place(
      name: "b", address: "192.0.2.2", peer: "192.0.2.1",
      core: min(1, ProcessInfo.processInfo.activeProcessorCount - 1))
  }

  /// The default and AF_XDP datapaths, for tests that must pass on both.
  static let datapaths = ["automatic", "engine"]

  let namespace: TestNamespace
  let place: Place
  /// The directory of the configuration file and API socket.
  let directory: URL
  /// The `datapath` setting. Omitted from the configuration unless set by a test or
  /// `WEFT_DATAPATH`.
  var datapath: String? = ProcessInfo.processInfo.environment["WEFT_DATAPATH"]
  /// The daemon process, or nil while stopped.
  private(set) var weftd: RunningProcess?

  var configFile: String { directory.appendingPathComponent("weftd.toml").path }
  var socket: String { directory.appendingPathComponent("weft.sock").path }

  init(_ place: Place) throws {
    self.place = place
    namespace = try TestNamespace(place.name)
    directory = try Leftovers.scratch().appendingPathComponent(namespace.name, isDirectory: true)
    try FileManager.default.createDirectory(
      at: directory, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o755])
    try writeConfig()
  }

  deinit {
    weftd?.stop()
    try? FileManager.default.removeItem(at: directory)
  }

  /// Returns a configuration whose VTEPs are `peers`, by default the other host.
  func config(
    interface: String? = "eth0", mode: String = "automatic", top: String = "",
    onStop: String? = nil, peers: [String]? = nil
  ) -> String {
    let named = interface.map { "interface = \"\($0)\"" } ?? ""
    let keep = onStop.map { "[attachments]\non_stop = \"\($0)\"\n" } ?? ""
    let vteps = (peers ?? [place.peer]).map { "[[vtep]]\naddress = \"\($0)\"\nvni = 42\n" }
    return """
      \(datapath.map { "datapath = \"\($0)\"" } ?? "")
      \(top)
      [underlay]
      mode = "\(mode)"
      \(named)
      [workers]
      cores = [\(place.core)]
      [api]
      socket = "\(socket)"
      \(keep)\(vteps.joined())
      """
  }

  /// Writes a file, by default the configuration, to the host's directory and returns its path.
  @discardableResult
  func writeConfig(_ text: String? = nil, name: String = "weftd.toml") throws -> String {
    let file = directory.appendingPathComponent(name)
    try Data((text ?? config()).utf8).write(to: file)
    return file.path
  }

  /// Writes the default configuration with the given datapath.
  func choose(datapath: String) throws {
    self.datapath = datapath
    try writeConfig()
  }

  /// Writes a password file with mode 0600 and returns its path.
  func writePassword(_ word: String) throws -> String {
    let file = directory.appendingPathComponent("password")
    try Data(word.utf8).write(to: file)
    try FileManager.default.setAttributes([.posixPermissions: 0o600], ofItemAtPath: file.path)
    return file.path
  }

  func weftdCommand(_ arguments: String...) throws -> [String] {
    namespace.command([try Programs.weftd] + arguments)
  }

  /// Starts weftd and waits until it is ready. Its endpoints may still be unresolved.
  func start() throws {
    try launch().expect("notice ready ")
    _ = try status()
  }

  /// Starts weftd without waiting for readiness.
  @discardableResult
  func launch() throws -> RunningProcess {
    let process = try RunningProcess(try weftdCommand("--config", configFile))
    weftd = process
    return process
  }

  /// Removes the underlay's tc filter, or detaches its XDP link, which causes no kernel
  /// notification.
  func takeProgramOffUnderlay() throws {
    guard datapath == "engine" else {
      try namespace.run("tc filter del dev eth0 ingress")
      return
    }
    let link = try namespace.links().first { $0["ifname"] as? String == "eth0" }
    let program = (link?["xdp"] as? [String: Any])?["prog"] as? [String: Any]
    let links = try list(json: try namespace.run("bpftool -j link show"))
    let ours = links.first { $0["prog_id"] as? Int == program?["id"] as? Int }?["id"] as? Int
    guard program != nil, let ours else { throw TestbedError("no program of a link on eth0") }
    try namespace.run("bpftool link detach id \(ours)")
  }

  /// Waits until the next hops of all endpoints are resolved.
  func waitUntilResolved() throws {
    try eventually("host \(place.name) reaches \(place.peer)", within: .seconds(5)) {
      try status().endpoints.allSatisfy { $0.state == "resolved" }
    }
  }

  /// Waits for the VXLAN device that the fast path creates within a second of its first remote
  /// path.
  func waitForDecapDevice() throws {
    guard try status().fast_path != nil else { return }
    try eventually("host \(place.name) has a decap device") {
      try namespace.allInterfaces().contains { $0.hasPrefix("weft-vx") }
    }
  }

  /// Waits until a UDP port is bound by a kernel tunnel socket (`isTunnel`) or by weftd.
  func waitForSocket(at port: Int, isTunnel: Bool) throws {
    try eventually("UDP port \(port) \(isTunnel ? "has a" : "has no") tunnel socket") {
      let sockets = try namespace.run("ss -Hulnp sport = :\(port)")
      return !sockets.isEmpty && sockets.contains("weftd") != isTunnel
    }
  }

  /// Edits the configuration file and waits until weftd has reloaded it.
  func reload(_ change: (String) -> String) throws {
    try writeConfig(change(String(contentsOfFile: configFile, encoding: .utf8)))
    let before = weftd?.errors.ranges(of: "notice reloaded").count
    weftd?.send(SIGHUP)
    try eventually("weftd has reloaded") {
      weftd?.errors.ranges(of: "notice reloaded").count != before
    }
  }

  /// Stops weftd with SIGTERM and returns its exit code.
  @discardableResult
  func stop() -> Int32? {
    defer { weftd = nil }
    return weftd?.stop(within: .seconds(10))
  }

  /// Kills weftd with SIGKILL, so that it cannot clean up.
  func kill() {
    weftd?.stop(with: SIGKILL)
    weftd = nil
  }

  /// Starts a `weft` command in the background.
  func startAsking(_ arguments: [String]) throws -> RunningProcess {
    try RunningProcess([try Programs.weft] + arguments, environment: ["WEFT_SOCKET": socket])
  }

  /// Runs a `weft` command that may fail.
  func sendQuery(_ arguments: [String]) throws -> Outcome {
    try attempt([try Programs.weft] + arguments, environment: ["WEFT_SOCKET": socket])
  }

  /// Sends a raw HTTP request to the API and returns the status code and body.
  func call(_ method: String, _ path: String) throws -> String {
    try run(Peer.command("call", [socket, method, path]))
      .trimmingCharacters(in: .whitespacesAndNewlines)
  }

  /// Returns the text output of `weft status`.
  func statusText() throws -> String {
    let outcome = try sendQuery(["status"])
    guard outcome.status == 0 else { throw TestbedError("\(outcome)") }
    return outcome.output
  }

  private func answer(_ arguments: [String]) throws -> Data {
    let outcome = try sendQuery(arguments + ["--json"])
    guard outcome.status == 0 else {
      throw TestbedError("\(outcome)\n\(weftd?.errors ?? "weftd does not run")")
    }
    return Data(outcome.output.utf8)
  }

  @discardableResult
  func attach(_ container: TestContainer, mac: String? = nil) throws -> AttachmentJSON {
    let address = mac.map { ["--mac", $0] } ?? []
    let data = try answer(
      ["attach", "--netns", container.namespace.path] + address + [container.prefix])
    let attachment = try JSONDecoder().decode(AttachmentJSON.self, from: data)
    container.interface = attachment.interface
    return attachment
  }

  func detach(_ container: TestContainer) throws {
    _ = try answer(["detach", "--netns", container.namespace.path])
    container.interface = nil
  }

  func attachments() throws -> [AttachmentJSON] {
    try JSONDecoder().decode([AttachmentJSON].self, from: try answer(["ps"]))
  }

  func status() throws -> StatusJSON {
    try JSONDecoder().decode(StatusJSON.self, from: try answer(["status"]))
  }
}

/// Paths of the binaries under test.
enum Programs {
  static var weftd: String { get throws { try path("weftd") } }
  static var weft: String { get throws { try path("weft") } }
  static var weftCNI: String { get throws { try path("weft-cni") } }

  /// The repository's root directory.
  static let root = URL(fileURLWithPath: #filePath)
    .deletingLastPathComponent().deletingLastPathComponent().deletingLastPathComponent()
    .deletingLastPathComponent()

  private static func path(_ name: String) throws -> String {
    let directory = ProcessInfo.processInfo.environment["WEFT_BIN_DIR"] ?? buildDirectory
    let file = URL(fileURLWithPath: directory).appendingPathComponent(name)
    guard FileManager.default.isExecutableFile(atPath: file.path) else {
      throw TestbedError(
        "there is no \(file.path): build it with `.ci/swift build`, "
          + "or set WEFT_BIN_DIR to the folder that has it")
    }
    return file.path
  }
}
