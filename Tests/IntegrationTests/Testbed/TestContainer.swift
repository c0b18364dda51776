// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

/// A container as far as the network is concerned: a namespace and an address.
final class TestContainer {
  /// The subnet of all containers.
  static let prefixLength = 24
  /// The subnet's broadcast address.
  static let broadcast = "10.32.0.255"

  /// Its network.
  let namespace: TestNamespace
  /// Its address: `10.32.0.` and a number, or what it was given.
  var address: String
  /// The interface it was given; nil while it is not attached.
  var interface: String?

  /// The address with the length of its subnet's prefix.
  var prefix: String { "\(address)/\(Self.prefixLength)" }

  /// Makes a container that is to have the address 10.32.0.`number`.
  init(_ number: Int) throws {
    namespace = try TestNamespace("c\(number)")
    address = "10.32.0.\(number)"
  }

  /// Lets a namespace that is there, such as a host's, act as a container does.
  init(_ namespace: TestNamespace, address: String) {
    self.namespace = namespace
    self.address = address
  }

  /// Pings and requires an answer.
  func ping(_ other: TestContainer, count: Int = 3) throws {
    try namespace.run("ping -n -q -c \(count) -i 0.01 -W 10 \(other.address)")
  }

  /// Pings until there is one answer: two seconds on a quiet machine.
  func pingUntilAnswered(_ other: TestContainer) throws {
    try namespace.run("ping -n -q -c 1 -i 0.05 -w 10 \(other.address)", limit: .seconds(20))
  }

  /// Begins to ping another container until it is told to stop; each answer is told with its
  /// number, of which there are 65,535.
  func startPings(
    _ other: TestContainer, every interval: String, length: Int = 56
  ) throws -> RunningProcess {
    try namespace.start(words("ping -n -i \(interval) -s \(length) -W 10 \(other.address)"))
  }

  /// Ends pings, which had every answer, each once, however late; the last ones may have been
  /// under way, so that answers count which another one came behind.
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

  /// Pings until there is one answer, for at most ten seconds.
  func pingEventually(_ other: TestContainer) throws {
    try namespace.run("ping -n -q -c 1 -i 0.1 -w 40 \(other.address)", limit: .seconds(60))
  }

  /// Whether a ping of a packet of this many bytes, headers included, comes back; one of `tries`.
  func reaches(_ other: TestContainer, packetOf length: Int, tries: Int = 3) throws -> Bool {
    let line = "ping -n -q -c \(tries) -i 0.2 -W 4 -M do -s \(length - 28) \(other.address)"
    return try attempt(namespace.command(words(line))).status == 0
  }

  /// One of its kernel's counters, as `nstat` calls it.
  func count(of name: String) throws -> Int {
    let shown = try namespace.run("nstat -asz \(name)").split(whereSeparator: \.isWhitespace)
    return try #require(shown.compactMap { Int($0) }.first)
  }

  /// Starts one of the roles of `Peer`.
  func start(_ role: String, _ arguments: String...) throws -> RunningProcess {
    try namespace.start(Peer.command(role, arguments))
  }

  /// Starts one of the roles of `Peer` that waits for others, and waits until it does.
  func serve(_ role: String, _ arguments: String...) throws -> RunningProcess {
    let process = try namespace.start(Peer.command(role, arguments))
    try process.expect("ready")
    return process
  }

  /// Plays one of the roles of `Peer` to its end.
  @discardableResult
  func play(_ role: String, _ arguments: String...) throws -> String {
    try namespace.run(Peer.command(role, arguments), limit: .seconds(300))
  }

  /// Sends random bytes to another container; returns what both say of number and SHA-256.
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
