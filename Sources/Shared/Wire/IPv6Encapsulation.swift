// SPDX-License-Identifier: Apache-2.0

public import Inet

/// The outer addresses of an IPv6 tunnel (RFC 8200). Writes outer headers together with a matching
/// `VXLANTemplate`.
///
/// The headers are 20 bytes longer than for IPv4, with no extension headers and normally a flow
/// label of 0.
public struct OuterIPv6Addresses: BitwiseCopyable, Sendable, Hashable {
  public let source: IPv6Address
  public let destination: IPv6Address

  /// The IPv6 header length minus the IPv4 header length.
  @inlinable public static var extraLength: Int { 20 }
  /// The combined length of the Ethernet and IPv6 headers.
  @inlinable public static var headerLength: Int { 54 }
  /// The frame offset of the source address, where the bytes covered by the UDP checksum start.
  @inlinable public static var addressesOffset: Int { 22 }
  /// The frame offset of the UDP checksum.
  @inlinable public static var checksumOffset: Int { 60 }
  /// An internal flow label that tells the UDP socket driver to allow fragmentation, since IPv6 has
  /// no DF bit. Never sent.
  @inlinable public static var fragmentableLabel: UInt16 { 1 }

  @inlinable
  public init(source: IPv6Address, destination: IPv6Address) {
    self.source = source
    self.destination = destination
  }

  /// Writes the 70 bytes of VXLAN outer headers, including the UDP checksum.
  ///
  /// `innerSum` is the `InternetChecksum.sum` of the inner frame.
  @inlinable
  @inline(__always)
  @_lifetime(header: copy header)
  public func writeVXLAN(
    _ template: VXLANTemplate, into header: inout MutableSpan<UInt8>, innerLength: Int,
    innerSum: UInt64, sourcePort: UInt16
  ) {
    precondition(header.count == 70, "outer headers over IPv6 are 70 bytes")
    let length = UInt16(truncatingIfNeeded: innerLength &+ 16)
    write(template, into: &header, payloadLength: length, nextHeader: IPProtocol.udp)
    Self.writeDatagram(template, into: &header, at: 54, length: length, sourcePort: sourcePort)
    // The length is in the pseudo-header, too (RFC 8200, section 8.1).
    let checksum: UInt16 = ~InternetChecksum.fold(
      innerSum &+ UInt64(template.partialSum) &+ 2 &* UInt64(length) &+ UInt64(sourcePort))
    header.store(checksum == 0 ? UInt16.max : checksum, at: Self.checksumOffset)
  }

  /// The 86-byte IPv6 variant of `VXLANTemplate.writeESP`. The UDP checksum is 0, because the ESP
  /// tag protects the datagram.
  @_lifetime(header: copy header)
  public func writeESP(
    _ template: VXLANTemplate, into header: inout MutableSpan<UInt8>, innerLength: Int,
    sourcePort: UInt16, source: ShortID? = nil
  ) {
    precondition(header.count == 86, "headers of ESP over IPv6 are 86 bytes")
    let payload: Int =
      ESPEncapsulation.packetLength(innerLength: innerLength) &- ESPEncapsulation.outerLength
    write(
      template, into: &header, payloadLength: UInt16(truncatingIfNeeded: payload),
      nextHeader: IPProtocol.esp)
    Self.writeDatagram(
      template, into: &header, at: 70, length: UInt16(truncatingIfNeeded: innerLength &+ 16),
      sourcePort: sourcePort)
    guard let source else { return }
    let relayed = VirtualNetwork(from: source, to: template.network.destination)
    header.store(relayed.bits << 8, at: 78 &+ VXLANLayout.network)
  }

  /// The 62-byte IPv6 variant of `VXLANTemplate.writeSleeve`. The UDP checksum must be filled in
  /// once the payload is final.
  @_lifetime(header: copy header)
  public func writeSleeve(
    _ template: VXLANTemplate, into header: inout MutableSpan<UInt8>, payloadLength: Int,
    sourcePort: UInt16, isFragmentable: Bool = false
  ) {
    precondition(header.count == 62, "outer headers of sleeve over IPv6 are 62 bytes")
    let length = UInt16(truncatingIfNeeded: payloadLength &+ UDPLayout.headerLength)
    write(template, into: &header, payloadLength: length, nextHeader: IPProtocol.udp)
    if isFragmentable { header.store(Self.fragmentableLabel, at: 16) }
    UDPFields(sourcePort: sourcePort, destinationPort: template.destinationPort, length: length)
      .encode(into: &header, at: Self.headerLength)
  }

  /// Synthesises Ethernet and IPv6 headers for a datagram received from a socket.
  @_lifetime(header: copy header)
  public func writeReceived(
    into header: inout MutableSpan<UInt8>, datagramLength: UInt16, trafficClass: UInt8
  ) {
    EthernetFields(destination: .zero, source: .zero, etherType: .ipv6).encode(into: &header)
    header.store(0x6000 | UInt16(trafficClass) << 4, at: 14)
    writeRest(into: &header, payloadLength: datagramLength, nextHeader: IPProtocol.udp)
  }

  /// Writes the Ethernet and IPv6 headers.
  @inlinable
  @inline(__always)
  @_lifetime(header: copy header)
  func write(
    _ template: VXLANTemplate, into header: inout MutableSpan<UInt8>, payloadLength: UInt16,
    nextHeader: UInt8
  ) {
    header.storeAsIs(template.word0, at: 0)
    header.storeAsIs(template.word1, at: 8)
    writeRest(into: &header, payloadLength: payloadLength, nextHeader: nextHeader)
  }

  /// Writes IPv6's header from its third byte on, with a hop limit of 64.
  @inlinable
  @inline(__always)
  @_lifetime(header: copy header)
  func writeRest(into header: inout MutableSpan<UInt8>, payloadLength: UInt16, nextHeader: UInt8) {
    header.store(UInt32(payloadLength), at: 16)
    header.store(UInt16(nextHeader) << 8 | 64, at: 20)
    header.store(source.high, at: 22)
    header.store(source.low, at: 30)
    header.store(destination.high, at: 38)
    header.store(destination.low, at: 46)
  }

  /// Writes the UDP and VXLAN headers, without a checksum.
  @inlinable
  @inline(__always)
  @_lifetime(header: copy header)
  static func writeDatagram(
    _ template: VXLANTemplate, into header: inout MutableSpan<UInt8>, at offset: Int,
    length: UInt16, sourcePort: UInt16
  ) {
    header.store(sourcePort, at: offset)
    header.storeAsIs(UInt16(truncatingIfNeeded: template.word4 >> 32), at: offset &+ 2)
    header.store(length, at: offset &+ 4)
    header.storeAsIs(template.word5, at: offset &+ 6)
    header.storeAsIs(template.word6, at: offset &+ 14)
  }
}
