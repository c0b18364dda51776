// SPDX-License-Identifier: Apache-2.0

import APICore
import IPAMAPI
import Inet
import Testing

@testable import weft_kube

@Suite struct DeparturesTests {
  private let cluster = NodePeerMapping(identity: "one")
  private let start: ContinuousClock.Instant = .now

  /// Returns the second at which `own` first takes over a peer's addresses, or nil if not within
  /// five minutes.
  private func takeover(
    by own: String = "a", nodes: (Int) -> [String], reached: (Int) -> [String] = { _ in ["a"] },
    owners: [PeerReference]? = nil
  ) -> Int? {
    var departures = DeletedNodeTracker(of: cluster, seenFrom: own, grace: .seconds(60))
    return stride(from: 0, to: 300, by: 10).first { second in
      let shares = (owners ?? ["a", "b"].map(cluster.peer)).map {
        AllocationReport.PeerTotal(
          owner: $0, count: 1, isReachable: reached(second).contains($0.nickname), goneSeconds: nil)
      }
      let now = start + .seconds(second)
      return !departures.due(nodes: nodes(second), shares: shares, at: now).isEmpty
    }
  }

  @Test func namesOfPeersNeverChange() {
    #expect(cluster.peer(of: "a").name.description == "22:0c:9b:0f:d1:33")
  }

  @Test func longNamesAreToldApart() {
    let peers = ["a", "b"].map { cluster.peer(of: String(repeating: "n", count: 252) + $0) }
    #expect(peers[0].name != peers[1].name && peers[0].nickname.utf8.count <= 64)
    #expect(cluster.owns(peers[0]) && NodePeerMapping.nodeName(of: peers[0]) == nil)
  }

  @Test func deletedNodeIsTakenOverWhetherOrNotItWasSeenToGo() {
    #expect(takeover(nodes: { $0 < 30 ? ["a", "b"] : ["a"] }) == 90)
    #expect(takeover(nodes: { _ in ["a"] }) == 60)
  }

  @Test func nodeThatIsOnlyDownOrComesBackKeepsItsAddresses() {
    #expect(takeover(nodes: { _ in ["a", "b"] }) == nil)
    #expect(takeover(nodes: { $0 < 50 ? ["a"] : ["a", "b"] }) == nil)
  }

  @Test func deletedNodeKeepsItsAddressesWhileItIsReached() {
    #expect(takeover(nodes: { _ in ["a"] }, reached: { $0 <= 100 ? ["a", "b"] : ["a"] }) == 160)
  }

  @Test func otherHostsAndOtherClustersAreLeftAlone() {
    let others = [
      PeerReference(name: PeerName(bits: 7), nickname: "b"),
      NodePeerMapping(identity: "two").peer(of: "b"),
    ]
    #expect(takeover(nodes: { _ in ["a"] }, owners: others) == nil)
  }

  @Test func deletedNodeIsNoHeir() { #expect(takeover(nodes: { _ in [] }) == nil) }

  @Test func oneNodeIsFirst() {
    let (left, owners) = (["a", "c"], ["a", "b", "c"].map(cluster.peer))
    let times = left.compactMap {
      takeover(by: $0, nodes: { _ in left }, reached: { _ in left }, owners: owners)
    }
    #expect(times.sorted() == [60, 120])
  }
}
