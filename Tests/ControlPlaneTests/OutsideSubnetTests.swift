// SPDX-License-Identifier: Apache-2.0

import Components
import IPAM
import IPAMAPI
import Inet
import Mesh
import Presence
import Store
import TestSupport
import Testing

@testable import IPAMComponents

/// Named networks whose subnet lies outside the allocation range.
@Suite struct OutsideSubnetTests {
  private let subnet: IPv4Prefix
  private let cluster: NetworkCluster

  init() throws {
    subnet = try #require(IPv4Prefix("172.22.1.0/24"))
    cluster = try NetworkCluster()
  }

  @Test func ofConcurrentHostsOneCreatesTheRing() throws {
    for seed in testSeeds(50, from: 0) {
      let cluster = try NetworkCluster(seed: seed)
      #expect(cluster.create([0: "mail", 1: "mail", 2: "mail"], at: subnet) == [:], "seed \(seed)")
      #expect(cluster.founders.count == 1 && Set(cluster.rings).count == 1, "seed \(seed)")
      #expect(cluster.hosts[0].reports.map(\.hosts.count) == [3], "seed \(seed)")
    }
  }

  @Test func ofConcurrentNamesOneGetsTheSubnet() throws {
    for seed in testSeeds(50, from: 0) {
      let failures = try NetworkCluster(seed: seed).create([0: "a", 1: "b", 2: "c"], at: subnet)
      #expect(failures.values.count { $0.contains("overlaps the network") } == 2, "seed \(seed)")
    }
  }

  @Test func theProposalOfADeadHostExpires() throws {
    cluster.on(2) { _ = try? $0.propose("lost", at: subnet, at: cluster.now, &$1) }
    cluster.deliver()
    cluster.cutOff(2)
    #expect(cluster.isolated[0] == [subnet])
    cluster.pass(seconds: 31)
    #expect(cluster.isolated[0].isEmpty && cluster.create([0: "mail"], at: subnet) == [:])
  }

  @Test(arguments: [2, 3])
  func aHostThatMayHaveCommittedUnseenPreventsASecondRing(ownerCount: Int) {
    cluster.owners = Set(cluster.peers.prefix(ownerCount))
    cluster.recentPeers[1] = Set(cluster.peers)
    for host in 0..<3 { cluster.learn(.rangeOwners(cluster.owners), on: host) }
    // Only host 1 learns of the proposal.
    cluster.silent = 0
    cluster.on(2) { _ = try? $0.propose("mail", at: subnet, at: cluster.now, &$1) }
    cluster.deliver()
    cluster.cutOff(2)
    cluster.pass(seconds: 60)
    cluster.pass(.minute, to: 1)
    #expect(cluster.create([0: "mail"], at: subnet)[0]?.contains("h2 is unreachable") == true)
    #expect(cluster.founders.isEmpty)
    cluster.owners.remove(cluster.peers[2])
    cluster.departed = [cluster.peers[2]]
    #expect(cluster.create([0: "mail"], at: subnet) == [:])
  }

  @Test(arguments: ["mail", "post"], [false, true])
  func aRefusalNamesTheHostThatDiedWithAProposal(name: String, isMissed: Bool) throws {
    cluster.on(2) { _ = try? $0.propose("mail", at: subnet, at: cluster.now, &$1) }
    cluster.deliver()
    if isMissed { cluster.cutOff(2) } else { cluster.silent = 2 }
    let refusal = try #require(cluster.create([0: name], at: subnet)[0])
    #expect(refusal.contains("h2 ") && refusal.contains("weft rmpeer \(cluster.peers[2])"))
  }

  @Test func aRefusalNamesTheDeadHostOfAnOverlappingNetwork() {
    #expect(cluster.create([2: "mail"], at: subnet) == [:])
    cluster.cutOff(2)
    #expect(cluster.create([0: "post"], at: subnet)[0]?.contains("h2 is unreachable") == true)
  }

  @Test func aWitnessKeepsAnOlderProposerFromCreatingASecondRing() {
    (cluster.silent, cluster.heedless) = (0, 0)
    cluster.on(2) { _ = try? $0.propose("mail", at: subnet, at: cluster.now, &$1) }
    cluster.deliver()
    cluster.cutOff(2)
    cluster.pass(seconds: 60)
    #expect(cluster.create([0: "mail"], at: subnet)[0]?.contains("h1 knows other users") == true)
    #expect(cluster.founders.isEmpty)
  }

  @Test func anEphemeralHostHasNoVote() {
    cluster.owners = Set(cluster.peers.prefix(2))
    cluster.recentPeers[0] = Set(cluster.peers)
    cluster.learn(.ephemeral([cluster.peers[2]]), on: 0)
    cluster.cutOff(0)
    #expect(cluster.create([0: "mail"], at: subnet) == [:])
  }

  @Test func theRingOfAnAbsentHostWithoutAddressesIsReplacedOnceThatHostIsForgotten() {
    cluster.owners.remove(cluster.peers[2])
    for host in [2, 0] { #expect(cluster.create([host: "mail"], at: subnet) == [:]) }
    cluster.setDockerSubnets([subnet], on: 0)
    cluster.cutOff(2)
    cluster.pass(seconds: 20)
    #expect(cluster.founders == [2])
    cluster.pass(.minute, to: 0)
    cluster.pass(seconds: 20)
    #expect(cluster.founders == [2, 0])
  }

  @Test func aHostWithOutdatedRecordsDoesNotReviveAnEndedRing() {
    #expect(cluster.create([0: "mail"], at: subnet) == [:])
    cluster.cutOff(2)
    for used in [[subnet], []] { cluster.setDockerSubnets(used, on: 0) }
    #expect(cluster.create([1: "mail"], at: subnet) == [:])
    let current = cluster.rings[1]
    cluster.cutOff(0)
    for (host, peer) in [(1, 2), (2, 1)] {
      cluster.learn(.found([cluster.peers[peer]]), on: host)
    }
    #expect(cluster.create([2: "mail"], at: subnet)[2] != nil)
    #expect(cluster.rings[1] == current)
  }

  @Test func hostsWithoutAddressesVoteWhileAnOwnerIsAbsent() {
    cluster.owners = Set(cluster.peers.prefix(2))
    cluster.recentPeers[0] = Set(cluster.peers)
    cluster.cutOff(0)
    #expect(cluster.create([0: "mail"], at: subnet)[0]?.contains("needs a majority") == true)
    cluster.recentPeers[0] = cluster.owners
    #expect(cluster.create([0: "mail"], at: subnet) == [:])
  }

  @Test func aRouteOfAnyHostIsARefusalThatLeavesNothingIsolated() {
    for (host, title) in [(0, "this host"), (2, "h2")] {
      cluster.routes = [host: "a route"]
      #expect(cluster.create([0: "mail"], at: subnet)[0]?.contains("a route on \(title)") == true)
      #expect(cluster.isolated == [[], [], []] && cluster.founders.isEmpty)
    }
  }

  @Test func aPeerThatCannotIsolateOrUsesTheAddressesPreventsTheNetwork() {
    cluster.older = 2
    #expect(cluster.create([0: "mail"], at: subnet)[0]?.contains("h2 runs a version") == true)
    (cluster.older, cluster.silent) = (nil, 2)
    #expect(cluster.create([0: "mail"], at: subnet)[0]?.contains("h2 does not confirm") == true)
    cluster.learn(.restarting([cluster.peers[2]]), on: 0)
    #expect(cluster.create([0: "mail"], at: subnet)[0]?.contains("h2 does not confirm") == true)
    cluster.silent = nil
    cluster.learn(.found([cluster.peers[2]]), on: 0)
    cluster.setDockerSubnets([subnet], on: 1)
    #expect(cluster.create([0: "mail"], at: subnet)[0]?.contains("h1 knows other users") == true)
    #expect(cluster.founders.isEmpty)
  }

  @Test(arguments: ["10.0.0.0/8", "169.254.1.0/24", "127.1.0.0/16", "224.0.0.0/24", "64.0.0.0/2"])
  func unusableSubnetsAreRefused(text: String) throws {
    let failures = cluster.create([0: "mail"], at: try #require(IPv4Prefix(text)))
    #expect(failures[0]?.contains("cannot have \(text)") == true)
  }

  @Test func onlyTheMajorityOfAPartitionCreatesOrJoins() {
    cluster.cutOff(2)
    let failures: [Int: String] = cluster.create([0: "mail", 2: "mail"], at: subnet)
    #expect(cluster.founders == [0] && failures[2]?.contains("remove h0, h1") == true)
    cluster.heal()
    cluster.cutOff(2)
    #expect(cluster.create([1: "mail", 2: "mail"], at: subnet).keys.sorted() == [2])
  }

  @Test func aNetworkCreatedAgainWithinASecondHasAnotherRing() {
    #expect(cluster.create([0: "mail"], at: subnet) == [:])
    let (first, start) = (cluster.rings[1], MeshInstant(nanoseconds: 1))
    for used in [[subnet], []] { cluster.setDockerSubnets(used, on: 0) }
    #expect(cluster.rings == [[], [], []])
    cluster.now = start
    #expect(cluster.create([1: "mail"], at: subnet) == [:])
    #expect(cluster.rings[1].count == 1 && cluster.rings[1] != first)
  }

  @Test func aRestoredNetworkGetsANewRingOnlyFromItsLowestHostWithAMajority() throws {
    for host in 1...2 {
      _ = try cluster.on(host) {
        try $0.claim("mail", at: subnet, exists: true, at: cluster.now, &$1)
      }
      cluster.setDockerSubnets([subnet], on: host)
    }
    cluster.pass(seconds: 20)
    #expect(cluster.founders.isEmpty)
    for host in 0..<3 { cluster.learn(.rangeOwners(Set(cluster.peers)), on: host) }
    cluster.pass(seconds: 20)
    #expect(cluster.founders == [1])
  }

  @Test func laterRoutesAndOlderPeersAreProblems() {
    #expect(cluster.create([0: "mail"], at: subnet) == [:])
    cluster.setDockerSubnets([subnet], on: 0)
    cluster.pass(seconds: 10)
    #expect(cluster.hosts[0].problems.isEmpty)
    cluster.older = 2
    cluster.learn(.restarting([cluster.peers[2]]), on: 0)
    cluster.learn(.found([cluster.peers[2]]), on: 0)
    cluster.pass(seconds: 10)
    #expect(cluster.hosts[0].problems.first?.message.contains("all containers on h2,") == true)
    cluster.pass(.routeCollisions([subnet: "a route"]), to: 1)
    #expect(cluster.hosts[1].problems.first?.message.contains("mail overlaps a route") == true)
  }

  @Test func theStoredAndSentFormsOfARingAreStable() throws {
    let ring = SubnetRingID(subnet, created: 7)
    let gossip = SubnetRingGossip(ring: ring, payload: [10, 0])
    #expect(gossip.bytes == Array("172.22.1.0/24@7\n".utf8) + [10, 0])
    #expect(SubnetRingGossip(bytes: gossip.bytes) == gossip)
    for text in ["", "\n", "172.22.1.0/24@7", "172.22.1.1/24@7\n", "172.22.1.0/24@x\n"] {
      #expect(SubnetRingGossip(bytes: Array(text.utf8)) == nil)
    }
    var stored = StoredState()
    let key = RecordKey(kind: "subnet ring", name: "172.22.1.0/24@7 peer 00:00:00:00:00:01")
    stored.records[key] = #"{"peer":{"_0":"00:00:00:00:00:01","nickname":"h0"}}"#
    #expect(
      try stored.subnetRings(from: "") == [
        ring: ["peer 00:00:00:00:00:01": .peer(cluster.peers[0], nickname: "h0")]
      ])
  }
}
