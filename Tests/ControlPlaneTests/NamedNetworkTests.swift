// SPDX-License-Identifier: Apache-2.0

import Components
import IPAMAPI
import Inet
import Mesh
import Presence
import TestSupport
import Testing

@testable import IPAMComponents

@Suite struct NamedNetworkTests {
  @Test func hostsThatProposeDifferentSubnetsForOneNameAgree() throws {
    for seed in testSeeds(50, from: 0) {
      let subnets = try NetworkCluster(seed: seed).create(
        [0: "shop", 1: "shop", 2: "shop"],
        in: [0: "10.33.0.0/16", 1: "10.34.0.0/16", 2: "10.35.0.0/16"])
      #expect(Set(subnets.values).count == 1, "seed \(seed)")
    }
  }

  @Test func concurrentNamesNeverShareASubnet() throws {
    let four: String = "10.32.0.0/22"
    for seed in testSeeds(50, from: 0) {
      let subnets = try NetworkCluster(range: "10.32.0.0/20", seed: seed).create(
        [0: "a\(seed)", 1: "b\(seed)", 2: "c\(seed)"], in: [0: four, 1: four, 2: four])
      #expect(Set(subnets.values).count == 3, "seed \(seed)")
    }
  }

  @Test func aSubnetThatAPeerUsesWithoutANameIsAvoided() throws {
    let preferred = try NetworkCluster().create([0: "shop"])[0]
    let cluster = try NetworkCluster()
    cluster.setDockerSubnets([preferred], on: 2)
    #expect(try cluster.create([0: "shop"])[0] != preferred)
  }

  @Test func theLastHostReleasesTheSubnetAndItsHostAddresses() throws {
    let (cluster, only) = (try NetworkCluster(), "10.33.0.0/24")
    let subnet = try cluster.create([0: "shop", 1: "shop"], in: [0: only, 1: only])[0]
    let exposed = try #require(IPv4Prefix("10.33.0.9/24"))
    func ended() -> Set<IPv4Prefix> {
      var outbox = EventOutbox()
      cluster.hosts[2].announceEndedNetworks(&outbox)
      guard case .hostAddresses(.networksEnded(let subnets)) = outbox.next() else { return [] }
      return subnets
    }
    cluster.pass(.hostAddresses([exposed]), to: 2)
    for host in 0...1 { cluster.setDockerSubnets([subnet], on: host) }
    cluster.setDockerSubnets([], on: 0)
    #expect(cluster.hosts[2].reports.map(\.hosts) == [["h1"]])
    #expect(ended().isEmpty)
    #expect(throws: ControlPlaneError.self) { try cluster.create([0: "blog"], in: [0: only]) }
    cluster.setDockerSubnets([], on: 1)
    #expect(ended() == [exposed.subnet])
    cluster.pass(.hostAddresses([]), to: 2)
    #expect(try cluster.create([0: "blog"], in: [0: only])[0] == subnet)
  }

  @Test func aClaimThatNoRuntimeUsesExpires() throws {
    let cluster = try NetworkCluster()
    try cluster.create([0: "shop"])
    for count in [1, 0] {
      cluster.now = cluster.now.advanced(by: .seconds(20))
      cluster.pass(.second, to: 0)
      #expect(cluster.hosts[0].reports.count == count)
    }
  }

  @Test func anAbsentHostKeepsItsNetworksUntilItIsRemoved() throws {
    let cluster = try NetworkCluster()
    try cluster.create([2: "shop"])
    cluster.hosts[0] = try cluster.start(0)
    for (owners, names) in [(3, ["shop"]), (2, [])] {
      cluster.learn(.rangeOwners(Set(cluster.peers.prefix(owners))), on: 0)
      #expect(cluster.hosts[0].reports.map(\.name) == names)
    }
  }

  @Test func aNetworkCreatedOnBothSidesOfAPartitionIsReportedAndCanBeMerged() throws {
    let cluster = try NetworkCluster()
    cluster.silent = 2
    let older = try cluster.create([0: "shop"], in: [0: "10.34.0.0/16"])[0]
    cluster.setDockerSubnets([try cluster.create([2: "shop"], in: [2: "10.33.0.0/16"])[2]], on: 2)
    cluster.heal()
    for host in cluster.hosts {
      #expect(host.problems.first?.message.contains("on h2, remove") == true)
    }
    #expect(cluster.blocked == [[], [], []])
    cluster.setDockerSubnets([], on: 2)
    #expect(try cluster.create([2: "shop"])[2] == older)
    #expect(cluster.hosts.flatMap(\.problems).isEmpty)
  }

  @Test func theYoungerOfTwoOverlappingNetworksIsBlocked() throws {
    let cluster = try NetworkCluster()
    cluster.silent = 2
    try cluster.create([0: "shop"], in: [0: "10.33.0.0/24"])
    let subnet = try #require(try cluster.create([2: "blog"], in: [2: "10.33.0.0/24"])[2])
    cluster.heal()
    #expect(cluster.blocked == [[], [], [subnet]])
    #expect(try cluster.create([1: "blog"])[1] != subnet)
  }
}
