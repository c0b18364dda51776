// SPDX-License-Identifier: Apache-2.0

import Inet
@testable import Mesh
import MeshTestSupport
import TestSupport
import Testing

/// A gossip channel whose owner is outside the mesh state machine.
@Suite struct GossipChannelTests {
  private typealias Heard = (tag: MessageTag, envelope: GossipEnvelope)

  private static let names = (0...9).map { MachineNetwork.name($0) }

  /// Returns a testbed with its counter at 1 and fake peers 2 and 3, which have advertised their
  /// connections.
  private func pair() throws -> (
    bench: MachineBench, two: SessionIdentifier, three: SessionIdentifier
  ) {
    var bench = MachineBench {
      $0.hasDiscovery = false
      $0.channels = [Tally.channel]
    }
    bench.tally = Tally(own: MachineBench.name)
    try bench.count()
    let two = bench.join(2)
    let three = bench.join(3)
    try bench.describe(2, connections: [MachineBench.connection(to: 1)], on: two)
    try bench.describe(3, connections: [MachineBench.connection(to: 1)], on: three)
    bench.wait(.seconds(3))
    for link in [two, three] {
      _ = bench.takeUpdates(on: link)
      let first = try heard(&bench, on: link)
      #expect(first.map(\.tag) == [.gossip])
      #expect(first.map(\.envelope) == [envelope(Tally.payload([Self.names[1]: 1]))])
    }
    return (bench, two, three)
  }

  private func envelope(
    _ payload: [UInt8], source: PeerName = MachineBench.name, destination: PeerName? = nil
  ) -> GossipEnvelope {
    GossipEnvelope(channel: "tally", source: source, destination: destination, payload: payload)
  }

  /// Drains the non-topology gossip that a fake peer has received.
  private func heard(_ bench: inout MachineBench, on link: SessionIdentifier) throws -> [Heard] {
    try bench.takeHeard(on: link).map { tag, payload in
      (tag, try GossipEnvelope(gob: payload, isUnicast: tag == .gossipUnicast))
    }
  }

  private func expectHeard(
    _ payloads: [[UInt8]], _ bench: inout MachineBench, on link: SessionIdentifier,
    sourceLocation: SourceLocation = #_sourceLocation
  ) throws {
    let heard = try heard(&bench, on: link).map(\.envelope.payload)
    #expect(heard == payloads, sourceLocation: sourceLocation)
  }

  @Test func ownerNeedsNoMeshToBeTested() throws {
    var tally = Tally(own: Self.names[1])
    #expect(tally.take(.peersFound([Self.names[2], Self.names[3]])) == nil)
    let said = [Self.names[2]: 5, Self.names[9]: 9] as [PeerName: UInt64]
    let message = GossipMessage(
      Tally.payload(said), on: Tally.channel, by: .gossip, source: Self.names[2],
      neighbour: Self.names[2])
    guard
      case .sendGossip(Tally.channel, let news, to: message.onward) = tally.take(
        .gossipDelivered(message))
    else {
      Issue.record("it has no news")
      return
    }
    #expect(news == Tally.payload([Self.names[2]: 5]) && tally.sum == 5)
    #expect(tally.take(.gossipDelivered(message)) == nil)
  }

  @Test func onlyNewsArePassedOnAndNeverBack() throws {
    var (bench, two, three) = try pair()
    let said = [Self.names[1]: 1, Self.names[2]: 5, Self.names[3]: 0] as [PeerName: UInt64]
    for _ in 0..<2 { try bench.say(.gossip, "tally", Tally.payload(said), on: two) }
    #expect(bench.tally?.sum == 6)
    let onward = try heard(&bench, on: three)
    #expect(onward.map(\.tag) == [.gossip])
    // Relayed gossip names the relaying peer as its source.
    #expect(onward.map(\.envelope) == [envelope(Tally.payload([Self.names[2]: 5]))])
    try expectHeard([], &bench, on: two)
  }

  @Test func broadcastsAreHeardAndPassedOnWithTheirSource() throws {
    var (bench, two, three) = try pair()
    try bench.say(.gossipBroadcast, "tally", Array("whello".utf8), on: two)
    // A looped copy of the local peer's broadcast is not relayed.
    try bench.say(.gossipBroadcast, "tally", Array("wours".utf8), source: 1, on: two)
    let words = try #require(bench.tally?.words)
    #expect(words.map(\.way) == [.broadcast, .broadcast])
    #expect(words.map(\.source) == [Self.names[2], Self.names[1]])
    let onward = try heard(&bench, on: three)
    #expect(onward.map(\.tag) == [.gossipBroadcast])
    #expect(onward.map(\.envelope) == [envelope(Array("whello".utf8), source: Self.names[2])])
    try expectHeard([], &bench, on: two)
  }

  @Test func ownerSpeaksToEverybodyOrToOne() throws {
    var (bench, two, three) = try pair()
    try bench.say("all", to: .everybody)
    try bench.say("three", to: .peer(Self.names[3]))
    // There is no route to the local peer or to an unknown one.
    for number in [1, 9] { try bench.say("lost", to: .peer(Self.names[number])) }
    try bench.say("silence", to: .nobody)
    let one = try heard(&bench, on: two)
    #expect(one.map(\.tag) == [.gossipBroadcast])
    #expect(one.map(\.envelope) == [envelope(Array("wall".utf8))])
    let other = try heard(&bench, on: three)
    #expect(other.map(\.tag) == [.gossipBroadcast, .gossipUnicast])
    #expect(
      other.last?.envelope == envelope(Array("wthree".utf8), destination: Self.names[3]))
  }

  @Test func unicastIsForItsReceiverAlone() throws {
    var (bench, two, three) = try pair()
    try bench.say(.gossipUnicast, "tally", Array("wpsst".utf8), destination: 1, on: two)
    try bench.say(.gossipUnicast, "tally", Array("wnot you".utf8), destination: 3, on: two)
    let words = try #require(bench.tally?.words)
    #expect(words.map(\.payload) == [Array("wpsst".utf8)])
    #expect(words.map(\.way) == [.unicast])
    try expectHeard([Array("wnot you".utf8)], &bench, on: three)
    try expectHeard([], &bench, on: two)
  }

  @Test func everythingIsToldEveryThirtySeconds() throws {
    var (bench, two, three) = try pair()
    for _ in 0..<3 {
      bench.wait(.seconds(30))
      for link in [two, three] {
        bench.beat(on: link)
        try bench.say(.heartbeat, [], on: link)
        try expectHeard([Tally.payload([Self.names[1]: 1])], &bench, on: link)
      }
    }
  }

  @Test func ownerHearsWhoIsThereAndWhoIsGone() throws {
    var (bench, two, _) = try pair()
    #expect(bench.tally?.others == [Self.names[2], Self.names[3]])
    // A peer that appears only in another's connection list counts as known.
    let connections = [1, 9].map { MachineBench.connection(to: $0) }
    try bench.describe(2, version: 2, connections: connections, on: two)
    #expect(bench.tally?.others == [Self.names[2], Self.names[3], Self.names[9]])
    try bench.say(
      .gossip, "tally", Tally.payload([Self.names[9]: 7, Self.names[8]: 7]), on: two)
    #expect(bench.tally?.sum == 8)
    bench.give(.closed(two, reason: "gone"))
    #expect(bench.tally?.forgotten == [Self.names[2], Self.names[9]])
    #expect(bench.tally?.others == [Self.names[3]] && bench.tally?.sum == 1)
  }

  @Test func refusedMessageEndsOnlyTheConnectionItCameOver() throws {
    var (bench, two, three) = try pair()
    try bench.say(.gossip, "tally", Array("x of tomorrow".utf8), on: three)
    #expect(bench.closed.isEmpty)
    try bench.say(.gossipBroadcast, "tally", Array("chalf".utf8), source: 3, on: two)
    #expect(bench.closed == [two])
    let note = try #require(bench.notes.last { $0.text == "connection ended" })
    #expect(note.details["reason"] == "its gossip on channel tally: half a counter")
    #expect(bench.tally?.sum == 1)
    try expectHeard([], &bench, on: three)
  }

  @Test func whatWaitsForASlowNeighbourBecomesOneState() throws {
    var (bench, two, three) = try pair()
    bench.give(.congested(two, true))
    for version: UInt64 in 2...100 {
      try bench.count()
      try bench.describe(
        3, version: version, connections: [MachineBench.connection(to: 1)], on: three)
    }
    try bench.say("psst", to: .peer(Self.names[2]))
    bench.wait(.seconds(29))
    // Unicasts are sent despite congestion.
    try expectHeard([Array("wpsst".utf8)], &bench, on: two)
    let early = bench.takeUpdates(on: two)
    let others = try heard(&bench, on: three)
    #expect(early.isEmpty && others.count >= 99)
    bench.give(.congested(two, false))
    bench.wait(.milliseconds(1))
    try expectHeard([Tally.payload([Self.names[1]: 100])], &bench, on: two)
    let updates = bench.takeUpdates(on: two)
    #expect(updates.count == 1)
    #expect(updates.first?.peers.last?.version == 100)
    // Nothing else is pending.
    bench.give(.congested(two, false))
    bench.wait(.milliseconds(1))
    try expectHeard([], &bench, on: two)
    let more = bench.takeUpdates(on: two)
    #expect(more.isEmpty)
  }

  @Test func withoutAnOwnerNothingIsSaid() throws {
    var bench = MachineBench { $0.channels = [.topology, .nameConflicts] }
    let two = bench.join(2)
    for channel in [Tally.channel, .topology, .nameConflicts] {
      for audience in [GossipRecipients.everybody, .neighbours, .peer(Self.names[2])] {
        bench.give(.sendGossip(channel, [1], to: audience))
      }
    }
    bench.wait(.seconds(40))
    try expectHeard([], &bench, on: two)
  }
}

extension MachineBench {
  fileprivate mutating func count() throws {
    let input = tally?.count()
    give(try #require(input))
  }

  fileprivate mutating func say(_ word: String, to audience: GossipRecipients) throws {
    give(try #require(tally?.say(word, to: audience)))
  }
}
