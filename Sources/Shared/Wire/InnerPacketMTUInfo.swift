// SPDX-License-Identifier: Apache-2.0

internal import Inet

/// Offsets in an IPv6 header (RFC 8200, section 3).
enum IPv6Layout {
  static let payloadLength = 4
  static let nextHeader = 6
  static let hopLimit = 7
  static let source = 8
  static let destination = 24
  static let length = 40
  /// The minimum link MTU (RFC 8200, section 5).
  static let linkMTUMin = 1280
}

/// Classifies a frame's IP packet for MTU handling.
///
/// One VLAN tag is allowed. A packet with inconsistent lengths is `other`: it can be forwarded, but
/// gets neither fragmentation nor ICMP errors.
public struct InnerPacketMTUInfo: BitwiseCopyable, Sendable, Equatable {
  /// How an oversized packet can be handled.
  public enum Kind: UInt8, BitwiseCopyable, Sendable {
    /// IPv4 without DF, and all IPv4 multicast and broadcast. Linux sets DF on those, but ICMP
    /// errors are forbidden (RFC 1122, section 3.2.2).
    case fragmentable
    /// Unicast IPv4 with DF, which requires an ICMP error.
    case unfragmentable
    /// IPv6, which only the sender may fragment.
    case ipv6
    case other
  }

  public let kind: Kind
  /// The offset of the IP header.
  public let offset: Int
  /// The IP header length including IPv4 options, or 0 for `other`.
  public let headerLength: Int
  /// The packet length without Ethernet padding.
  public let length: Int
  /// Whether the destination MAC is multicast or broadcast.
  public let isForGroup: Bool

  /// The offset of the IP header in an untagged frame.
  public static var untaggedOffset: Int { EthernetLayout.length }

  /// Classifies a frame of `frameLength` bytes. `frame` may be a prefix, but must include the IP
  /// header.
  public init(_ frame: Span<UInt8>, frameLength: Int) {
    guard let ethernet = EthernetHeader(frame) else {
      self.init(.other, offset: 0, headerLength: 0, length: frameLength, isForGroup: false)
      return
    }
    var offset = EthernetLayout.length
    var etherType = ethernet.etherType
    if etherType == .vlan, frame.count >= offset &+ 4 {
      etherType = EtherType(rawValue: frame.loadUInt16(at: offset &+ 2))
      offset &+= 4
    }
    let isForGroup = ethernet.destination.isMulticast
    let packet = frame.extracting(droppingFirst: offset)
    let rest = max(frameLength, frame.count) &- offset
    let found: (kind: Kind, headerLength: Int, length: Int)? =
      switch etherType {
      case .ipv4: InnerPacketMTUInfo.ipv4(packet, rest, isForGroup: isForGroup)
      case .ipv6: InnerPacketMTUInfo.ipv6(packet, rest)
      default: nil
      }
    self.init(
      found?.kind ?? .other, offset: offset, headerLength: found?.headerLength ?? 0,
      length: found?.length ?? rest, isForGroup: isForGroup)
  }

  private init(_ kind: Kind, offset: Int, headerLength: Int, length: Int, isForGroup: Bool) {
    self.kind = kind
    self.offset = offset
    self.headerLength = headerLength
    self.length = length
    self.isForGroup = isForGroup
  }

  /// Returns `mtu` minus the length of any VLAN tag.
  func room(at mtu: Int) -> Int { mtu &- (offset &- EthernetLayout.length) }

  private static func ipv4(
    _ packet: Span<UInt8>, _ rest: Int, isForGroup: Bool
  ) -> (Kind, Int, Int)? {
    guard packet.count >= IPv4Layout.minimumLength else { return nil }
    let first = packet[IPv4Layout.versionAndLength]
    let headerLength = Int(first & 0xF) &* 4
    let length = Int(packet.loadUInt16(at: IPv4Layout.totalLength))
    guard first >> 4 == 4, headerLength >= IPv4Layout.minimumLength, headerLength <= packet.count,
      headerLength <= length, length <= rest
    else { return nil }
    // A corrupt header must neither get a fresh checksum nor trigger an ICMP error.
    let sum = InternetChecksum.sum(packet.extracting(first: headerLength))
    guard InternetChecksum.fold(sum) == 0xFFFF else { return nil }
    let flags = packet.loadUInt16(at: IPv4Layout.flagsAndOffset)
    let isUnfragmentable = flags & IPv4Layout.dontFragment != 0 && !isForGroup
    return (isUnfragmentable ? .unfragmentable : .fragmentable, headerLength, length)
  }

  private static func ipv6(_ packet: Span<UInt8>, _ rest: Int) -> (Kind, Int, Int)? {
    guard packet.count >= IPv6Layout.length, packet[0] >> 4 == 6 else { return nil }
    let payloadLength = Int(packet.loadUInt16(at: IPv6Layout.payloadLength))
    // A length of 0 may indicate a jumbogram (RFC 2675).
    guard payloadLength > 0, IPv6Layout.length &+ payloadLength <= rest else { return nil }
    return (.ipv6, IPv6Layout.length, IPv6Layout.length &+ payloadLength)
  }
}
