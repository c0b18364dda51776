// SPDX-License-Identifier: Apache-2.0

import Tables
import TestSupport
import Testing

@testable import Dataplane

/// Returns a TCP segment with a partial checksum.
private func open(
  _ payload: [UInt8], flags: UInt8 = 0x18, builder: FrameBuilder = FrameBuilder()
) -> [UInt8] {
  var frame = builder.tcp(sourcePort: 1, destinationPort: 2, flags: flags, payload: payload)
  let start = 34 + builder.options.count
  let length = octets(UInt16(frame.count - start))
  let sum = ~internetChecksum(Array(frame[26..<34]) + [0, 6] + length)
  frame.replaceSubrange((start + 16)..<(start + 18), with: octets(sum))
  return frame
}

/// Segments `frame` in software and completes the checksums.
private func pieces(_ frame: [UInt8], mtu: Int) -> [[UInt8]]? {
  guard
    let offload = GSOMetadata(unfinished: frame.span, frameLength: frame.count, limit: mtu + 14),
    let mapped = try? MappedMemory(length: 8 * 4096, name: "weft-test")
  else { return nil }
  var memory = FrameMemory(memory: mapped)
  guard let packet = memory.allocateFrame(length: frame.count) else { return nil }
  memory.scatter(frame.span, into: packet, at: 0)
  var pieces: [[UInt8]] = []
  for number in 0..<offload.segmentCount {
    guard let segment = memory.segment(number, of: packet, offload) else { return nil }
    var bytes = [UInt8](repeating: 0, count: Int(segment.length))
    var span = bytes.mutableSpan
    memory.read(segment, from: 0, into: &span)
    pieces.append(bytes)
    memory.give(segment)
  }
  return pieces
}

@Suite struct SegmentationTests {
  @Test(arguments: testSeeds())
  func piecesAreRightSegmentsAndMakeTheWhole(seed: UInt64) throws {
    var random = SeededGenerator(seed: seed)
    for round in 0..<40 {
      var builder = FrameBuilder()
      builder.dontFragment = true
      builder.identification = 0xFFFF
      builder.options = random.bytes(4 * random.number(below: 3))
      let mtu = 100 + random.number(below: 1400)
      let payload = random.bytes(mtu + random.number(below: 5000))
      let cut = try #require(
        pieces(open(payload, flags: 0x99, builder: builder), mtu: mtu), "\(random), round \(round)")
      let start = 34 + builder.options.count
      var found: [UInt8] = []
      for (index, piece) in cut.enumerated() {
        try #require(piece.count > start + 20 && piece.count <= 14 + mtu)
        #expect(internetChecksum(Array(piece[14..<start])) == 0)
        #expect(Array(piece[16..<18]) == octets(UInt16(piece.count - 14)))
        #expect(Array(piece[18..<20]) == octets(UInt16(truncatingIfNeeded: 0xFFFF + index)))
        let pseudo = Array(piece[26..<34]) + [0, 6] + octets(UInt16(piece.count - start))
        #expect(internetChecksum(pseudo + piece[start...]) == 0, "\(random), round \(round)")
        #expect(Array(piece[(start + 4)..<(start + 8)]) == octets(UInt32(1 + found.count)))
        // CWR is for the first, FIN and PSH for the last.
        let flags: UInt8 = 0x10 | (index == 0 ? 0x80 : 0) | (index == cut.count - 1 ? 0x09 : 0)
        #expect(piece[start + 13] == flags)
        found += piece[(start + 20)...]
      }
      #expect(found == payload, "\(random), round \(round)")
    }
  }

  @Test func onlyWhatWasLeftToANICIsCut() {
    let payload = [UInt8](repeating: 3, count: 3000)
    #expect(pieces(open(payload), mtu: 1500)?.count == 3)
    #expect(pieces(open(payload), mtu: 3040) == nil, "it fits")
    let finished = FrameBuilder().tcp(
      sourcePort: 1, destinationPort: 2, flags: 0x10, payload: payload)
    #expect(pieces(finished, mtu: 1500) == nil)
    for flags in [0x02, 0x14, 0x30] as [UInt8] {
      #expect(pieces(open(payload, flags: flags), mtu: 1500) == nil, "flags \(flags)")
    }
    for mtu in [-100, 0, 40] { #expect(pieces(open(payload), mtu: mtu) == nil, "MTU \(mtu)") }
  }

  @Test(arguments: testSeeds(1))
  func randomBytesNeverTrap(seed: UInt64) {
    var random = SeededGenerator(seed: seed)
    for _ in 0..<5000 {
      var frame = open([1, 2, 3, 4, 5, 6])
      for _ in 0..<2 { frame[random.number(below: frame.count)] = random.bytes(1)[0] }
      #expect(pieces(frame, mtu: 42)?.allSatisfy { $0.count <= 56 } != false, "\(random)")
    }
  }
}
