// SPDX-License-Identifier: Apache-2.0

import APICore
import Config
import Inet
import Membership
import Mesh
import MeshComponents
import Presence
import Store
import TestSupport
import Testing

@testable import Components
@testable import ControlPlane

@Suite struct ReplacedTokenTests {
  private typealias Machine = HostWorld.Machine

  /// Restarts a host with a token file that does not exist yet.
  private func addTokenFile(to host: Machine, in cluster: AutoscaledCluster) throws -> PrivateFile {
    let path: String = try #require(host.options.config.mesh.keysDirectory) + "/replaced"
    host.options.config.mesh.tokenFile = path
    cluster.world.kill(host, isDark: false)
    try cluster.start(host)
    return PrivateFile(path)
  }

  @Test(arguments: [true, false]) func theAddressesOfANewTokenAreDialled(isNamed: Bool) {
    AutoscaledCluster.run("ReplacedTokenTests") { cluster in
      let member: Machine = cluster.permanent[0]
      let terms = Ticket.Terms(isReusable: true, term: 600)
      let identity: HostIdentity? = isNamed ? member.options.enrolment?.host : nil
      // Nobody knows the host, and the host knows only an address that nobody has.
      let stale: Token = cluster.invite(
        terms, contacts: [Contact(identity, address: "192.0.2.250:6783")])
      let host: Machine = try cluster.add(stale)
      let file: PrivateFile = try addTokenFile(to: host, in: cluster)
      func isConnected() -> Bool { host.daemon?.dispatcher.presence.isPresent(member.name) == true }
      cluster.world.pass(.seconds(15))
      try cluster.check(!isConnected(), "the host is alone")
      let contact = Contact(identity, address: "\(member.address):6783")
      try file.write(Array(cluster.invite(terms, contacts: [contact]).text.utf8))
      try cluster.wait(15, "the host finds the member", until: isConnected)
    }
  }

  @Test func aForgottenAddressOfTheTokenStaysForgotten() {
    AutoscaledCluster.run("ReplacedTokenTests") { cluster in
      let host: Machine = cluster.permanent[0]
      let file: PrivateFile = try addTokenFile(to: host, in: cluster)
      let address: String = "192.0.2.250:6783"
      let token: Token = cluster.invite(Ticket.Terms(), contacts: [Contact(nil, address: address)])
      try file.write(Array(token.text.utf8))
      func isDialled() -> Bool {
        host.daemon?.dispatcher.meshReport()?.targets.contains(address) == true
      }
      try cluster.wait(65, "the address is dialled", until: isDialled)
      let dispatcher: Dispatcher = try #require(host.daemon?.dispatcher)
      dispatcher.run {
        dispatcher.peers?.forget([address], at: dispatcher.dependencies.clock(), &$0)
      }
      cluster.world.settle(host)
      cluster.world.pass(.seconds(65))
      try cluster.check(!isDialled(), "the address stays forgotten")
    }
  }

  @Test func whatATokenCannotChangeIsReported() {
    AutoscaledCluster.run("ReplacedTokenTests") { cluster in
      let host: Machine = cluster.permanent[0]
      let file: PrivateFile = try addTokenFile(to: host, in: cluster)
      var random = SeededGenerator(seed: testSeed() &+ 1)
      let foreign: Token = RootKey(settings: ClusterSettings(), random: &random)
        .invite(Ticket.Terms(), random: &random)
      let expectations: [(text: String, problem: String?)] = [
        (cluster.invite().text, "is for an ephemeral host"), (foreign.text, "is for cluster"),
        ("weft-token-1-", "is ignored"), (cluster.invite(Ticket.Terms()).text, nil),
      ]
      for (text, expected) in expectations {
        try file.write(Array(text.utf8))
        try cluster.wait(15, "the status says \(expected ?? "nothing")") {
          let problems: [Problem] = host.daemon?.dispatcher.members?.problems ?? []
          let message: String? = problems.first { $0.code == .tokenMismatch }?.message
          return expected.map { message?.contains($0) == true } ?? (message == nil)
        }
      }
    }
  }
}
