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

  /// Like `takeover`, for a router that has the nickname of node b. `router` and `weft` say when
  /// the router and that node's weftd are reachable.
  private func takeoverOfRouter(
    router: (Int) -> Bool, weft: (Int) -> Bool, nodes: (Int) -> [String] = { _ in ["a", "b"] },
    hasOtherPeers: Bool = false
  ) -> Int? {
    var departures = DeletedNodeTracker(
      of: cluster, seenFrom: "a", grace: .seconds(60), hasOtherPeers: hasOtherPeers)
    let namesake = PeerReference(name: PeerName(bits: 7), nickname: "b")
    return stride(from: 0, to: 600, by: 10).first { second in
      let shares = [(namesake, router(second)), (cluster.peer(of: "b"), weft(second))].map {
        AllocationReport.PeerTotal(owner: $0, count: 1, isReachable: $1, goneSeconds: nil)
      }
      return departures.due(nodes: nodes(second), shares: shares, at: start + .seconds(second))
        .contains(namesake)
    }
  }

  @Test func routerIsTakenOverOnceItsNodeRunsWeftOrIsDeleted() {
    #expect(takeoverOfRouter(router: { $0 < 50 }, weft: { $0 >= 100 }) == 220)
    #expect(takeoverOfRouter(router: { $0 <= 100 }, weft: { $0 >= 50 }) == 220)
    #expect(
      takeoverOfRouter(
        router: { $0 < 50 }, weft: { _ in false }, nodes: { $0 < 100 ? ["a", "b"] : ["a"] }) == 220)
  }

  @Test func routerThatIsOnlyDownOrOnAnotherMachineKeepsItsAddresses() {
    #expect(takeoverOfRouter(router: { $0 < 50 }, weft: { _ in false }) == nil)
    #expect(takeoverOfRouter(router: { $0 < 200 }, weft: { _ in true }) == nil)
    #expect(
      takeoverOfRouter(router: { _ in false }, weft: { _ in true }, hasOtherPeers: true) == nil)
  }

  @Test func takeoverWaitsForMarkedNodesThatWereNeverReached() {
    let mark = NetworkMark(range: RangeChooser.defaultRange, hasRing: false)
    var nodes = ["unmarked": ClusterNode(name: "unmarked")]
    for name in ["a", "owner", "reached", "hidden"] {
      nodes[name] = ClusterNode(name: name, mark: mark)
    }
    let share = AllocationReport.PeerTotal(
      owner: cluster.peer(of: "owner"), count: 1, isReachable: false, goneSeconds: nil)
    let unheard = DeletedNodeTracker(of: cluster, seenFrom: "a", grace: .zero)
      .unheard(among: nodes, shares: [share], reachable: [cluster.peer(of: "reached").name])
    #expect(unheard == ["hidden"])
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
