// SPDX-License-Identifier: Apache-2.0

import APICore
import Config
import ControlPlaneTestSupport
import Inet
import Membership
import Mesh
import Presence
import TestSupport
import Testing

@testable import Components
@testable import MeshComponents

@Suite struct MemberAbsenceTests {
  private struct Engine: IdleEngine {}

  @Test func aMemberThatIsUnreachableForTenMinutesIsAProblem() throws {
    var random = SeededGenerator(seed: testSeed())
    let token = RootKey(settings: ClusterSettings([:]), random: &random)
      .invite(Ticket.Terms(isReusable: true, isFounding: true), random: &random)
    let hosts = try [1, 2].map { number in
      Enrolment(
        token: token, name: PeerName(bits: number), nickname: "h\(number)",
        keys: try HostKeys(file: HostKeys.generate(random: &random)))
    }
    var options = ControlPlaneOptions.plain
    options.enrolment = hosts[0]
    options.enrolment?.roster.merge(hosts[1].roster.bundle.records)
    let clock = FakeClock()
    let members = MembershipController(
      options, name: hosts[0].host.name, random: random,
      Dependencies(engine: Engine(), clock: clock))
    var outbox = EventOutbox()
    var presence = PresenceTable()
    func deliver() {
      while let message = outbox.next() {
        guard case .presence(let input) = message,
          let change = presence.apply(input, at: clock.now.time)
        else { continue }
        members.handle(.presence(change), at: clock.now, &outbox)
      }
    }
    members.begin(&outbox)
    deliver()
    var counts: [Int] = []
    for _ in 0...10 {
      members.handle(.minute, at: clock.now, &outbox)
      counts.append(members.problems.count { $0.message.contains("10 minutes: h2;") })
      clock.advance(by: .seconds(60))
    }
    #expect(counts == Array(repeating: 0, count: 10) + [1])
    outbox.send(.presence(.found([hosts[1].host.name])))
    deliver()
    #expect(members.problems.isEmpty)
  }
}
