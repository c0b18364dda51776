// SPDX-License-Identifier: Apache-2.0

import DataplaneTestSupport
import Forwarding
import Inet
import TestSupport
import Testing

/// Tests ECN propagation between inner and outer headers (RFC 6040).
struct ECNTests {
  private let bridge: MemorySwitch

  init() throws {
    bridge = try MemorySwitch(MemorySwitch.Options())
    bridge.learn(1, at: behind(port: 0))
    bridge.learn(2, at: behind(endpoint: 0))
  }

  private static func packet(from: Int, to: Int, isIPv6: Bool, _ bits: UInt8) -> [UInt8] {
    let builder = FilterBed.builder(from, to)
    let plain =
      isIPv6
      ? builder.ipv6(nextHeader: 59, payload: []) : builder.udp(sourcePort: 1, destinationPort: 2)
    return withTrafficClass(bits, plain)
  }

  @Test(arguments: [false, true]) func theOuterHeaderGetsECNAndNoDSCP(isIPv6: Bool) throws {
    for ecn in UInt8(0)...3 {
      let inner = Self.packet(from: 1, to: 2, isIPv6: isIPv6, 0xB8 | ecn)
      let sent = try #require(bridge.pass(inner, into: port(0))[MemorySwitch.underlay]?.first)
      let wanted = outer(to: 0, inner, sourcePort: UInt16(sent[34]) << 8 | UInt16(sent[35]))
      #expect(sent == withTrafficClass(ecn, wanted))
    }
  }

  @Test(arguments: [false, true]) func theInnerHeaderGetsWhatFigure4Says(isIPv6: Bool) throws {
    // Indexed by inner, then outer ECN field: Not-ECT, ECT(1), ECT(0), CE. The figure drops a
    // Not-ECT packet behind CE.
    let figure: [[UInt8]] = [[0, 0, 0, 0], [1, 1, 1, 3], [2, 1, 2, 3], [3, 3, 3, 3]]
    for (inner, row) in figure.enumerated() {
      for (outside, wanted) in row.enumerated() {
        let frame = Self.packet(from: 2, to: 1, isIPv6: isIPv6, 0x28 | UInt8(inner))
        let arriving = withTrafficClass(0xC0 | UInt8(outside), outer(from: 0, frame))
        let sent = try bridge.pass(arriving, into: MemorySwitch.underlay)[port(0)]?.first
        #expect(sent == withTrafficClass(0x28 | wanted, frame), "\(inner) \(outside)")
      }
    }
  }

  @Test func aMarkOnESPReachesTheFrameInIt() throws {
    let bench = try DecryptBench()
    bench.bridge.learn(1, at: behind(port: 0))
    let frame = Self.packet(from: 2, to: 1, isIPv6: false, 2)
    let marked = withTrafficClass(
      3, DecryptBench.outer(try bench.packet(frame, via: 2, from: 2), from: 2))
    let sent = try bench.bridge.pass(marked, into: MemorySwitch.underlay)
    #expect(sent[port(0)] == [withTrafficClass(3, frame)])
  }
}
