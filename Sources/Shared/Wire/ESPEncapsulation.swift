// SPDX-License-Identifier: Apache-2.0

public import Inet

/// The layout of VXLAN in ESP transport mode (RFC 4303, section 3.1.1).
///
///     Ethernet 14 | IPv4 20 | SPI 4, sequence 4, IV 8 | UDP 8 | VXLAN 8 | frame | trailer | tag 16
///
/// The bytes between the IV and the tag are encrypted and padded to a multiple of 4.
public enum ESPEncapsulation {
  /// Bytes before the inner frame.
  public static let length = 66
  /// Bytes before ESP's own header: Ethernet and IPv4.
  public static let outerLength = 34
  public static let tagLength = 16
  /// The longest inner frame that fits one IPv4 packet.
  public static let innerLengthMax = 65_462

  /// Returns the length of the ESP trailer: padding, pad length and next header.
  @inlinable
  @inline(__always)
  public static func trailerLength(innerLength: Int) -> Int { 2 &+ ((2 &- innerLength) & 3) }

  /// Bytes of the whole packet, from its Ethernet header to its tag.
  @inlinable
  @inline(__always)
  public static func packetLength(innerLength: Int) -> Int {
    length &+ innerLength &+ trailerLength(innerLength: innerLength) &+ tagLength
  }

  /// Fills `trailer` with the padding bytes 1, 2, …, the pad length, and UDP as the next header.
  @inlinable
  @inline(__always)
  @_lifetime(trailer: copy trailer)
  public static func writeTrailer(into trailer: inout MutableSpan<UInt8>) {
    precondition(2...5 ~= trailer.count, "a trailer has two bytes and up to three of padding")
    let padding = trailer.count &- 2
    for index in 0..<padding { trailer.store(UInt8(truncatingIfNeeded: index &+ 1), at: index) }
    trailer.store(UInt8(truncatingIfNeeded: padding), at: padding)
    trailer.store(IPProtocol.udp, at: padding &+ 1)
  }
}

extension VXLANTemplate {
  /// Writes the headers for VXLAN in ESP. The ESP header itself (bytes 34 to 49) is written during
  /// encryption.
  ///
  /// - `header`: exactly 66 bytes.
  /// - `innerLength`: at most `ESPEncapsulation.innerLengthMax`.
  /// - `sourcePort`: the result of `outerSourcePort(_:)`.
  /// - `source`: the originating peer, if it differs from the one in the template's VNI.
  @inlinable
  @inline(__always)
  @_lifetime(header: copy header)
  public func writeESP(
    into header: inout MutableSpan<UInt8>, innerLength: Int, sourcePort: UInt16,
    source: ShortID? = nil
  ) {
    precondition(
      header.count == ESPEncapsulation.length && 0...ESPEncapsulation.innerLengthMax ~= innerLength,
      "headers are 66 bytes before at most 65,462")
    let udp = ESPEncapsulation.length &- OuterHeaderLayout.length &+ OuterHeaderLayout.udp
    let totalLength = UInt16(
      truncatingIfNeeded: ESPEncapsulation.packetLength(innerLength: innerLength)
        &- OuterHeaderLayout.ipv4)
    // The template's sum has UDP as the protocol, in the low half of a word.
    let change = UInt32(IPProtocol.esp &- IPProtocol.udp)
    var sum = UInt32(partialSum) &+ UInt32(totalLength) &+ change
    sum = (sum & 0xFFFF) &+ (sum >> 16)
    let checksum = ~(UInt16(truncatingIfNeeded: sum) &+ UInt16(truncatingIfNeeded: sum >> 16))
    header.storeAsIs(word0, at: 0)
    header.storeAsIs(word1, at: 8)
    header.storeAsIs(word2, at: 16)
    header.storeAsIs(word3, at: 24)
    header.storeAsIs(word4, at: 32)
    header.storeAsIs(word4, at: 48)
    header.storeAsIs(word5, at: 56)
    header.storeAsIs(word6, at: 64)
    header.store(totalLength, at: OuterHeaderLayout.ipv4 &+ IPv4Layout.totalLength)
    header.store(IPProtocol.esp, at: OuterHeaderLayout.ipv4 &+ IPv4Layout.protocolNumber)
    header.store(checksum, at: OuterHeaderLayout.ipv4 &+ IPv4Layout.headerChecksum)
    header.store(sourcePort, at: udp &+ UDPLayout.sourcePort)
    header.store(
      UInt16(truncatingIfNeeded: innerLength &+ 16), at: udp &+ UDPLayout.length)
    guard let source else { return }
    let relayed = VirtualNetwork(from: source, to: network.destination)
    header.store(relayed.bits << 8, at: udp &+ UDPLayout.headerLength &+ VXLANLayout.network)
  }
}
