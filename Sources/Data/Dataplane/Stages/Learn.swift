// SPDX-License-Identifier: Apache-2.0

public import Forwarding
internal import Inet
public import Tables

/// Compares where every sender is with where the snapshot says it is.
///
/// Known and in its place: the entry's seen mark is set. Anything else is a hint for the control
/// plane, once for an address, place and snapshot. Nothing is learned from frames that are relayed.
public enum LearnStage {
  /// Runs over the whole batch; `hints` takes what the control plane has to hear.
  @inline(__always)
  public static func process(
    _ batch: inout Batch, snapshot: ForwardingSnapshot, reader: borrowing SnapshotReader,
    hints: inout LearnEventSender
  ) {
    let stations = snapshot.stations
    // Over `batch.rows` the compiler would compare each index with the end twice here.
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
        hints.send(
          MACLearnEvent(mac: MACAddress(bits: key).bits, location: origin), in: snapshot.generation)
      }
    }
  }
}

/// A worker's end of the hint ring, with a memory of what it said lately.
///
/// Until the control plane has published a snapshot that knows a station, every frame of it would
/// bring the same hint. A small direct-mapped table keeps those apart; it forgets with every
/// snapshot, so a hint that came to nothing is repeated.
public struct LearnEventSender: ~Copyable {
  private var ring: ProducerRing<MACLearnEvent>
  /// What was said under `generation`, by the low bits of the hash.
  private var said = [128 of UInt64](repeating: 0)
  private var generation: UInt64 = 0

  /// Hints appended since `takeCounts()`.
  private var sentCount: UInt64 = 0
  private var lostCount: UInt64 = 0

  /// Reports through `ring`.
  public init(ring: consuming ProducerRing<MACLearnEvent>) {
    self.ring = ring
  }

  @inline(__always)
  mutating func send(_ hint: MACLearnEvent, in generation: UInt64) {
    if generation != self.generation {
      self.generation = generation
      said = .init(repeating: 0)
    }
    let saying = (hint.mac | 1 << 63) ^ UInt64(hint.location.bits) << 32
    let slot = Int(truncatingIfNeeded: (saying &* 0x9E37_79B9_7F4A_7C15) >> 57)
    guard said[slot] != saying else { return }
    if ring.append(hint) {
      said[slot] = saying
      sentCount &+= 1
    } else {
      lostCount &+= 1
    }
  }

  /// Hands new hints over; returns how many were sent and how many found no room.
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
