// SPDX-License-Identifier: Apache-2.0

import Inet
import Presence
import TestSupport
import Testing

@testable import Membership
@testable import MeshComponents

/// Host 0 is permanent. Hosts 1 and 2 have a term of 600 s, and host 2 is the one that leaves.
@Suite struct RetirementScheduleTests {
  private var hosts: [Enrolment] = []
  private var presence = PresenceTable()
  private var schedule = RetirementSchedule()

  init() throws {
    var random = SeededGenerator(seed: testSeed())
    let root = RootKey(settings: ClusterSettings(), random: &random)
    let group = Ticket.Terms(isReusable: true, term: 600)
    for terms in [Ticket.Terms(isFounding: true), group, group] {
      let host = Enrolment(
        token: root.invite(terms, random: &random), name: PeerName(bits: UInt64(hosts.count + 1)),
        nickname: "h", keys: try HostKeys(file: HostKeys.generate(random: &random)))
      hosts.append(host)
      _ = hosts[0].admit(host.roster.withTicket(host.application))
    }
    hosts[1].roster = hosts[0].roster
    schedule.track(hosts[0], at: .zero)
    for index in hosts.indices { apply(PresenceInput.found, index, at: 0) }
  }

  private mutating func apply(_ input: ([PeerName]) -> PresenceInput, _ index: Int, at time: Int) {
    let change = presence.apply(input([hosts[index].host.name]), at: .seconds(time))
    if let change { schedule.track(change, at: .seconds(time)) }
  }

  private func due(at time: Int) -> [RetirementCause] {
    Array(schedule.due(in: presence, at: .seconds(time)).values)
  }

  @Test mutating func theTermRunsOnlyWhileAHostIsAbsent() {
    apply(PresenceInput.restarting, 2, at: 10)
    #expect(due(at: 1000) == [])
    apply(PresenceInput.forgotten, 2, at: 1000)
    #expect(schedule.living(in: presence, at: .seconds(1000)) == [hosts[1].host])
    #expect(due(at: 1599) == [] && due(at: 1600) == [.absent])
  }

  @Test mutating func anEphemeralHostCountsOnlyWhileItReachesAPermanentOne() {
    schedule.track(hosts[1], at: .zero)
    for index in [0, 2] { apply(PresenceInput.forgotten, index, at: 10) }
    #expect(due(at: 5000) == [])
    apply(PresenceInput.found, 0, at: 5000)
    #expect(due(at: 5599) == [] && due(at: 5600) == [.absent])
  }

  @Test(arguments: [false, true])
  mutating func onlyAReturnOfTheHostRestartsItsTerm(returns: Bool) {
    schedule.track(hosts[1], at: .zero)
    apply(PresenceInput.forgotten, 2, at: 0)
    for time in [200, 500] {
      apply(PresenceInput.forgotten, 0, at: time)
      apply(PresenceInput.found, 0, at: time + 100)
    }
    if returns {
      apply(PresenceInput.found, 2, at: 700)
      apply(PresenceInput.forgotten, 2, at: 700)
    }
    let end: Int = returns ? 1300 : 800
    #expect(due(at: end - 1) == [] && due(at: end) == [.absent])
  }

  @Test mutating func aLimitedHostFollowsTheLastWordOfAPermanentOne() {
    let names: [PeerName] = hosts.map(\.host.name)
    var vouched = VouchedHosts()
    _ = presence.apply(.ephemeral(Set(names[1...])), at: .zero)
    #expect(vouched.unconfirmed(in: presence) == [])
    vouched.replace([names[1]], of: names[0], in: presence)
    apply(PresenceInput.forgotten, 0, at: 1)
    #expect(vouched.unconfirmed(in: presence) == [names[2]])
  }

  @Test(arguments: [1, 31]) mutating func aFarewellCountsIfTheHostLeavesSoon(delay: Int) {
    schedule.setFarewell(of: hosts[2].host, at: .zero)
    #expect(due(at: 0) == [])
    apply(PresenceInput.forgotten, 2, at: delay)
    #expect(due(at: delay) == (delay == 1 ? [.departed] : []))
  }
}
