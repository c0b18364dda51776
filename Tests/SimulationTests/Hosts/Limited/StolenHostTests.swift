// SPDX-License-Identifier: Apache-2.0

import DataplaneTestSupport
import Foundation
import Inet
import Membership
import TestSupport
import Testing

@testable import Mesh

/// `Tests/Clients/limited messages` runs this test on a real host, and examines the members.
@Suite struct StolenHostTests {
  private typealias Channel = MisbehavingHost.Channel

  private static let setup: String? = ProcessInfo.processInfo.environment["WEFT_STOLEN_HOST"]

  @Test(.enabled(if: setup != nil, "Tests/Clients/limited messages runs it"))
  func sendsEveryMessageToRealMembers() throws {
    let setup = try JSONDecoder().decode(StolenHost.Setup.self, from: Data((Self.setup ?? "").utf8))
    let host = try StolenHost(setup, template: #require(cluster().vps.mesh).context.options)
    let name: PeerName = host.enrolment.host.name
    let members: [PeerName] = host.enrolment.roster.members.map(\.name).filter { $0 != name }
    // The forged records come from a simulated cluster with the same peer names.
    let model: LimitedCluster = try cluster(["home": members[0], "cabin": members[1], "vps": name])
    let forger = try MisbehavingHost(model)
    forger.realHost = host
    for member in members { try host.session(with: member) }
    host.run(milliseconds: 2000)
    for member in members { try sendQueries(from: host, to: member) }
    try Data(host.received).write(to: URL(filePath: setup.received))
    // A full member is only the control for the queries, as its messages would damage the cluster.
    guard host.enrolment.host.isLimited else { return }

    for areFuzzed in [false, true] {
      for member in model.members {
        try host.send(forger.messages(for: member, areFuzzed: areFuzzed), to: member.name)
      }
    }
    let large = unicast(zeroFrame(4000), on: .views, from: name, to: members[1])
    try host.send(Array(repeating: large, count: 1000), to: members[0], isFlood: true)
    host.run(milliseconds: 3000)
    try Data(host.received).write(to: URL(filePath: setup.received))
  }

  private func cluster(_ peerNames: [String: PeerName] = [:]) throws -> LimitedCluster {
    let cluster = LimitedCluster(seed: testSeed() << 2, peerNames: peerNames)
    try cluster.form()
    return cluster
  }

  /// Stays within the budget for queries, so that each is judged by its content.
  private func sendQueries(from host: StolenHost, to member: PeerName) throws {
    for (index, query) in host.setup.queries.enumerated() {
      let id: [UInt8] = octets(UInt64(index), 8)
      let (request, close): ([UInt8], [UInt8]) = ([1] + id + query.utf8, [5] + id)
      for payload in [request, close] {
        let messages: [HostTap.Message] = [Channel.queries, .limitedQueries].map {
          unicast(payload, on: $0, from: host.enrolment.host.name, to: member)
        }
        try host.send(messages, to: member)
        host.run(milliseconds: payload == close ? 0 : index == 0 ? 3000 : 200)
      }
    }
  }

  private func unicast(
    _ payload: [UInt8], on channel: Channel, from source: PeerName, to destination: PeerName
  ) -> HostTap.Message {
    let envelope = GossipEnvelope(
      channel: channel.rawValue, source: source, destination: destination, payload: payload)
    return (.gossipUnicast, envelope.gob)
  }
}
