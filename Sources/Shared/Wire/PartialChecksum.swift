// SPDX-License-Identifier: Apache-2.0

/// A TCP or UDP checksum that the sender left to hardware offload.
///
/// Linux stores the pseudo-header sum in the field and marks the skb CHECKSUM_PARTIAL. Between VMs
/// and namespaces nothing completes it, and without the skb only the field's value reveals this.
/// One in 65,536 complete checksums looks the same, so only invalid checksums are changed. A
/// corrupt packet is mistaken for a partial one as rarely as the checksum would miss the
/// corruption.
public struct PartialChecksum: Sendable, Equatable {
  /// The frame offset of the checksum field.
  public let place: Int
  /// The range of the transport header and payload.
  public let covered: Range<Int>
  /// The pseudo-header sum, which is the field's current value.
  public let pseudoSum: UInt16
  /// True for UDP, false for TCP.
  public let isUDP: Bool

  /// Returns nil unless the frame is TCP or UDP and its checksum field equals the pseudo-header
  /// sum. `frame` may be a prefix of `frameLength` bytes.
  public init?(_ frame: Span<UInt8>, frameLength: Int? = nil) {
    let packet = InnerPacketMTUInfo(frame, frameLength: frameLength ?? frame.count)
    let header = packet.offset
    let protocolNumber: UInt8
    switch packet.kind {
    case .fragmentable, .unfragmentable:
      // The kernel completes checksums before it fragments.
      let flags = frame.loadUInt16(at: header &+ IPv4Layout.flagsAndOffset)
      guard flags & (IPv4Layout.moreFragments | IPv4Layout.offsetMask) == 0 else { return nil }
      protocolNumber = frame[header &+ IPv4Layout.protocolNumber]
    case .ipv6:
      protocolNumber = frame[header &+ IPv6Layout.nextHeader]
    case .other: return nil
    }
    isUDP = protocolNumber == IPProtocol.udp
    guard isUDP || protocolNumber == IPProtocol.tcp else { return nil }
    let start = header &+ packet.headerLength
    covered = start..<(header &+ packet.length)
    place = start &+ (isUDP ? 6 : 16)
    guard covered.count >= (isUDP ? 8 : 20), place &+ 2 <= frame.count else { return nil }
    let sum =
      InternetChecksum.sum(frame.extracting(PartialChecksum.addresses(of: packet)))
      &+ UInt64(protocolNumber)
      &+ UInt64(covered.count)
    pseudoSum = InternetChecksum.fold(sum)
    guard frame.loadUInt16(at: place) == pseudoSum else { return nil }
  }

  /// Returns the range of the source and destination IP addresses.
  static func addresses(of packet: InnerPacketMTUInfo) -> Range<Int> {
    let isIPv6 = packet.kind == .ipv6
    let start = packet.offset &+ (isIPv6 ? IPv6Layout.source : IPv4Layout.source)
    return start..<(packet.offset &+ (isIPv6 ? IPv6Layout.length : IPv4Layout.minimumLength))
  }

  /// Returns the complete checksum given the sum over `covered`, or nil if the field is already
  /// valid.
  public func finished(_ sum: UInt64) -> UInt16? {
    guard InternetChecksum.fold(sum &+ UInt64(pseudoSum)) != 0xFFFF else { return nil }
    let checksum = ~InternetChecksum.fold(sum)
    // A UDP checksum of 0 means none (RFC 768).
    return checksum == 0 && isUDP ? 0xFFFF : checksum
  }
}

extension HeaderWords {
  /// The offset of the word to pass to `mayBePartial`. Nil unless this is TCP or UDP over IPv4
  /// without options.
  @inlinable public var checksumWordOffset: Int? {
    @inline(__always) get {
      guard isPlainIPv4 else { return nil }
      if protocolNumber == IPProtocol.tcp { return 44 }
      return protocolNumber == IPProtocol.udp ? 34 : nil
    }
  }

  /// Whether finding the checksum needs a full parse: IPv6, IPv4 with options, or a VLAN tag.
  @inlinable public var mayHaveOtherChecksum: Bool {
    @inline(__always) get {
      // The EtherType is byte-swapped.
      let etherType = UInt16(truncatingIfNeeded: type >> 32)
      return etherType == 0xDD86 || etherType == 0x0081 || etherType == 0x0008 && !isPlainIPv4
    }
  }

  /// Returns whether the checksum field, the last two bytes of the `word` at `checksumWordOffset`,
  /// may be the pseudo-header sum.
  ///
  /// Comparing modulo 65,535 needs neither byte swaps nor folding (RFC 1071, section 2).
  @inlinable
  @inline(__always)
  public func mayBePartial(_ word: UInt64) -> Bool {
    // Both addresses, the protocol, and the packet's length less the header's 20 bytes.
    let sum =
      (addresses >> 16) &+ (ports & 0xFFFF) &+ (middle >> 56) << 8 &+ (middle & 0xFFFF)
      &+ (0xFFFF &- 20 << 8)
    return (sum &+ (word >> 48 ^ 0xFFFF)) % 0xFFFF == 0
  }
}
