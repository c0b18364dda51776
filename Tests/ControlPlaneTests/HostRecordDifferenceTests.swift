// SPDX-License-Identifier: Apache-2.0

import Inet
import Mesh
import TestSupport
import Testing

@testable import Components
@testable import ControlPlane
@testable import Replication

@Suite struct HostRecordDifferenceTests {
  private let (a, b): (ClusterHost, ClusterHost)

  /// Two hosts under a policy that know each other's records.
  init() throws {
    (a, b) = (try ClusterHost(1), try ClusterHost(2))
    for host in [a, b] { host.send(.replicator(.peerUIDs([a.name: 11, b.name: 12]))) }
    try a.write(.policy, "default/p", #"{"metadata":{"name":"p"},"spec":{"podSelector":{}}}"#)
    a.meet(b)
  }

  private func deliver(
    _ payloads: [[UInt8]], to host: ClusterHost, by way: GossipMessage.DeliveryMode = .broadcast
  ) {
    host.said = []
    let sender = host === a ? b.name : a.name
    for payload in payloads {
      let channel = RecordExchange.channel
      host.pass(
        .gossipDelivered(.init(payload, on: channel, by: way, source: sender, neighbour: sender)))
    }
    host.wait()
  }

  /// Attaches containers to the first host, and returns its broadcasts.
  private func attach(_ numbers: some Sequence<UInt16>) -> [[UInt8]] {
    a.wait()
    a.said = []
    for number in numbers { a.arrive(number, labels: ["app": "web, é", "tier": "\(number % 3)"]) }
    a.wait()
    return a.said
  }

  private var isKnown: Bool {
    let record = b.parts.replicator.currentView.hostEntries.first { $0.peer == a.name }?.hostRecord
    return record == a.parts.replicator.currentView.own
  }

  @Test func oneMoreContainerCostsTheSameAmongFewAndMany() {
    var sizes: [Int] = []
    for (others, one): (Range<UInt16>, UInt16) in [(100..<120, 1), (120..<250, 2)] {
      deliver(attach(others), to: b)
      let said = attach([one])
      deliver(said, to: b)
      sizes.append(said.joined().count)
      #expect(isKnown && b.said == said, "applied, and passed on unchanged")
    }
    #expect(sizes[0] < 600 && sizes[1] < sizes[0] + 20)
  }

  @Test func missedDifferenceIsMendedByTheWholeRecord() {
    deliver(attach(100..<120), to: b)
    _ = attach([1])
    deliver(attach([2]), to: b)
    #expect(!isKnown && b.said.last == [])
    deliver([[]], to: a, by: .unicast)
    deliver(a.said, to: b)
    #expect(isKnown && HostRecordDifference(payload: attach([3])[0]) != nil)
  }

  /// A peer that was downgraded keeps its record, and a Weave Net router has none.
  @Test(arguments: [[2: 13], [2: 12, 3: 14]] as [[UInt64: UInt64]])
  func peerThatMayNotReadDifferencesGetsWholeRecords(uids: [UInt64: UInt64]) throws {
    _ = attach(100..<120)
    let peers = uids.reduce(into: [a.name: 11]) { $0[PeerName(bits: $1.key)] = $1.value }
    a.send(.replicator(.peerUIDs(peers)))
    let heard = try #require(ReplicatedRecord.read(withAges: attach([1]).last ?? []))
    #expect(heard.map(\.document.key) == ["host \(a.name)"])
  }

  @Test(arguments: [1, 11])
  func peerFoundJustAfterADifferenceGetsTheWholeRecord(seconds: Int) throws {
    _ = attach(100..<120)
    _ = attach([1])
    for _ in 0..<seconds { a.wait() }
    a.said = []
    a.send(.replicator(.peerUIDs([a.name: 11, b.name: 12, PeerName(bits: 3): 13])))
    a.wait()
    let heard = try #require(ReplicatedRecord.read(withAges: Array(a.said.joined())))
    #expect(heard.count == (seconds == 1 ? 1 : 0))
  }

  private func record(_ body: String) -> ReplicatedRecord {
    ReplicatedRecord(kind: .host, name: "\(a.name)", version: 1, writer: a.name, body: body)
  }

  @Test func anyBodyIsReproducedExactly() throws {
    var random = SeededGenerator(seed: testSeed(67))
    func body() -> String {
      (0..<Int.random(in: 0..<30, using: &random))
        .map { _ in [",", ",", "é", "\"a\"", "\\", "b"].randomElement(using: &random) ?? "" }
        .joined()
    }
    for _ in 0..<500 {
      let (old, new) = (record(body()), record(body()))
      guard let payload = HostRecordDifference(from: old, to: new)?.payload else {
        #expect(new.body.utf8.count > 2 * old.body.utf8.count)
        continue
      }
      #expect(ReplicatedRecord.read(withAges: payload)?.isEmpty == true, "skipped by older hosts")
      let applied = try #require(HostRecordDifference(payload: payload)).applied(to: old)
      #expect(applied == new)
    }
  }

  @Test(arguments: [
    ("", -1, 1, 1), ("", 2, 3, 1), ("", .max, .max, 1), ("", 0, -1, 1), ("\n", 0, 0, 1),
    ("", 0, 4, 3),
  ])
  func invalidEditsAreRefused(text: String, start: Int, count: Int, repeats: Int) {
    let edits = (0..<repeats).map { _ in
      HostRecordDifference.Edit(text: text, start: start, count: count)
    }
    let old = record("abcd")
    let difference = HostRecordDifference(writer: a.name, version: 2, base: old.hash, edits: edits)
    #expect(difference.applied(to: old) == nil)
  }
}
