// SPDX-License-Identifier: Apache-2.0

public import Forwarding
internal import Tables

/// Looks up each frame's destination in the MAC table, using the slots prefetched by `ParseStage`.
///
/// Unknown destinations are flooded. Frames never return to their origin or pass between static
/// VTEPs, which are fully meshed (split horizon). A peer's frame for a non-local address is flooded
/// along that peer's broadcast tree, since the peer did not know the destination.
public enum LookupStage {
  /// Assigns a verdict to every undecided frame.
  @inline(__always)
  public static func process(_ batch: inout Batch, snapshot: ForwardingSnapshot) {
    let stations = snapshot.stations
    for index in batch.rows where batch.verdicts[index] == .undecided {
      let value = stations.probe(
        from: batch.destinationHomes[index], for: batch.destinationKeys[index])
      let origin = Location(bits: batch.origins[index])
      batch.verdicts[index] = verdict(value, from: origin)
    }
  }

  @inline(__always)
  private static func verdict(_ value: UInt64, from origin: Location) -> Verdict {
    guard value != PagedTableReader.missing else { return .flood }
    let location = MACTableEntry(value: value).location
    if location.isEndpoint && origin.isEndpoint {
      return origin.isPeer ? .flood : .drop(location == origin ? .samePort : .splitHorizon)
    }
    if location == origin { return .drop(.samePort) }
    return .forward(location)
  }
}
