// SPDX-License-Identifier: Apache-2.0

package import Inet
internal import Wire

/// A validated ICMP report that one of our datagrams exceeded the path MTU.
package struct PacketTooBigReport: Hashable, Sendable {
  /// The destination of the oversized datagram. The port is 0 for ESP.
  package let destination: UnderlaySocketAddress
  /// The reported next-hop MTU, including the IP header.
  package let pathMTU: Int
}

extension PacketTooBigReport {
  /// The smallest plausible IPv4 path MTU.
  static let pathMTUMin = 576

  /// Parses an ICMP "fragmentation needed" packet (RFC 792; RFC 1191, section 4). Returns nil
  /// unless it concerns ESP, or a datagram from or to one of `ports`.
  ///
  /// To reject most blind spoofing, the quoted packet must be an unfragmented packet with DF
  /// set, sent by this host and larger than the reported MTU. A forgery that passes affects only
  /// the sizes probed next. The quoted header checksum is ignored, as some routers do not update it
  /// after decrementing the TTL.
  init?(packet: [UInt8], ports: Set<UInt16>) {
    guard packet.first != ICMPLayout.packetTooBig else {
      self.init(tooBig: packet.span, ports: ports)
      return
    }
    guard let outer = IPv4Header(packet.span), outer.protocolNumber == IPProtocol.icmp,
      !outer.isFragment
    else { return nil }
    let message = packet.span.extracting(outer.headerLength..<outer.totalLength)
    guard message.count >= ICMPLayout.quote + QuotedHeaderLayout.lengthMin,
      message[ICMPLayout.type] == ICMPLayout.unreachable,
      message[ICMPLayout.code] == ICMPLayout.fragmentationNeeded,
      InternetChecksum.fold(InternetChecksum.sum(message)) == 0xFFFF
    else { return nil }
    let pathMTU = Int(message.loadUInt16(at: ICMPLayout.nextHopMTU))
    guard
      let quoted = ICMPQuotedHeaders(
        message.extracting(droppingFirst: ICMPLayout.quote), sender: outer.destination),
      quoted.sourcePort.map(ports.contains) ?? true || ports.contains(quoted.destination.port),
      pathMTU >= Self.pathMTUMin, pathMTU < quoted.totalLength
    else { return nil }
    self.init(destination: quoted.destination, pathMTU: pathMTU)
  }

  /// Parses an ICMPv6 "packet too big" message (RFC 4443, section 3.2). The kernel has stripped the
  /// IP header and verified the checksum. MTUs below 1280 are rejected.
  private init?(tooBig message: Span<UInt8>, ports: Set<UInt16>) {
    let (quote, datagram): (Int, Int) = (ICMPLayout.quote, ICMPLayout.quote + 40)
    guard message.count >= datagram + UDPHeader.headerLength, message[quote] >> 4 == 6,
      [IPProtocol.udp, IPProtocol.esp].contains(message[quote + 6])
    else { return nil }
    let (pathMTU, length): (Int, UInt16) = (
      Int(message.loadUInt32(at: 4)), message.loadUInt16(at: quote + 4)
    )
    let address = IPv6Address(
      high: message.loadUInt64(at: quote + 24), low: message.loadUInt64(at: quote + 32))
    guard address.isUnicast, pathMTU >= 1280, pathMTU < 40 + Int(length) else { return nil }
    var port: UInt16 = 0
    if message[quote + 6] == IPProtocol.udp {
      port = message.loadUInt16(at: datagram + 2)
      guard message.loadUInt16(at: datagram + 4) == length, port > 0,
        ports.contains(port) || ports.contains(message.loadUInt16(at: datagram))
      else { return nil }
    }
    self.init(
      destination: UnderlaySocketAddress(UnderlayAddress(address), port: port), pathMTU: pathMTU)
  }
}

/// The IPv4 and UDP headers quoted in an ICMP error.
private struct ICMPQuotedHeaders {
  let totalLength: Int
  /// The UDP source port; nil for ESP.
  let sourcePort: UInt16?
  let destination: UnderlaySocketAddress

  /// Returns nil unless the quote is of an unfragmented UDP or ESP packet from `sender`.
  init?(_ quote: Span<UInt8>, sender: IPv4Address) {
    guard quote.count >= QuotedHeaderLayout.lengthMin else { return nil }
    let headerLength = Int(quote[0] & 0xF) * 4
    guard quote[0] >> 4 == 4, headerLength >= IPv4Header.minimumLength,
      quote.count >= headerLength + UDPHeader.headerLength,
      // DF is set and the packet is not a fragment.
      quote.loadUInt16(at: QuotedHeaderLayout.flagsAndOffset) & QuotedHeaderLayout.pieceMask
        == QuotedHeaderLayout.dontFragment,
      [IPProtocol.udp, IPProtocol.esp].contains(quote[QuotedHeaderLayout.protocolNumber]),
      quote.loadIPv4Address(at: QuotedHeaderLayout.source) == sender
    else { return nil }
    let totalLength = Int(quote.loadUInt16(at: QuotedHeaderLayout.totalLength))
    let datagram = quote.extracting(droppingFirst: headerLength)
    let address = quote.loadIPv4Address(at: QuotedHeaderLayout.destination)
    guard address.isUnicast else { return nil }
    self.totalLength = totalLength
    guard quote[QuotedHeaderLayout.protocolNumber] == IPProtocol.udp else {
      (sourcePort, destination) = (nil, UnderlaySocketAddress(address, port: 0))
      return
    }
    let port = datagram.loadUInt16(at: 2)
    guard Int(datagram.loadUInt16(at: 4)) == totalLength - headerLength, port > 0 else {
      return nil
    }
    sourcePort = datagram.loadUInt16(at: 0)
    destination = UnderlaySocketAddress(address, port: port)
  }
}

/// Offsets and numbers in an ICMP message (RFC 792).
private enum ICMPLayout {
  static let type = 0
  static let code = 1
  static let nextHopMTU = 6
  static let quote = 8

  static let unreachable: UInt8 = 3
  static let fragmentationNeeded: UInt8 = 4
  /// The ICMPv6 type, which cannot be the first byte of an IPv4 packet.
  static let packetTooBig: UInt8 = 2
}

/// Offsets and flags of the IPv4 header in a truncated ICMP quote.
private enum QuotedHeaderLayout {
  static let totalLength = 2
  static let flagsAndOffset = 6
  static let protocolNumber = 9
  static let source = 12
  static let destination = 16
  static let lengthMin = IPv4Header.minimumLength + UDPHeader.headerLength

  static let dontFragment: UInt16 = 0x4000
  /// The flags and fragment offset, excluding the reserved bit.
  static let pieceMask: UInt16 = 0x7FFF
}
