// SPDX-License-Identifier: Apache-2.0

import DataplaneTestSupport
import Forwarding
import Inet
import Sealing
import Telemetry
import TestSupport
import Testing

@testable import Dataplane

extension MemorySwitch {
  /// Reports a standing wait for a destination. After one interval, one signal is due; after three,
  /// the queue is overloaded.
  func congest(_ destination: UInt32, intervals: UInt64 = 1) {
    worker.congestion.destinations.holders[0] = destination
    for step in 0...10 * intervals {
      let sample = QueueSample(wait: 50_000_000, length: 1 << 20)
      worker.congestion.record(sample, of: 0, at: step * 10_000_000)
    }
  }
}

struct CongestionTests {
  private let bench: SecureBench
  private let stream = SealedStreamTests()

  init() throws {
    let way = NeighbourWay.sealedSleeve(.chacha20poly1305)
    bench = try SecureBench(ways: [1: way, 2: way])
  }

  private static func datagram(to station: Int, port: UInt16 = 1, length: Int = 1200) -> [UInt8] {
    FrameBuilder(sourceMAC: stationMAC(1), destinationMAC: stationMAC(station))
      .udp(sourcePort: port, destinationPort: 9, payload: zeroFrame(length))
  }

  /// Returns a switch that has dropped one of 20 frames for a congested peer.
  static func provoked() throws -> MemorySwitch {
    let bench = try CongestionTests().bench
    bench.bridge.congest(peerAddress(2).bits)
    _ = try bench.pass(Array(repeating: datagram(to: 12), count: 20))
    return bench.bridge
  }

  @Test func floodToASlowPeerCostsNoOtherFlowContainerOrPeer() throws {
    bench.bridge.congest(peerAddress(2).bits, intervals: 3)
    let flood = Array(repeating: Self.datagram(to: 12), count: 30)
    let other = Array(repeating: Self.datagram(to: 11), count: 30)
    let call = Self.datagram(to: 12, port: 2, length: 100)
    let sent = try bench.deliveries(bench.pass(flood + other + [call]))
    #expect(sent.mapValues { $0.map(\.frame) } == [1: other, 2: Array(flood.prefix(4)) + [call]])
    #expect(try bench.pass(Array(flood.prefix(20)), into: port(1)).count == 20)
    #expect(try bench.bridge.account.dropped(.queueTooLong) == 26)
    try bench.check()
  }

  @Test func callLosesNothingBehindTheBacklogOfAnEarlierBurst() throws {
    bench.bridge.congest(peerAddress(2).bits, intervals: 3)
    for _ in 0..<20 { #expect(try bench.pass([Self.datagram(to: 12, length: 160)]).count == 1) }
  }

  @Test func capableFlowIsMarkedAndLosesNothing() throws {
    bench.bridge.learn(2, at: behind(port: 1))
    bench.bridge.congest(port(1).mark)
    let frame = withTrafficClass(2, Self.datagram(to: 2))
    let sent = try (0..<20).flatMap { _ in
      try bench.bridge.pass(frame, into: port(0))[port(1)] ?? []
    }
    #expect(sent.count == 20 && sent.filter { $0 != frame } == [withTrafficClass(3, frame)])
    #expect(bench.bridge.channels.counters.value(at: WorkerCounter.congestionMarks.rawValue) == 1)
  }

  @Test func largePacketLosesOnlyItsFirstSegment() throws {
    let packet = stream.segment(0..<stream.data.count, to: 12, isFinished: false)
    func segments() throws -> [[UInt8]] {
      let sent = bench.bridge.pass(packet, OffloadHeader(), into: port(0))
      return try bench.deliveries(sent[MemorySwitch.underlay] ?? [])[2]?.map(\.frame) ?? []
    }
    let all = try segments()
    bench.bridge.congest(peerAddress(2).bits)
    #expect(try all.count > 16 && segments() == Array(all.dropFirst()))
    #expect(try bench.bridge.account.dropped(.queueTooLong) == 1)
    try bench.check()
  }

  @Test func datagramHoldsFramesOfOneClassInTheirOrder() throws {
    let frames = [0xBA, 2, 0, 2].map { withTrafficClass($0, Self.datagram(to: 12, length: 50)) }
    let sent = try bench.pass(frames)
    #expect(sent.map { $0[15] } == [2, 0, 2])
    #expect(sent.allSatisfy { internetChecksum(Array($0[14..<34])) == 0 })
    #expect(try bench.deliveries(sent.map { withTrafficClass(0, $0) })[2]?.map(\.frame) == frames)
  }
}
