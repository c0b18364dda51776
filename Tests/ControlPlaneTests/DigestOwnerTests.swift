// SPDX-License-Identifier: Apache-2.0

import DNS
import Inet
import TestSupport
import Testing

@testable import Components
@testable import ControlPlane
@testable import DNSComponents
@testable import Mesh
@testable import Replication

/// Tests the gossip digests of cluster state and DNS records, and what is sent on a mismatch.
@Suite struct DigestOwnerTests {
  private func document(
    _ kind: ReplicatedRecord.Kind, _ number: UInt64, version: Int = 1, body: String = "{}"
  ) -> ReplicatedRecord {
    let writer = PeerName(bits: number)
    return ReplicatedRecord(
      kind: kind, name: kind == .host ? "\(writer)" : "default/p\(number)", version: version,
      writer: writer, body: body)
  }

  private func audience(_ ours: GossipDigest, _ theirs: GossipDigest) -> GossipRecipients {
    GossipRecipients(.nobody, buckets: ours.buckets(differingFrom: theirs))
  }

  @Test func ofAThousandPoliciesOnlyThoseBesideTheChangedOneAreTold() {
    let all = (1...1000).map { document(.policy, $0) }
    var (ours, theirs) = (ReplicatedRecords(all), ReplicatedRecords(all.reversed()))
    #expect(ours.digest { _ in true } == theirs.digest { _ in true })
    let removal = document(.policy, 7, version: 2, body: "")
    _ = ours.put(removal)
    let lacking = audience(ours.digest { _ in true }, theirs.digest { _ in true })
    let lastEmitted = ours.lacked(by: lacking, withHosts: { _ in true }, turn: 0)
    #expect(lastEmitted.contains(removal) && lastEmitted.count < 15)
    _ = theirs.put(removal)
    #expect(ours.digest { _ in true } == theirs.digest { _ in true })
  }

  @Test func hostsThatKeptDifferentOnesOfTooManyRemovalsAgreeAndTellThemToANewcomer() {
    let removals = (1...30_000).map { document(.policy, $0, body: "") }
    let live = document(.policy, 30_001)
    func keep(_ heard: [ReplicatedRecord]) -> ReplicatedRecords {
      var documents = ReplicatedRecords()
      for one in heard {
        _ = documents.put(one)
        for key in documents.removals.takeSurplus() { documents.drop(key) }
      }
      return documents
    }
    func digest(_ documents: ReplicatedRecords) -> GossipDigest { documents.digest { _ in true } }
    func lastEmitted(by ours: ReplicatedRecords, to theirs: ReplicatedRecords) -> [ReplicatedRecord]
    {
      ours.lacked(by: audience(digest(ours), digest(theirs)), withHosts: { _ in true }, turn: 0)
    }
    var (ours, theirs) = (keep(removals + [live]), keep(removals.reversed() + [live]))
    #expect(Set(ours.all.keys) != Set(theirs.all.keys) && digest(ours) == digest(theirs))
    let newcomer = keep(lastEmitted(by: ours, to: ReplicatedRecords()))
    #expect(newcomer.all.count == ours.all.count && digest(newcomer) == digest(ours))
    let removal = document(.policy, 30_001, version: 2, body: "")
    _ = ours.put(removal)
    #expect(lastEmitted(by: ours, to: theirs).contains(removal))
    _ = theirs.put(removal)
    #expect(digest(ours) == digest(theirs))
  }

  @Test func namesArePulledInPartsThatBringEachOnce() throws {
    let time: Int64 = 1_700_000_000
    var hosts = (1...3).map {
      NameRegistry(name: PeerName(bits: $0), random: SeededGenerator(seed: testSeed($0)))
    }
    for index in hosts.indices {
      hosts[index].acceptEntries(of: (1...3).map { PeerName(bits: $0) })
    }
    for number in 0..<UInt32(24_000) {
      try hosts[number < 20_000 ? 0 : 1].add(
        "c\(number).weave.local", IPv4Address(bits: number), for: String(repeating: "c", count: 64))
    }
    for saying in hosts[1].takeGossipPayloads(wallClock: time) {
      _ = try hosts[0].handle(saying.payload, on: .names, by: .gossip, wallClock: time)
    }
    var (ours, theirs, counts) = (DNSGossipDigests(), DNSGossipDigests(), [Int]())
    for _ in 0..<4 {
      let buckets = ours.digest(of: .names, in: hosts[0], wallClock: time)
        .buckets(differingFrom: theirs.digest(of: .names, in: hosts[2], wallClock: time))
      let puller = GossipRecipients(.these([hosts[2].name]), buckets: buckets)
      let answer = ours.state(of: .names, in: hosts[0], for: puller, wallClock: time)
      #expect(answer.joined().count <= DNSGossipDigests.responseLengthMax)
      #expect(answer.isEmpty == (hosts[2].count == 24_000))
      for payload in answer {
        _ = try hosts[2].handle(payload, on: .names, by: .gossip, wallClock: time)
      }
      counts.append(hosts[2].count)
    }
    #expect(counts[0] < 10_000 && counts[2] == 24_000, "\(counts)")
  }

  @Test func rosterOfAHostThatIsGoneMakesNoDifference() {
    let ours = ReplicatedRecords([document(.host, 1), document(.host, 2)])
    #expect(
      ours.digest { $0.bits == 1 } == ReplicatedRecords([document(.host, 1)]).digest { _ in true })
  }

  @Test func rostersOfThreeHundredFullHostsFitAndAreToldInMessagesThatPass() {
    let body = String(repeating: "x", count: 110 * 500)
    let ours = ReplicatedRecords((1...300).map { document(.host, $0, body: body) })
    var theirs = ReplicatedRecords()
    #expect(ours.all.count == 300)
    for _ in 0..<3 {
      let lacking = audience(ours.digest { _ in true }, theirs.digest { _ in true })
      let lastEmitted = ours.lacked(by: lacking, withHosts: { _ in true }, turn: 9)
      #expect(ReplicatedRecord.payload(lastEmitted).count < 7 << 20)
      for one in lastEmitted { _ = theirs.put(one) }
    }
    #expect(theirs.all.count == 300)
  }

  @Test func digestThatFollowsChangesOfNamesIsThatOfAllEntries() throws {
    var random = SeededGenerator(seed: testSeed())
    var hosts = (1...4).map {
      NameRegistry(name: PeerName(bits: $0), random: SeededGenerator(seed: testSeed($0)))
    }
    var (digests, totals, time) = (DNSGossipDigests(), Set<[UInt64]>(), Int64(1_700_000_000))
    for step in 0..<600 {
      let number = Int.random(in: hosts.indices, using: &random)
      let (name, peer) = ("n\(random.next() % 5).weave.local", hosts[number].name)
      switch random.next() % 8 {
      case 0: hosts[0].dropEntries(of: [peer])
      case 1: hosts[0].sweep(wallClock: time)
      case 2, 3: hosts[number].remove(hostname: name, wallClock: time)
      default:
        hosts[0].acceptEntries(of: [peer])
        try hosts[number].add(name, IPv4Address(bits: 5), for: "c\(random.next() % 2)")
      }
      for saying in hosts[number].takeGossipPayloads(wallClock: time) where number != 0 {
        _ = try hosts[0].handle(saying.payload, on: saying.channel, by: .gossip, wallClock: time)
      }
      time += step % 20 == 0 ? 400 : 1
      var fresh = DNSGossipDigests()
      let digest = digests.digest(of: .names, in: hosts[0], wallClock: time)
      try #require(digest == fresh.digest(of: .names, in: hosts[0], wallClock: time), "\(step)")
      let byHost = hosts[0].changeCountOfHost.keys.map(hosts[0].entries(ofHost:))
      try #require(Set(byHost.joined()) == Set(hosts[0].entries), "\(step)")
      try #require(byHost.joined().count == hosts[0].count && !byHost.contains([]), "\(step)")
      totals.insert(digest.sums)
    }
    #expect(totals.count > 200)
  }

  @Test func namesAgreeWhileOneHostHasForgottenARemovalAndTheOtherHasNot() throws {
    let begin: Int64 = 1_700_000_000
    var ours = NameRegistry(name: PeerName(bits: 1), random: SeededGenerator(seed: testSeed()))
    var theirs = NameRegistry(name: PeerName(bits: 2), random: SeededGenerator(seed: testSeed(2)))
    var (own, other) = (DNSGossipDigests(), DNSGossipDigests())
    func agree(at time: Int64) -> Bool {
      own.digest(of: .names, in: ours, wallClock: time)
        == other.digest(of: .names, in: theirs, wallClock: time)
    }
    theirs.acceptEntries(of: [ours.name])
    try ours.add("web.weave.local", IPv4Address(bits: 5), for: "c")
    ours.remove(container: "c", wallClock: begin)
    // A restarted host must receive its own tombstones, or they would supersede its new records.
    #expect(!agree(at: begin))
    for saying in ours.takeGossipPayloads(wallClock: begin) {
      _ = try theirs.handle(saying.payload, on: saying.channel, by: .gossip, wallClock: begin)
    }
    for time in begin + 1700..<begin + 1900 {
      ours.sweep(wallClock: time)
      #expect(agree(at: time))
    }
    #expect(ours.count == 0 && theirs.count == 1)
  }
}
