// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing
import Wire

/// Compares GSO and GRO results with hand-built frames.
struct CoalescedSegmentsTests {
  /// Builds a frame with the given stream bytes and a partial checksum.
  private func frame(_ data: Range<Int>, _ isIPv6: Bool, _ isUDP: Bool) -> [UInt8] {
    var builder = FrameBuilder()
    builder.identification = UInt16(data.lowerBound / 300)
    let (number, length): (UInt8, UInt16) =
      isUDP ? (17, UInt16(8 + data.count)) : (6, UInt16(20 + data.count))
    let pseudo = octets(
      ~internetChecksum([10, 32, 0, 1, 10, 32, 0, 2, 0, number] + octets(length)))
    var bytes: [UInt8] = [0, 7, 0, 9]
    if isUDP {
      bytes += octets(length) + pseudo
    } else {
      bytes += octets(0xFFFF_FF00 &+ UInt32(data.lowerBound))
      bytes += [0, 0, 0, 5, 0x50, data.upperBound == 701 ? 0x19 : 0x10, 1, 0]
      bytes += pseudo + [0, 0]
    }
    bytes += data.map { UInt8(truncatingIfNeeded: $0) }
    return isIPv6
      ? builder.ipv6(nextHeader: number, payload: bytes)
      : builder.ipv4(protocolNumber: number, payload: bytes)
  }

  private func run(_ frames: [[UInt8]]) -> CoalescedSegments? {
    let first = frames[0]
    var run = CoalescedSegments(first.span)
    for next in frames.dropFirst() { run = run?.continued(by: next.span, after: first.span) }
    return run
  }

  @Test(arguments: [false, true], [false, true])
  func whatIsJoinedIsCutIntoTheSameFrames(isIPv6: Bool, isUDP: Bool) throws {
    let ranges = [0..<300, 300..<600, 600..<701]
    let (whole, pieces) = (frame(0..<701, isIPv6, isUDP), ranges.map { frame($0, isIPv6, isUDP) })
    let run = try #require(self.run(pieces))
    var joined = pieces[0]
    var span = joined.mutableSpan
    run.join(&span)
    #expect(joined == Array(whole[..<joined.count]) && run.size == 300 && run.count == 3)
    for (piece, range) in ranges.enumerated() {
      var header = Array(whole[..<run.layout.headerLength])
      var span = header.mutableSpan
      run.layout.cut(&span, piece: piece, data: range, of: 701)
      #expect(pieces[piece].starts(with: header))
    }
    var header = Array(pieces[0][..<run.layout.headerLength])
    var advanced = header.mutableSpan
    run.layout.advance(&advanced, by: 300)
    #expect(pieces[1].starts(with: header))
  }

  @Test(arguments: [false, true], [false, true])
  func aFrameWithAnyOtherHeaderEndsARun(isIPv6: Bool, isUDP: Bool) throws {
    let (first, next) = (frame(0..<300, isIPv6, isUDP), frame(300..<600, isIPv6, isUDP))
    let layout = try #require(run([first, next])).layout
    for place in 0..<layout.headerLength where !(0...1).contains(place - layout.checksumOffset) {
      for bit: UInt8 in [0x02, 0x04, 0x10, 0x80] {
        var changed = next
        changed[place] ^= bit
        #expect(run([first, changed]) == nil, "byte \(place)")
        #expect(run([changed, first]) == nil, "byte \(place)")
      }
    }
    for length in 0..<next.count { #expect(run([first, Array(next[..<length])]) == nil) }
    #expect(run([first, frame(300..<601, isIPv6, isUDP)]) == nil)
    #expect(run([first, frame(300..<599, isIPv6, isUDP), frame(599..<700, isIPv6, isUDP)]) == nil)
  }

  @Test(arguments: [false, true], [false, true])
  func wrongPlacesOfHeadersLeadNowhereOutside(isIPv6: Bool, isUDP: Bool) {
    let whole = frame(0..<40, isIPv6, isUDP)
    for length in 0...whole.count {
      for transport in 0..<130 {
        var bytes = Array(whole[..<length])
        guard let layout = OffloadHeaderOffsets(bytes.span, transport: transport, isUDP: isUDP)
        else {
          continue
        }
        #expect(layout.headerLength <= length && (isIPv6 || transport == 34))
        var span = bytes.mutableSpan
        layout.cut(&span, piece: 1, data: 1..<2, of: 3)
      }
    }
  }
}
