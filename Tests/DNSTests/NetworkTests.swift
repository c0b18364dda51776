// SPDX-License-Identifier: Apache-2.0

import DNS
import Inet
import TestSupport
import Testing

/// Tests that name resolution is scoped to the client's networks.
@Suite struct NetworkTests {
  private let shop = "10.40.0.2"
  private let blog = "10.41.0.2"
  private let both = "10.40.0.12"
  private let usual = "10.32.0.2"
  private let outsider = "172.17.0.2"

  private func registry() throws -> NameRegistry {
    var registry = NameRegistry(name: here, random: SeededGenerator(seed: testSeed()))
    for (index, (hostname, text)) in [
      ("cache", "10.40.0.11"), ("cache", "10.41.0.11"), ("proxy", "10.40.0.12"),
      ("proxy", "10.41.0.12"), ("db", "10.41.0.13"), ("api.v2", "10.40.0.14"),
    ].enumerated() {
      try registry.add("\(hostname).weave.local", address(text), for: "container\(index)")
    }
    try registry.add("printer.weave.local", address("192.0.2.7"), for: "weave:extern")
    try registry.add("gate.weave.local", address("10.41.0.1"), for: "weft:expose")
    registry.setOverrides(["front": address("10.32.0.80")])
    return registry
  }

  private func asking(_ registry: NameRegistry, from source: String) -> QueryFixture {
    func client(_ subnets: String...) -> DNSClientProfile {
      DNSClientProfile(networks: subnets.compactMap { IPv4Prefix($0) })
    }
    var asking = QueryFixture(registry.table)
    asking.source = address(source)
    asking.table.clients.others = DNSClientProfile()
    asking.table.clients.containers = [
      address(shop): client("10.40.0.2/24"), address(blog): client("10.41.0.2/24"),
      address(both): client("10.40.0.12/24", "10.41.0.12/24"),
      address(usual): client("10.32.0.2/12"),
    ]
    asking.table.clients.containers[address(usual)]?.enclosingNetwork = IPv4Prefix("10.32.0.2/12")
    asking.table.clients.containers[address(usual)]?.seesAllNetworks = true
    asking.table.clients.containers[address(blog)]?.isForwarded = false
    return asking
  }

  private func hears(
    _ text: String, from source: String, in given: NameRegistry? = nil
  ) throws -> String {
    var asking = asking(try given ?? registry(), from: source)
    let answer = try asking.sendQuery(text)
    return answer.code == .nameError
      ? "none" : answer.addresses.sorted().map(\.description).joined(separator: " ")
  }

  @Test func theClusterNamesAreThoseThatALocalClientResolves() throws {
    let registry: NameRegistry = try registry()
    let subnet = try #require(IPv4Prefix("10.40.0.0/24"))
    var client = DNSClientProfile(networks: [subnet])
    client.searchOrder = [
      SearchedNetwork("shop", subnet: subnet, links: ["redis": "cache"], zone: registry.table.zone)
    ]
    func names(searching domains: String...) -> [String] {
      registry.clusterNames(for: [client], searchLists: [domains]).names.map { "\($0)" }.sorted()
    }
    #expect(
      names(searching: "corp.example") == [
        "api.v2.", "api.v2.shop.", "cache.", "cache.shop.", "front.", "gate.", "printer.", "proxy.",
        "proxy.shop.", "redis.",
      ])
    #expect(names(searching: "weave.local").contains("db."))
  }

  @Test func oneContainerCannotDisplaceTheSearchDomainsOfOthers() throws {
    let lists = [["z.example", "."], ["Z.example."], (0..<100).map { "\($0).example" }]
    let domains = try registry().clusterNames(for: [], searchLists: lists).searchDomains
    #expect(domains.count == ClusterNames.searchDomainCountMax)
    #expect(domains.contains(try #require(DomainName("z.example"))))
  }

  @Test func aLimitedHostsNameResolvesOnlyInFullAndHidesNoOther() throws {
    var registry: NameRegistry = try registry()
    let own: [IPv4Address] = [address("10.40.0.224")]
    registry.setLimitedNames(["app.vps.weave.local.": own, "api.v2.weave.local.": own])
    #expect(try hears("app.vps.weave.local", from: shop, in: registry) == "10.40.0.224")
    #expect(try hears("api.v2.weave.local", from: shop, in: registry) == "10.40.0.14")
    var (with, without) = (asking(registry, from: shop), asking(try self.registry(), from: shop))
    for name in ["app", "app.weave.local", "app.vps", "app.vps.dns.podman"] {
      #expect(with.outcome(of: name) == without.outcome(of: name), "\(name)")
    }
    registry.setLimitedNames([:])
    #expect(try hears("app.vps.weave.local", from: shop, in: registry) == "none")
  }

  /// Adds another host with a Docker container `db` and a namespace `tool` in the shop's network.
  private func registryWithPeer(isStopped: Bool = false) throws -> NameRegistry {
    var (registry, peer) = (
      try registry(), NameRegistry(name: there, random: SeededGenerator(seed: testSeed()))
    )
    try peer.add("tool.weave.local", address("10.40.0.21"), for: "/run/netns/tool")
    if isStopped {
      try peer.setStopped(
        "db.weave.local.", at: address("10.40.0.20"), keepsAddress: true, wallClock: noon)
    } else {
      try peer.add("db.weave.local", address("10.40.0.20"), for: String(repeating: "a", count: 64))
    }
    registry.acceptEntries(of: [there])
    for one in peer.takeGossipPayloads(wallClock: noon) {
      _ = try registry.handle(one.payload, on: one.channel, by: .broadcast, wallClock: noon)
    }
    return registry
  }

  @Test(arguments: [false, true])
  func anUnreachableHostsNameIsTheLastResortOfItsNetwork(isStopped: Bool) throws {
    var registry = try registryWithPeer(isStopped: isStopped)
    #expect(try hears("db", from: shop, in: registry) == (isStopped ? "none" : "10.40.0.20"))
    let names = registry.namesToRetain(of: there)
    registry.dropEntries(of: [there])
    registry.retain(names, of: there)
    #expect(try hears("db", from: shop, in: registry) == "10.40.0.20")
    #expect(try hears("db", from: blog, in: registry) == "10.41.0.13")
    #expect(try hears("db.weave.local", from: shop, in: registry) == "10.41.0.13")
    #expect(try hears("tool", from: shop, in: registry) == "none")
    var reused = registry
    try reused.add("stranger.weave.local", address("10.40.0.20"), for: "stranger")
    #expect(try hears("db", from: shop, in: reused) == "none")
    try registry.add("db.weave.local", address("10.40.0.30"), for: "standby")
    #expect(try hears("db", from: shop, in: registry) == "10.40.0.30")
  }

  @Test func aReverseNameLeadsBackToOneContainer() throws {
    var registry = try registryWithPeer()
    let (docker, podman) = (address("10.40.0.20"), address("10.40.0.31"))
    try registry.add("db.weave.local", podman, for: "/run/netns/netns-1 eth0")
    #expect(registry.table.name(of: docker) == name("aaaaaaaaaaaa.weave.local"))
    #expect(registry.table.name(of: podman) == name("ip-10-40-0-31.weave.local"))
    #expect(try hears("ip-10-40-0-31", from: shop, in: registry) == "\(podman)")
    registry.remove(hostname: "db.weave.local", wallClock: noon)
    #expect(registry.table.name(of: docker) == name("db.weave.local"))
    #expect(try hears("ip-10-40-0-31", from: shop, in: registry) == "none")
  }

  @Test func aServiceOfOneNetworkLeavesTheOthersTheirContainers() throws {
    var registry = try registry()
    let subnet = try #require(IPv4Prefix("10.40.0.0/24"))
    registry.setOverride("cache", in: subnet, to: address("10.40.0.80"), replicas: [])
    #expect(try hears("cache", from: both, in: registry) == "10.40.0.80 10.41.0.11")
    registry.setOverride("cache", in: subnet, to: nil, replicas: [])
    #expect(try hears("cache", from: shop, in: registry) == "10.40.0.11")
  }

  @Test func membersFindThemselvesAndEachOther() throws {
    var registry = try registry()
    registry.setOverride(
      "cache", in: try #require(IPv4Prefix("10.40.0.0/24")), to: address("10.40.0.80"),
      replicas: [address(shop)])
    #expect(try hears("cache", from: shop, in: registry) == shop)
    #expect(try hears("cache.weave.local", from: shop, in: registry) == "10.40.0.80")
    #expect(!registry.table.hasAnsweredMembers)
    for name in ["TASKS.cache", "tasks.cache.weave.local", "tasks.cache.dns.podman"] {
      #expect(try hears(name, from: shop, in: registry) == "\(shop) 10.40.0.11")
      #expect(try hears(name, from: blog, in: registry) == "10.41.0.11")
    }
    #expect(registry.table.hasAnsweredMembers)
    for name in ["tasks", "tasks.weave.local", "tasks.db.dns.podman", "tasks.api.v2.dns.podman"] {
      #expect(try hears(name, from: shop, in: registry) == "none")
    }
    registry.setReplicas(["front": [address("10.32.0.9")]])
    #expect(try hears("tasks.front.weave.local", from: usual, in: registry) == "10.32.0.9")
    try registry.add("tasks.cache.weave.local", address("10.40.0.40"), for: "real")
    #expect(try hears("tasks.cache", from: shop, in: registry) == "10.40.0.40")
  }

  @Test func memberNamesAreHostnamesThatDifferByHost() {
    #expect(MemberNames.name(of: "Shop_db_1", on: "vps.example") == "shop-db-1-on-vps-example")
    let long = ["a", "b"].map { MemberNames.name(of: String(repeating: "x", count: 70), on: $0) }
    #expect(long[0] != long[1] && long.allSatisfy { $0.count <= 63 })
  }

  @Test func anImportResolvesOnlyInItsNetwork() throws {
    var registry = try registry()
    let prefix = try #require(IPv4Prefix("10.40.0.80/24"))
    registry.setImports(["nas": [prefix], "cache": [prefix]])
    for name in ["nas", "nas.weave.local"] {
      #expect(try hears(name, from: shop, in: registry) == "10.40.0.80")
      #expect(try hears(name, from: blog, in: registry) != "10.40.0.80")
      #expect(try hears(name, from: usual, in: registry) != "10.40.0.80")
    }
    #expect(try hears("cache.weave.local", from: shop, in: registry) == "10.40.0.80")
    #expect(try hears("cache", from: blog, in: registry) == "10.41.0.11")
    registry.setImports([:])
    #expect(try hears("cache", from: shop, in: registry) == "10.40.0.11")
  }

  @Test func aPreferredAliasHidesOthersOnlyFromShortQueriesOfItsNetwork() throws {
    var registry = try registry()
    try registry.add("db.weave.local", address("10.41.0.14"), for: "second")
    registry.prefer(try #require(IPv4Prefix("10.41.0.14/24")), of: "db.weave.local.")
    #expect(try hears("db", from: blog, in: registry) == "10.41.0.14")
    #expect(try hears("db.weave.local", from: blog, in: registry) == "10.41.0.13 10.41.0.14")
    #expect(try hears("db", from: usual, in: registry) == "10.41.0.13 10.41.0.14")
  }

  private func dockerHears(
    _ text: String, order: [(String, String)], in registry: NameRegistry
  ) throws -> String {
    var asking = asking(registry, from: both)
    asking.table.clients.containers[address(both)]?.searchOrder = try order.map {
      SearchedNetwork(
        $0, subnet: try #require(IPv4Prefix($1)), links: ["Store": "db"], zone: registry.table.zone)
    }
    if case .forward = asking.outcome(of: text) { return "forwarded" }
    return try asking.sendQuery(text).addresses.sorted().map(\.description).joined(separator: " ")
  }

  @Test(arguments: [
    ("cache", "10.40.0.11", "10.41.0.11"), ("db", "10.41.0.13", "10.41.0.13"),
    ("cache.blog_net", "10.41.0.11", "10.41.0.11"), ("api.v2.Shop.Net", "10.40.0.14", "10.40.0.14"),
    ("db.shop.net", "forwarded", "forwarded"), ("store", "10.41.0.13", "10.41.0.13"),
    ("cache.weave.local", "10.40.0.11 10.41.0.11", "10.40.0.11 10.41.0.11"),
  ])
  func theFirstNetworkOfADockerContainerAnswers(name: String, first: String, second: String) throws
  {
    let order = [("shop.net", "10.40.0.0/24"), ("blog_net", "10.41.0.0/24")]
    #expect(try dockerHears(name, order: order, in: registry()) == first)
    #expect(try dockerHears(name, order: order.reversed(), in: registry()) == second)
  }

  @Test func aDockerContainersShortIDResolvesWhileItHasAName() throws {
    var registry = try registry()
    let id = String(repeating: "0123456789abcdef", count: 4)
    for name in ["one", "two"] {
      try registry.add("\(name).weave.local", address("10.40.0.20"), for: id)
    }
    #expect(try hears("0123456789ab", from: blog, in: registry) == "none")
    #expect("\(try #require(registry.table.name(of: address("10.40.0.20"))))".hasPrefix("one."))
    _ = registry.remove(container: id, hostname: "one.weave.local.", wallClock: 1)
    #expect(try hears("0123456789ab", from: shop, in: registry) == "10.40.0.20")
    _ = registry.remove(container: id, wallClock: 1)
    #expect(try hears("0123456789ab", from: shop, in: registry) == "none")
  }

  @Test func aPinnedNameDoesNotFallBackToAnotherNetwork() throws {
    var asking = asking(try registry(), from: both)
    let (subnet, zone) = (try #require(IPv4Prefix("10.40.0.0/24")), asking.table.zone)
    for name in ["db", "cache"] {
      asking.table.clients.containers[address(both)]?.pin(name, to: subnet, in: zone)
    }
    #expect(try asking.sendQuery("db").code == .nameError)
    #expect(try asking.sendQuery("cache").addresses == [address("10.40.0.11")])
  }

  @Test func aContainerWithItsOwnServerIsRefusedExternalNames() throws {
    var asking = asking(try registry(), from: shop)
    asking.table.clients.containers[address(shop)]?.hasOwnServer = true
    #expect(try asking.sendQuery("example.com").code == .refused)
    #expect(try asking.sendQuery("cache").addresses == [address("10.40.0.11")])
  }

  @Test func shortNamesAreThoseOfTheOwnNetworks() throws {
    #expect(try hears("cache", from: shop) == "10.40.0.11")
    #expect(try hears("cache", from: blog) == "10.41.0.11")
    #expect(try hears("cache", from: both) == "10.40.0.11 10.41.0.11")
    #expect(try hears("db", from: shop) == "none")
    #expect(try hears("db", from: outsider) == "none")
    #expect(try hears("db", from: usual) == "10.41.0.13")
    var asking = asking(try registry(), from: shop)
    #expect(try asking.sendQuery("db", .aaaa).code == .nameError)
  }

  @Test func podmansDomainStandsForShortNames() throws {
    #expect(try hears("cache.dns.podman", from: shop) == "10.40.0.11")
    #expect(try hears("Proxy.DNS.podman", from: blog) == "10.41.0.12")
    #expect(try hears("printer.dns.podman", from: shop) == "192.0.2.7")
    #expect(try hears("api.v2.dns.podman", from: shop) == "10.40.0.14")
    #expect(try hears("db.dns.podman", from: usual) == "10.41.0.13")
    #expect(try hears("db.dns.podman", from: shop) == "none")
    var (near, far) = (asking(try registry(), from: shop), asking(try registry(), from: outsider))
    #expect(near.outcome(of: "dns.podman") == .forward(type: .a))
    #expect(near.outcome(of: "cache.xdns.podman") == .forward(type: .a))
    #expect(far.outcome(of: "cache.dns.podman") == .forward(type: .a))
  }

  @Test func fullNamesAreForAllWithTheAddressesThatEachReaches() throws {
    #expect(try hears("db.weave.local", from: shop) == "10.41.0.13")
    #expect(try hears("proxy.weave.local", from: shop) == "10.40.0.12")
    #expect(try hears("proxy.weave.local", from: outsider) == "10.40.0.12 10.41.0.12")
  }

  @Test func servicesHostsAndMachinesAreForAll() throws {
    for source in [shop, outsider] {
      #expect(try hears("printer", from: source) == "192.0.2.7")
      #expect(try hears("gate", from: source) == "10.41.0.1")
      #expect(try hears("front", from: source) == "10.32.0.80")
    }
  }

  @Test func dottedNameHidesOneOfTheInternetOnlyOnItsOwnNetwork() throws {
    #expect(try hears("API.v2", from: shop) == "10.40.0.14")
    var near = asking(try registry(), from: shop)
    let other = try near.sendQuery("api.v2", .aaaa)
    #expect(other.code == .noError && other.answers.isEmpty)
    #expect(near.outcome(of: "api.v2", .mx) == .forward(type: .mx))
    #expect(near.outcome(of: "www.v2") == .forward(type: .a))
    let long = String(repeating: String(repeating: "x", count: 61) + ".", count: 4)
    #expect(near.outcome(of: long) == .forward(type: .a))
    for source in [usual, outsider] {
      var far = asking(try registry(), from: source)
      #expect(far.outcome(of: "api.v2") == .forward(type: .a))
    }
  }

  @Test func nobodyElseIsAskedForAnInternalNetwork() throws {
    var asking = asking(try registry(), from: blog)
    #expect(try asking.sendQuery("www.example.org").code == .refused)
  }

  @Test(arguments: BalancingPolicy.allCases)
  func balancingChoosesAmongWhatIsReached(_ balancing: BalancingPolicy) throws {
    var registry = try registry()
    try registry.add("cache.weave.local", address("10.41.0.21"), for: "second")
    try registry.setBalancing(balancing, of: "cache.weave.local", wallClock: noon)
    var asking = asking(registry, from: blog)
    let answers = try (0..<64).map { _ in try asking.sendQuery("cache").addresses }
    let own: Set = [address("10.41.0.11"), address("10.41.0.21")]
    #expect(Set(answers.joined()) == own && Set(answers.compactMap(\.first)) == own)
  }

  @Test func nameThatIsMadeCommonIsSoOnAllHosts() throws {
    var origin = try registry()
    var other = NameRegistry(name: there, random: SeededGenerator(seed: testSeed(2)))
    other.acceptEntries(of: [here])
    for (isCommon, expected) in [(true, "10.41.0.13"), (false, "none")] {
      try origin.setCommon(isCommon, "DB.weave.local", at: address("10.41.0.13"), wallClock: noon)
      for saying in origin.takeGossipPayloads(wallClock: noon) {
        _ = try other.handle(saying.payload, on: saying.channel, by: .broadcast, wallClock: noon)
      }
      #expect(try hears("db", from: shop, in: origin) == expected)
      #expect(try hears("db", from: shop, in: other) == expected)
    }
  }
}
