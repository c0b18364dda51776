// SPDX-License-Identifier: Apache-2.0

import Inet
@testable import Mesh
import MeshTestSupport
import Testing

/// Digest-based anti-entropy: which neighbours are pulled from and which are notified.
@Suite struct DigestExchangeTests {
  private var bench = MachineBench {
    $0.channels = [Tally.channel]
    $0.digestedChannels = $0.channels
  }

  init() { bench.tally = Tally(own: MachineBench.name) }

  private mutating func join(_ number: UInt8) -> SessionIdentifier {
    let link = bench.join(number) { $0.digests = ["topology", "tally"] }
    _ = bench.takeHeard(on: link)
    return link
  }

  private mutating func say(_ message: DigestMessage, on link: SessionIdentifier) throws {
    try bench.say(.digest, message.bytes, on: link)
  }

  private mutating func questions(on link: SessionIdentifier) throws -> [DigestMessage] {
    try bench.takeHeard(on: link).filter { $0.tag == .digest }
      .compactMap { try DigestMessage($0.payload) }
      .filter {
        switch $0 {
        case .pull, .wanted: true
        default: false
        }
      }
  }

  @Test mutating func stateIsPulledFromOneNeighbourAndNotFromThoseWithTheSame() throws {
    let links = [join(2), join(3), join(4)]
    let payload = Tally.payload([MachineNetwork.name(2): 5])
    var other = Tally(own: MachineNetwork.name(2))
    for _ in 0..<5 { _ = other.count() }
    guard case .digest(_, let digest)? = other.take(.digestWanted(Tally.channel)) else {
      throw GossipError(problem: "no digest")
    }
    for link in links { try say(.total(Tally.channel, digest.total, wantsAnswer: false), on: link) }
    #expect(try questions(on: links[0]) == [.pull(Tally.channel, GossipDigest())])
    try bench.say(.gossip, "tally", payload, on: links[0])
    try say(.pulled(Tally.channel, digest.total), on: links[0])
    bench.wait(.seconds(5))
    #expect(bench.tally?.sum == 5)
    // Nor do neighbours receive state that they already have.
    for link in links { #expect(bench.takeHeard(on: link).allSatisfy { $0.tag == .digest }) }
    #expect(bench.machine.gossip.responseDeadline == nil)
  }

  @Test mutating func pullIsRepeatedForNewsInItsAnswerAndNotForOtherNews() throws {
    let link = join(2)
    try say(.total(Tally.channel, 77, wantsAnswer: false), on: link)
    #expect(try questions(on: link).count == 1)
    try bench.say(.gossip, "tally", Tally.payload([MachineNetwork.name(2): 5]), on: link)
    try say(.pulled(Tally.channel, 77), on: link)
    #expect(try questions(on: link).count == 1)
    _ = bench.tally?.count()
    try say(.pulled(Tally.channel, 77), on: link)
    #expect(try questions(on: link).isEmpty && bench.machine.gossip.responseDeadline == nil)
  }

  @Test mutating func broadcastThatIsTooMuchForAllIsOfferedToAFewWithDigests() throws {
    let (links, old) = ((2...41).map { join($0) }, bench.join(42))
    func recipients(_ tag: MessageTag) -> [SessionIdentifier] {
      (links + [old]).filter { link in
        bench.takeHeard(on: link).contains {
          $0.tag == tag && (tag != .digest || $0.payload == total.bytes)
        }
      }
    }
    let total = DigestMessage.total(Tally.channel, 0, wantsAnswer: false)
    bench.give(.sendGossip(Tally.channel, [UInt8](repeating: 0, count: 1 << 20), to: .everybody))
    #expect(recipients(.gossipBroadcast) == [old])
    bench.wait(.seconds(2))
    #expect(recipients(.digest).count == GossipFanout.count(peers: 42))
    bench.give(.sendGossip(Tally.channel, [UInt8](repeating: 0, count: 1 << 19), to: .everybody))
    #expect(recipients(.gossipBroadcast) == links + [old])
  }

  @Test mutating func neighbourThatDoesNotAnswerIsPassedOver() throws {
    let links = [join(2), join(3)]
    let version = PeerDescriptionVersion(name: MachineNetwork.name(9), uid: 9, version: 4)
    for link in links {
      try say(.total(Tally.channel, 77, wantsAnswer: false), on: link)
      try say(.versions([version]), on: link)
    }
    #expect(try questions(on: links[0]).count == 2 && questions(on: links[1]).isEmpty)
    bench.wait(.seconds(2))
    #expect(
      try questions(on: links[1]) == [
        .wanted([version.name]), .pull(Tally.channel, GossipDigest()),
      ])
  }

  @Test mutating func eachFurtherNeighbourHasTwiceTheTime() throws {
    let links = [join(2), join(3), join(4)]
    for link in links { try say(.total(Tally.channel, 77, wantsAnswer: false), on: link) }
    bench.wait(.seconds(5))
    #expect(try links.map { try questions(on: $0).count } == [1, 1, 0])
    bench.wait(.seconds(1))
    #expect(try questions(on: links[2]).count == 1)
  }

  @Test mutating func hostThatPullsTellsItsTotalAfterwards() throws {
    let links = [join(2), join(3)]
    try say(.total(Tally.channel, 77, wantsAnswer: false), on: links[0])
    try say(.total(Tally.channel, 77, wantsAnswer: true), on: links[1])
    #expect(bench.takeHeard(on: links[1]).isEmpty)
    try say(.pulled(Tally.channel, 77), on: links[0])
    let first = try DigestMessage(bench.takeHeard(on: links[1]).first?.payload ?? [])
    #expect(first == .total(Tally.channel, 0, wantsAnswer: false))
  }

  @Test mutating func peerWithoutDigestsGetsWholeStatesAndNothingNew() throws {
    if let input = bench.tally?.count() { bench.give(input) }
    let link = bench.join(2)
    bench.wait(.seconds(31))
    let beats = bench.players[link]?.heard.filter { $0.tag == .heartbeat }.map(\.payload)
    #expect(beats == [[]])
    #expect(bench.takeHeard(on: link).map(\.tag) == [.gossip, .gossip])
    #expect(bench.takeUpdates(on: link).count == 3)
  }

  @Test mutating func neighbourThatMissedChangesIsDescribedAnew() throws {
    let link = join(2)
    bench.give(.congested(link, true))
    _ = join(3)
    bench.wait(.seconds(2))
    #expect(bench.takeHeard(on: link).isEmpty)
    bench.give(.congested(link, false))
    let first = try DigestMessage(bench.takeHeard(on: link).first?.payload ?? [])
    #expect(first == .changes([PeerDescriptionDelta(peer: bench.machine.gossip.topology.own)]))
  }
}
