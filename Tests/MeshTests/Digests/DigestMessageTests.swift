// SPDX-License-Identifier: Apache-2.0

import Inet
@testable import Mesh
import TestSupport
import Testing

/// Encoding of digest messages and application of topology deltas.
@Suite struct DigestMessageTests {
  private static func peer(_ number: UInt8, with others: [UInt8]) -> PeerDescription {
    PeerDescription(
      name: MachineNetwork.name(number), nickname: "höst", uid: .max, version: 300,
      shortID: ShortID(number), connections: others.map { MachineBench.connection(to: $0) })
  }

  private static var messages: [DigestMessage] {
    var digest = GossipDigest()
    for bucket: UInt8 in [0, 7, 255] { digest.insert(.max - 1, into: bucket) }
    let change = PeerDescriptionDelta(
      peer: peer(2, with: [1, 5]), base: 290, removed: [peer(3, with: []).name])
    return [
      .changes([
        change, PeerDescriptionDelta(peer: PeerDescription(placeholderFor: MachineNetwork.name(9))),
      ]),
      .versions([
        PeerDescriptionVersion(of: peer(1, with: [])),
        PeerDescriptionVersion(of: peer(2, with: [])),
      ]),
      .wanted([MachineNetwork.name(1), MachineNetwork.name(200)]),
      .total(.topology, 5, wantsAnswer: true), .total(GossipChannel("x"), .max, wantsAnswer: false),
      .pull(GossipChannel("x"), digest), .pulled(GossipChannel("x"), 1 << 63),
      .silentWanted, .silent([MachineNetwork.name(1), MachineNetwork.name(200)]),
    ]
  }

  @Test func messagesAreReadAsTheyWereWritten() throws {
    for message in Self.messages { #expect(try DigestMessage(message.bytes) == message) }
    #expect(try DigestMessage([99, 1, 2]) == nil)
  }

  /// The encoding and hashes must stay compatible across versions.
  @Test func bytesAndHashesStayWhatTheyAre() {
    let versions = DigestMessage.versions([PeerDescriptionVersion(of: Self.peer(1, with: []))])
    #expect(
      versions.bytes == [1, 2, 0, 0, 0, 0, 1] + [UInt8](repeating: 255, count: 8) + [172, 2])
    var hash = GossipHash()
    hash.add(0)
    // The first SplitMix64 output for seed 0.
    #expect(hash.value == 0xE220_A839_7B1D_CDAF)
  }

  @Test func namesOutOfOrderAreRefused() {
    for numbers: [UInt8] in [[2, 1], [2, 2]] {
      let bytes = DigestMessage.changes([PeerDescriptionDelta(peer: Self.peer(3, with: numbers))])
        .bytes
      #expect(throws: GossipError.self) { try DigestMessage(bytes) }
    }
  }

  @Test func damagedMessagesEndAtMostTheirOwnConnection() throws {
    var random = SeededGenerator(seed: testSeed())
    var bench = MachineBench { $0.channels = [GossipChannel("x")] }
    let bystander = bench.join(3)
    var refusedCount = 0
    for message in Self.messages {
      for _ in 0..<30 {
        var bytes = message.bytes
        bytes[random.number(below: bytes.count)] = UInt8(truncatingIfNeeded: random.next())
        bytes.removeLast(random.number(below: 2))
        let link = bench.join(2) { $0.digests = ["topology", "x"] }
        try bench.say(.digest, bytes, on: link)
        if bench.closed.contains(link) { refusedCount += 1 }
        bench.give(.closed(link, reason: "done"))
      }
    }
    #expect(refusedCount > 0 && !bench.closed.contains(bystander))
  }

  @Test func changeLeadsFromEveryVersionSinceItsBaseToTheDescription() throws {
    var random = SeededGenerator(seed: testSeed(2))
    var topology = Topology(own: Self.peer(1, with: []))
    _ = topology.takeOwnChange()
    for _ in 0..<200 {
      var earlier = [topology.own]
      for _ in 0..<6 {
        let other = Self.peer(UInt8(2 + random.number(below: 6)), with: [])
        switch random.number(below: 3) {
        case 0: topology.addConnection(to: other, address: "\(random.next())", isOutbound: true)
        case 1: topology.setEstablished(true, with: other.name)
        default: topology.removeConnection(with: other.name)
        }
        earlier.append(topology.own)
      }
      guard let change = topology.takeOwnChange() else { continue }
      for known in earlier { #expect(change.applied(to: known) == topology.own) }
      earlier[0].version -= 1
      #expect(change.applied(to: earlier[0]) == nil && change.applied(to: nil) == nil)
    }
  }
}
