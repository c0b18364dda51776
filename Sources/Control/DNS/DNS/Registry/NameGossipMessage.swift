// SPDX-License-Identifier: Apache-2.0

import Gob
import Inet

/// A message on the `nameserver` gossip channel.
struct NameGossipMessage {
  /// The sender's clock in Unix seconds.
  var timestamp: Int64
  var entries: [GossipedDNSRecord]

  /// The approximate size at which messages are split, well below the peers' 10 MiB limit.
  static let sizeMax = 1 << 20

  /// The gob type, as defined by Weave Net.
  private static let type = GobType.structure(
    name: "GossipData",
    fields: [
      GobField("Timestamp", .int),
      GobField(
        "Entries",
        .sequence(
          name: "Entries",
          element: .structure(
            name: "Entry",
            fields: [
              GobField("ContainerID", .string), GobField("Origin", .uint), GobField("Addr", .uint),
              GobField("Hostname", .string), GobField("Version", .int),
              GobField("Tombstone", .int),
            ]))),
    ])

  /// The encoded gob type definitions that start every message.
  private static let definitions: [UInt8] = {
    var encoder = GobEncoder()
    encoder.encode(.structure(GobStructure([:])), as: type)
    return encoder.bytes.dropLast(4)
  }()

  init(timestamp: Int64, entries: [GossipedDNSRecord]) {
    self.timestamp = timestamp
    self.entries = entries
  }

  init(gob: [UInt8]) throws(GobError) {
    var scan = NameGossipParser(gob)
    if let message = scan.message() {
      self = message
      return
    }
    var decoder = GobDecoder(gob)
    guard let value = try decoder.next() else {
      throw GobError(.truncated, offset: decoder.offset)
    }
    let message = try value.structure(at: decoder.valueOffset)
    timestamp = try message.int("Timestamp")
    entries = []
    for value in try message.sequence("Entries") {
      let entry = try value.structure(at: decoder.valueOffset)
      let address = try entry.uint("Addr")
      let origin = try entry.uint("Origin")
      guard let bits = UInt32(exactly: address), origin >> 48 == 0 else {
        throw GobError(.malformed("an address or a peer that is too large"), offset: entry.offset)
      }
      entries.append(
        GossipedDNSRecord(
          hostname: try entry.string("Hostname"), container: try entry.string("ContainerID"),
          origin: PeerName(bits: origin), address: IPv4Address(bits: bits),
          version: try entry.int("Version"), tombstone: try entry.int("Tombstone")))
    }
  }

  /// Encodes entries into zero or more gossip messages.
  ///
  /// Entries are sorted as Weave Net requires, and deduplicated case-insensitively because a
  /// duplicate key crashes Weave Net.
  static func gobs(
    _ entries: [GossipedDNSRecord], timestamp: Int64, areUnique: Bool = false
  ) -> [[UInt8]] {
    var gobs: [[UInt8]] = []
    var body: [UInt8] = []
    var count = 0
    for entry in areUnique ? ordered(entries) : prepared(entries) {
      body.append(entry)
      count += 1
      if body.count >= sizeMax {
        gobs.append(gob(timestamp, count, body))
        body = []
        count = 0
      }
    }
    if count > 0 { gobs.append(gob(timestamp, count, body)) }
    return gobs
  }

  /// Builds one message around encoded entries. `FF 82` is the gob type ID, 65.
  private static func gob(_ timestamp: Int64, _ count: Int, _ body: [UInt8]) -> [UInt8] {
    var value: [UInt8] = [0xFF, 0x82]
    var field: UInt8 = 1
    if timestamp == 0 {
      field = 2
    } else {
      value.append(1)
      value.appendGob(timestamp)
    }
    value.append(field)
    value.appendGob(UInt64(count))
    var gob = definitions
    gob.appendGob(UInt64(value.count + body.count + 1))
    return gob + value + body + [0]
  }

  /// Sorts entries with unique keys, unless they are already sorted.
  private static func ordered(_ entries: [GossipedDNSRecord]) -> [GossipedDNSRecord] {
    let isInOrder = zip(entries, entries.dropFirst()).allSatisfy(GossipedDNSRecord.precedes)
    return isInOrder ? entries : entries.sorted(by: GossipedDNSRecord.precedes)
  }

  /// Returns the entries deduplicated and sorted for sending.
  private static func prepared(_ entries: [GossipedDNSRecord]) -> [GossipedDNSRecord] {
    // Fast path: strictly sorted lower-case entries contain no duplicates.
    let isFine =
      zip(entries, entries.dropFirst()).allSatisfy(GossipedDNSRecord.precedes)
      && !entries.contains { $0.hostname.utf8.contains { 65...90 ~= $0 } }
    return isFine ? entries : chosen(entries).sorted(by: GossipedDNSRecord.precedes)
  }

  /// Returns the newest entry for each key.
  private static func chosen(_ entries: [GossipedDNSRecord]) -> some Collection<GossipedDNSRecord> {
    var chosen: [GossipedDNSRecord: GossipedDNSRecord] = [:]
    for entry in entries {
      let isLatest = chosen[entry.key].map { $0.isOlder(than: entry) } ?? true
      if isLatest { chosen[entry.key] = entry }
    }
    return chosen.values
  }
}

extension [UInt8] {
  /// Appends a gob-encoded entry, omitting zero fields.
  fileprivate mutating func append(_ entry: GossipedDNSRecord) {
    var previous: UInt8 = 0
    func delta(_ field: UInt8) -> UInt8 {
      defer { previous = field }
      return field - previous
    }
    if !entry.container.isEmpty {
      append(delta(1))
      appendGob(entry.container.utf8)
    }
    if entry.origin.bits > 0 {
      append(delta(2))
      appendGob(entry.origin.bits)
    }
    if entry.address.bits > 0 {
      append(delta(3))
      appendGob(UInt64(entry.address.bits))
    }
    append(delta(4))
    appendGob(entry.hostname.utf8)
    if entry.version != 0 {
      append(delta(5))
      appendGob(entry.version)
    }
    if entry.tombstone != 0 {
      append(delta(6))
      appendGob(entry.tombstone)
    }
    append(0)
  }
}
