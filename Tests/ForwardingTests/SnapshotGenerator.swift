// SPDX-License-Identifier: Apache-2.0

import Forwarding
import Inet
import Tables
import TestSupport

/// Writes snapshots whose contents derive from the generation, so readers can check consistency.
///
/// Each publication moves a pair of MAC entries together, updates two endpoints on different pages
/// identically, adds and removes a temporary entry, and stores the generation in one entry. Every
/// fourth publication also resizes both flood lists.
struct SnapshotGenerator: ~Copyable {
  private var writer: SnapshotWriter
  private var random = SeededGenerator(seed: testSeed(99))
  private(set) var publishedCount = 0

  static let pairCount = 300
  static let endpointCount = 130
  private static let clock = MACAddress(bits: 0x0200_0000_0001)

  init(memory: SnapshotMemory) throws {
    writer = try SnapshotWriter(memory: memory, seed: 1)
    for pair in 0..<SnapshotGenerator.pairCount { move(pair) }
    for number in 0..<SnapshotGenerator.endpointCount { change(endpoint: number) }
  }

  var generation: UInt64 { writer.generation }
  var retiredPageCount: Int { writer.retiredPageCount }

  mutating func reclaim() { writer.reclaim() }

  /// Publishes the next generation, spinning while no pages are free.
  mutating func publish() {
    let next = writer.generation + 1
    move(random.number(below: SnapshotGenerator.pairCount))
    let endpoint = random.number(below: SnapshotGenerator.endpointCount / 2)
    change(endpoint: endpoint)
    change(endpoint: endpoint + SnapshotGenerator.endpointCount / 2)
    insist { $0.setStation(SnapshotGenerator.clock, SnapshotGenerator.station(in: next)) }
    insist { $0.setStation(SnapshotGenerator.visitor(next), SnapshotGenerator.station(in: next)) }
    // Keeping 4,000 temporary entries forces the table to grow.
    if next > 4000 { _ = writer.removeStation(SnapshotGenerator.visitor(next - 4000)) }
    if SnapshotGenerator.floodNumber(next) != SnapshotGenerator.floodNumber(next - 1)
      || publishedCount == 0
    {
      writeFlood(SnapshotGenerator.floodNumber(next))
    }
    insist { $0.publish() }
    publishedCount += 1
    writer.reclaim()
  }

  /// Returns the number of inconsistencies in a snapshot.
  static func problemCount(
    in snapshot: ForwardingSnapshot, random: inout SeededGenerator
  ) -> Int {
    let generation = snapshot.generation
    var count = snapshot.stations.value(for: key(clock)) == station(in: generation).value ? 0 : 1
    count += pairProblems(in: snapshot, random: &random)
    let endpoints = snapshot.endpoints
    let endpoint = random.number(below: endpointCount / 2)
    if endpoints.count == endpointCount {
      let first = endpoints[endpoint].innerLengthMax
      let second = endpoints[endpoint + endpointCount / 2].innerLengthMax
      if first != second || UInt64(first) > generation { count += 1 }
    } else {
      count += 1
    }
    let number = floodNumber(generation)
    for (list, length) in [
      (snapshot.floodPorts, floodCount(number)), (snapshot.floodEndpoints, floodCount(number) + 1),
    ] where list.count != length || !(0..<length).allSatisfy({ list[$0] == number }) {
      count += 1
    }
    return count
  }

  /// Counts inconsistent pairs, looking them up as the pipeline does: hash all keys, then probe.
  private static func pairProblems(
    in snapshot: ForwardingSnapshot, random: inout SeededGenerator
  ) -> Int {
    let stations = snapshot.stations
    let pairs = (0..<16).map { _ in random.number(below: pairCount) }
    let keys = pairs.flatMap {
      [key(station($0, isSecond: false)), key(station($0, isSecond: true))]
    }
    let homes = keys.map { stations.home(of: $0) }
    let values = zip(homes, keys).map { stations.probe(from: $0, for: $1) }
    return pairs.indices.count { index in
      let (first, second) = (values[2 * index], values[2 * index + 1])
      return first != second || first == PagedTableReader.missing
        || UInt64(MACTableEntry(value: first).entry) > snapshot.generation
    }
  }

  private mutating func move(_ pair: Int) {
    let place = SnapshotGenerator.station(in: writer.generation + 1)
    insist { $0.setStation(SnapshotGenerator.station(pair, isSecond: false), place) }
    insist { $0.setStation(SnapshotGenerator.station(pair, isSecond: true), place) }
  }

  private mutating func change(endpoint: Int) {
    var record = EndpointRecord.unresolved(port: PortIndex(0))
    record.innerLengthMax = UInt32(writer.generation + 1)
    insist { $0.setEndpoint(record, at: EndpointIndex(UInt16(endpoint))) }
  }

  /// Retries a change until readers have released enough pages.
  private mutating func insist(_ change: (inout SnapshotWriter) -> Bool) {
    while !change(&writer) { writer.reclaim() }
  }

  private mutating func writeFlood(_ number: UInt16) {
    let count = SnapshotGenerator.floodCount(number)
    insist {
      $0.setFlood(
        ports: Array(repeating: PortIndex(number), count: count),
        endpoints: Array(repeating: EndpointIndex(number), count: count + 1))
    }
  }

  /// Returns the value that fills both flood lists in a generation.
  private static func floodNumber(_ generation: UInt64) -> UInt16 {
    UInt16(truncatingIfNeeded: generation / 4)
  }

  private static func floodCount(_ number: UInt16) -> Int { Int(number % 40) }

  private static func station(in generation: UInt64) -> MACTableEntry {
    MACTableEntry(
      location: Location(EndpointIndex(UInt16(truncatingIfNeeded: generation))),
      entry: UInt32(truncatingIfNeeded: generation))
  }

  private static func station(_ pair: Int, isSecond: Bool) -> MACAddress {
    MACAddress(bits: (isSecond ? 0x0600_0000_0000 : 0x0200_0001_0000) + UInt64(pair))
  }

  private static func visitor(_ generation: UInt64) -> MACAddress {
    MACAddress(bits: 0x0A00_0000_0000 + generation)
  }

  private static func key(_ mac: MACAddress) -> UInt64 { SnapshotTableKey.station(mac) }
}
