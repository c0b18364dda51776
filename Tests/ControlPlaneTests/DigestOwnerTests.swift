// SPDX-License-Identifier: Apache-2.0

import DNS
import Inet
@testable import Mesh
import TestSupport
import Testing

@testable import ControlPlane

/// The digests of the directory and of names, and what is told where two of them differ.
@Suite struct DigestOwnerTests {
  private func document(
    _ kind: Document.Kind, _ number: UInt64, version: Int = 1, body: String = "{}"
  ) -> Document {
    let writer = PeerName(bits: number)
    return Document(
      kind: kind, name: kind == .host ? "\(writer)" : "default/p\(number)", version: version,
      writer: writer, body: body)
  }

  private func audience(_ ours: GossipDigest, _ theirs: GossipDigest) -> GossipAudience {
    GossipAudience(.nobody, buckets: ours.buckets(differingFrom: theirs))
  }

  @Test func ofAThousandPoliciesOnlyThoseBesideTheChangedOneAreTold() {
    let all = (1...1000).map { document(.policy, $0) }
    var (ours, theirs) = (Documents(all), Documents(all.reversed()))
    #expect(ours.digest { _ in true } == theirs.digest { _ in true })
    let removal = document(.policy, 7, version: 2, body: "")
    _ = ours.put(removal)
    let lacking = audience(ours.digest { _ in true }, theirs.digest { _ in true })
    let told = ours.lacked(by: lacking, withHosts: { _ in true }, turn: 0)
    #expect(told.contains(removal) && told.count < 15)
    _ = theirs.put(removal)
    #expect(ours.digest { _ in true } == theirs.digest { _ in true })
  }

  @Test func rosterOfAHostThatIsGoneMakesNoDifference() {
    let ours = Documents([document(.host, 1), document(.host, 2)])
    #expect(ours.digest { $0.bits == 1 } == Documents([document(.host, 1)]).digest { _ in true })
  }

  @Test func rostersOfThreeHundredFullHostsFitAndAreToldInMessagesThatPass() {
    let body = String(repeating: "x", count: 110 * 500)
    let ours = Documents((1...300).map { document(.host, $0, body: body) })
    var theirs = Documents()
    #expect(ours.all.count == 300)
    for _ in 0..<2 {
      let lacking = audience(ours.digest { _ in true }, theirs.digest { _ in true })
      let told = ours.lacked(by: lacking, withHosts: { _ in true }, turn: 9)
      #expect(Document.payload(told).count < 9 << 20)
      for one in told { _ = theirs.put(one) }
    }
    #expect(theirs.all.count == 300)
  }

  @Test func namesAgreeWhileOneHostHasForgottenARemovalAndTheOtherHasNot() throws {
    let begin: Int64 = 1_700_000_000
    var ours = NameRegistry(name: PeerName(bits: 1), random: SeededGenerator(seed: 1))
    var theirs = NameRegistry(name: PeerName(bits: 2), random: SeededGenerator(seed: 2))
    var (own, other) = (NameDigests(), NameDigests())
    func agree(at time: Int64) -> Bool {
      own.digest(of: .names, in: ours, wallClock: time)
        == other.digest(of: .names, in: theirs, wallClock: time)
    }
    theirs.peersFound([ours.name])
    try ours.add("web.weave.local", IPv4Address(bits: 5), for: "c")
    ours.remove(container: "c", wallClock: begin)
    // A host that is back has to hear of its removals, or their versions would beat its new names.
    #expect(!agree(at: begin))
    for saying in ours.takeSayings(wallClock: begin) {
      _ = try theirs.hear(saying.payload, on: saying.channel, by: .gossip, wallClock: begin)
    }
    for time in begin + 1700..<begin + 1900 {
      ours.sweep(wallClock: time)
      #expect(agree(at: time))
    }
    #expect(ours.count == 0 && theirs.count == 1)
  }
}
