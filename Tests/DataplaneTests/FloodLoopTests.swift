// SPDX-License-Identifier: Apache-2.0

import DataplaneTestSupport
import Forwarding
import TestSupport
import Testing

@testable import Dataplane

struct FloodLoopTests {
  private let request = FrameBuilder().arpRequest()

  @Test func floodThatReturnsOverVXLANIsDropped() throws {
    let bench = try MeshBench()
    bench.bridge.worker.simulateTime(nanoseconds: 0)
    let sent = try [1, 2, 1].map { try bench.pass(request, via: $0, from: 1) }
    #expect(sent.map(\.isEmpty) == [false, true, false])
    #expect(try bench.bridge.account.dropped(.meshLoop) == 1)
  }

  @Test func floodThatReturnsOverSleeveIsDropped() throws {
    let bench = try UnpackBench()
    bench.bridge.worker.simulateTime(nanoseconds: 0)
    let sent = try [1, 2, 1].map { try bench.pass([(1, 0, request)], via: $0) }
    #expect(sent.map(\.isEmpty) == [false, true, false])
    #expect(try bench.isInOrder())
  }

  @Test func repetitionsAndOtherFloodsAreRelayed() throws {
    let bench = try MeshBench()
    let floods = [(request, 1, 1), (request, 1, 1), (request, 2, 3), (frame(from: 9, to: 8), 2, 1)]
    for (inner, neighbour, source) in floods {
      let sent = try bench.pass(inner, via: neighbour, from: source)
      #expect(sent[MemorySwitch.underlay]?.count == 1)
    }
  }

  /// The second start lies just before the time in an entry wraps.
  @Test(arguments: [UInt64(1) << 40, UInt64(0x3_FFFF_F000_0000)])
  func newRouteIsAcceptedOnceTheOldOneIsSilent(start: UInt64) throws {
    let memory = try AtomicWordsMapping(count: FloodLoopDetector.entryCount)
    defer { withExtendedLifetime(memory) {} }
    let detector = FloodLoopDetector(entries: memory.words)
    let expiry = start + FloodLoopDetector.lifetimeTicks
    #expect(detector.admits(.max, from: 1, at: start))
    #expect(!detector.admits(.max, from: 2, at: expiry - 1))
    #expect(detector.admits(.max, from: 2, at: expiry))
    #expect(!detector.admits(.max, from: 1, at: expiry))
  }
}
