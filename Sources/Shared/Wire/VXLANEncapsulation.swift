// SPDX-License-Identifier: Apache-2.0

public import Inet

/// Offsets in the 50 bytes before an inner frame: Ethernet, IPv4 without options, UDP, VXLAN.
@usableFromInline
enum OuterHeaderLayout {
  @usableFromInline static let ipv4 = 14
  @usableFromInline static let udp = 34
  @usableFromInline static let vxlan = 42
  @usableFromInline static let length = 50
  /// A total length of 65,535 less the headers of IPv4, UDP and VXLAN.
  @usableFromInline static let innerLengthMax = 65_499
}

/// Precomputed outer headers for one peer.
///
/// The 50 bytes are stored as seven words in wire order. The lengths, the IPv4 checksum and the UDP
/// source port are zero and are filled in per frame. The checksum takes one addition to a
/// precomputed sum. On x86-64, writing costs six stores and two comparisons.
///
/// The layout is fixed at 56 bytes with alignment 8, and every bit pattern is valid, so it can be
/// stored in mapped memory.
public struct VXLANTemplate: BitwiseCopyable, Sendable, Hashable {
  /// Bytes 0 to 7 of the outer headers. `word1` to `word6` continue in wire order.
  @usableFromInline let word0: UInt64
  @usableFromInline let word1: UInt64
  /// Header bytes 16 to 23, which start with the IPv4 total length, left zero.
  @usableFromInline let word2: UInt64
  /// Header bytes 24 to 31, which start with the IPv4 checksum, left zero.
  @usableFromInline let word3: UInt64
  /// Header bytes 32 to 39. The UDP source port (34) and length (38) are left zero.
  @usableFromInline let word4: UInt64
  @usableFromInline let word5: UInt64
  @usableFromInline let word6: UInt16
  /// The folded sum of the IPv4 header without length and checksum. For IPv6, the constant part of
  /// the UDP checksum.
  @usableFromInline let partialSum: UInt16
  /// A little-endian mask over bytes 14 and 15 of an untagged frame that covers `copiedClass` for
  /// both IP versions. Most frames match no bit.
  public let classProbe: UInt16
  /// The traffic class bits to copy to the outer header. `write` itself leaves them 0.
  public let copiedClass: UInt8
  /// The header length in excess of IPv4's: 20 for IPv6, otherwise 0.
  public let extraLength: UInt8

  /// Bytes that are written before an inner frame.
  public static let length = 50

  /// The longest inner frame that fits one IPv4 packet.
  public static let innerLengthMax = 65_499

  /// Builds an IPv4 template. `destinationMAC` is the next hop's address.
  ///
  /// DF is set, the identification is 0 (as RFC 6864 then allows), and the UDP checksum is 0 (RFC
  /// 7348, section 5).
  public init(
    sourceMAC: MACAddress, destinationMAC: MACAddress, source: IPv4Address,
    destination: IPv4Address, destinationPort: UInt16, network: VirtualNetwork,
    timeToLive: UInt8 = 64, copied: TrafficClass.CopiedBits = .nothing
  ) {
    var addresses = IPv4Fields(
      source: source, destination: destination, protocolNumber: IPProtocol.udp, payloadLength: 0)
    addresses.dontFragment = true
    addresses.timeToLive = timeToLive
    var bytes = [UInt8](repeating: 0, count: 56)
    var span = bytes.mutableSpan
    EthernetFields(destination: destinationMAC, source: sourceMAC, etherType: .ipv4)
      .encode(into: &span)
    addresses.encode(into: &span, at: OuterHeaderLayout.ipv4)
    UDPFields(sourcePort: 0, destinationPort: destinationPort, length: 0)
      .encode(into: &span, at: OuterHeaderLayout.udp)
    VXLANFields(network: network).encode(into: &span, at: OuterHeaderLayout.vxlan)
    span.store(UInt16(0), at: OuterHeaderLayout.ipv4 + IPv4Layout.totalLength)
    span.store(UInt16(0), at: OuterHeaderLayout.ipv4 + IPv4Layout.headerChecksum)
    let sum = InternetChecksum.sum(
      span.span.extracting(OuterHeaderLayout.ipv4..<OuterHeaderLayout.udp))
    self.init(headers: span.span, sum: sum, copiedClass: copied.bits, extraLength: 0)
  }

  /// Builds an IPv6 template. It does not store the addresses; `ends` writes the headers.
  public init(
    sourceMAC: MACAddress, destinationMAC: MACAddress, ends: OuterIPv6Addresses,
    destinationPort: UInt16,
    network: VirtualNetwork, copied: TrafficClass.CopiedBits = .nothing
  ) {
    var bytes = [UInt8](repeating: 0, count: 56)
    var span = bytes.mutableSpan
    EthernetFields(destination: destinationMAC, source: sourceMAC, etherType: .ipv6)
      .encode(into: &span)
    span.store(UInt8(0x60), at: OuterHeaderLayout.ipv4)
    UDPFields(sourcePort: 0, destinationPort: destinationPort, length: 0)
      .encode(into: &span, at: OuterHeaderLayout.udp)
    VXLANFields(network: network).encode(into: &span, at: OuterHeaderLayout.vxlan)
    let addresses: [UInt8] = ends.source.bytes + ends.destination.bytes
    let sum: UInt64 =
      InternetChecksum.sum(addresses.span) + UInt64(IPProtocol.udp)
      + InternetChecksum.sum(span.span.extracting(droppingFirst: OuterHeaderLayout.udp))
    self.init(
      headers: span.span, sum: sum, copiedClass: copied.bits,
      extraLength: UInt8(OuterIPv6Addresses.extraLength))
  }

  /// Takes 56 bytes, of which 50 are the headers.
  private init(headers: Span<UInt8>, sum: UInt64, copiedClass: UInt8, extraLength: UInt8) {
    func word(_ index: Int) -> UInt64 { UInt64(bigEndian: headers.loadUInt64(at: 8 * index)) }
    word0 = word(0)
    word1 = word(1)
    word2 = word(2)
    word3 = word(3)
    word4 = word(4)
    word5 = word(5)
    word6 = UInt16(bigEndian: headers.loadUInt16(at: 48))
    partialSum = InternetChecksum.fold(sum)
    self.copiedClass = copiedClass
    classProbe = (UInt16(copiedClass) | UInt16(copiedClass) << 4).byteSwapped
    self.extraLength = extraLength
  }

  /// Whether the headers must be written by an `OuterIPv6Addresses`.
  @inlinable public var isIPv6: Bool { extraLength != 0 }

  @inlinable public var network: VirtualNetwork {
    let high = UInt16(truncatingIfNeeded: word5 >> 48).byteSwapped
    return VirtualNetwork(bits: UInt32(high) << 8 | UInt32(word6 & 0xFF))
  }

  /// The peer's underlay address. 0.0.0.0 in an IPv6 template.
  @inlinable public var destination: IPv4Address {
    IPv4Address(bits: UInt32(truncatingIfNeeded: word3 >> 48 | word4 << 16).byteSwapped)
  }

  /// Writes the outer headers for one frame.
  ///
  /// - `header`: exactly the 50 bytes before the inner frame.
  /// - `innerLength`: at most `innerLengthMax`.
  /// - `sourcePort`: the result of `outerSourcePort(_:)`.
  @inlinable
  @inline(__always)
  @_lifetime(header: copy header)
  public func write(
    into header: inout MutableSpan<UInt8>, innerLength: Int, sourcePort: UInt16
  ) {
    precondition(
      header.count == OuterHeaderLayout.length
        && 0...OuterHeaderLayout.innerLengthMax ~= innerLength,
      "outer headers are 50 bytes before at most 65,499")
    let udpLength = UInt16(truncatingIfNeeded: innerLength &+ 16)
    let totalLength = UInt16(truncatingIfNeeded: innerLength &+ 36)
    // One fold is enough: two 16-bit numbers carry at most one.
    let sum = UInt32(totalLength) &+ UInt32(partialSum)
    let checksum = ~(UInt16(truncatingIfNeeded: sum) &+ UInt16(truncatingIfNeeded: sum >> 16))
    header.storeAsIs(word0, at: 0)
    header.storeAsIs(word1, at: 8)
    header.storeAsIs(word2, at: 16)
    header.storeAsIs(word3, at: 24)
    header.storeAsIs(word4, at: 32)
    header.storeAsIs(word5, at: 40)
    header.storeAsIs(word6, at: 48)
    header.store(totalLength, at: OuterHeaderLayout.ipv4 &+ IPv4Layout.totalLength)
    header.store(checksum, at: OuterHeaderLayout.ipv4 &+ IPv4Layout.headerChecksum)
    header.store(sourcePort, at: OuterHeaderLayout.udp &+ UDPLayout.sourcePort)
    header.store(udpLength, at: OuterHeaderLayout.udp &+ UDPLayout.length)
  }
}
