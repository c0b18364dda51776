// SPDX-License-Identifier: Apache-2.0

public import Inet

/// The outer header fields of a VXLAN packet and the position of its inner frame.
public struct ParsedVXLAN: Hashable, Sendable, BitwiseCopyable {
  /// The underlay address of the sender.
  public let source: UnderlayAddress
  /// The underlay address that the frame was sent to.
  public let destination: UnderlayAddress
  /// The outer UDP destination port, which the caller must validate.
  public let destinationPort: UInt16
  public let network: VirtualNetwork
  /// Where the inner frame starts: 50, up to 90 with IPv4 options, and 70 over IPv6.
  public let innerOffset: Int
  /// Bytes of the inner frame, at least 14; padding after the UDP datagram is not counted.
  public let innerLength: Int

  @inlinable
  init(
    source: UnderlayAddress, destination: UnderlayAddress, port: UInt16, network: VirtualNetwork,
    inner: Range<Int>
  ) {
    self.source = source
    self.destination = destination
    destinationPort = port
    self.network = network
    innerOffset = inner.lowerBound
    innerLength = inner.count
  }
}

/// Why a VXLAN packet was rejected. The first applicable case is reported.
public enum VXLANRejection: UInt8, CaseIterable, Hashable, Sendable, BitwiseCopyable {
  /// Another EtherType or IP version, a VLAN tag, or an invalid header length.
  case notIPv4
  /// The frame ends before a header or before the IPv4 packet does.
  case truncated
  case badHeaderChecksum
  /// An IP fragment, which is left to the kernel to reassemble.
  case fragment
  case notUDP
  /// The UDP length is below 8 or reaches beyond the IPv4 packet.
  case badUDPLength
  /// No VXLAN header with the I flag.
  case noVXLANFlag
  /// The inner frame is shorter than an Ethernet header.
  case innerTooShort
}

public enum VXLANParseResult: Hashable, Sendable, BitwiseCopyable {
  case opened(ParsedVXLAN)
  case rejected(VXLANRejection)
}

/// Validates the outer headers of a VXLAN packet and locates the inner frame.
///
/// An `opened` inner frame is guaranteed to lie within `frame`. The UDP checksum is ignored, as RFC
/// 7348, section 5 permits.
@inlinable
@inline(__always)
public func parseVXLAN(_ frame: Span<UInt8>) -> VXLANParseResult {
  guard let ethernet = EthernetHeader(frame) else { return .rejected(.truncated) }
  guard ethernet.etherType == .ipv4 else { return .rejected(.notIPv4) }
  let packet = frame.extracting(droppingFirst: EthernetLayout.length)
  guard packet.count >= IPv4Layout.minimumLength else { return .rejected(.truncated) }
  // Version 4 and a length of 5 words or more are the numbers 0x45 to 0x4F.
  guard 0x45...0x4F ~= packet[IPv4Layout.versionAndLength] else { return .rejected(.notIPv4) }
  guard let header = IPv4Header(packet) else { return .rejected(.truncated) }
  guard header.isChecksumCorrect else { return .rejected(.badHeaderChecksum) }
  guard !header.isFragment else { return .rejected(.fragment) }
  guard header.protocolNumber == IPProtocol.udp else { return .rejected(.notUDP) }
  let headerLength = header.headerLength
  let datagram = packet.extracting(first: header.totalLength)
    .extracting(droppingFirst: headerLength)
  guard datagram.count >= UDPLayout.headerLength else { return .rejected(.truncated) }
  guard let udp = UDPHeader(datagram) else { return .rejected(.badUDPLength) }
  let payload = datagram.extracting(first: udp.length)
    .extracting(droppingFirst: UDPLayout.headerLength)
  guard let vxlan = VXLANHeader(payload) else { return .rejected(.noVXLANFlag) }
  guard payload.count >= VXLANLayout.length &+ EthernetLayout.length else {
    return .rejected(.innerTooShort)
  }
  let start = OuterHeaderLayout.length &- IPv4Layout.minimumLength &+ headerLength
  let end = start &+ payload.count &- VXLANLayout.length
  return .opened(
    ParsedVXLAN(
      source: UnderlayAddress(header.source), destination: UnderlayAddress(header.destination),
      port: udp.destinationPort, network: vxlan.network, inner: start..<end))
}

extension ParsedVXLAN {
  /// Fast path for valid VXLAN over IPv4 without options. If it returns nil, fall back to
  /// `parseVXLAN`.
  ///
  /// `vxlan` is the little-endian word at offset 42, and `frameLength` must be at least 64.
  @inlinable
  @inline(__always)
  public init?(_ words: HeaderWords, vxlan: UInt64, frameLength: Int) {
    guard words.isPlainIPv4, words.isWhole, words.protocolNumber == IPProtocol.udp else {
      return nil
    }
    // The checksum is valid if the sum is a nonzero multiple of 65,535, in either byte order. A
    // carry counts as 1 because 2⁶⁴ mod 65,535 is 1, and the 0x45 byte makes the sum nonzero.
    let ends = (words.type >> 48) &+ (words.ports & 0xFFFF)
    let sum = InternetChecksum.add(InternetChecksum.add(words.middle, words.addresses), ends)
    guard sum % 0xFFFF == 0 else { return nil }
    let totalLength = Int(UInt16(truncatingIfNeeded: words.middle).byteSwapped)
    let udpLength = Int(UInt16(truncatingIfNeeded: words.ports >> 48).byteSwapped)
    let headers = OuterHeaderLayout.length &- OuterHeaderLayout.udp
    guard totalLength <= frameLength &- OuterHeaderLayout.ipv4,
      udpLength <= totalLength &- IPv4Layout.minimumLength,
      udpLength >= headers &+ EthernetLayout.length,
      vxlan & UInt64(VXLANLayout.networkFlag) != 0
    else { return nil }
    source = UnderlayAddress(
      IPv4Address(bits: UInt32(truncatingIfNeeded: words.addresses >> 16).byteSwapped))
    destination = UnderlayAddress(
      IPv4Address(
        bits: UInt32(truncatingIfNeeded: words.addresses >> 48 | words.ports << 16).byteSwapped))
    destinationPort = UInt16(truncatingIfNeeded: words.ports >> 32).byteSwapped
    network = VirtualNetwork(bits: UInt32(truncatingIfNeeded: vxlan >> 32).byteSwapped >> 8)
    innerOffset = OuterHeaderLayout.length
    innerLength = udpLength &- headers
  }
}

extension VXLANRejection: CustomStringConvertible {
  public var description: String {
    switch self {
    case .notIPv4: "the outer frame is not an untagged IPv4 packet"
    case .truncated: "the outer frame ends before its headers or its IPv4 packet"
    case .badHeaderChecksum: "the outer IPv4 header has a wrong checksum"
    case .fragment: "the outer packet is a fragment"
    case .notUDP: "the outer packet is not UDP"
    case .badUDPLength: "the outer UDP length is impossible"
    case .noVXLANFlag: "the datagram has no VXLAN header with a network identifier"
    case .innerTooShort: "the inner frame is shorter than an Ethernet header"
    }
  }
}
