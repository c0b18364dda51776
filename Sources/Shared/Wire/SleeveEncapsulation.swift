// SPDX-License-Identifier: Apache-2.0

/// The outer Ethernet, IPv4 and UDP headers of sleeve datagrams: the first 42 bytes of a
/// `VXLANTemplate`.
public enum SleeveEncapsulation {
  /// Bytes before the UDP payload.
  public static let length = 42
  /// The longest UDP payload that fits one IPv4 packet.
  public static let payloadLengthMax = 65_507
}

extension VXLANTemplate {
  public var destinationPort: UInt16 {
    UInt16(truncatingIfNeeded: word4 >> 32).byteSwapped
  }

  /// Adds `hops` to the TTL or hop limit in outer headers written from this template. The sum must
  /// be below 256.
  @_lifetime(header: copy header)
  public func raiseTimeToLive(in header: inout MutableSpan<UInt8>, by hops: UInt8) {
    // Byte 7 of IPv6 (RFC 8200, section 3) and byte 8 of IPv4 (RFC 791, section 3.1).
    header[OuterHeaderLayout.ipv4 &+ (isIPv6 ? 7 : 8)] &+= hops
    guard !isIPv6 else { return }
    let field: Int = OuterHeaderLayout.ipv4 &+ IPv4Layout.headerChecksum
    let sum: UInt64 = UInt64(~header.span.loadUInt16(at: field)) &+ UInt64(hops) << 8
    header.store(~InternetChecksum.fold(sum), at: field)
  }

  /// Writes the outer headers of a sleeve datagram. The UDP checksum is 0, as in Weave Net.
  ///
  /// - `header`: exactly 42 bytes.
  /// - `payloadLength`: at most `SleeveEncapsulation.payloadLengthMax`.
  /// - `identification`: the IPv4 identification of a fragmentable datagram, or nil to set DF.
  @_lifetime(header: copy header)
  public func writeSleeve(
    into header: inout MutableSpan<UInt8>, payloadLength: Int, sourcePort: UInt16,
    identification: UInt16? = nil
  ) {
    precondition(
      header.count == SleeveEncapsulation.length
        && 0...SleeveEncapsulation.payloadLengthMax ~= payloadLength,
      "outer headers are 42 bytes before at most 65,507")
    let totalLength = UInt16(truncatingIfNeeded: payloadLength &+ 28)
    var sum = UInt32(partialSum) &+ UInt32(totalLength)
    header.storeAsIs(word0, at: 0)
    header.storeAsIs(word1, at: 8)
    header.storeAsIs(word2, at: 16)
    header.storeAsIs(word3, at: 24)
    header.storeAsIs(word4, at: 32)
    header.store(totalLength, at: OuterHeaderLayout.ipv4 &+ IPv4Layout.totalLength)
    if let identification {
      header.store(identification, at: OuterHeaderLayout.ipv4 &+ IPv4Layout.identification)
      header.store(UInt16(0), at: OuterHeaderLayout.ipv4 &+ IPv4Layout.flagsAndOffset)
      // In one's complement, adding the inverse takes a word out of a sum.
      sum &+= UInt32(identification) &+ UInt32(~IPv4Layout.dontFragment)
    }
    sum = (sum & 0xFFFF) &+ (sum >> 16)
    let checksum = ~(UInt16(truncatingIfNeeded: sum) &+ UInt16(truncatingIfNeeded: sum >> 16))
    header.store(checksum, at: OuterHeaderLayout.ipv4 &+ IPv4Layout.headerChecksum)
    header.store(sourcePort, at: OuterHeaderLayout.udp &+ UDPLayout.sourcePort)
    header.store(
      UInt16(truncatingIfNeeded: payloadLength &+ 8), at: OuterHeaderLayout.udp &+ UDPLayout.length)
    header.store(UInt16(0), at: OuterHeaderLayout.udp &+ UDPLayout.checksum)
  }
}
