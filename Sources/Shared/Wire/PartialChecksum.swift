// SPDX-License-Identifier: Apache-2.0

/// The checksum of a TCP segment or UDP datagram that its sender left to a NIC.
///
/// Linux writes the sum of the pseudo header into the field, and says beside the packet that the
/// rest has to be added (CHECKSUM_PARTIAL). Between virtual machines and namespaces no NIC does
/// it, since nothing can happen to the packet there. Whoever sees the packet alone can only tell by
/// the field. One in 65,536 of finished checksums looks the same; so it is changed only where it is
/// wrong as it stands. A finished packet that was damaged on its way is taken for an unfinished one
/// as seldom as its checksum would not have noticed the damage.
public struct PartialChecksum: Sendable, Equatable {
  /// Where the field is in the frame.
  public let place: Int
  /// What the checksum covers besides the pseudo header, the field included.
  public let covered: Range<Int>
  /// The sum of the pseudo header, which is what the field holds.
  public let pseudoSum: UInt16
  /// Whether this is UDP, and otherwise TCP.
  public let isUDP: Bool

  /// Looks at a frame of `frameLength` bytes by its first ones; nil if the field holds anything
  /// else than the pseudo header's sum, or there is none.
  public init?(_ frame: Span<UInt8>, frameLength: Int? = nil) {
    let packet = InnerPacket(frame, frameLength: frameLength ?? frame.count)
    let header = packet.offset
    let protocolNumber: UInt8
    switch packet.kind {
    case .fragmentable, .unfragmentable:
      // The stack finishes a checksum before it cuts a packet.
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

  /// Where in a frame both addresses of its packet are.
  static func addresses(of packet: InnerPacket) -> Range<Int> {
    let isIPv6 = packet.kind == .ipv6
    let start = packet.offset &+ (isIPv6 ? IPv6Layout.source : IPv4Layout.source)
    return start..<(packet.offset &+ (isIPv6 ? IPv6Layout.length : IPv4Layout.minimumLength))
  }

  /// What the field has to hold, given the sum of what is covered; nil if it is right already.
  public func finished(_ sum: UInt64) -> UInt16? {
    guard InternetChecksum.fold(sum &+ UInt64(pseudoSum)) != 0xFFFF else { return nil }
    let checksum = ~InternetChecksum.fold(sum)
    // For UDP 0 means that there is none (RFC 768).
    return checksum == 0 && isUDP ? 0xFFFF : checksum
  }
}

extension HeaderWords {
  /// Where the eight bytes begin that `mayBePartial` needs; nil unless this is TCP or UDP in
  /// IPv4 without options.
  @inlinable public var checksumWordOffset: Int? {
    @inline(__always) get {
      guard isPlainIPv4 else { return nil }
      if protocolNumber == IPProtocol.tcp { return 44 }
      return protocolNumber == IPProtocol.udp ? 34 : nil
    }
  }

  /// Whether this may be TCP or UDP of which these words do not tell: IPv6, IPv4 with options, or
  /// what has a tag.
  @inlinable public var mayHaveOtherChecksum: Bool {
    @inline(__always) get {
      // The EtherType as it lies in memory.
      let etherType = UInt16(truncatingIfNeeded: type >> 32)
      return etherType == 0xDD86 || etherType == 0x0081 || etherType == 0x0008 && !isPlainIPv4
    }
  }

  /// Whether the checksum may be no more than the pseudo header's sum; it is the last two of
  /// `word`'s eight bytes, which begin at `checksumWordOffset`.
  ///
  /// Sums are the same in either order of bytes, but for that order, and modulo 65,535 a sum need
  /// not be folded (RFC 1071, section 2).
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
