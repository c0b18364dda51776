// SPDX-License-Identifier: Apache-2.0

public import Forwarding
internal import Inet
public import Tables

/// MAC learning: checks each source address against the snapshot's MAC table.
///
/// A matching entry is marked as seen. A new or moved address raises one learning event per
/// location and snapshot. Relayed frames are ignored.
public enum LearnStage {
  /// `learnEvents` collects the learning events for the control plane.
  @inline(__always)
  public static func process(
    _ batch: inout Batch, snapshot: ForwardingSnapshot, reader: borrowing SnapshotReader,
    learnEvents: inout LearnEventSender
  ) {
    let stations = snapshot.stations
    // Iterating over `batch.rows` would compile to two bounds checks per index here.
    let count: Int = min(batch.count, Batch.capacity)
    var index: Int = 0
    while index < count {
      defer { index &+= 1 }
      guard batch.verdicts[index].isByAddress else { continue }
      let key = batch.sourceKeys[index]
      let value = stations.probe(from: batch.sourceHomes[index], for: key)
      let station = MACTableEntry(value: value)
      let origin = Location(bits: batch.origins[index])
      if value != PagedTableReader.missing && station.location == origin {
        reader.mark(entry: station.entry)
      } else {
        learnEvents.send(
          MACLearnEvent(mac: MACAddress(bits: key).bits, location: origin), in: snapshot.generation)
      }
    }
  }
}

/// Sends deduplicated MAC learning events to the control plane.
///
/// Every frame from a new address would raise the same event until the next snapshot. A small
/// direct-mapped cache suppresses repeats. It is cleared with each snapshot, so ignored events are
/// retried.
public struct LearnEventSender: ~Copyable {
  private var ring: ProducerRing<MACLearnEvent>
  /// The events sent during the snapshot numbered `snapshotGeneration`, indexed by hash.
  private var sentEvents = [128 of UInt64](repeating: 0)
  private var snapshotGeneration: UInt64 = 0

  /// Events appended since the last `publish()`.
  private var sentCount: UInt64 = 0
  private var lostCount: UInt64 = 0

  public init(ring: consuming ProducerRing<MACLearnEvent>) {
    self.ring = ring
  }

  @inline(__always)
  mutating func send(_ learnEvent: MACLearnEvent, in generation: UInt64) {
    if generation != snapshotGeneration {
      snapshotGeneration = generation
      sentEvents = .init(repeating: 0)
    }
    let saying = (learnEvent.mac | 1 << 63) ^ UInt64(learnEvent.location.bits) << 32
    let slot = Int(truncatingIfNeeded: (saying &* 0x9E37_79B9_7F4A_7C15) >> 57)
    guard sentEvents[slot] != saying else { return }
    if ring.append(learnEvent) {
      sentEvents[slot] = saying
      sentCount &+= 1
    } else {
      lostCount &+= 1
    }
  }

  /// Publishes new events. Returns how many were sent and how many were lost to a full ring.
  @inline(__always)
  mutating func publish() -> (sent: UInt64, lost: UInt64) {
    guard sentCount | lostCount != 0 else { return (0, 0) }
    let counts = (sentCount, lostCount)
    ring.publish()
    sentCount = 0
    lostCount = 0
    return counts
  }
}
