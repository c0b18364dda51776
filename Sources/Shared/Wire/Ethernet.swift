// SPDX-License-Identifier: Apache-2.0

public import Inet

/// Offsets in an Ethernet header (IEEE 802.3, clause 3).
@usableFromInline
enum EthernetLayout {
  @usableFromInline static let destination = 0
  @usableFromInline static let source = 6
  @usableFromInline static let etherType = 12
  @usableFromInline static let length = 14
}

/// The protocol of an Ethernet payload. Values below 0x0600 are IEEE 802.3 lengths.
public struct EtherType: RawRepresentable, Hashable, Sendable, BitwiseCopyable {
  public let rawValue: UInt16

  @inlinable
  @inline(__always)
  public init(rawValue: UInt16) {
    self.rawValue = rawValue
  }

  /// IPv4 (RFC 894).
  @inlinable public static var ipv4: EtherType { EtherType(rawValue: 0x0800) }
  /// ARP (RFC 826).
  @inlinable public static var arp: EtherType { EtherType(rawValue: 0x0806) }
  /// A VLAN tag (IEEE 802.1Q).
  @inlinable public static var vlan: EtherType { EtherType(rawValue: 0x8100) }
  /// IPv6 (RFC 2464).
  @inlinable public static var ipv6: EtherType { EtherType(rawValue: 0x86DD) }
}

/// A read-only view of an Ethernet header.
public struct EthernetHeader: ~Escapable {
  @usableFromInline let bytes: Span<UInt8>

  /// Bytes of the header, without any tag.
  public static let length = 14

  /// Returns nil if there are fewer than 14 bytes.
  @inlinable
  @inline(__always)
  @_lifetime(copy bytes)
  public init?(_ bytes: Span<UInt8>) {
    guard bytes.count >= EthernetLayout.length else { return nil }
    self.bytes = bytes
  }

  @inlinable public var destination: MACAddress {
    @inline(__always) get { bytes.loadMACAddress(at: EthernetLayout.destination) }
  }

  @inlinable public var source: MACAddress {
    @inline(__always) get { bytes.loadMACAddress(at: EthernetLayout.source) }
  }

  @inlinable public var etherType: EtherType {
    @inline(__always) get { EtherType(rawValue: bytes.loadUInt16(at: EthernetLayout.etherType)) }
  }
}

/// The header of an Ethernet frame as a value.
public struct EthernetFields: Hashable, Sendable, BitwiseCopyable {
  public var destination: MACAddress
  public var source: MACAddress
  public var etherType: EtherType

  @inlinable
  public init(destination: MACAddress, source: MACAddress, etherType: EtherType) {
    self.destination = destination
    self.source = source
    self.etherType = etherType
  }

  @inlinable
  public init(_ header: borrowing EthernetHeader) {
    self.init(
      destination: header.destination, source: header.source, etherType: header.etherType)
  }

  /// Writes 14 bytes at `offset`.
  @inlinable
  @_lifetime(bytes: copy bytes)
  public func encode(into bytes: inout MutableSpan<UInt8>, at offset: Int = 0) {
    precondition(
      offset >= 0 && bytes.count &- offset >= EthernetLayout.length,
      "an Ethernet header needs 14 bytes")
    bytes.store(destination, at: offset &+ EthernetLayout.destination)
    bytes.store(source, at: offset &+ EthernetLayout.source)
    bytes.store(etherType.rawValue, at: offset &+ EthernetLayout.etherType)
  }
}

extension EtherType: CustomStringConvertible {
  public var description: String {
    switch self {
    case .ipv4: "IPv4"
    case .arp: "ARP"
    case .vlan: "VLAN"
    case .ipv6: "IPv6"
    default: "0x" + String(rawValue, radix: 16)
    }
  }
}

extension EthernetFields: CustomStringConvertible {
  public var description: String { "\(source) > \(destination), \(etherType)" }
}
