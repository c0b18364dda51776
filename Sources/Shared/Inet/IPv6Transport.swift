// SPDX-License-Identifier: Apache-2.0

/// What conntrack has in the place of a protocol's number for IPv6, to tell it from IPv4.
///
/// IANA has assigned none of 240 to 247, and IPv4 that names one belongs to no connection.
public enum IPv6Transport {
  /// RFC 9293.
  @inlinable public static var tcp: UInt8 { 240 }
  /// RFC 768.
  @inlinable public static var udp: UInt8 { 241 }
  /// RFC 9260.
  @inlinable public static var sctp: UInt8 { 242 }
  /// RFC 4443.
  @inlinable public static var icmp: UInt8 { 243 }
  /// Any other protocol; both "ports" are its number.
  @inlinable public static var other: UInt8 { 244 }
  /// Later fragments; the "ports" are their packet's identification.
  @inlinable public static var fragments: UInt8 { 245 }
  /// No connection, but an address outside of the cluster's prefix.
  @inlinable public static var alias: UInt8 { 246 }

  /// Whether a number is one of these.
  @inlinable
  public static func includes(_ transport: UInt8) -> Bool { transport & 0xF8 == 0xF0 }

  /// The one for a protocol's number.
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

  /// The number of the protocol that one of the first four stands for; any other as it is.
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
