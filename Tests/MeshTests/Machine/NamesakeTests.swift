// SPDX-License-Identifier: Apache-2.0

import Inet
@testable import Mesh
import TestSupport
import Testing

/// Duplicate peer names with different UIDs, when neither peer answers name conflict queries.
@Suite struct NamesakeTests {
  private let name = MachineNetwork.name(2)

  private func heard(
    by link: SessionIdentifier, _ bench: inout MachineBench
  ) -> [NameConflictMessage] {
    bench.takeHeard(on: link).compactMap { tag, payload in
      guard tag == .gossipUnicast,
        let envelope = try? GossipEnvelope(gob: payload, isUnicast: true),
        envelope.channel == GossipChannel.nameConflicts.name, envelope.destination == name
      else { return nil }
      return NameConflictMessage(envelope.payload)
    }
  }

  @Test func peerThatIsHeardStaysWhoeverComes() throws {
    var bench = MachineBench()
    let first = bench.join(2)
    let second = bench.join(2) { $0.uid = 99 }
    // A heartbeat this early could still be in flight from a dead process.
    bench.beat(on: first)
    #expect(bench.closed.isEmpty)
    #expect(heard(by: first, &bench).map(\.kind) == [.question])
    bench.wait(.seconds(10))
    #expect(bench.closed.isEmpty)
    bench.beat(on: first)
    #expect(bench.closed == [second])
    #expect(bench.refusals == ["namesake": 1])
    #expect(heard(by: first, &bench).map(\.kind) == [.kept])
    #expect(heard(by: second, &bench).map(\.kind) == [.refused])
    #expect(bench.report.connections.map(\.peer) == [name])
    let problem = try #require(bench.report.problems.first)
    #expect(problem.contains("10.0.0.2") && problem.contains("mesh.name"))
  }

  @Test func peerThatIsNotHeardGivesItsPlace() throws {
    var bench = MachineBench()
    let first = bench.join(2)
    let second = bench.join(2) { $0.uid = 99 }
    // Messages from the waiting connection are buffered.
    try bench.describe(2, version: 7, connections: [MachineBench.connection(to: 1)], on: second)
    bench.wait(.seconds(20))
    #expect(bench.closed.isEmpty)
    bench.wait(.seconds(2))
    #expect(bench.closed == [first])
    #expect(bench.report.connections.map(\.peer) == [name])
    #expect(bench.report.peers.last?.version == 7)
    #expect(bench.report.problems == [])
  }

  @Test func endOfTheFirstOneLetsTheSecondOneInAtOnce() {
    var bench = MachineBench()
    let first = bench.join(2)
    let second = bench.join(2) { $0.uid = 99 }
    bench.give(.closed(first, reason: "connection reset"))
    #expect(bench.closed.isEmpty)
    #expect(bench.report.connections.map(\.peer) == [name])
    bench.give(.closed(second, reason: "gone"))
    #expect(bench.report.connections.isEmpty)
  }

  @Test func whoeverWaitsIsBounded() throws {
    var bench = MachineBench()
    _ = bench.join(2)
    let second = bench.join(2) { $0.uid = 99 }
    for _ in 0..<16 where !bench.closed.contains(second) {
      try bench.say(.gossip, "c", [UInt8](repeating: 1, count: 100_000), on: second)
    }
    #expect(bench.closed == [second])
    #expect(bench.refusals == ["too_long": 1])
  }

  @Test func whatOthersSayOfNamesakesEndsOnlyTheirOwnConnections() throws {
    var bench = MachineBench()
    let links = [bench.join(2), bench.join(3)]
    var random = SeededGenerator(seed: testSeed())
    for _ in 0..<2000 {
      var payload = (0..<random.number(below: 40)).map { _ in UInt8(random.number(below: 256)) }
      if !payload.isEmpty { payload[0] = UInt8(random.number(below: 6)) }
      // Each peer spoofs the other as the source.
      for (link, source) in zip(links, [3, 2] as [UInt8]) {
        try bench.say(
          .gossipUnicast, GossipChannel.nameConflicts.name, payload, source: source, destination: 1,
          on: link)
      }
    }
    #expect(bench.closed.isEmpty)
    #expect(bench.report.problems.count <= 16)
    let refusal = NameConflictMessage(.refused, uid: 5, nickname: "other")
    try bench.say(
      .gossipUnicast, GossipChannel.nameConflicts.name, refusal.payload, destination: 1,
      on: links[0])
    #expect(bench.closed == [links[0]])
  }

  @Test func messagesAreReadAsTheyWereWritten() {
    let message = NameConflictMessage(
      .kept, uid: 0x0102_0304_0506_0708, address: UnderlayAddress(bits: 0xC000_0203), nickname: "b")
    #expect(message.payload == [3, 1, 2, 3, 4, 5, 6, 7, 8, 0xC0, 0, 2, 3, 0x62])
    #expect(NameConflictMessage(message.payload) == message)
    for length in 0..<13 {
      #expect(NameConflictMessage(Array(message.payload.prefix(length))) == nil)
    }
  }
}
