// SPDX-License-Identifier: Apache-2.0

import Inet
import Wire

/// A reference VXLAN parser that follows RFC 791, RFC 768 and RFC 7348.
enum PlainOpening: Equatable {
  case rejected(VXLANRejection)
  case opened(source: UInt64, destination: UInt64, port: UInt64, network: UInt64, inner: Range<Int>)

  init(_ opening: VXLANParseResult) {
    switch opening {
    case .opened(let opened): self.init(opened, offset: opened.innerOffset)
    case .rejected(let rejection): self = .rejected(rejection)
    }
  }

  init(_ opened: ParsedVXLAN, offset: Int) {
    self = .opened(
      source: UInt64(opened.source.digest), destination: UInt64(opened.destination.digest),
      port: UInt64(opened.destinationPort), network: UInt64(opened.network.bits),
      inner: offset..<offset + opened.innerLength)
  }

  init(frame: [UInt8]) {
    self = PlainOpening.open(frame)
  }

  /// Parses VXLAN over IPv6 (RFC 8200). Returns nil unless the frame is a complete IPv6 packet
  /// whose source is not IPv4-mapped.
  init?(ipv6 frame: [UInt8]) {
    guard frame.count >= 54, plain(frame, 12, 2) == 0x86DD, frame[14] / 16 == 6,
      plain(frame, 22, 8) != 0 || plain(frame, 30, 4) != 0xFFFF,
      54 + Int(plain(frame, 18, 2)) <= frame.count,
      let source = UnderlayAddress(bytes: frame[22..<38]),
      let destination = UnderlayAddress(bytes: frame[38..<54])
    else { return nil }
    guard frame[20] == 17 else {
      self = .rejected(frame[20] == 44 ? .fragment : .notUDP)
      return
    }
    self = PlainOpening.open(
      frame, udp: 54, room: Int(plain(frame, 18, 2)), source: UInt64(source.digest),
      destination: UInt64(destination.digest))
  }

  private static func open(_ frame: [UInt8]) -> PlainOpening {
    guard frame.count >= 14 else { return .rejected(.truncated) }
    guard frame[12] == 8, frame[13] == 0 else { return .rejected(.notIPv4) }
    guard frame.count >= 34 else { return .rejected(.truncated) }
    let words = Int(frame[14]) % 16
    guard frame[14] / 16 == 4, words >= 5 else { return .rejected(.notIPv4) }
    let packetLength = Int(plain(frame, 16, 2))
    guard packetLength >= 4 * words, 14 + packetLength <= frame.count else {
      return .rejected(.truncated)
    }
    var sum = 0
    for word in 0..<2 * words { sum += Int(plain(frame, 14 + 2 * word, 2)) }
    guard sum % 0xFFFF == 0 else { return .rejected(.badHeaderChecksum) }
    let fragment = plain(frame, 20, 2)
    // Reject MF or a fragment offset; ignore the reserved and DF bits.
    guard fragment % 0x4000 == 0 else { return .rejected(.fragment) }
    guard frame[23] == 17 else { return .rejected(.notUDP) }
    return open(
      frame, udp: 14 + 4 * words, room: packetLength - 4 * words, source: plain(frame, 26, 4),
      destination: plain(frame, 30, 4))
  }

  private static func open(
    _ frame: [UInt8], udp: Int, room: Int, source: UInt64, destination: UInt64
  ) -> PlainOpening {
    guard room >= 8 else { return .rejected(.truncated) }
    let datagramLength = Int(plain(frame, udp + 4, 2))
    guard datagramLength >= 8, datagramLength <= room else { return .rejected(.badUDPLength) }
    let payloadLength = datagramLength - 8
    guard payloadLength >= 8, frame[udp + 8] / 8 % 2 == 1 else { return .rejected(.noVXLANFlag) }
    guard payloadLength >= 8 + 14 else { return .rejected(.innerTooShort) }
    return .opened(
      source: source, destination: destination, port: plain(frame, udp + 2, 2),
      network: plain(frame, udp + 12, 3),
      inner: udp + 16..<udp + 8 + payloadLength)
  }
}
