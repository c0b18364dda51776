// SPDX-License-Identifier: Apache-2.0

import Inet
import TestSupport
import Testing
import Wire

/// Completes a partial checksum. Returns nil if the frame needs no change.
private func finish(_ frame: [UInt8]) -> [UInt8]? {
  guard let found = PartialChecksum(frame.span),
    let checksum = found.finished(InternetChecksum.sum(frame[found.covered].span))
  else { return nil }
  var finished = frame
  finished.replaceSubrange(found.place..<(found.place + 2), with: octets(checksum))
  return finished
}

/// Runs the fast pre-check for a partial checksum.
private func isSuspected(_ frame: [UInt8]) -> Bool {
  guard let words = HeaderWords(frame.span) else { return false }
  guard let offset = words.checksumWordOffset else { return words.mayHaveOtherChecksum }
  guard frame.count >= offset + 8 else { return false }
  return words.mayBePartial(frame.span.loadUInt64(at: offset).byteSwapped)
}

@Suite struct PartialChecksumTests {
  /// Captured from a Linux 6.18 VXLAN device over veth. The pseudo header (10.32.0.2, 10.32.0.1,
  /// 17, 12) sums to 0x1460.
  @Test func whatLinuxLeavesOpenIsFinished() {
    let start = "02000000000A 02000000000B 0800 4500 0020 65D0 4000 4011 C0BA 0A200002 0A200001"
    let frame = hexadecimal(start + "0035 0007 000C 1460 01020304")
    #expect(finish(frame) == hexadecimal(start + "0035 0007 000C E751 01020304"))
  }

  @Test(arguments: testSeeds())
  func unfinishedPacketsBecomeWhatTheirSenderWouldHaveMade(seed: UInt64) throws {
    var random = SeededGenerator(seed: seed)
    for round in 0..<300 {
      var builder = FrameBuilder(
        source: IPv4Address(bits: UInt32(truncatingIfNeeded: random.next())),
        destination: IPv4Address(bits: UInt32(truncatingIfNeeded: random.next())))
      if random.number(below: 4) == 0 { builder.options = random.bytes(4) }
      let payload = random.bytes(random.number(below: 60))
      let isTCP = random.next() & 1 == 0
      var whole =
        isTCP
        ? builder.tcp(sourcePort: random.uint16(), destinationPort: 80, payload: payload)
        : builder.udp(sourcePort: random.uint16(), destinationPort: 53, payload: payload)
      let sum = pseudoSum(whole, isTCP: isTCP)
      if random.number(below: 4) == 0 {
        whole = Array(whole.prefix(12)) + [0x81, 0, 0, 7] + whole.dropFirst(12)
      }
      if random.number(below: 4) == 0 { whole = padded(whole) }
      #expect(finish(whole) == nil, "\(random), round \(round)")
      let open = replacing(whole, isTCP: isTCP, with: sum)
      #expect(finish(open) == whole, "\(random), round \(round)")
      #expect(isSuspected(open), "\(random), round \(round)")
      // Any other invalid checksum must be left unchanged.
      let wrong = replacing(whole, isTCP: isTCP, with: sum ^ 0x0100)
      #expect(finish(wrong) == nil, "\(random), round \(round)")
    }
  }

  @Test func ipv6IsFinishedToo() {
    let builder = FrameBuilder()
    let datagram = octets(UInt16(7)) + octets(UInt16(9)) + octets(UInt16(11))
    // ::10.32.0.1 and ::10.32.0.2, the length and the protocol.
    let pseudo = octets(UInt32(0x0A20_0001)) + octets(UInt32(0x0A20_0002)) + [0, 11, 0, 17]
    let right = internetChecksum(pseudo + datagram + [0, 0, 1, 2, 3])
    let open = builder.ipv6(
      nextHeader: 17, payload: datagram + octets(~internetChecksum(pseudo)) + [1, 2, 3])
    let whole = builder.ipv6(nextHeader: 17, payload: datagram + octets(right) + [1, 2, 3])
    #expect(finish(open) == whole && isSuspected(open) && finish(whole) == nil)
  }

  /// A complete checksum can equal the partial one by chance.
  @Test func aRightChecksumStaysWhateverItLooksLike() {
    let frame = FrameBuilder().udp(sourcePort: 1, destinationPort: 2, payload: [0, 0])
    let sum = pseudoSum(frame, isTCP: false)
    let open = replacing(frame, isTCP: false, with: sum)
    // The last word is such that all words and the pseudo header add up to 0xFFFF.
    let rest = ~internetChecksum(Array(open[34...]) + octets(sum))
    let right = Array(open.dropLast(2)) + octets(~rest)
    #expect(PartialChecksum(right.span) != nil && finish(right) == nil)
  }

  @Test func whatHasNoChecksumOrOnlyAPartOfThePacketStays() {
    let builder = FrameBuilder()
    let plain = builder.udp(sourcePort: 1, destinationPort: 2, payload: [1, 2, 3])
    #expect(finish(replacing(plain, isTCP: false, with: 0)) == nil)
    let fragments = builder.fragments(
      size: 64, sourcePort: 1, destinationPort: 2, payload: [UInt8](repeating: 1, count: 100))
    for fragment in fragments {
      let open = replacing(fragment, isTCP: false, with: pseudoSum(fragment, isTCP: false))
      #expect(finish(open) == nil)
    }
    #expect(finish(builder.echoRequest()) == nil && finish(builder.arpRequest()) == nil)
    #expect(!isSuspected(builder.echoRequest()) && !isSuspected(builder.arpRequest()))
  }

  @Test(arguments: testSeeds(1))
  func randomBytesNeverTrap(seed: UInt64) {
    let golden = FrameBuilder().tcp(sourcePort: 1, destinationPort: 2, payload: [1, 2, 3])
    hammer(seed: seed, golden: golden) { _ = finish($0) }
  }

  /// The pseudo header sum of an untagged frame (RFC 768, RFC 9293).
  private func pseudoSum(_ frame: [UInt8], isTCP: Bool) -> UInt16 {
    let headerLength = Int(frame[14] % 16) * 4
    let length = Int(frame[16]) * 256 + Int(frame[17]) - headerLength
    return ~internetChecksum(
      Array(frame[26..<34]) + [0, isTCP ? 6 : 17] + octets(UInt16(length)))
  }

  private func replacing(_ frame: [UInt8], isTCP: Bool, with checksum: UInt16) -> [UInt8] {
    let offset = frame[12] == 0x81 ? 18 : 14
    let place = offset + Int(frame[offset] % 16) * 4 + (isTCP ? 16 : 6)
    var frame = frame
    frame.replaceSubrange(place..<(place + 2), with: octets(checksum))
    return frame
  }
}
