// SPDX-License-Identifier: Apache-2.0

import Inet
import TestSupport
import Testing
import Wire

private let ends = FrameBuilder()
private let inner = ends.udp(sourcePort: 1000, destinationPort: 2000, payload: [1, 2, 3])
private let golden = ends.vxlan(network: 0x12_3ABC, inner: inner)

/// Recomputes the checksum of a 20-byte IPv4 header.
private func resummed(_ frame: [UInt8]) -> [UInt8] {
  guard frame.count >= 34 else { return frame }
  var frame = frame
  frame.replaceSubrange(24..<26, with: [0, 0])
  frame.replaceSubrange(24..<26, with: octets(internetChecksum(Array(frame[14..<34]))))
  return frame
}

/// Runs the worker's fast parser.
private func openQuickly(_ frame: [UInt8]) -> ParsedVXLAN? {
  guard frame.count >= 64, let words = HeaderWords(frame.span) else { return nil }
  return ParsedVXLAN(
    words, vxlan: frame.span.loadUInt64(at: 42).byteSwapped, frameLength: frame.count)
}

private func quickFlowHash(_ frame: [UInt8]) -> UInt32? {
  guard let words = HeaderWords(frame.span) else { return nil }
  return flowHash(words)
}

/// Checks the fast parser against the full parser and counts the outcomes.
private struct Comparison {
  var quickCount = 0
  var rejectedCount = 0

  mutating func compare(_ frame: [UInt8], _ generator: SeededGenerator) {
    let quick = openQuickly(frame)
    let opening = parseVXLAN(frame.span)
    switch opening {
    case .rejected:
      rejectedCount += 1
      if quick != nil { Issue.record("\(frame): \(opening), \(generator)") }
    case .opened(let opened):
      quickCount += quick == nil ? 0 : 1
      // Only packets with IPv4 options need the full parser.
      let isExpected = opened.innerOffset == 50 ? quick == opened : quick == nil
      if !isExpected { Issue.record("\(frame): \(opening), \(generator)") }
    }
  }
}

@Suite struct HeaderWordsTests {
  @Test func shorterFramesHaveNone() {
    #expect(HeaderWords(Array(golden.prefix(39)).span) == nil)
    #expect(HeaderWords(Array(golden.prefix(40)).span) != nil)
  }

  @Test(arguments: testSeeds())
  func quickOpeningSaysWhatTheFullOneSays(seed: UInt64) {
    var generator = SeededGenerator(seed: seed)
    var comparison = Comparison()
    for _ in 0..<20_000 {
      comparison.compare(generator.bytes(generator.number(below: 100)), generator)
      let changed = plausible(golden, &generator)
      comparison.compare(changed, generator)
      comparison.compare(resummed(changed), generator)
    }
    #expect(comparison.quickCount > 1000 && comparison.rejectedCount > 1000, "\(generator)")
  }

  /// Tries every value of every header byte, with and without fixing the checksum.
  @Test func quickOpeningSaysWhatTheFullOneSaysForEveryByte() {
    var comparison = Comparison()
    let generator = SeededGenerator(seed: testSeed(0))
    for index in 0..<50 {
      for byte in UInt8.min...UInt8.max {
        var frame = golden
        frame[index] = byte
        comparison.compare(frame, generator)
        comparison.compare(resummed(frame), generator)
      }
    }
    #expect(comparison.quickCount > 1000 && comparison.rejectedCount > 1000)
  }

  @Test(arguments: testSeeds())
  func quickOpeningChecksEveryBitOfTheHeader(seed: UInt64) {
    var generator = SeededGenerator(seed: seed)
    for _ in 0..<1000 {
      var builder = ends
      builder.source = .random(&generator)
      builder.destination = .random(&generator)
      builder.identification = generator.uint16()
      var frame = builder.vxlan(network: 1, inner: inner)
      #expect(openQuickly(frame) != nil, "\(generator)")
      frame[14 + generator.number(below: 20)] ^= 1 << UInt8(generator.number(below: 8))
      #expect(openQuickly(frame) == nil, "\(generator)")
    }
  }

  @Test(arguments: testSeeds())
  func quickFlowHashIsTheOther(seed: UInt64) {
    var generator = SeededGenerator(seed: seed)
    for _ in 0..<5000 {
      var builder = ends
      builder.sourceMAC = .random(&generator)
      builder.destinationMAC = .random(&generator)
      builder.source = .random(&generator)
      builder.destination = .random(&generator)
      builder.identification = generator.uint16()
      let ports = (generator.uint16(), generator.uint16())
      let payload = generator.bytes(generator.number(below: 40))
      let frame =
        generator.bool()
        ? builder.udp(sourcePort: ports.0, destinationPort: ports.1, payload: payload)
        : builder.tcp(sourcePort: ports.0, destinationPort: ports.1, payload: payload)
      #expect(quickFlowHash(frame) == flowHash(frame.span), "\(generator)")
    }
  }

  @Test func quickFlowHashLeavesOutWhatIsNotPlain() {
    var options = ends
    options.options = [1, 1, 1, 0]
    let payload = [UInt8](repeating: 0, count: 100)
    let others =
      [
        options.udp(sourcePort: 1, destinationPort: 2), ends.echoRequest(), ends.arpRequest(),
        ends.ipv6(nextHeader: 17, payload: payload),
      ] + ends.fragments(size: 64, sourcePort: 1, destinationPort: 2, payload: payload)
    for frame in others {
      #expect(quickFlowHash(padded(frame)) == nil, "\(frame)")
    }
  }
}
