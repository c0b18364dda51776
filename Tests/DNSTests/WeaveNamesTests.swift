// SPDX-License-Identifier: Apache-2.0

import CaptureSupport
import DNS
import Gob
import Inet
import TestSupport
import Testing

/// Tests compatibility with Weave's `nameserver` gossip channel.
@Suite struct WeaveNamesTests {
  /// The gob type definitions of `GossipData`, `Entries` and `Entry`.
  private static let definitions = bytes(
    """
    33 ff810301010a476f737369704461746101ff82000102010954696d657374616d700104000107456e747269657301
    ff86000000
    16 ff8502010107456e747269657301ff860001ff840000
    5e ff8303010105456e74727901ff84000106010b436f6e7461696e65724944010c0001064f726967696e0106000104
    416464720106000108486f73746e616d65010c00010756657273696f6e0104000109546f6d6273746f6e650104000000
    """)

  private static let live = bytes(
    """
    2f ff82 01 fccaa7e200 01 01 01 02 6331 01 fa02000000000a 01 fc0a200001
    01 0f 63312e77656176652e6c6f63616c2e 00 00
    """)

  private static let removed = bytes(
    """
    37 ff82 01 fccaa7e200 01 01 01 02 6331 01 fa02000000000a 01 fc0a200001
    01 0f 63312e77656176652e6c6f63616c2e 01 02 01 fccaa7e2c8 00 00
    """)

  @Test func messagesAreThoseOfWeave() throws {
    var registry = NameRegistry(name: here, random: SeededGenerator(seed: testSeed()))
    try registry.add("c1.weave.local", address("10.32.0.1"), for: "c1")
    #expect(registry.state(of: .names, wallClock: noon) == [Self.definitions + Self.live])
    registry.remove(container: "c1", wallClock: noon + 100)
    #expect(registry.state(of: .names, wallClock: noon) == [Self.definitions + Self.removed])
  }

  @Test func messagesOfWeaveAreRead() throws {
    var registry = NameRegistry(name: there, random: SeededGenerator(seed: testSeed()))
    registry.acceptEntries(of: [here])
    _ = try registry.handle(
      Self.definitions + Self.live, on: .names, by: .gossip, wallClock: noon)
    #expect(registry.table.addresses(of: name("c1.weave.local")) == [address("10.32.0.1")])
    // A host without records sends an empty list.
    let empty = Self.definitions + bytes("09 ff82 01 fccaa7e200 00")
    #expect(try registry.handle(empty, on: .names, by: .gossip, wallClock: noon).isEmpty)
    _ = try registry.handle(
      Self.definitions + Self.removed, on: .names, by: .gossip, wallClock: noon)
    #expect(registry.table.count == 0 && registry.count == 1)
  }

  /// DNS gossip captured between two Weave routers.
  private static func recorded() throws -> [[UInt8]] {
    let session = try #require(try Capture(named: "weave-v2-plain").sessions.first)
    return try [session.clientBytes, session.serverBytes].flatMap { stream in
      try #require(Protocol2Stream(stream)).frames.dropFirst().compactMap { frame in
        guard let tag = frame.first, tag == 4 || tag == 6 else { return nil }
        var decoder = GobDecoder(Array(frame.dropFirst()))
        guard try decoder.next() == .string("nameserver") else { return nil }
        _ = try decoder.next()
        return try decoder.next()?.bytes(at: 0)
      }
    }
  }

  @Test func recordedMessagesLeadToTheNamesThatWereReported() throws {
    let messages = try Self.recorded()
    #expect(messages.count >= 4)
    var registry = NameRegistry(name: PeerName(bits: 1), random: SeededGenerator(seed: testSeed()))
    registry.acceptEntries(of: [here, there])
    for message in messages {
      var decoder = GobDecoder(message)
      let time = try #require(try decoder.next()).structure(at: 0).int("Timestamp")
      _ = try registry.handle(message, on: .names, by: .gossip, wallClock: time)
    }
    // Expected values are from weave-v2-plain.report-B.json.
    let entries = registry.entries
    #expect(Set(entries.map(\.origin)) == [here, there])
    #expect(entries.contains { !$0.isLive && $0.version == 1 } && entries.contains(where: \.isLive))
    #expect(entries.allSatisfy { $0.hostname.hasSuffix(".weave.local.") })
    // Re-encoding preserves the entries.
    var other = NameRegistry(name: PeerName(bits: 2), random: SeededGenerator(seed: testSeed(2)))
    other.acceptEntries(of: [here, there])
    let time = try #require(entries.map(\.tombstone).max())
    for message in registry.state(of: .names, wallClock: time) {
      _ = try other.handle(message, on: .names, by: .gossip, wallClock: time)
    }
    #expect(other.entries == entries)
  }

  /// Weave crashes on unsorted or duplicate entries.
  @Test(arguments: testSeeds())
  func whateverComesInIsPassedOnInOrderAndOnce(seed: UInt64) throws {
    var generator = SeededGenerator(seed: seed)
    var registry = NameRegistry(name: PeerName(bits: 1), random: generator)
    registry.acceptEntries(of: [here, there])
    let names = ["a", "A", "b", "B", "c"]
    let entries = (0..<200).map { _ in
      let version = Int64(generator.number(below: 3))
      return GossipedDNSRecord(
        hostname: names[generator.number(below: 5)] + ".weave.local.", container: "c",
        origin: generator.number(below: 2) == 0 ? here : there,
        address: IPv4Address(bits: UInt32(generator.number(below: 2))), version: version,
        tombstone: version % 2 == 0 ? 0 : noon)
    }
    let message = Self.message(entries)
    let gossip = try registry.handle(message, on: .names, by: .gossip, wallClock: noon)
    let broadcast = try registry.handle(message, on: .names, by: .broadcast, wallClock: noon)
    for said in [gossip, broadcast, registry.state(of: .names, wallClock: noon)] {
      let keys = try said.flatMap(Self.keys)
      #expect(keys.count > 10 && keys == keys.sorted { $0.lexicographicallyPrecedes($1) })
      #expect(Set(keys.map { $0.map { $0.lowercased() } }).count == keys.count, "\(generator)")
    }
  }

  /// Encodes a gossip message without sorting or deduplicating the entries.
  private static func message(_ entries: [GossipedDNSRecord]) -> [UInt8] {
    let entry = GobType.structure(
      name: "Entry",
      fields: [
        GobField("Hostname", .string), GobField("ContainerID", .string), GobField("Origin", .uint),
        GobField("Addr", .uint), GobField("Version", .int), GobField("Tombstone", .int),
        GobField("Later", .string),
      ])
    let type = GobType.structure(
      name: "",
      fields: [GobField("Entries", .sequence(element: entry)), GobField("Timestamp", .int)])
    var encoder = GobEncoder(firstNumber: 200)
    let values = entries.map { entry in
      GobValue.structure(
        GobStructure([
          "Hostname": .string(entry.hostname), "ContainerID": .string(entry.container),
          "Origin": .uint(entry.origin.bits), "Addr": .uint(UInt64(entry.address.bits)),
          "Version": .int(entry.version), "Tombstone": .int(entry.tombstone),
          "Later": .string("unknown"),
        ]))
    }
    encoder.encode(
      .structure(GobStructure(["Entries": .sequence(values), "Timestamp": .int(noon)])), as: type)
    return encoder.bytes
  }

  /// Returns each entry's key, with the fields in Weave's sort order.
  private static func keys(_ message: [UInt8]) throws -> [[String]] {
    var decoder = GobDecoder(message)
    let value = try #require(try decoder.next()).structure(at: 0)
    return try value.sequence("Entries").map {
      let entry = try $0.structure(at: 0)
      return [
        try entry.string("Hostname"), "\(try entry.uint("Origin"))",
        try entry.string("ContainerID"), "\(try entry.uint("Addr"))",
      ]
    }
  }

  @Test(arguments: [
    GossipedDNSRecord(
      hostname: "c1.weave.local", container: "c", origin: here, address: address("10.0.0.1")),
    GossipedDNSRecord(
      hostname: "ü.weave.local.", container: "c", origin: here, address: address("10.0.0.1")),
    GossipedDNSRecord(
      hostname: "c1.weave.local.", container: "c", origin: here, address: address("10.0.0.1"),
      version: .max),
    GossipedDNSRecord(
      hostname: "c1.weave.local.", container: "c", origin: here, address: address("10.0.0.1"),
      version: 1, tombstone: noon + 1801),
    GossipedDNSRecord(
      hostname: "c1.weave.local.", container: "c", origin: here, address: address("10.0.0.1"),
      version: -1),
  ])
  func entriesThatNoHostCanHaveMeantAreRefusedAndCounted(entry: GossipedDNSRecord) throws {
    var registry = NameRegistry(name: there, random: SeededGenerator(seed: testSeed()))
    registry.acceptEntries(of: [here])
    let message = Self.message([entry])
    #expect(try registry.handle(message, on: .names, by: .broadcast, wallClock: noon).isEmpty)
    #expect(registry.count == 0 && registry.refusedCount == 1)
  }

  @Test func namesOutsideTheDomainAreKeptForOthersAndNotAnswered() throws {
    var registry = NameRegistry(name: there, random: SeededGenerator(seed: testSeed()))
    registry.acceptEntries(of: [here])
    let entries = ["www.example.org.", "a..weave.local."].map {
      GossipedDNSRecord(hostname: $0, container: "c", origin: here, address: address("10.32.0.1"))
    }
    let message = Self.message(entries)
    #expect(try registry.handle(message, on: .names, by: .gossip, wallClock: noon).count == 1)
    #expect(registry.count == 2 && registry.table.count == 0)
    #expect(registry.table.name(of: address("10.32.0.1")) == nil)
  }

  @Test func otherBytesAreRefused() {
    var registry = NameRegistry(name: here, random: SeededGenerator(seed: testSeed()))
    let cut = Array((Self.definitions + Self.live).dropLast(3))
    for payload in [[], [1], cut, bytes("0306 0005")] {
      let error = #expect(throws: NameRegistryError.self) {
        try registry.handle(payload, on: .names, by: .gossip, wallClock: noon)
      }
      #expect(error?.description.hasPrefix("cannot decode DNS gossip") == true)
    }
  }
}
