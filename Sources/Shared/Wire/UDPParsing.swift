// SPDX-License-Identifier: Apache-2.0

public import Inet

/// The source, destination port and payload position of an unfragmented UDP datagram.
public struct ParsedUDP: Hashable, Sendable, BitwiseCopyable {
  public let source: UnderlaySocketAddress
  /// The UDP destination port, which the caller must validate.
  public let destinationPort: UInt16
  /// Where the payload starts: 42, up to 82 with IPv4 options, and 62 over IPv6.
  public let payloadOffset: Int
  /// The UDP payload's length in bytes, excluding Ethernet padding. May be 0.
  public let payloadLength: Int

  init(
    source: UnderlaySocketAddress, destinationPort: UInt16, payloadOffset: Int, payloadLength: Int
  ) {
    (self.source, self.destinationPort) = (source, destinationPort)
    (self.payloadOffset, self.payloadLength) = (payloadOffset, payloadLength)
  }

  /// Fast path for valid UDP over IPv4 without options. Ignores the UDP checksum. If it returns
  /// nil, fall back to `init(_:)`.
  @inlinable
  @inline(__always)
  public init?(_ words: HeaderWords, frameLength: Int) {
    guard words.isPlainIPv4, words.isWhole, words.protocolNumber == IPProtocol.udp else {
      return nil
    }
    // Verify the IPv4 header checksum; see `ParsedVXLAN`.
    let ends = (words.type >> 48) &+ (words.ports & 0xFFFF)
    let sum = InternetChecksum.add(InternetChecksum.add(words.middle, words.addresses), ends)
    guard sum % 0xFFFF == 0 else { return nil }
    let totalLength = Int(UInt16(truncatingIfNeeded: words.middle).byteSwapped)
    let udpLength = Int(UInt16(truncatingIfNeeded: words.ports >> 48).byteSwapped)
    guard totalLength <= frameLength &- OuterHeaderLayout.ipv4,
      udpLength <= totalLength &- IPv4Layout.minimumLength, udpLength >= UDPLayout.headerLength
    else { return nil }
    source = UnderlaySocketAddress(
      IPv4Address(bits: UInt32(truncatingIfNeeded: words.addresses >> 16).byteSwapped),
      port: UInt16(truncatingIfNeeded: words.ports >> 16).byteSwapped)
    destinationPort = UInt16(truncatingIfNeeded: words.ports >> 32).byteSwapped
    payloadOffset = OuterHeaderLayout.vxlan
    payloadLength = udpLength &- UDPLayout.headerLength
  }

  /// Returns nil unless the frame is a valid, unfragmented UDP datagram over IPv4.
  public init?(_ frame: Span<UInt8>) {
    guard let ethernet = EthernetHeader(frame), ethernet.etherType == .ipv4 else { return nil }
    let packet = frame.extracting(droppingFirst: EthernetLayout.length)
    guard let header = IPv4Header(packet), header.isChecksumCorrect, !header.isFragment,
      header.protocolNumber == IPProtocol.udp
    else { return nil }
    let datagram = packet.extracting(first: header.totalLength)
      .extracting(droppingFirst: header.headerLength)
    guard let udp = UDPHeader(datagram) else { return nil }
    source = UnderlaySocketAddress(header.source, port: udp.sourcePort)
    destinationPort = udp.destinationPort
    payloadOffset = EthernetLayout.length &+ header.headerLength &+ UDPLayout.headerLength
    payloadLength = udp.length &- UDPLayout.headerLength
  }
}

extension SleeveRecordFields {
  /// Parses a 14-byte record header. The caller must check that the frame is not truncated.
  @inlinable
  @inline(__always)
  public init?(beginning bytes: Span<UInt8>) {
    guard bytes.count >= SleeveLayout.recordLength else { return nil }
    self.init(
      source: PeerName(bits: bytes.loadUInt48(at: SleeveLayout.source)),
      destination: PeerName(bits: bytes.loadUInt48(at: SleeveLayout.destination)),
      frameLength: bytes.loadUInt16(at: SleeveLayout.frameLength))
  }
}
