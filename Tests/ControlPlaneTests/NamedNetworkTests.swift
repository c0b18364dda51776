// SPDX-License-Identifier: Apache-2.0

import Components
import IPAM
import IPAMAPI
import Inet
import Logging
import Mesh
import Store
import Testing

@testable import IPAMComponents

/// Three hosts whose messages arrive in an order that the seed determines.
private final class NetworkCluster {
  let range: IPv4Prefix
  let peers: [PeerName] = (1...3).compactMap { PeerName(bits: $0) }
  var hosts: [NetworkController] = []
  var stores: [StoredState] = Array(repeating: StoredState(), count: 3)
  var blocked: [Set<IPv4Prefix>] = [[], [], []]
  var now = MeshInstant(nanoseconds: 1)
  /// A host that neither sends nor receives.
  var silent: Int?
  private var inFlight: [(host: Int, message: GossipMessage)] = []
  private var random = GossipHash()

  init(range: String = "10.32.0.0/12", seed: UInt64 = 0) throws {
    self.range = try #require(IPv4Prefix(range))
    random.add(seed)
    hosts = try (0..<3).map(start)
    for host in 0..<3 { pass(.peersFound(peers.filter { $0 != peers[host] }), to: host) }
  }

  func start(_ host: Int) throws -> NetworkController {
    NetworkController(
      .init(range: range, start: .observer), name: peers[host], nickname: "h\(host)",
      saved: try SavedNetworks(stores[host], from: ""),
      logger: Logger(label: "") { _ in SwiftLogNoOpLogHandler() }, at: now
    ) { [unowned self] in Int(now.seconds) }
  }

  func on<Value>(
    _ host: Int, _ body: (NetworkController, inout EventOutbox) throws -> Value
  ) rethrows -> Value {
    var outbox = EventOutbox()
    let value: Value = try body(hosts[host], &outbox)
    while let message = outbox.next() {
      switch message {
      case .blockedSubnets(let subnets): blocked[host] = subnets
      case .effect(.save(let changes, _)):
        for case .record(let key, let json) in changes { stores[host].records[key] = json }
      case .peers(.sendGossip(let channel, let payload, let to)) where host != silent:
        let message = GossipMessage(
          payload, on: channel, by: to == .everybody ? .broadcast : .unicast, source: peers[host],
          neighbour: peers[host])
        for other in 0..<3 where other != host && other != silent {
          if to == .everybody || to == .peer(peers[other]) { inFlight.append((other, message)) }
        }
      default: break
      }
    }
    return value
  }

  func pass(_ event: Event, to host: Int) { on(host) { $0.handle(event, at: now, &$1) } }

  private func number(below bound: Int) -> Int {
    random.add(1)
    return Int(random.value % UInt64(bound))
  }

  func deliver(_ count: Int = 10_000) {
    for _ in 0..<count {
      guard !inFlight.isEmpty else { return }
      let (host, message) = inFlight.remove(at: number(below: inFlight.count))
      pass(.gossipDelivered(message), to: host)
    }
  }

  func heal() {
    silent = nil
    for host in 0..<3 {
      pass(.stateWanted(NetworkController.channels[0], by: .everybody), to: host)
    }
    deliver()
  }

  /// Creates networks concurrently. `spaces` restricts the addresses that a host may choose.
  @discardableResult
  func create(_ names: [Int: String], in spaces: [Int: String] = [:]) throws -> [Int: IPv4Prefix] {
    var subnets: [Int: IPv4Prefix] = [:]
    for _ in 0..<2000 where subnets.count < names.count {
      now = now.advanced(by: .milliseconds(10))
      deliver(number(below: 3))
      let host: Int = number(below: 3)
      guard let name = names[host], subnets[host] == nil else { continue }
      let space = AddressRange(IPv4Prefix(spaces[host] ?? "") ?? range)
      subnets[host] = try on(host) { try $0.claim(name, in: [space], at: now, &$1) }
    }
    deliver()
    try #require(subnets.count == names.count)
    return subnets
  }

  func setDockerSubnets(_ subnets: [IPv4Prefix?], on host: Int) {
    on(host) { $0.setDockerSubnets(subnets.compactMap(\.self), at: now, &$1) }
    deliver()
  }
}

@Suite struct NamedNetworkTests {
  @Test func hostsThatProposeDifferentSubnetsForOneNameAgree() throws {
    for seed: UInt64 in 0..<50 {
      let subnets = try NetworkCluster(seed: seed).create(
        [0: "shop", 1: "shop", 2: "shop"],
        in: [0: "10.33.0.0/16", 1: "10.34.0.0/16", 2: "10.35.0.0/16"])
      #expect(Set(subnets.values).count == 1, "seed \(seed)")
    }
  }

  @Test func concurrentNamesNeverShareASubnet() throws {
    let four: String = "10.32.0.0/22"
    for seed: UInt64 in 0..<50 {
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
    cluster.pass(.hostAddresses([exposed]), to: 2)
    for host in 0...1 { cluster.setDockerSubnets([subnet], on: host) }
    cluster.setDockerSubnets([], on: 0)
    #expect(cluster.hosts[2].reports.map(\.hosts) == [["h1"]])
    #expect(cluster.hosts[2].takeObsoleteHostAddresses().isEmpty)
    #expect(throws: ControlPlaneError.self) { try cluster.create([0: "blog"], in: [0: only]) }
    cluster.setDockerSubnets([], on: 1)
    #expect(cluster.hosts[2].takeObsoleteHostAddresses() == [exposed])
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
      cluster.on(0) { $0.setRangeOwners(Set(cluster.peers.prefix(owners)), &$1) }
      #expect(cluster.hosts[0].reports.map(\.name) == names)
    }
  }

  @Test func aNetworkCreatedOnBothSidesOfAPartitionIsReportedAndCanBeMerged() throws {
    let cluster = try NetworkCluster()
    cluster.silent = 2
    let older = try cluster.create([0: "shop"], in: [0: "10.34.0.0/16"])[0]
    cluster.setDockerSubnets([try cluster.create([2: "shop"], in: [2: "10.33.0.0/16"])[2]], on: 2)
    cluster.heal()
    for host in cluster.hosts { #expect(host.problems.first?.contains("on h2, remove") == true) }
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
