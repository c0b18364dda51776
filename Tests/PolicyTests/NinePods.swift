// SPDX-License-Identifier: Apache-2.0

import Inet
import Policy
import Routing

@testable import Reports

func address(_ text: String) -> IPv4Address { IPv4Address(text) ?? IPv4Address(bits: 0) }

func policies(_ text: String) throws(RequestError) -> [NetworkPolicy] {
  try PolicyFile.read(text.utf8, name: "p.yaml")
}

/// Three pods in each of three namespaces, and three strangers.
struct NinePods {
  static let namespaces: [String: [String: String]] = [
    "default": [:], "y": ["project": "myproject"], "z": ["project": "other", "user": "alice"],
  ]
  /// `web` is another port at each role, and the client has none of UDP.
  static let pods: [Workload] = (0..<9).map { (index: Int) in
    let role = ["db", "frontend", "client"][index % 3]
    var pod = Workload(
      names: [role], namespace: ["default", "y", "z"][index / 3], labels: ["role": role],
      addresses: [address("10.0.0.\(index + 1)")],
      ports: [.init(name: "web", port: UInt16(80 + index % 3))])
    if index % 2 == 0 { pod.labels["user"] = index < 5 ? "alice" : "other" }
    if role != "client" { pod.ports.append(.init(name: "dns", transport: .udp, port: 81)) }
    return pod
  }
  static let addresses: [IPv4Address] =
    pods.flatMap(\.addresses) + ["172.17.0.255", "172.17.1.0", "172.17.2.0"].map(address)

  private let text: String
  private let specification: Specification
  private var compiler: PolicyCompiler
  private let wiring: Wiring

  init(_ text: String, on wiring: Wiring) throws {
    self.wiring = wiring
    self.text = text
    specification = Specification(
      policies: try YAMLParser.documents(of: Array(text.utf8)).map(\.value), pods: Self.pods,
      namespaces: Self.namespaces)
    var compiler = PolicyCompiler(
      policies: try policies(text), workloads: Self.pods, namespaces: Self.namespaces)
    wiring.set(Self.pods.map { compiler.filter(of: $0) })
    self.compiler = compiler
  }

  /// Asks model, compiler and worker about all pairs; returns how many were admitted and refused.
  mutating func probe(_ ports: () -> [(PortTransport, UInt16)]) throws -> SIMD2<Int> {
    var counts = SIMD2<Int>()
    for (from, client) in Self.addresses.enumerated() {
      for (to, server) in Self.addresses.enumerated() where server != client {
        for (transport, port) in ports() {
          let connection = Specification.Connection(
            client: client, server: server, transport: transport.rawValue, port: port)
          let verdict = compiler.verdict(
            from: client, to: server, transport: transport.number, port: port)
          guard verdict.egress.admits == specification.allows(connection, "Egress"),
            verdict.ingress.admits == specification.allows(connection, "Ingress"),
            try wiring.connects(from, to, transport, port) == verdict.admits
          else { throw Disagreement(description: "\(connection): \(verdict) by\n\(text)") }
          counts[verdict.admits ? 0 : 1] += 1
        }
      }
    }
    return counts
  }

  private struct Disagreement: Error, CustomStringConvertible { let description: String }
}
