// SPDX-License-Identifier: Apache-2.0

import APICore
import Inet
import PolicyRules
import Routing
import TestSupport

@testable import Policy

func address(_ text: String) -> IPv4Address { IPv4Address(text) ?? IPv4Address(bits: 0) }

func policies(_ text: String) throws(RequestValidationError) -> [NetworkPolicy] {
  try PolicyFileParser.read(text.utf8, name: "p.yaml")
}

/// A policy test cluster: three pods in each of three namespaces, and three external addresses.
struct NinePods {
  static let namespaces: [String: [String: String]] = [
    "default": [:], "y": ["project": "myproject"], "z": ["project": "other", "user": "alice"],
  ]
  /// The named port `web` differs by role, and clients have no UDP port.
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
  /// Indexed like `addresses`.
  private let filters: [PortFilter]
  /// The filters with the address family of every `ipBlock` swapped.
  private let ipv6Filters: [PortFilter]
  private let wiring: Wiring

  init(_ text: String, on wiring: Wiring) throws {
    self.wiring = wiring
    self.text = text
    var reader = try YAMLReader(Array(text.utf8))
    let documents = try reader.documents().map(\.value)
    specification = Specification(policies: documents, pods: Self.pods, namespaces: Self.namespaces)
    var compiler = PolicyCompiler(
      policies: try documents.map { try NetworkPolicy(checking: $0) }, workloads: Self.pods,
      namespaces: Self.namespaces)
    let own = Self.pods.map { compiler.filter(of: $0) }
    wiring.set(own)
    filters = own + Self.addresses.dropFirst(own.count).map { _ in PortFilter() }
    compiler = PolicyCompiler(
      policies: try policies(Self.exchangingFamilies(text)), workloads: Self.pods,
      namespaces: Self.namespaces)
    compiler.prefix = testPrefix
    let others = Self.pods.map { compiler.filter(of: $0) }
    wiring.other?.set(others)
    ipv6Filters = others + filters.dropFirst(own.count)
  }

  /// Rewrites IPv4 policies as their IPv6 equivalents.
  private static func exchangingFamilies(_ text: String) -> String {
    text.replacing(/'::\/0'|\d+\.\d+\.\d+\.\d+\/\d+/) { match in
      guard let block = IPv4Prefix(String(match.output)) else { return "0.0.0.0/0" }
      return block.length == 0 ? "'::/0'" : "'\(inIPv6(block.address))/\(96 + block.length)'"
    }
  }

  /// Checks that the reference model, compiler and worker agree on all pairs in both families.
  /// Returns the allowed and denied counts.
  func probe(_ ports: () -> [(PolicyPortProtocol, UInt16)]) throws -> SIMD2<Int> {
    var counts = SIMD2<Int>()
    let ingress = Self.addresses.map { specification.rules(of: $0, "Ingress") }
    for (from, client) in Self.addresses.enumerated() {
      let egress = specification.rules(of: client, "Egress")
      for (to, server) in Self.addresses.enumerated() where server != client {
        for (transport, port) in ports() {
          let connection = Specification.Connection(
            client: client, server: server, transport: transport.rawValue, port: port)
          let number = transport.number
          let verdict = PolicyVerdict(
            egress: .init(by: filters[from].egress, peer: server, transport: number, port: port),
            ingress: .init(by: filters[to].ingress, peer: client, transport: number, port: port))
          guard verdict.egress.admits == specification.allows(connection, with: server, by: egress),
            verdict.ingress.admits
              == specification.allows(connection, with: client, by: ingress[to]),
            try wiring.connects(from, to, transport, port) == verdict.admits
          else { throw Disagreement(description: "\(connection): \(verdict) by\n\(text)") }
          func end(_ rules: RuleList, _ peer: IPv4Address) -> PolicyVerdict.DirectionVerdict {
            .init(by: rules, peer: inIPv6(peer), in: testPrefix, transport: number, port: port)
          }
          guard end(ipv6Filters[from].egress, server).admits == verdict.egress.admits,
            end(ipv6Filters[to].ingress, client).admits == verdict.ingress.admits,
            try wiring.other?.connects(from, to, transport, port) == verdict.admits
          else { throw Disagreement(description: "IPv6, \(connection): \(verdict) by\n\(text)") }
          counts[verdict.admits ? 0 : 1] += 1
        }
      }
    }
    return counts
  }

  private struct Disagreement: Error, CustomStringConvertible { let description: String }
}
