// SPDX-License-Identifier: Apache-2.0

public import Inet

/// The outer IPv6 header of an untruncated packet (RFC 8200, section 3).
///
/// Extension headers are not parsed; the kernel delivers such packets through the UDP sockets. The
/// UDP checksum is ignored and may be 0 (RFC 6936), because it arrives partial between namespaces
/// and VMs.
public struct ParsedIPv6: Hashable, Sendable, BitwiseCopyable {
  /// The sender's IPv6 address, which is never IPv4-mapped.
  public let source: UnderlayAddress
  public let destination: UnderlayAddress
  public let nextHeader: UInt8
  public let trafficClass: UInt8
  /// The bytes after the IPv6 header, excluding Ethernet padding.
  public let payloadLength: Int

  /// The number of the fragment header (RFC 8200, section 4.5).
  private static var fragmentHeader: UInt8 { 44 }

  /// Parses an untagged frame of `frameLength` bytes that starts with `head`. Returns nil unless it
  /// is valid IPv6.
  public init?(_ head: Span<UInt8>, frameLength: Int) {
    guard head.count >= OuterIPv6Addresses.headerLength,
      head.loadUInt16(at: 12) == EtherType.ipv6.rawValue,
      head[14] >> 4 == 6
    else { return nil }
    source = UnderlayAddress(
      IPv6Address(high: head.loadUInt64(at: 22), low: head.loadUInt64(at: 30)))
    destination = UnderlayAddress(
      IPv6Address(high: head.loadUInt64(at: 38), low: head.loadUInt64(at: 46)))
    nextHeader = head[20]
    trafficClass = UInt8(truncatingIfNeeded: head.loadUInt16(at: 14) >> 4)
    payloadLength = Int(head.loadUInt16(at: 18))
    // An IPv4-mapped source could impersonate an IPv4 host (RFC 4942, section 2.2).
    guard source.isIPv6, payloadLength <= frameLength &- OuterIPv6Addresses.headerLength else {
      return nil
    }
  }

  /// Parses the UDP header. `head` must be the span passed to the initialiser.
  public func datagram(_ head: Span<UInt8>) -> ParsedUDP? {
    guard nextHeader == IPProtocol.udp, head.count >= 62 else { return nil }
    let length = Int(head.loadUInt16(at: 58))
    guard length >= UDPLayout.headerLength, length <= payloadLength else { return nil }
    return ParsedUDP(
      source: UnderlaySocketAddress(source, port: head.loadUInt16(at: 54)),
      destinationPort: head.loadUInt16(at: 56), payloadOffset: 62,
      payloadLength: length &- UDPLayout.headerLength)
  }

  /// The IPv6 variant of `parseVXLAN`. `head` must be the span passed to the initialiser and
  /// contain all outer headers.
  public func vxlan(_ head: Span<UInt8>) -> VXLANParseResult {
    guard nextHeader != Self.fragmentHeader else { return .rejected(.fragment) }
    guard nextHeader == IPProtocol.udp else { return .rejected(.notUDP) }
    guard payloadLength >= UDPLayout.headerLength else { return .rejected(.truncated) }
    guard let udp: ParsedUDP = datagram(head) else { return .rejected(.badUDPLength) }
    guard udp.payloadLength >= VXLANLayout.length,
      let header = VXLANHeader(head.extracting(droppingFirst: udp.payloadOffset))
    else { return .rejected(.noVXLANFlag) }
    let innerLength: Int = udp.payloadLength &- VXLANLayout.length
    guard innerLength >= EthernetLayout.length else { return .rejected(.innerTooShort) }
    return .opened(
      ParsedVXLAN(
        source: source, destination: destination, port: udp.destinationPort,
        network: header.network, inner: 70..<(70 &+ innerLength)))
  }

  /// The IPv6 variant of `parseESP`. `head` must be the span passed to the initialiser.
  public func security(_ head: Span<UInt8>) -> ESPParseResult {
    guard nextHeader == IPProtocol.esp else { return .other }
    guard payloadLength >= ESPLayout.lengthMin, head.count >= 58 else { return .tooShort }
    return .opened(ParsedESP(self, identifier: head.loadUInt32(at: 54)))
  }
}
