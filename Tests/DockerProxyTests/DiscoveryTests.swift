// SPDX-License-Identifier: Apache-2.0

import APICore
import ContainerRuntimeAPI
import FoundationEssentials
import Inet
import Queries
import Testing

@testable import Discovery

@Suite struct DiscoveryTests {
  private let a = PeerName(bits: 1)
  private let b = PeerName(bits: 2)
  private var cluster = ClusterContainers(expecting: [PeerName(bits: 2)])
  private var outageStart: Int?
  private var web = ListedContainer(
    id: String(repeating: "a", count: 64), name: "web-1", image: "box", created: 1, ports: [])

  init() {
    cluster.setNetworks(["web"])
    web.labels = ["tier": "front"]
    web.endpoints = [
      .init("web", isWeft: true, address: IPv4Prefix("10.40.0.2/24"), ipv6: nil),
      .init("bridge", isWeft: false, address: IPv4Prefix("172.17.0.2/16"), ipv6: nil),
    ]
  }

  /// Lets host b answer if it is asked. Returns the number of containers; nil before a list.
  private mutating func step(
    _ seconds: Int, _ presence: DiscoveryHosts.Presence, failure: HostFailure? = nil
  ) -> Int? {
    outageStart = presence == .absent ? outageStart ?? seconds : nil
    let hosts = DiscoveryHosts(
      local: a,
      all: [.init(name: a, nickname: "a"): .connected, .init(name: b, nickname: "b"): presence],
      outages: outageStart.map { [b: .seconds(seconds - $0)] } ?? [:])
    for (host, _) in cluster.advance(hosts, at: .seconds(seconds)) {
      var result = Result<ContainerList, HostFailure>.success(
        .init(version: "1", containers: host == b ? [web] : []))
      if let failure, host == b { result = .failure(failure) }
      cluster.finish(host, with: result, at: .seconds(seconds))
    }
    _ = cluster.advance(hosts, at: .seconds(seconds))
    return cluster.isReady ? cluster.count(on: "web") : nil
  }

  @Test func theListThatVersion060HandsOverIsRead() throws {
    let json = """
      {"entries": [{"host": "b", "isLocal": false, "container": {
        "id": "\(web.id)", "name": "web-1", "image": "box", "created": 1,
        "labels": {"tier": "front"}, "ports": [{"number": 80, "transport": "tcp"}],
        "endpoints": [{"network": "web", "isWeft": true, "address": "10.40.0.2/24"}]}}]}
      """
    let list = try JSONCoding.decode(InheritedList.self, from: Data(json.utf8))
    let container = list.containers(on: ["web"])[web.id]??.container
    #expect(container?.labels == ["tier": "front", "weft.host": "b"])
    #expect(container?.endpoints == [web.endpoints[0]])
    #expect(list.containers(on: ["other"]).isEmpty)
  }

  @Test mutating func aStartWaitsForTheHostsOfTheLastList() {
    var late = self
    let counts = [
      step(0, .absent), step(30, .connected, failure: .unreadable), step(32, .connected),
    ]
    #expect(counts == [nil, nil, 1])
    let list = cluster.takeChanges()
    #expect(list?[web.id]??.container.endpoints.count == 1)
    let without = [late.step(44, .absent), late.step(45, .absent)]
    #expect(without == [nil, 0])
  }

  @Test mutating func containersOutlastARestartButNotAnAbsenceOrARefusal() {
    let counts = [
      step(0, .connected), step(1, .restarting), step(90, .connected, failure: .unreadable),
      step(91, .absent), step(94, .absent), step(95, .absent), step(96, .connected),
      step(395, .connected, failure: .notServed), step(396, .connected, failure: .notServed),
      step(397, .connected, failure: .notServed),
    ]
    #expect(counts == [1, 1, 1, 1, 1, 0, 1, 1, 0, 0])
    #expect(cluster.problems.first?.message.contains("of b: too old") == true)
  }

  @Test func aCursorGetsOnlyTheChangesOnItsNetworks() throws {
    var (journal, hidden) = (ContainerJournal(instance: "1"), web)
    hidden.endpoints.removeFirst()
    for id in ["kept", "gone"] { journal.set(web, as: id) }
    let first = journal.list(on: ["web"], after: nil)
    journal.set(hidden, as: "hidden")
    #expect(journal.list(on: ["web"], after: first.version).containers == nil)
    journal.set(nil, as: "gone")
    journal.set(web, as: "new")
    let next = try JSONCoding.decode(
      ContainerList.self, from: JSONCoding.compact(journal.list(on: ["web"], after: first.cursor)))
    #expect(next.containers == nil)
    #expect(next.changes == ["gone": nil, "new": web.restricted(to: ["web"])])
    // An older socket, other networks, another daemon, and a socket that is too far behind.
    #expect(journal.list(on: ["web"], after: first.version).containers?.count == 2)
    #expect(journal.list(on: ["web", "db"], after: first.cursor).containers?.count == 2)
    #expect(ContainerJournal(instance: "2").list(on: ["web"], after: next.cursor).containers == [])
    for turn in 0...2 * ContainerJournal.lengthMin {
      journal.set(turn % 2 == 0 ? web : nil, as: "x")
    }
    #expect(journal.list(on: ["web"], after: next.cursor).containers?.count == 3)
  }

  @Test mutating func changesCannotGrowAListBeyondItsLimit() {
    _ = step(0, .connected)
    func send(_ digit: String, removing: String = "f") -> [Int] {
      var large = ListedContainer(
        id: String(repeating: digit, count: 64), name: "web", image: "box", created: 1, ports: [])
      large.endpoints = web.endpoints
      large.labels = ["note": String(repeating: "x", count: 6 << 20)]
      var list = ContainerList(version: "2", containers: nil)
      list.changes = [large.id: large, String(repeating: removing, count: 64): nil]
      cluster.finish(b, with: .success(list), at: .zero)
      return [cluster.count(on: "web"), cluster.problems.count { $0.message.contains("16 MiB") }]
    }
    let states = ["1", "1", "2", "3", "3"].map { send($0) } + [send("3", removing: "1")]
    #expect(states == [[2, 0], [2, 0], [3, 0], [3, 0], [3, 1], [3, 0]])
  }

  @Test mutating func changesToADiscardedListAreIgnored() {
    var list = ContainerList(version: "2", containers: nil)
    list.changes = [web.id: web]
    let counts = [step(0, .connected), step(1, .absent), step(9, .absent)]
    cluster.finish(b, with: .success(list), at: .seconds(9))
    #expect(counts + [cluster.count(on: "web")] == [1, 1, 0, 0])
  }

  @Test func eachDifferenceIsAnEventThatProxiesFollow() {
    var (catalog, sick, moved) = (DockerCatalog(), web, web)
    sick.health = .unhealthy
    (moved.health, moved.endpoints) = (.unhealthy, [])
    let actions = [web, web, sick, moved, nil].map { (new: ListedContainer?) in
      catalog.apply([web.id: new.map { HostedContainer($0, on: "b") }], at: 0).map(\.action)
    }
    #expect(actions == [["start"], [], ["health_status: unhealthy"], ["start"], ["die", "stop"]])
  }

  @Test(arguments: [
    (#"{"label":["tier=front","weft.host=b"]}"#, true), (#"{"label":["tier","other"]}"#, false),
    (#"{"name":{"db":true,"^/?web-1$":true}}"#, true), (#"{"name":["^eb"]}"#, false),
    (#"{"health":["none"],"network":["web"]}"#, true), (#"{"status":["exited"]}"#, false),
  ])
  func filtersSelectAsDockersDo(json: String, isListed: Bool) throws {
    let socket = DockerSocket { 0 }
    let request = try DockerRequest(
      method: "GET", path: "/containers/json", query: "filters=" + json)
    #expect(throws: DockerRefusal.self) { try socket.respond(to: request) }
    socket.publish([web.id: HostedContainer(web, on: "b")])
    #expect(try (socket.respond(to: request).body.count > 2) == isListed)
  }
}
