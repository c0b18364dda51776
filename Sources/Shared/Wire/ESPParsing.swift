// SPDX-License-Identifier: Apache-2.0

public import Inet

/// Offsets and lengths in an ESP packet (RFC 4303, section 2) with AES-GCM framing (RFC 4106).
@usableFromInline
enum ESPLayout {
  /// SPI 4, sequence number 4, IV 8.
  @usableFromInline static let textOffset = 16
  /// The pad length and next header fields.
  @usableFromInline static let trailerLength = 2
  @usableFromInline static let tagLength = 16
  /// Header, IV and tag.
  @usableFromInline static let lengthMin = 32
}

/// The addresses, SPI and position of an ESP packet within a frame.
public struct ParsedESP: Hashable, Sendable, BitwiseCopyable {
  public let source: UnderlayAddress
  public let destination: UnderlayAddress
  /// The SPI.
  public let identifier: UInt32
  /// The offset of the SPI: 34, up to 74 with IPv4 options, or 54 for IPv6.
  public let offset: Int
  /// The length from the SPI to the end of the IP packet, at least 32. Excludes Ethernet padding.
  public let length: Int

  /// Fast path for valid ESP over IPv4 without options. If it returns nil, fall back to `parseESP`.
  @inlinable
  @inline(__always)
  public init?(_ words: HeaderWords, frameLength: Int) {
    guard words.isPlainIPv4, words.isWhole, words.protocolNumber == IPProtocol.esp else {
      return nil
    }
    // Verify the IPv4 header checksum; see `ParsedVXLAN`.
    let ends = (words.type >> 48) &+ (words.ports & 0xFFFF)
    let sum = InternetChecksum.add(InternetChecksum.add(words.middle, words.addresses), ends)
    guard sum % 0xFFFF == 0 else { return nil }
    let totalLength = Int(UInt16(truncatingIfNeeded: words.middle).byteSwapped)
    guard totalLength <= frameLength &- OuterHeaderLayout.ipv4,
      totalLength >= IPv4Layout.minimumLength &+ ESPLayout.lengthMin
    else { return nil }
    source = UnderlayAddress(
      IPv4Address(bits: UInt32(truncatingIfNeeded: words.addresses >> 16).byteSwapped))
    destination = UnderlayAddress(
      IPv4Address(
        bits: UInt32(truncatingIfNeeded: words.addresses >> 48 | words.ports << 16).byteSwapped))
    identifier = UInt32(truncatingIfNeeded: words.ports >> 16).byteSwapped
    offset = OuterHeaderLayout.udp
    length = totalLength &- IPv4Layout.minimumLength
  }

  init(_ packet: ParsedIPv6, identifier: UInt32) {
    source = packet.source
    destination = packet.destination
    self.identifier = identifier
    offset = OuterIPv6Addresses.headerLength
    length = packet.payloadLength
  }

  fileprivate init(_ header: borrowing IPv4Header, identifier: UInt32) {
    source = UnderlayAddress(header.source)
    destination = UnderlayAddress(header.destination)
    self.identifier = identifier
    offset = EthernetLayout.length &+ header.headerLength
    length = header.totalLength &- header.headerLength
  }
}

public enum ESPParseResult: Hashable, Sendable, BitwiseCopyable {
  case opened(ParsedESP)
  /// ESP that is too short for its header and tag.
  case tooShort
  /// Not ESP in a valid, unfragmented IPv4 packet.
  case other
}

/// Validates the Ethernet and IPv4 headers and reads the SPI.
///
/// An `opened` packet is guaranteed to lie within `frame`.
public func parseESP(_ frame: Span<UInt8>) -> ESPParseResult {
  guard let ethernet = EthernetHeader(frame), ethernet.etherType == .ipv4 else { return .other }
  let packet = frame.extracting(droppingFirst: EthernetLayout.length)
  guard let header = IPv4Header(packet), header.isChecksumCorrect, !header.isFragment,
    header.protocolNumber == IPProtocol.esp
  else { return .other }
  let payload = packet.extracting(first: header.totalLength)
    .extracting(droppingFirst: header.headerLength)
  guard payload.count >= ESPLayout.lengthMin else { return .tooShort }
  return .opened(ParsedESP(header, identifier: payload.loadUInt32(at: 0)))
}

extension ParsedVXLAN {
  /// Parses a decrypted ESP packet, from SPI to tag, as UDP and VXLAN followed by the standard
  /// trailer (RFC 4303, section 2.4).
  ///
  /// Returns nil for anything else, including TFC padding. `source` and `destination` are the outer
  /// addresses.
  public init?(packet: Span<UInt8>, source: UnderlayAddress, destination: UnderlayAddress) {
    guard packet.count >= ESPLayout.lengthMin &+ ESPLayout.trailerLength else { return nil }
    let text = packet.extracting(first: packet.count &- ESPLayout.tagLength)
      .extracting(droppingFirst: ESPLayout.textOffset)
    let end = text.count &- ESPLayout.trailerLength
    let paddingLength = Int(text[end])
    guard text[end &+ 1] == IPProtocol.udp, paddingLength <= end else { return nil }
    let length = end &- paddingLength
    for place in 0..<paddingLength where Int(text[length &+ place]) != place &+ 1 { return nil }
    let datagram = text.extracting(first: length)
    guard let udp = UDPHeader(datagram), udp.length == length else { return nil }
    let payload = datagram.extracting(droppingFirst: UDPLayout.headerLength)
    guard let vxlan = VXLANHeader(payload),
      payload.count >= VXLANLayout.length &+ EthernetLayout.length
    else { return nil }
    self.source = source
    self.destination = destination
    destinationPort = udp.destinationPort
    network = vxlan.network
    innerOffset = ESPLayout.textOffset &+ UDPLayout.headerLength &+ VXLANLayout.length
    innerLength = payload.count &- VXLANLayout.length
  }
}
