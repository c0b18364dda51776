// SPDX-License-Identifier: Apache-2.0

import DataplaneTestSupport
import Inet
import Routing
import TestSupport
import Testing

struct LostReplicaTests {
  private let service: FilterBed.End = (FilterBed.service, 80)
  private let bed: FilterBed

  /// Stations 1 and 3 have a connection to the replica at station 2, and the first one's is
  /// aborted.
  init() throws {
    bed = try FilterBed()
    bed.serve([2: 1])
    for client in [1, 3] {
      bed.bridge.model.tracker.setContainer(FilterBed.identity(client), of: port(client))
      try bed.send(FilterBed.frame((client, 999), service, 2))
      try bed.send(FilterBed.frame((2, 8080), (client, 999), 18))
    }
    bed.bridge.model.tracker.abortConnections(to: [
      LostReplica(
        FilterBed.address(2), of: FilterBed.address(FilterBed.service),
        sparing: [FilterBed.address(3)])
    ])
    bed.serve([4: 1])
  }

  @Test func theNextSegmentIsResetUnlessItsClientIsSpared() throws {
    let segment = FilterBed.frame((1, 999), service, 16)
    let delivered = try bed.send(segment)
    let reset = try #require(delivered[1])
    #expect(delivered.count == 1 && reset[47] == 4)
    #expect(reset[26..<30] == segment[30..<34] && reset[38..<42] == segment[42..<46])
    #expect(internetChecksum(Array(reset[26..<54]) + [0, 6, 0, 20]) == 0)
    #expect(try Array(bed.send(FilterBed.frame((3, 999), service, 16)).keys) == [2])
  }

  @Test func theProbeIsASYNACKWhichStatefulFirewallsAdmit() {
    #expect(bed.bridge.model.tracker.takeProbes(from: stationMAC(0)).map { $0[47] } == [0x12])
  }

  @Test func aSilentClientIsProbedThreeTimes() {
    let counts = (0..<5).map { _ in bed.bridge.model.tracker.takeProbes(from: stationMAC(0)).count }
    #expect(counts == [1, 1, 1, 0, 0])
  }
}
