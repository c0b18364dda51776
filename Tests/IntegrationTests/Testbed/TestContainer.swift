// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

/// A simulated container: a network namespace with an address.
final class TestContainer {
  static let prefixLength = 24
  static let broadcast = "10.32.0.255"

  let namespace: TestNamespace
  /// 10.32.0.N, unless allocated by Weft or changed by the test.
  var address: String
  /// The overlay interface's name, or nil while detached.
  var interface: String?

  var prefix: String { "\(address)/\(Self.prefixLength)" }

  /// Creates a container that will use the address 10.32.0.`number`.
  init(_ number: Int) throws {
    namespace = try TestNamespace("c\(number)")
    address = "10.32.0.\(number)"
  }

  /// Wraps an existing namespace, such as a host's.
  init(_ namespace: TestNamespace, address: String) {
    self.namespace = namespace
    self.address = address
  }

  /// Pings `other` and throws if there is no reply.
  func ping(_ other: TestContainer, count: Int = 3) throws {
    try namespace.run("ping -n -q -c \(count) -i 0.01 -W 10 \(other.address)")
  }

  /// Pings until the first reply, for up to 10 s.
  func pingUntilAnswered(_ other: TestContainer) throws {
    try namespace.run("ping -n -q -c 1 -i 0.05 -w 10 \(other.address)", limit: .seconds(20))
  }

  /// Starts a continuous ping that prints each reply. Sequence numbers wrap after 65,535.
  func startPings(
    _ other: TestContainer, every interval: String, length: Int = 56
  ) throws -> RunningProcess {
    try namespace.start(words("ping -n -i \(interval) -s \(length) -W 10 \(other.address)"))
  }

  /// Stops `ping` and expects no missing or duplicate replies. Requests after the last reply are
  /// ignored, as they may be in flight.
  static func expectNothingLost(
    _ ping: RunningProcess, atLeast count: Int = 1, _ comment: String = "",
    sourceLocation: SourceLocation = #_sourceLocation
  ) {
    #expect(ping.stop(with: SIGINT) == 0, "\(comment)", sourceLocation: sourceLocation)
    let output = ping.output
    let summary = output.split(separator: "\n").last { $0.contains("transmitted") } ?? ""
    let numbers = output.split(separator: "\n").compactMap { line in
      line.split(separator: " ").first { $0.hasPrefix("icmp_seq=") }
        .flatMap { Int($0.dropFirst("icmp_seq=".count)) }
    }
    let missing = Set(1...max(1, numbers.max() ?? 1)).subtracting(numbers).sorted()
    #expect(
      numbers.count >= count && missing.isEmpty, "\(comment) \(summary) without \(missing)",
      sourceLocation: sourceLocation)
    #expect(!output.contains("DUP!"), "\(comment) \(summary)", sourceLocation: sourceLocation)
  }

  /// Pings until the first reply, for up to 40 s.
  func pingEventually(_ other: TestContainer) throws {
    try namespace.run("ping -n -q -c 1 -i 0.1 -w 40 \(other.address)", limit: .seconds(60))
  }

  /// Whether one ping with DF set and an IP packet length of `length` gets a reply.
  func reaches(_ other: TestContainer, packetOf length: Int) throws -> Bool {
    let line = "ping -n -q -c 1 -W 4 -M do -s \(length - 28) \(other.address)"
    return try attempt(namespace.command(words(line))).status == 0
  }

  /// Returns a kernel counter by its `nstat` name.
  func count(of name: String) throws -> Int {
    let shown = try namespace.run("nstat -asz \(name)").split(whereSeparator: \.isWhitespace)
    return try #require(shown.compactMap { Int($0) }.first)
  }

  /// Starts a `Peer` role in the background.
  func start(_ role: String, _ arguments: String...) throws -> RunningProcess {
    try namespace.start(Peer.command(role, arguments))
  }

  /// Starts a `Peer` server role and waits until it is listening.
  func serve(_ role: String, _ arguments: String...) throws -> RunningProcess {
    let process = try namespace.start(Peer.command(role, arguments))
    try process.expect("ready")
    return process
  }

  /// Runs a `Peer` role to completion and returns its output.
  @discardableResult
  func play(_ role: String, _ arguments: String...) throws -> String {
    try namespace.run(Peer.command(role, arguments), limit: .seconds(300))
  }

  /// Sends random bytes over TCP and returns the length and SHA-256 reported by each end.
  func transfer(
    _ length: Int, to other: TestContainer, port: Int
  ) throws -> (sent: String, received: String) {
    let receiver = try other.serve("receive", other.address, "\(port)")
    let sent = try play("send", other.address, "\(port)", "\(length)")
    try receiver.expect("result")
    _ = receiver.wait(.seconds(20))
    return (result(sent), result(receiver.output))
  }

  private func result(_ output: String) -> String {
    output.split(separator: "\n").last { $0.hasPrefix("result") }.map(String.init) ?? output
  }
}
