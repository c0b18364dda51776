// SPDX-License-Identifier: Apache-2.0

import Sealing
import TestSupport
import Testing

@testable import Mesh

@Suite struct TunnelStreamTests {
  private var ends: [TunnelStream]
  private var now = MeshInstant(nanoseconds: 0)

  init() throws {
    var random = SeededGenerator(seed: testSeed())
    var handshakes: [NoiseHandshake] = [true, false].map {
      NoiseHandshake(
        isInitiator: $0, staticKey: KeyPair(random: &random),
        ephemeralKey: KeyPair(random: &random), prologue: [])
    }
    for end in [0, 1, 0] { _ = try handshakes[1 - end].read(handshakes[end].write([])) }
    ends = handshakes.compactMap { $0.split() }.map {
      TunnelStream($0, keepalive: .seconds(60), now: MeshInstant(nanoseconds: 0))
    }
  }

  /// Carries the records of each end, and returns the payloads that they complete.
  private mutating func exchange() -> [[UInt8]] {
    [0, 1].flatMap { end in
      ends[end].takeRecords(now: now).compactMap { ends[1 - end].receive($0, now: now)?.payload }
    }
  }

  @Test mutating func longMessagesArriveWholeAndInOrder() {
    let payloads: [[UInt8]] = [0, 32_767, 32_768, 3 << 20, 1].map {
      [UInt8](repeating: UInt8($0 % 251), count: $0)
    }
    for payload in payloads { ends[0].send(.gossip, payload) }
    var arrived: [[UInt8]] = exchange()
    #expect(ends[0].isCongested)
    for _ in 0..<16 { arrived += exchange() }
    let isEqual: Bool = arrived == payloads
    #expect(isEqual && !ends[0].isCongested)
  }

  @Test mutating func aSilentRelayGetsOneWindowAndIsGivenUp() {
    ends[0].send(.gossip, [UInt8](repeating: 0, count: 1 << 20))
    let length: Int = ends[0].takeRecords(now: now).map(\.count).reduce(0, +)
    #expect(0..<33_000 ~= length - Int(TunnelStream.window))
    #expect(ends[0].takeRecords(now: now).isEmpty)
    #expect(ends[0].failure == nil && ends[0].deadline == now.advanced(by: TunnelStream.timeout))
    _ = ends[0].takeRecords(now: now.advanced(by: TunnelStream.timeout))
    #expect(ends[0].failure != nil)
  }

  @Test mutating func theBacklogIsBounded() {
    for _ in 0..<2 { ends[0].send(.gossip, [UInt8](repeating: 0, count: 9 << 20)) }
    #expect(ends[0].failure != nil)
  }

  /// Record 3 is record 1 with one bit changed.
  @Test(arguments: [[0, 2, 1], [0, 0, 1], [0, 3, 1]])
  mutating func nothingArrivesAfterALostRepeatedOrAlteredRecord(order: [Int]) {
    for number: UInt8 in 0..<3 { ends[0].send(.gossip, [number]) }
    var records: [[UInt8]] = ends[0].takeRecords(now: now)
    records.append(records[1])
    records[3][2] ^= 1
    let arrived: [[UInt8]] = order.compactMap { ends[1].receive(records[$0], now: now)?.payload }
    #expect(arrived == [[0]] && ends[1].failure != nil)
  }

  @Test mutating func anIdleStreamLastsOnKeepalives() throws {
    for _ in 0..<10 {
      now = try #require(ends.compactMap(\.deadline).min())
      _ = exchange()
    }
    #expect(now.nanoseconds >= 300_000_000_000 && ends.allSatisfy { $0.failure == nil })
  }
}
