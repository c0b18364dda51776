// SPDX-License-Identifier: Apache-2.0

import Foundation
import HostNetwork
import Inet
import Laboratory
import TestSupport
import Testing

/// Parent suite of the tests that need root and namespaces. Serialised because some tests count the
/// process's descriptors and threads.
@Suite(.serialized) enum KernelTests {}

/// A temporary network namespace.
struct TestNamespace: Sendable {
  let host: LabHost

  var name: String { host.name }
  var path: String { host.path }

  /// Runs `body` inside the namespace.
  func run<Value: Sendable>(
    _ body: @escaping @Sendable () throws(HostNetworkError) -> Value
  ) throws -> Value {
    try NetworkNamespace(path: path).run(body)
  }

  @discardableResult
  func ip(_ arguments: String) throws -> String { try host.ip(arguments) }

  @discardableResult
  func execute(_ command: String) throws -> String { try host.execute(command) }

  /// Runs `ip -j -d` and decodes its JSON output.
  func sendQuery<Value: Decodable>(_ arguments: String, as: Value.Type = Value.self) throws -> Value
  {
    let text = try ip("-j -d \(arguments)")
    return try JSONDecoder().decode(Value.self, from: Data(text.utf8))
  }

  /// Returns the links that `ip` reports, except loopback.
  func judgedLinks() throws -> [JudgedLink] {
    try sendQuery("link show", as: [JudgedLink].self).filter { $0.ifname != "lo" }
  }

  func judgedLink(_ name: String) throws -> JudgedLink {
    let links = try judgedLinks()
    return try #require(links.first { $0.ifname == name }, "no \(name) in \(links)")
  }
}

/// A link as reported by `ip -j -d link`.
struct JudgedLink: Decodable {
  struct Information: Decodable {
    let info_kind: String?
  }

  let ifindex: Int32
  let ifname: String
  let ifalias: String?
  let address: String?
  let mtu: Int
  let flags: [String]
  let num_tx_queues: Int?
  let num_rx_queues: Int?
  let inet6_addr_gen_mode: String?
  let linkinfo: Information?
}

struct JudgedAddresses: Decodable {
  struct Address: Decodable {
    let local: String
    let prefixlen: Int
    let broadcast: String?
  }

  let ifname: String
  let addr_info: [Address]
}

struct JudgedRoute: Decodable {
  let dst: String
  let dev: String?
}

struct JudgedNeighbour: Decodable {
  let dst: String
  let lladdr: String?
  let state: [String]
}

/// Runs `body` with uniquely named network namespaces, and always deletes them afterwards.
func withNamespaces(_ count: Int = 2, _ body: ([TestNamespace]) throws -> Void) throws {
  try LabHost.withHosts(count) { try body($0.map(TestNamespace.init)) }
}

/// Runs `body` with two namespaces joined by a veth pair: `h0` (10.77.0.1/24) and `p0`
/// (10.77.0.2/24).
func withHosts(_ body: (TestNamespace, TestNamespace) throws -> Void) throws {
  try withNamespaces { namespaces in
    try namespaces[0].host.connect(
      "h0", "10.77.0.1/24", to: namespaces[1].host, "p0", "10.77.0.2/24")
    try body(namespaces[0], namespaces[1])
  }
}

@discardableResult
func shell(_ command: String) throws -> String { try Command.shell(command) }

/// Polls every 10 ms until `look` returns a value. Returns nil after about 30 seconds.
func eventually<Value>(_ look: () throws -> Value?) throws -> Value? {
  var deadline = PollingDeadline(after: .seconds(30), interval: .milliseconds(10))
  repeat {
    if let value = try look() { return value }
  } while deadline.pause()
  return nil
}

func address(_ text: String) throws -> IPv4Address { try #require(IPv4Address(text)) }

func underlay(_ text: String) throws -> UnderlayAddress { try #require(UnderlayAddress(text)) }

func prefix(_ text: String) throws -> IPv4Prefix { try #require(IPv4Prefix(text)) }

func mac(_ text: String) throws -> MACAddress { try #require(MACAddress(text)) }
