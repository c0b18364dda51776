// SPDX-License-Identifier: Apache-2.0

/// IPv6 next header values.
private enum IPv6NextHeader {
  static let hopByHop: UInt8 = 0
  static let routing: UInt8 = 43
  static let fragment: UInt8 = 44
  static let authentication: UInt8 = 51
  static let icmp: UInt8 = 58
  static let destinationOptions: UInt8 = 60
}

/// An IPv6 address as two words.
private struct IPv6Halves {
  let high: UInt64
  let low: UInt64

  init(_ bytes: Span<UInt8>, at offset: Int) {
    high = bytes.loadUInt64(at: offset)
    low = bytes.loadUInt64(at: offset &+ 8)
  }

  /// False for multicast, unspecified and loopback addresses.
  var isUnicast: Bool { high >> 56 != 0xFF && (high != 0 || low > 1) }
}

/// Writes an ICMPv6 "packet too big" error, or "port unreachable" if `told` is 0. Quotes as much as
/// fits `answer` and the minimum MTU.
///
/// Senders never reduce their path MTU below that minimum (RFC 8201, section 4).
@_lifetime(answer: copy answer)
func writeError(
  to bytes: Span<UInt8>, _ packet: InnerPacketMTUInfo, mtu told: Int,
  _ answer: inout MutableSpan<UInt8>
) -> Int? {
  let headers = IPv6Layout.length &+ ICMPLayout.length
  // Nested, because the variadic `min` allocates an array.
  let room = min(IPv6Layout.linkMTUMin, answer.count &- packet.offset) &- headers
  let quotedLength = min(min(packet.length, bytes.count), room)
  guard packet.length > told, quotedLength >= IPv6Layout.length, mayBeAnsweredIPv6(bytes, packet)
  else { return nil }
  let start = packet.offset
  let messageLength = ICMPLayout.length &+ quotedLength
  answer.store(UInt32(0x6000_0000), at: start)
  answer.store(UInt16(truncatingIfNeeded: messageLength), at: start &+ IPv6Layout.payloadLength)
  answer.store(IPv6NextHeader.icmp, at: start &+ IPv6Layout.nextHeader)
  answer.store(UInt8(64), at: start &+ IPv6Layout.hopLimit)
  let addressLength = IPv6Layout.destination &- IPv6Layout.source
  let source = bytes.extracting(droppingFirst: IPv6Layout.source).extracting(first: addressLength)
  let destination = bytes.extracting(droppingFirst: IPv6Layout.destination)
    .extracting(first: addressLength)
  copy(destination, to: &answer, at: start &+ IPv6Layout.source)
  copy(source, to: &answer, at: start &+ IPv6Layout.destination)
  let message = start &+ IPv6Layout.length
  // Type 2 and code 0, or type 1 and code 4; checksum 0.
  answer.store(UInt32(told > 0 ? 0x0200_0000 : 0x0104_0000), at: message)
  answer.store(UInt32(truncatingIfNeeded: told), at: message &+ ICMPLayout.mtu)
  copy(bytes.extracting(first: quotedLength), to: &answer, at: message &+ ICMPLayout.length)
  // Sum addresses and message in place, then add the pseudo-header's length and protocol.
  let covered = (start &+ IPv6Layout.source)..<(message &+ messageLength)
  let sum =
    InternetChecksum.sum(answer.span.extracting(covered)) &+ UInt64(messageLength)
    &+ UInt64(IPv6NextHeader.icmp)
  answer.store(~InternetChecksum.fold(sum), at: message &+ ICMPLayout.checksum)
  return IPv6Layout.length &+ messageLength
}

/// Returns whether an ICMPv6 error is permitted for a packet. False if in doubt.
private func mayBeAnsweredIPv6(_ bytes: Span<UInt8>, _ packet: InnerPacketMTUInfo) -> Bool {
  guard IPv6Halves(bytes, at: IPv6Layout.source).isUnicast,
    IPv6Halves(bytes, at: IPv6Layout.destination).isUnicast
  else { return false }
  let end = min(bytes.count, packet.length)
  var offset = IPv6Layout.length
  var next = bytes[IPv6Layout.nextHeader]
  while true {
    let isShort = end &- offset < 8
    let length: Int
    switch next {
    case IPv6NextHeader.hopByHop, IPv6NextHeader.routing, IPv6NextHeader.destinationOptions:
      guard !isShort else { return false }
      length = (Int(bytes[offset &+ 1]) &+ 1) &* 8
    case IPv6NextHeader.authentication:
      guard !isShort else { return false }
      length = (Int(bytes[offset &+ 1]) &+ 2) &* 4
    case IPv6NextHeader.fragment:
      // Only the first fragment has the upper-layer header.
      guard !isShort, bytes.loadUInt16(at: offset &+ 2) >> 3 == 0 else { return false }
      length = 8
    case IPv6NextHeader.icmp:
      // Never respond to errors (types below 128) or redirects (137).
      return !isShort && bytes[offset] >= 128 && bytes[offset] != 137
    default:
      return true
    }
    next = bytes[offset]
    offset &+= length
  }
}
