// SPDX-License-Identifier: Apache-2.0

import APICore
import Foundation
import MeshAPI
import Testing

@testable import weft_kube

/// Tests at which of its addresses node `a` dials node `b`.
@Suite final class DistantNodeTests {
  private let cluster = NodePeerMapping(identity: "it")
  private let start = ContinuousClock.now
  private var distant = DistantNodes(of: NodePeerMapping(identity: "it"))
  private var nodes: [String: ClusterNode] = [:]
  private let all = ["172.16.2.5", "2001:db8::2", "203.0.113.2"]

  init() throws {
    try add("a", "172.16.1.5", external: "203.0.113.1")
    try add("b", "2001:db8::2", "172.16.2.5", external: "203.0.113.2")
  }

  private func add(_ name: String, _ addresses: String..., external: String) throws {
    let entries =
      [#"{"type":"ExternalIP","address":"\#(external)"}"#]
      + addresses.map { #"{"type":"InternalIP","address":"\#($0)"}"# }
    let text = """
      {"metadata":{"name":"\(name)","labels":{"kubernetes.io/os":"linux",
      "kubernetes.io/arch":"amd64"}},"status":{"addresses":[\(entries.joined(separator: ","))]}}
      """
    nodes[name] = try JSONDecoder().decode(ClusterNode.self, from: Data(text.utf8))
  }

  private func targets(
    at second: Int, _ state: ConnectionReport.State = .failed, with address: String = "172.16.2.5"
  ) -> [String] {
    let report = ConnectionReport(
      address: "\(address):6783", state: state, peer: cluster.peer(of: "b"))
    distant.update(nodes, connections: [report], at: start + .seconds(second))
    return NodePeerMapping.targets(of: "a", among: nodes, and: [], distant: distant.names)
  }

  @Test func aNodeThatAnswersPrivatelyIsNotDialledPublicly() {
    #expect(targets(at: 0) == ["172.16.2.5"])
    #expect(targets(at: 60, .established) == ["172.16.2.5"])
    #expect(targets(at: 61, .restarting) == ["172.16.2.5"])
  }

  @Test func everyAddressIsTriedUntilTheFirstAnswers() {
    #expect(targets(at: 0) == ["172.16.2.5"])
    #expect(targets(at: 5, .relayed) == all)
    #expect(targets(at: 10, .established, with: "203.0.113.2") == all)
    #expect(targets(at: 11, .restarting) == all)
    #expect(targets(at: 12, .established) == ["172.16.2.5"])
  }

  @Test func aSessionFromAnotherAddressCountsAtOnce() {
    #expect(targets(at: 0, .pending, with: "203.0.113.2") == all)
  }

  @Test func aNodeWithOurPrivateAddressIsDialledPublicly() throws {
    try add("b", "172.16.1.5", external: "203.0.113.2")
    #expect(targets(at: 0) == ["203.0.113.2"])
  }
}
