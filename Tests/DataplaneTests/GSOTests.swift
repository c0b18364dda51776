// SPDX-License-Identifier: Apache-2.0

import DataplaneTestSupport
import Forwarding
import TestSupport
import Testing

/// Tests segmentation and per-segment accounting of GSO packets from a packet socket.
struct GSOTests {
  private let data = (0..<9500).map { UInt8(truncatingIfNeeded: $0 * 7) }

  private func packet(to station: Int) -> [UInt8] {
    let header: [UInt8] = [0, 1, 0, 2, 0, 0, 0, 10, 0, 0, 0, 1, 0x50, 0x19, 1, 0, 0, 0, 0, 0]
    return FrameBuilder(sourceMAC: stationMAC(1), destinationMAC: stationMAC(station))
      .ipv4(protocolNumber: 6, payload: header + data)
  }

  private func bridge() throws -> MemorySwitch {
    let bridge = try MemorySwitch()
    bridge.learn(1, at: behind(port: 0))
    bridge.learn(2, at: behind(port: 1))
    bridge.learn(3, at: behind(endpoint: 0))
    return bridge
  }

  private func expectStream(_ frames: [[UInt8]], size: Int = 1000) {
    #expect(frames.flatMap { $0.dropFirst(54) } == data)
    for (number, frame) in frames.enumerated() {
      let pseudo = frame[26..<34] + [0, 6] + octets(UInt16(frame.count - 34))
      #expect(internetChecksum(Array(pseudo + frame[34...])) == 0)
      #expect(internetChecksum(Array(frame[14..<34])) == 0)
      #expect(Array(frame[38..<42]) == octets(UInt32(10 + number * size)))
      #expect(frame[47] == (number == frames.count - 1 ? 0x19 : 0x10), "FIN and PSH come last")
    }
  }

  @Test(arguments: [1000, 100], [false, true])
  func portWithoutGSOGetsSegments(size: Int, isTraced: Bool) throws {
    let bridge = try bridge()
    if isTraced { bridge.startTrace(count: 1000) }
    var header = OffloadHeader()
    header.size = UInt16(size)
    let frames = bridge.pass(packet(to: 2), header, into: port(0))[port(1)] ?? []
    expectStream(frames, size: size)
    let account = try bridge.account
    #expect(account.received == frames.count && account.sent == frames.count && account.isBalanced)
    #expect(bridge.takeTrace().count == (isTraced ? frames.count : 0))
    #expect(bridge.knownChunkCount == bridge.options.frameCount)
  }

  @Test func eachSegmentGetsOuterHeaders() throws {
    let left = try bridge().pass(packet(to: 3), OffloadHeader(), into: port(0))
    expectStream((left[MemorySwitch.underlay] ?? []).map { Array($0.dropFirst(50)) })
  }

  @Test func floodIsCutForEveryReceiver() throws {
    let bridge = try bridge()
    let left = bridge.pass(packet(to: 9), OffloadHeader(), into: port(0))
    for receiver in 1...2 { expectStream(left[port(receiver)] ?? []) }
    #expect(try bridge.account.isBalanced && bridge.account.copied == 30)
  }

  @Test func droppedPacketCountsAsItsSegments() throws {
    let bridge = try bridge()
    #expect(bridge.pass(packet(to: 1), OffloadHeader(), into: port(0)).isEmpty)
    #expect(try bridge.account.dropped(.samePort) == 10 && bridge.account.isBalanced)
    #expect(bridge.knownChunkCount == bridge.options.frameCount)
  }

  @Test(arguments: [(0, 34), (4, 34), (1000, 35), (1000, 60_000)])
  func headerThatCannotBeTrueIsACountedDrop(size: UInt16, start: UInt16) throws {
    let bridge = try bridge()
    var header = OffloadHeader()
    (header.size, header.start) = (size, start)
    #expect(bridge.pass(packet(to: 2), header, into: port(0)).isEmpty)
    #expect(try bridge.account.dropped(.piecesMissing) == 1 && bridge.account.isBalanced)
  }
}
