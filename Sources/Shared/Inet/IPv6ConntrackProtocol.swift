// SPDX-License-Identifier: Apache-2.0

/// Pseudo-protocol numbers that distinguish IPv6 from IPv4 in conntrack keys.
///
/// IANA has not assigned 240 to 247. IPv4 packets that use them are not tracked.
public enum IPv6ConntrackProtocol {
  /// RFC 9293.
  @inlinable public static var tcp: UInt8 { 240 }
  /// RFC 768.
  @inlinable public static var udp: UInt8 { 241 }
  /// RFC 9260.
  @inlinable public static var sctp: UInt8 { 242 }
  /// RFC 4443.
  @inlinable public static var icmp: UInt8 { 243 }
  /// Any other protocol. Both port fields hold its number.
  @inlinable public static var other: UInt8 { 244 }
  /// Non-first fragments. The port fields hold the fragment identification.
  @inlinable public static var fragments: UInt8 { 245 }
  /// An alias entry for an address outside the cluster prefix.
  @inlinable public static var alias: UInt8 { 246 }

  /// Returns whether `transport` is an IPv6 pseudo-protocol.
  @inlinable
  public static func includes(_ transport: UInt8) -> Bool { transport & 0xF8 == 0xF0 }

  /// Converts an IP protocol number to its pseudo-protocol.
  @inlinable
  public static func of(_ number: UInt8) -> UInt8 {
    switch number {
    case 6: tcp
    case 17: udp
    case 132: sctp
    case 58: icmp
    default: other
    }
  }

  /// Converts `tcp`, `udp`, `sctp` and `icmp` to IP protocol numbers. Returns other values
  /// unchanged.
  @inlinable
  public static func number(of transport: UInt8) -> UInt8 {
    switch transport {
    case tcp: 6
    case udp: 17
    case sctp: 132
    case icmp: 58
    default: transport
    }
  }
}
