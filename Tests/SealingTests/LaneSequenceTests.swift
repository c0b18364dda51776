// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Sealing

@Suite struct LaneSequenceTests {
  private let text: [UInt8] = [1, 2, 3]

  private func seal(_ ends: PacketEnds, lane: UInt8, isFragmentable: Bool = false) -> [UInt8] {
    var packet = ends.kind.packet(text)
    var span = packet.mutableSpan
    let outcome = ends.keys.seal(
      &span, key: ends.sealing, isFragmentable: isFragmentable, lane: lane)
    #expect(outcome == .done)
    return packet
  }

  /// Equal nonces would encrypt the text to equal packets.
  @Test(arguments: PacketKind.allCases) func noLaneRepeatsANonce(kind: PacketKind) throws {
    let ends = try PacketEnds(kind)
    let packets = (0...UInt8.max).flatMap {
      [seal(ends, lane: $0), seal(ends, lane: $0, isFragmentable: true)]
    }
    #expect(Set(packets.map { $0.suffix(19) }).count == 512)
    #expect(packets.allSatisfy { ends.open($0).outcome == .done })
    #expect(packets.allSatisfy { ends.open($0).outcome == .replayed })
    let counts = ends.keys.counts(of: ends.opening)
    #expect(ends.keys.counts(of: ends.sealing).sealed == 512)
    #expect(counts.opened == 512 && counts.replayed == 512)
  }

  @Test(arguments: [PacketKind.aesSleeve, .chachaSleeve])
  func eachLaneHasItsOwnNumbersAndWindow(kind: PacketKind) throws {
    let ends = try PacketEnds(kind)
    for lane in UInt8(0)..<64 {
      let bits = unfragmentable | UInt64(lane) << 50
      let first = seal(ends, lane: lane)
      #expect(try first == ends.reference(text, number: bits))
      var moved = first
      moved[7] ^= 4
      #expect(ends.open(moved).outcome == .notAuthentic)
      #expect(ends.open(first).outcome == .done)
      let outcomes = try [1 << 20, 1 << 20 - 4080, 1].map {
        ends.open(try ends.reference(text, number: bits | $0)).outcome
      }
      #expect(outcomes == [.done, .done, .replayed])
    }
    // Rekeying depends on the use of all lanes together.
    #expect(ends.keys.counts(of: ends.opening).newestNumber == 64 << 20)
  }

  @Test func nextKeyInASlotStartsWithEmptyLanes() throws {
    let keys = FrameKeys()
    for _ in 0..<2 {
      let ends = try PacketEnds(.chachaSleeve, keys: keys)
      #expect(ends.opening == 1 && ends.open(seal(ends, lane: 63)).outcome == .done)
      keys.remove(ends.opening)
      keys.remove(ends.sealing)
    }
  }
}
