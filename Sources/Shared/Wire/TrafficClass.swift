// SPDX-License-Identifier: Apache-2.0

/// The byte of IPv4 and IPv6 with DSCP in its upper six bits and ECN in the lower two (RFC 3168,
/// section 5), as it was found in a frame.
public struct TrafficClass: BitwiseCopyable, Sendable {
  /// The bits of a packet's class that its outer header gets.
  public enum CopiedBits: UInt8, BitwiseCopyable, Sendable {
    /// For a receiver that would lose marks of congestion: the compatibility mode of RFC 6040,
    /// section 4.3, in which routers drop instead.
    case nothing = 0
    /// Its normal mode.
    case ecn = 0x03
    /// The uniform model of RFC 2983, in compatibility mode.
    case dscp = 0xFC
    /// Both.
    case all = 0xFF

    /// Says for each field whether it is copied.
    public init(ecn: Bool, dscp: Bool) { self = ecn ? dscp ? .all : .ecn : dscp ? .dscp : .nothing }

    /// The mask.
    public var bits: UInt8 { rawValue }
  }

  /// The whole byte.
  public let bits: UInt8
  /// Where IP's header begins in the frame.
  public let offset: Int
  private let isIPv6: Bool

  /// Reads that of a frame with one tag or none; nil without a header of IP.
  public init?(_ frame: Span<UInt8>) {
    guard frame.count >= EthernetLayout.length &+ IPv4Layout.minimumLength else { return nil }
    offset = EthernetLayout.length &+ (frame.loadUInt16(at: 12) == EtherType.vlan.rawValue ? 4 : 0)
    let (type, first): (UInt16, UInt16) =
      (frame.loadUInt16(at: offset &- 2), frame.loadUInt16(at: offset))
    isIPv6 = type == 0x86DD && first >> 12 == 6
    guard isIPv6 || type == 0x0800 && first >> 12 == 4 else { return nil }
    bits = UInt8(truncatingIfNeeded: isIPv6 ? first >> 4 : first)
  }

  /// What it is once an outer header with this class is gone; nil if the packet is to be dropped,
  /// as it met congestion and takes no mark (RFC 6040, section 4.2).
  public func behind(_ outer: UInt8) -> UInt8? {
    switch (outer & 3, bits & 3) {
    case (3, 0): nil
    case (3, _): bits | 3
    case (1, 2): bits ^ 3
    default: bits
    }
  }

  /// Writes another one into the frame that it was read from; a checksum that was right stays so.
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
