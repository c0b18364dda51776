// SPDX-License-Identifier: Apache-2.0

/// A frame's IPv4 TOS or IPv6 traffic class byte: six DSCP bits and two ECN bits (RFC 3168, section
/// 5).
public struct TrafficClass: BitwiseCopyable, Sendable {
  /// The traffic class bits to copy from the inner to the outer header.
  public enum CopiedBits: UInt8, BitwiseCopyable, Sendable {
    /// RFC 6040 compatibility mode (section 4.3), for receivers that would discard CE marks.
    case nothing = 0
    /// RFC 6040 normal mode.
    case ecn = 0x03
    /// The uniform model of RFC 2983, in compatibility mode.
    case dscp = 0xFC
    case all = 0xFF

    public init(ecn: Bool, dscp: Bool) { self = ecn ? dscp ? .all : .ecn : dscp ? .dscp : .nothing }

    public var bits: UInt8 { rawValue }
  }

  /// DSCP in the upper six bits, ECN in the lower two.
  public let bits: UInt8
  /// The frame offset of the IP header.
  public let offset: Int
  private let isIPv6: Bool

  /// Reads the traffic class of a frame with at most one VLAN tag. Returns nil for non-IP frames.
  public init?(_ frame: Span<UInt8>) {
    guard frame.count >= EthernetLayout.length &+ IPv4Layout.minimumLength else { return nil }
    offset = EthernetLayout.length &+ (frame.loadUInt16(at: 12) == EtherType.vlan.rawValue ? 4 : 0)
    let (type, first): (UInt16, UInt16) =
      (frame.loadUInt16(at: offset &- 2), frame.loadUInt16(at: offset))
    isIPv6 = type == 0x86DD && first >> 12 == 6
    guard isIPv6 || type == 0x0800 && first >> 12 == 4 else { return nil }
    bits = UInt8(truncatingIfNeeded: isIPv6 ? first >> 4 : first)
  }

  /// Returns the inner traffic class after decapsulation (RFC 6040, section 4.2).
  ///
  /// The RFC drops a packet that is not ECN-capable if its outer header has CE. Only a faulty
  /// device sets that mark, and may set it on every packet, so the mark is ignored instead.
  public func behind(_ outer: UInt8) -> UInt8 {
    switch (outer & 3, bits & 3) {
    case (3, 1...3): bits | 3
    case (1, 2): bits ^ 3
    default: bits
    }
  }

  /// Overwrites the traffic class in the original frame and updates the IPv4 checksum.
  @_lifetime(frame: copy frame)
  public func replace(with new: UInt8, in frame: inout MutableSpan<UInt8>) {
    let old: UInt16 = frame.span.loadUInt16(at: offset)
    let word: UInt16 = old ^ UInt16(bits ^ new) << (isIPv6 ? 4 : 0)
    frame.store(word, at: offset)
    guard !isIPv6, word != old else { return }
    let place: Int = offset &+ IPv4Layout.headerChecksum
    let checksum: UInt16 = frame.span.loadUInt16(at: place)
    frame.store(InternetChecksum.updated(checksum, replacing: old, with: word), at: place)
  }
}
