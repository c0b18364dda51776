// SPDX-License-Identifier: Apache-2.0

import APICore
import Config
import ControlPlaneTestSupport
import Inet
import Membership
import TestSupport
import Testing

@testable import Components
@testable import MeshComponents

@Suite struct ExpiredTokenTests {
  private struct Engine: IdleEngine {}

  @Test func anExpiredBootstrapTokenStartsNoClusterAndEndsNone() throws {
    var random = SeededGenerator(seed: testSeed())
    let token = RootKey(settings: ClusterSettings([:]), random: &random)
      .invite(Ticket.Terms(expiry: 1, isReusable: true, isFounding: true), random: &random)
    var options = ControlPlaneOptions.plain
    options.enrolment = Enrolment(
      token: token, name: PeerName(bits: 1), nickname: "h1",
      keys: try HostKeys(file: HostKeys.generate(random: &random)))
    let members = MembershipController(
      options, name: PeerName(bits: 1), random: random, Dependencies(engine: Engine()))
    var outbox = EventOutbox()
    members.setAwaitsRing(true, &outbox)
    #expect(throws: ControlPlaneError.self) { try members.checkMayCreateRing() }
    #expect(members.problems.first?.message.contains("by its own clock") == true)
    members.setAwaitsRing(false, &outbox)
    try members.checkMayCreateRing()
    #expect(members.problems.isEmpty)
  }
}
