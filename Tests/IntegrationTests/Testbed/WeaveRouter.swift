// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

/// A real Weave Net router in its own namespace, using sleeve only.
///
/// WEAVE_ROUTER gives the path of the binary, which is not part of this project.
final class WeaveRouter {
  static let program = ProcessInfo.processInfo.environment["WEAVE_ROUTER"]
  /// The reason shown when a test is skipped.
  static let absence: Comment =
    "WEAVE_ROUTER is not set: NOT TESTED WITH A REAL WEAVE ROUTER; give the path of a weaver 2.8"

  let namespace: TestNamespace
  private let number: Int
  private let name: String
  private let arguments: [String]
  private let directory: URL
  private var process: RunningProcess?

  var log: String { process?.errors ?? "nothing: it does not run" }

  init(_ number: Int, name: String, arguments: [String]) throws {
    (self.number, self.name, self.arguments) = (number, name, arguments)
    namespace = try TestNamespace("weave\(number)")
    directory = try Leftovers.scratch().appendingPathComponent(namespace.name, isDirectory: true)
    try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: true)
    try Data().write(to: directory.appendingPathComponent("resolv.conf"))
    try namespace.ip("link add weave type bridge")
    try namespace.ip("link set weave up")
  }

  deinit {
    stop()
    try? FileManager.default.removeItem(at: directory)
  }

  /// Starts the router and waits for its API.
  ///
  /// It gets its own PID namespace, because it inspects the network of every visible process.
  func start() throws {
    let program = try #require(Self.program)
    // Use a private working directory: the router leaves a file there that makes the next start
    // resume.
    let own = [
      "unshare", "--pid", "--fork", "--mount-proc", "--kill-child", "env", "-C", directory.path,
      program,
    ]
    let process = try RunningProcess(
      namespace.command(own + flags + arguments), environment: ["CHECKPOINT_DISABLE": "1"])
    self.process = process
    try process.expect("Listening for HTTP control messages", within: .seconds(20))
  }

  private var flags: [String] {
    [
      "--no-fastdp", "--weave-bridge=weave", "--host=0.0.0.0", "--port=6783", "--name=\(name)",
      "--nickname=weave\(number)", "--docker-api=", "--db-prefix=\(directory.path)/weavedb",
      "--resolv-conf=\(directory.path)/resolv.conf", "--ipalloc-range=10.32.0.0/12",
      "--ipalloc-init=consensus=2", "--dns-listen-address=127.0.0.1:53",
      "--http-addr=127.0.0.1:6784",
      "--status-addr=127.0.0.1:6782",
    ]
  }

  func stop() {
    process?.stop(with: SIGKILL)
    process = nil
  }

  /// Sends an HTTP request to the router's API and returns the response body.
  func sendQuery(_ method: String, _ path: String) throws -> String {
    let source = """
      import sys, urllib.request
      request = urllib.request.Request(
          'http://127.0.0.1:6784' + sys.argv[2], method=sys.argv[1],
          headers={'Accept': 'application/json'}, data=b'' if sys.argv[1] == 'POST' else None)
      sys.stdout.write(urllib.request.urlopen(request, timeout=5).read().decode())
      """
    return try namespace.run(["/usr/bin/python3", "-c", source, method, path])
  }

  func report() throws -> MeshReportJSON {
    try JSONDecoder().decode(MeshReportJSON.self, from: Data(sendQuery("GET", "/report").utf8))
  }

  /// Waits for established connections to the given host numbers.
  func waitUntilConnected(_ numbers: Int..., within limit: Duration = .seconds(30)) throws {
    let names = Set(numbers.map(MeshBed.name))
    try eventually("\(name) is connected with \(names)", within: limit) {
      try names.isSubset(of: report().router.establishedPeers)
    }
  }

  /// Waits until the topology has `count` peers, including the router.
  func waitUntilKnown(_ count: Int, within limit: Duration = .seconds(30)) throws {
    try eventually("\(name) knows \(count) peers", within: limit) {
      try report().router.Peers.count == count
    }
  }
}
