// SPDX-License-Identifier: Apache-2.0

import Dataplane
import Forwarding
import Inet
import Tables

/// Measures lookups in a published MAC table, performed as a worker would.
package struct MACLookupBenchmark: ~Copyable {
  let memory: SnapshotMemory
  private var writer: SnapshotWriter
  private let reader: SnapshotReader
  private let wanted: [UInt64]
  private let expected: UInt64

  /// Publishes the workload's addresses and creates a reader as worker 0.
  package init(_ workload: LookupWorkload) throws {
    let count = workload.stations.count
    // A full page holds 256 entries. Leave space for two sparse tables.
    let memory = try SnapshotMemory(pageCount: 1024 + count / 16, entryCountMax: count)
    var writer = try SnapshotWriter(memory: memory, seed: 1)
    for (number, mac) in workload.stations.enumerated() {
      guard writer.setStation(mac, MACLookupBenchmark.station(number)) else {
        throw ScenarioError(.failed, "the table took \(number) of \(count) entries; it is full")
      }
      // With no readers yet, each publication frees the previous snapshot's pages.
      if number % 1024 == 1023 {
        _ = writer.publish()
        writer.reclaim()
      }
    }
    guard writer.publish() else { throw ScenarioError(.failed, "the snapshot has no page left") }
    self.memory = memory
    self.writer = writer
    reader = SnapshotReader(memory: memory, worker: 0)
    wanted = workload.wanted.map { SnapshotTableKey.station(workload.stations[$0]) }
    expected = workload.wanted.reduce(0) { $0 &+ MACLookupBenchmark.station($1).value }
  }

  /// Repeats the lookup sequence for `seconds` and returns the median pass.
  package func lookUp(seconds: Double, in run: ScenarioRun) throws -> Sample {
    reader.goOnline()
    defer { reader.goOffline() }
    return try MedianTimer.measure(seconds: seconds, items: wanted.count, in: run) {
      let sum = MACLookupBenchmark.lookUp(wanted.span, in: reader.refresh().stations)
      guard sum == expected else {
        throw ScenarioError(.failed, "the table lost an entry; this is a bug")
      }
    }
  }

  /// Looks up keys in batches, as `LookupStage` does, and returns the sum of their values.
  private static func lookUp(_ keys: Span<UInt64>, in stations: PagedTableReader) -> UInt64 {
    var homes = [64 of UInt64](repeating: 0)
    var sum: UInt64 = 0
    var first = 0
    while first &+ Batch.capacity <= keys.count {
      for index in 0..<Batch.capacity {
        homes[index] = stations.home(of: keys[first &+ index])
      }
      for index in 0..<Batch.capacity {
        sum &+= stations.probe(from: homes[index], for: keys[first &+ index])
      }
      first &+= Batch.capacity
    }
    return sum
  }

  /// The snapshot size in bytes.
  package var length: Int {
    let pages = memory.pages.length / MappedMemory.pageLength
    // The first page is reserved.
    return (pages - 1 - writer.freePageCount - writer.retiredPageCount) * MappedMemory.pageLength
  }

  /// Moves a MAC address, publishes a snapshot and reclaims unused pages.
  mutating func move(_ number: Int, mac: MACAddress, round: Int) {
    let moved = MACLookupBenchmark.station(number, round: round)
    // A preempted reader can hold pages, so retry until some are free.
    while !writer.setStation(mac, moved) { writer.reclaim() }
    while !writer.publish() { writer.reclaim() }
    writer.reclaim()
  }

  /// Returns the table entry for MAC address `number` in a given round.
  private static func station(_ number: Int, round: Int = 0) -> MACTableEntry {
    MACTableEntry(
      location: Location(EndpointIndex(UInt16((number + round) & 63))), entry: UInt32(number))
  }
}
