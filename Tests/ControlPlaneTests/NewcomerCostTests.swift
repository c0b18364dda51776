// SPDX-License-Identifier: Apache-2.0

import Config
import ControlPlaneTestSupport
import Foundation
import Inet
import Presence
import TestSupport
import Testing

@testable import Components
@testable import Membership
@testable import Mesh
@testable import MeshComponents

@Suite struct NewcomerCostTests {
  private struct Engine: IdleEngine {}

  /// The newcomer's handshake overtakes the broadcast of its admission, which is the worse order.
  @Test(arguments: [3, 30]) func aNewcomerCostsAnEphemeralMemberTheSameAmong(count: Int) throws {
    var random = SeededGenerator(seed: testSeed())
    let root = RootKey(settings: ClusterSettings(), random: &random)
    let first: Token = root.invite(Ticket.Terms(isFounding: true), random: &random)
    let group: Token = root.invite(Ticket.Terms(isReusable: true, term: 600), random: &random)
    var hosts: [Enrolment] = try (0...count).map {
      Enrolment(
        token: $0 == 0 ? first : group, name: PeerName(bits: UInt64($0 + 1)), nickname: "h",
        keys: try HostKeys(file: HostKeys.generate(random: &random)))
    }
    for index in 1...count {
      let records: [SignedRecord] = group.roster.withTicket(hosts[index].application)
      _ = hosts[0].admit(records)
      hosts[index].roster = hosts[0].roster
    }
    hosts[1].roster = Roster(hosts[count - 1].roster.bundle)

    let directory: String = "/dev/shm/weft-newcomer-\(uniqueNumber())"
    defer { try? FileManager.default.removeItem(atPath: directory) }
    var options = ControlPlaneOptions.plain
    (options.enrolment, options.config.mesh.keysDirectory) = (hosts[1], directory)
    let clock = FakeClock()
    let members = MembershipController(
      options, name: hosts[1].host.name, random: random,
      Dependencies(engine: Engine(), clock: clock))
    var (outbox, presence) = (EventOutbox(), PresenceTable())
    func deliver() -> (identities: Int, messages: Int) {
      var counts = (identities: 0, messages: 0)
      while let message = outbox.next() {
        switch message {
        case .peers(.mesh(.identity)): counts.identities += 1
        case .peers(.sendGossip): counts.messages += 1
        case .effect(.writeKeyFiles(let write)): members.finish(write.run(), &outbox)
        case .presence(let input):
          guard let change = presence.apply(input, at: clock.now.time) else { break }
          members.handle(.presence(change), at: clock.now, &outbox)
        default: break
        }
      }
      return counts
    }
    members.begin(&outbox)
    outbox.send(.presence(.found([hosts[0].host.name] + hosts[2..<count].map(\.host.name))))
    _ = deliver()

    let checkCount: Int = hosts[1].roster.verifier.checkCount
    let peer = PeerCredential(
      name: hosts[count].host.name, key: hosts[count].host.handshakeKey,
      credential: hosts[count].credential(lengthMax: 8192))
    #expect(try #require(members.identity).judge.refusal(of: peer, on: .handshake) == nil)
    members.handle(.authentication(.accepted(peer)), at: clock.now, &outbox)
    outbox.send(.presence(.found([peer.name])))
    let counts = deliver()
    #expect(counts.identities == 1 && counts.messages == 0)
    #expect(hosts[1].roster.verifier.checkCount - checkCount == 2)
    #expect(try FileManager.default.contentsOfDirectory(atPath: directory) == ["ephemeral"])
  }
}
