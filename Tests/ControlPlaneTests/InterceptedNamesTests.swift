// SPDX-License-Identifier: Apache-2.0

import Components
import DNS
import DNSAPI
import Inet
import TestSupport
import Testing

@testable import DNSComponents

@Suite struct InterceptedNamesTests {
  private let own = DockerNetworking.Network("blog", subnet: IPv4Prefix("10.40.0.0/24"))
  private let shared = DockerNetworking.Network("proxy", subnet: IPv4Prefix("10.41.0.0/24"))
  private let bridge = DockerNetworking.Network("traefik", subnet: nil)
  private let resolver = [UnderlayAddress(OverlayDNS.resolverAddress)]

  /// `local` are the networks in which this host has a `db`, and `addresses` those of any `db`.
  private func intercepted(
    on networks: [DockerNetworking.Network], local: [DockerNetworking.Network],
    addresses: [String], hasResolver: Bool = true, isService: Bool = false
  ) throws -> [String] {
    var registry = NameRegistry(name: PeerName(bits: 1), random: SeededGenerator(seed: testSeed()))
    for text in addresses {
      try registry.add("db.weave.local", try #require(IPv4Address(text)), for: text)
    }
    if isService, let subnet = own.subnet {
      registry.setOverride("db", in: subnet, to: IPv4Address("10.40.0.80"), replicas: [])
    }
    var names = InterceptedNames()
    names.record(
      DockerNetworking(networks: networks, servers: hasResolver ? resolver : []), of: "web",
      behind: ["veth"])
    for network in local {
      names.record(
        DockerNetworking(networks: [network], servers: [], names: [network.name: ["db"]]),
        of: network.name, behind: [])
    }
    var outbox = EventOutbox()
    let taken = names.take(from: registry, &outbox)
    #expect(names.take(from: registry, &outbox) == nil)
    return try #require(taken)["veth"]?.names ?? []
  }

  @Test func namesThatDockerGetsRightStayWithDocker() throws {
    let both = ["10.40.0.2", "10.41.0.2"]
    #expect(try intercepted(on: [own], local: [], addresses: both) == [])
    #expect(try intercepted(on: [own, shared], local: [own, shared], addresses: both) == [])
    #expect(try intercepted(on: [own, bridge], local: [own], addresses: both) == [])
    #expect(try intercepted(on: [own, shared], local: [], addresses: ["10.41.0.2"]) == [])
    #expect(try intercepted(on: [own], local: [own], addresses: both, hasResolver: false) == [])
  }

  @Test func aRemoteNameOfAnEarlierNetworkBeatsALocalOne() throws {
    let both = ["10.40.0.2", "10.41.0.2"]
    #expect(try intercepted(on: [shared, own], local: [shared], addresses: both) == ["db"])
    #expect(try intercepted(on: [shared, own], local: [], addresses: ["10.40.0.2"]) == ["db"])
    var first = shared
    first.priority = 1
    #expect(try intercepted(on: [first, own], local: [first], addresses: both) == [])
  }

  @Test func anOverlayRanksLikeABridge() throws {
    let addresses = ["10.40.0.2"]
    #expect(
      try intercepted(on: [own, bridge], local: [own, bridge], addresses: addresses) == ["db"])
    var hidden = own
    hidden.isInternal = true
    #expect(try intercepted(on: [hidden, bridge], local: [bridge], addresses: addresses) == [])
  }

  @Test func aRestartKeepsTheNamesUntilEverythingIsKnownAgain() {
    let registry = NameRegistry(name: PeerName(bits: 1), random: SeededGenerator(seed: testSeed()))
    let saved = ["veth": Interception(names: ["db"])]
    var (names, outbox) = (InterceptedNames(saved: saved), EventOutbox())
    #expect(names.take(from: registry, &outbox) == saved)
    for _ in 0..<20 { names.tick(isRegistryComplete: true) { _ in true } }
    #expect(names.take(from: registry, &outbox) == nil)
    names.record(DockerNetworking(networks: [own], servers: resolver), of: "web", behind: ["veth"])
    names.tick(isRegistryComplete: false) { _ in true }
    #expect(names.take(from: registry, &outbox) == saved)
    names.tick(isRegistryComplete: true) { _ in true }
    #expect(names.take(from: registry, &outbox) == [:])
  }

  @Test func aNameStaysWithItsNetworkWhileItsHostIsDown() throws {
    var registry = NameRegistry(name: PeerName(bits: 1), random: SeededGenerator(seed: testSeed()))
    for text in ["10.40.0.2", "10.41.0.2"] {
      try registry.add("db.weave.local", try #require(IPv4Address(text)), for: text)
    }
    var (names, outbox) = (InterceptedNames(), EventOutbox())
    names.record(
      DockerNetworking(networks: [own, shared], servers: resolver), of: "web", behind: ["veth"])
    let pinned = ["veth": Interception(names: ["db"], pins: ["db": try #require(own.subnet)])]
    #expect(names.take(from: registry, &outbox) == pinned)
    _ = registry.remove(container: "10.40.0.2", wallClock: 1)
    #expect(names.take(from: registry, &outbox) == pinned)
    names.record(
      DockerNetworking(networks: [own], servers: [], names: [own.name: ["db"]]), of: "db",
      behind: [])
    #expect(names.take(from: registry, &outbox) == [:])
  }

  @Test func aLocalNameDoesNotPassToAnotherHostsNamesake() throws {
    var registry = NameRegistry(name: PeerName(bits: 1), random: SeededGenerator(seed: testSeed()))
    var peer = NameRegistry(name: PeerName(bits: 2), random: SeededGenerator(seed: testSeed()))
    try registry.add("db.weave.local", try #require(IPv4Address("10.40.0.2")), for: "own")
    try peer.add("db.weave.local", try #require(IPv4Address("10.41.0.9")), for: "other")
    registry.acceptEntries(of: [peer.name])
    for one in peer.takeGossipPayloads(wallClock: 1) {
      _ = try registry.handle(one.payload, on: one.channel, by: .broadcast, wallClock: 1)
    }
    var (names, outbox) = (InterceptedNames(), EventOutbox())
    names.record(
      DockerNetworking(
        networks: [own, shared], servers: resolver, names: [own.name: ["db"], shared.name: ["db"]]),
      of: "web", behind: ["veth"])
    let pinned = ["veth": Interception(pins: ["db": try #require(own.subnet)])]
    #expect(names.take(from: registry, &outbox) == pinned)
  }

  @Test func aServiceBeatsALocalContainerOfItsName() throws {
    let names = try intercepted(on: [own], local: [own], addresses: ["10.40.0.2"], isService: true)
    #expect(names == ["db", "db.blog"])
  }

  @Test func aContainerWithoutTheResolverGetsTheRemoteNames() throws {
    let names = try intercepted(on: [own], local: [], addresses: ["10.40.0.2"], hasResolver: false)
    #expect(names == ["db", "db.blog"])
  }

  @Test func remoteNamesBypassADockerThatForwardsNothingFromInternalNetworks() throws {
    var inner = own
    inner.isInternal = true
    #expect(try intercepted(on: [inner], local: [], addresses: ["10.40.0.2"]) == [])
    inner.blocksForwarding = true
    #expect(try intercepted(on: [inner], local: [], addresses: ["10.40.0.2"]) == ["db", "db.blog"])
    #expect(try intercepted(on: [inner], local: [inner], addresses: ["10.40.0.2"]) == [])
    // A second network that is not internal makes Docker forward again.
    #expect(try intercepted(on: [inner, shared], local: [], addresses: ["10.40.0.2"]) == [])
  }

  @Test func reverseLookupsOfOtherHostsBypassADockerThatForwardsNothing() throws {
    var registry = NameRegistry(name: PeerName(bits: 1), random: SeededGenerator(seed: testSeed()))
    var peer = NameRegistry(name: PeerName(bits: 2), random: SeededGenerator(seed: testSeed()))
    try registry.add("db.weave.local", try #require(IPv4Address("10.40.0.2")), for: "own")
    try peer.add("db.weave.local", try #require(IPv4Address("10.40.0.9")), for: "remote")
    try peer.add("db.weave.local", try #require(IPv4Address("10.41.0.9")), for: "foreign")
    registry.acceptEntries(of: [peer.name])
    for one in peer.takeGossipPayloads(wallClock: 1) {
      _ = try registry.handle(one.payload, on: one.channel, by: .broadcast, wallClock: 1)
    }
    var (names, outbox, inner) = (InterceptedNames(), EventOutbox(), own)
    inner.blocksForwarding = true
    names.record(
      DockerNetworking(networks: [inner], servers: resolver), of: "web", behind: ["veth"])
    let taken = try #require(names.take(from: registry, &outbox)?["veth"])
    #expect(taken.names.filter { $0.hasSuffix("arpa") } == ["9.0.40.10.in-addr.arpa"])
  }

  /// Each container on the other host takes two names and a reverse name.
  @Test(arguments: [(170, nil), (171, "reverse lookups fail"), (257, "lead to another network")])
  func namesBeyondTheLimitAreReported(count: Int, effect: String?) throws {
    var registry = NameRegistry(name: PeerName(bits: 1), random: SeededGenerator(seed: testSeed()))
    var peer = NameRegistry(name: PeerName(bits: 2), random: SeededGenerator(seed: testSeed()))
    for number in 0..<count {
      try peer.add("c\(number).weave.local", read("10.40.0.\(1 + number % 250)"), for: "c\(number)")
    }
    registry.acceptEntries(of: [peer.name])
    for one in peer.takeGossipPayloads(wallClock: 1) {
      _ = try registry.handle(one.payload, on: one.channel, by: .broadcast, wallClock: 1)
    }
    var (names, outbox, inner) = (InterceptedNames(), EventOutbox(), own)
    inner.blocksForwarding = true
    names.record(
      DockerNetworking(networks: [inner], servers: resolver), of: "web", behind: ["veth"])
    let taken = try #require(names.take(from: registry, &outbox)?["veth"])
    #expect(taken.names.count == min(3 * count, InterceptedNames.countMax))
    #expect(
      names.problems.map { $0.message.contains(effect ?? "") } == (effect == nil ? [] : [true]))
  }

  @Test(arguments: testSeeds(5)) func updatesEqualAFreshComputation(seed: UInt64) throws {
    var random = SeededGenerator(seed: seed)
    func draw(_ count: Int) -> Int { Int.random(in: 0..<count, using: &random) }
    var registry = NameRegistry(name: PeerName(bits: 1), random: SeededGenerator(seed: seed))
    var (names, outbox) = (InterceptedNames(), EventOutbox())
    var running: [String: DockerNetworking] = [:]
    var result: [String: Interception] = [:]
    for _ in 0..<150 {
      let (id, name, network) = ("c\(draw(5))", "n\(draw(4))", [own, shared][draw(2)])
      let address: IPv4Address = read("10.4\(draw(2)).0.\(1 + draw(4))")
      switch draw(7) {
      case 0, 1: try registry.add("\(name).weave.local", address, for: id)
      case 2: registry.remove(container: id, wallClock: 1)
      case 3:
        registry.setOverride(
          name, in: try #require(network.subnet), to: draw(3) == 0 ? address : nil, replicas: [])
      case 4:
        running[id] = nil
        names.forget(id) { _ in false }
      default:
        let new = DockerNetworking(networks: [network], servers: [], names: [network.name: [name]])
        running[id] = new
        names.record(new, of: id, behind: [id])
      }
      var fresh = InterceptedNames()
      for (id, networking) in running { fresh.record(networking, of: id, behind: [id]) }
      let expected = fresh.take(from: registry, &outbox) ?? [:]
      result = names.take(from: registry, &outbox) ?? result
      #expect(result == expected)
    }
  }

  @Test func onlyTheNamesOfANewContainerAreExamined() throws {
    var registry = NameRegistry(name: PeerName(bits: 1), random: SeededGenerator(seed: testSeed()))
    var (names, outbox) = (InterceptedNames(), EventOutbox())
    for number in 1...100 {
      let id = "c\(number)"
      try registry.add("\(id).weave.local", read("10.40.0.\(number)"), for: id)
      names.record(
        DockerNetworking(networks: [own], servers: [], names: [own.name: [id]]), of: id,
        behind: [id])
      #expect(names.take(from: registry, &outbox) == [:])
    }
    #expect(names.stepCount <= 300)
  }
}
