// SPDX-License-Identifier: Apache-2.0

import Dataplane
import DataplaneTestSupport
import Forwarding
import TestSupport
import Testing
import Wire

/// Tests TCP MSS clamping.
struct SegmentClampTests {
  private func makeSwitch() throws -> MemorySwitch {
    let bridge = try MemorySwitch()
    try bridge.stop(port(2))
    try bridge.start(port(2), kind: .station, frameLengthMax: 600)
    for station in 0...2 { bridge.learn(station, at: behind(port: station)) }
    bridge.learn(3, at: behind(endpoint: 0))
    bridge.worker.runIteration(times: 1)
    return bridge
  }

  /// Returns a SYN with an MSS of 8960.
  private func syn(from source: Int, to destination: Int) -> [UInt8] {
    var segment: [UInt8] = [
      0x9C, 0x40, 0, 80, 0, 0, 0, 1, 0, 0, 0, 0, 0x60, 2, 255, 255, 0, 0, 0, 0,
    ]
    segment += [2, 4, 0x23, 0]
    return FrameBuilder(sourceMAC: stationMAC(source), destinationMAC: stationMAC(destination))
      .ipv4(protocolNumber: 6, payload: segment)
  }

  private func clamped(_ frame: [UInt8], mtu: Int) -> [UInt8] {
    var bytes = frame
    var span = bytes.mutableSpan
    _ = clampSegmentSize(of: &span, mtu: mtu)
    return bytes
  }

  @Test func whatLeavesForAnEndpointAsksForWhatFits() throws {
    let bridge = try makeSwitch()
    let sent = syn(from: 0, to: 3)
    let left = try bridge.pass(sent, into: port(0))
    let inner = left[MemorySwitch.underlay]?.first.map { Array($0.dropFirst(50)) }
    #expect(inner == clamped(sent, mtu: 1500) && inner != sent)
  }

  @Test func framesOfALongBatchLeaveAsTheyDoAlone() throws {
    let bridge = try makeSwitch()
    let usual = frame(from: 0, to: 3, payloadLength: 20)
    var marked = usual
    marked[15] = 2
    for other in [syn(from: 0, to: 3), marked, opaqueFrame(from: 0, to: 3, length: 20)] {
      let frames = Array(repeating: usual, count: 20) + [other, usual]
      let alone = try frames.flatMap {
        try bridge.pass($0, into: port(0))[MemorySwitch.underlay] ?? []
      }
      for frame in frames { #expect(bridge.ports[port(0)]?.arrive(frame) == true) }
      bridge.worker.runIteration(times: 2)
      #expect(bridge.drain()[MemorySwitch.underlay] == alone && alone.count == frames.count)
    }
  }

  @Test func aSYNAmongOtherFramesForAnEncryptedPeerAsksForWhatFits() throws {
    let bench = try SecureBench()
    let (opening, usual) = (syn(from: 1, to: 11), frame(from: 1, to: 11, payloadLength: 20))
    let others = Array(repeating: usual, count: 15)
    let left = try bench.pass(others + [opening] + others)
    let expected = others + [clamped(opening, mtu: bench.bridge.espFrameLengthMax - 14)] + others
    #expect(try left.map { try bench.packet($0, to: 1).delivery.frame } == expected)
  }

  @Test func whatArrivesForAPortAsksForWhatFits() throws {
    let bridge = try makeSwitch()
    let sent = syn(from: 3, to: 2)
    let left = try bridge.pass(outer(from: 0, sent), into: MemorySwitch.underlay)
    #expect(left == [port(2): [clamped(sent, mtu: 586)]])
  }

  @Test func betweenPortsNothingIsTouched() throws {
    let bridge = try makeSwitch()
    let sent = syn(from: 0, to: 2)
    #expect(try bridge.pass(sent, into: port(0)) == [port(2): [sent]])
  }
}
