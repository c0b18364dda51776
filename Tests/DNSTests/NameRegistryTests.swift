// SPDX-License-Identifier: Apache-2.0

import DNS
import Inet
import TestSupport
import Testing

@Suite struct NameRegistryTests {
  private static func registry(
    _ host: PeerName = here, saved: [GossipedDNSRecord] = []
  ) -> NameRegistry {
    NameRegistry(name: host, saved: saved, random: SeededGenerator(seed: testSeed(host.bits)))
  }

  /// Delivers gossip to `registry`; returns the number of payloads to relay.
  private static func emit(
    _ gossipPayloads: [NameGossipPayload], to registry: inout NameRegistry,
    at wallClock: Int64 = noon
  ) throws -> Int {
    try gossipPayloads.reduce(0) { count, saying in
      try count
        + registry.handle(saying.payload, on: saying.channel, by: .gossip, wallClock: wallClock)
        .count
    }
  }

  @Test func namesAreAddedAndRemoved() throws {
    var registry = Self.registry()
    #expect(try registry.add("C1.weave.local", address("10.32.0.1"), for: "c1"))
    #expect(try registry.add("c1.weave.local.", address("10.32.0.2"), for: "c1"))
    #expect(try registry.add("alias.weave.local", address("10.32.0.1"), for: "c1"))
    #expect(try registry.add("c2.weave.local", address("10.32.0.3"), for: "c2"))
    #expect(registry.table.addresses(of: name("c1.WEAVE.local"))?.count == 2)
    #expect(registry.table.name(of: address("10.32.0.1")) == name("alias.weave.local"))
    #expect(registry.remove(container: "c1", address: address("10.32.0.1"), wallClock: noon) == 2)
    #expect(registry.table.addresses(of: name("c1.weave.local")) == [address("10.32.0.2")])
    #expect(registry.table.name(of: address("10.32.0.1")) == nil)
    #expect(registry.remove(hostname: "C2.Weave.Local", wallClock: noon) == 1)
    #expect(registry.remove(address: address("10.32.0.2"), wallClock: noon) == 1)
    #expect(registry.remove(wallClock: noon) == 0 && registry.table.count == 0)
    #expect(registry.entries.count == 4 && registry.entries.allSatisfy { $0.version == 1 })
  }

  @Test func namesOutsideTheDomainAreLeftAlone() throws {
    var registry = Self.registry()
    #expect(try !registry.add("c1.example.org", address("10.32.0.1"), for: "c1"))
    #expect(registry.count == 0 && registry.takeGossipPayloads(wallClock: noon).isEmpty)
  }

  @Test(arguments: [
    "", ".", "a..weave.local", "a b.weave.local", "ä.weave.local", #"a\.b.weave.local"#,
  ])
  func textThatIsNoNameIsRefused(text: String) {
    var registry = Self.registry()
    let error = #expect(throws: NameRegistryError.self) {
      try registry.add(text, address("10.32.0.1"), for: "c1")
    }
    #expect(error?.description.contains("c1.weave.local") == true)
    #expect(throws: NameRegistryError.container("")) {
      try registry.add("c1.weave.local", address("10.32.0.1"), for: "")
    }
  }

  @Test func nameThatComesBackHasAHigherVersionAndItsOldCase() throws {
    var registry = Self.registry()
    try registry.add("C1.weave.local", address("10.32.0.1"), for: "c1")
    registry.remove(container: "c1", wallClock: noon)
    try registry.add("c1.weave.local", address("10.32.0.1"), for: "c1")
    let entry = try #require(registry.entries.first)
    #expect(registry.count == 1 && entry.hostname == "C1.weave.local.")
    #expect(entry.version == 2 && entry.isLive)
  }

  @Test func changesAreToldOnceAndTogether() throws {
    var registry = Self.registry()
    var other = Self.registry(there)
    other.acceptEntries(of: [here])
    try registry.add("c1.weave.local", address("10.32.0.1"), for: "c1")
    try registry.add("c2.weave.local", address("10.32.0.2"), for: "c2")
    registry.remove(container: "c2", wallClock: noon)
    let gossipPayloads = registry.takeGossipPayloads(wallClock: noon)
    #expect(gossipPayloads.count == 1 && registry.takeGossipPayloads(wallClock: noon).isEmpty)
    #expect(try Self.emit(gossipPayloads, to: &other) == 1)
    #expect(other.entries == registry.entries)
    // Duplicates are not relayed.
    #expect(try Self.emit(gossipPayloads, to: &other) == 0)
  }

  @Test func broadcastsArePassedOnThoughTheyAreNoNews() throws {
    var registry = Self.registry()
    var other = Self.registry(there)
    other.acceptEntries(of: [here])
    try registry.add("c1.weave.local", address("10.32.0.1"), for: "c1")
    let payload = try #require(registry.takeGossipPayloads(wallClock: noon).first?.payload)
    for _ in 0..<2 {
      #expect(
        try other.handle(payload, on: .names, by: .broadcast, wallClock: noon) == [payload])
    }
  }

  @Test func entriesOfStrangersWaitUntilSomebodyTellsOfThem() throws {
    var registry = Self.registry()
    var other = Self.registry(there)
    try registry.add("c1.weave.local", address("10.32.0.1"), for: "c1")
    let gossipPayloads = registry.takeGossipPayloads(wallClock: noon)
    #expect(try Self.emit(gossipPayloads, to: &other) == 0 && other.count == 0)
    other.acceptEntries(of: [here])
    #expect(other.count == 1 && other.table.count == 1)
    other.dropEntries(of: [here])
    #expect(other.count == 0 && other.table.count == 0)
    #expect(other.table.name(of: address("10.32.0.1")) == nil)
  }

  @Test func clocksThatDifferByMoreThanAQuarterOfAnHourEndTheConnection() throws {
    var registry = Self.registry()
    try registry.add("c1.weave.local", address("10.32.0.1"), for: "c1")
    let gossipPayloads = registry.takeGossipPayloads(wallClock: noon)
    var other = Self.registry(there)
    other.acceptEntries(of: [here])
    #expect(try Self.emit(gossipPayloads, to: &other, at: noon - 900) == 1)
    #expect(throws: NameRegistryError.clock(901)) {
      try Self.emit(gossipPayloads, to: &other, at: noon - 901)
    }
    #expect(throws: NameRegistryError.clock(-901)) {
      try Self.emit(gossipPayloads, to: &other, at: noon + 901)
    }
  }

  @Test func olderNewsReviveNothing() throws {
    var registry = Self.registry()
    var other = Self.registry(there)
    other.acceptEntries(of: [here])
    try registry.add("c1.weave.local", address("10.32.0.1"), for: "c1")
    let added = registry.takeGossipPayloads(wallClock: noon)
    registry.remove(container: "c1", wallClock: noon)
    let removed = registry.takeGossipPayloads(wallClock: noon)
    #expect(try Self.emit(removed, to: &other) == 1)
    #expect(try Self.emit(added, to: &other) == 0 && other.table.count == 0)
  }

  @Test func tombstonesStayHalfAnHourAndDoNotComeBack() throws {
    var registry = Self.registry()
    var other = Self.registry(there)
    other.acceptEntries(of: [here])
    try registry.add("c1.weave.local", address("10.32.0.1"), for: "c1")
    registry.remove(container: "c1", wallClock: noon)
    registry.sweep(wallClock: noon + 1800)
    #expect(registry.count == 1)
    let late = registry.state(of: .names, wallClock: noon + 1801)
    registry.sweep(wallClock: noon + 1801)
    #expect(registry.count == 0 && registry.state(of: .names, wallClock: noon).isEmpty)
    for payload in late {
      #expect(try other.handle(payload, on: .names, by: .gossip, wallClock: noon + 1801).isEmpty)
      #expect(try registry.handle(payload, on: .names, by: .gossip, wallClock: noon + 1801).isEmpty)
    }
    #expect(other.count == 0 && registry.count == 0)
  }

  @Test func restartedHostTakesBackWhatItSaidBefore() throws {
    var before = Self.registry()
    var other = Self.registry(there)
    other.acceptEntries(of: [here])
    try before.add("gone.weave.local", address("10.32.0.1"), for: "old")
    try before.add("stays.weave.local", address("10.32.0.2"), for: "same")
    before.remove(container: "same", wallClock: noon)
    #expect(try Self.emit(before.takeGossipPayloads(wallClock: noon), to: &other) == 1)

    var restarted = Self.registry()
    restarted.acceptEntries(of: [there])
    try restarted.add("stays.weave.local", address("10.32.0.2"), for: "same")
    let state = other.state(of: .names, wallClock: noon).map {
      NameGossipPayload(channel: .names, payload: $0)
    }
    _ = restarted.takeGossipPayloads(wallClock: noon)
    #expect(try Self.emit(state, to: &restarted) == 0)
    #expect(restarted.table.addresses(of: name("gone.weave.local")) == nil)
    #expect(try Self.emit(restarted.takeGossipPayloads(wallClock: noon), to: &other) == 1)
    #expect(other.table.addresses(of: name("gone.weave.local")) == nil)
    #expect(other.table.addresses(of: name("stays.weave.local")) == [address("10.32.0.2")])
    // Both registries have converged.
    #expect(try Self.emit(state, to: &restarted) == 0)
    #expect(restarted.takeGossipPayloads(wallClock: noon).isEmpty)
  }

  @Test func savedNamesAreThereAfterARestart() throws {
    var registry = Self.registry()
    try registry.add("printer.weave.local", address("192.0.2.7"), for: "weave:extern")
    try registry.add("gone.weave.local", address("192.0.2.8"), for: "weave:extern")
    registry.remove(hostname: "gone.weave.local", wallClock: noon)
    let foreign = GossipedDNSRecord(
      hostname: "x.weave.local.", container: "x", origin: there, address: address("10.32.0.1"))
    let restarted = Self.registry(saved: registry.entries + [foreign])
    #expect(restarted.entries.map(\.hostname) == ["printer.weave.local."])
    #expect(restarted.table.addresses(of: name("printer.weave.local")) == [address("192.0.2.7")])
  }

  @Test func registryDoesNotGrowBeyondItsLimit() throws {
    var registry = NameRegistry(name: here, countMax: 3, random: SeededGenerator(seed: testSeed()))
    var other = Self.registry(there)
    registry.acceptEntries(of: [there])
    for index in 0..<5 {
      try other.add("c\(index).weave.local", address("10.32.0.1"), for: "c")
    }
    #expect(try Self.emit(other.takeGossipPayloads(wallClock: noon), to: &registry) == 1)
    #expect(registry.count == 3 && registry.refusedCount == 2)
    // Peers' records do not count against the limit on local records.
    for index in 0..<3 {
      try registry.add("own\(index).weave.local", address("10.32.0.1"), for: "c")
    }
    #expect(throws: NameRegistryError.full(3)) {
      try registry.add("own.weave.local", address("10.32.0.1"), for: "c")
    }
  }

  @Test func hostThatForgotItsNamesLearnsThemFromPeers() throws {
    var before = Self.registry()
    try before.add("c1.weave.local", address("10.32.0.1"), for: "c1")
    for hasLostState in [true, false] {
      var after = NameRegistry(
        name: here, hasLostState: hasLostState, random: SeededGenerator(seed: testSeed()))
      _ = try Self.emit(
        before.state(of: .names, wallClock: noon).map {
          NameGossipPayload(channel: .names, payload: $0)
        }, to: &after)
      #expect(after.table.count == (hasLostState ? 1 : 0))
    }
  }

  @Test func lowestOfAllNumbersEndsNobody() {
    var registry = Self.registry()
    let payload: [UInt8] = [1, 0xF8] + [UInt8](repeating: 0xFF, count: 8)
    #expect(throws: NameRegistryError.self) {
      try registry.handle(payload, on: .names, by: .gossip, wallClock: noon)
    }
  }

  @Test func tableThatWasTakenStaysAsItIs() throws {
    var registry = Self.registry()
    var tables: [NameTable] = []
    for index in 0..<300 {
      try registry.add("c\(index).weave.local", address("10.32.0.\(index % 250)"), for: "c\(index)")
      tables.append(registry.table)
    }
    for (index, table) in tables.enumerated() {
      #expect(table.count == index + 1)
      #expect(table.addresses(of: name("c\(index).weave.local")) != nil)
      #expect(table.addresses(of: name("c\(index + 1).weave.local")) == nil)
    }
  }
}
