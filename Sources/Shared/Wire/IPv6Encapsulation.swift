// SPDX-License-Identifier: Apache-2.0

public import Inet

/// The addresses of outer packets of IPv6 (RFC 8200), which write such packets' headers together
/// with a `VXLANTemplate` that was made for them.
///
/// Each header is 20 bytes longer than its counterpart of IPv4, has no extension, and has the flow
/// label 0 unless it says otherwise.
public struct IPv6AddressPair: BitwiseCopyable, Sendable, Hashable {
  /// Our address.
  public let source: IPv6Address
  /// The peer's.
  public let destination: IPv6Address

  /// Bytes by which IPv6's header is longer than IPv4's.
  @inlinable public static var extraLength: Int { 20 }
  /// Bytes of Ethernet and IPv6; UDP or ESP begins there.
  @inlinable public static var headerLength: Int { 54 }
  /// Where in a frame the addresses begin, and with them all that UDP's checksum covers.
  @inlinable public static var addressesOffset: Int { 22 }
  /// Where in a frame UDP's checksum is.
  @inlinable public static var checksumOffset: Int { 60 }
  /// The flow label that has the port of UDP sockets let the kernel fragment a datagram, as IPv6
  /// has no flag for that; it is never sent.
  @inlinable public static var fragmentableLabel: UInt16 { 1 }

  /// Pairs two addresses.
  @inlinable
  public init(source: IPv6Address, destination: IPv6Address) {
    self.source = source
    self.destination = destination
  }

  /// Writes the 70 bytes before an inner frame of VXLAN, with UDP's checksum.
  ///
  /// `innerSum` is `InternetChecksum.sum` of that frame.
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

  /// As `VXLANTemplate.writeESP`, for 86 bytes.
  ///
  /// The datagram in it has no checksum: the tag stands for that.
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

  /// As `VXLANTemplate.writeSleeve`, for 62 bytes.
  ///
  /// UDP's checksum is left 0, to be put in when the payload is final.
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

  /// Writes Ethernet and IPv6 before a datagram that a socket has received.
  @_lifetime(header: copy header)
  public func writeReceived(
    into header: inout MutableSpan<UInt8>, datagramLength: UInt16, trafficClass: UInt8
  ) {
    EthernetFields(destination: .zero, source: .zero, etherType: .ipv6).encode(into: &header)
    header.store(0x6000 | UInt16(trafficClass) << 4, at: 14)
    writeRest(into: &header, payloadLength: datagramLength, nextHeader: IPProtocol.udp)
  }

  /// Writes Ethernet and IPv6.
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

  /// Writes the 16 bytes of UDP, without a checksum, and VXLAN.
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
