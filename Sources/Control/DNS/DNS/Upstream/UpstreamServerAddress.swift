// SPDX-License-Identifier: Apache-2.0

public import Inet

/// The IPv4 or IPv6 address of an upstream DNS server.
public struct UpstreamServerAddress: Hashable, Sendable, CustomStringConvertible {
  /// The IPv6 or IPv4-mapped address (RFC 4291, section 2.5.5.2).
  public let bits: UInt128
  /// The interface name or index of a link-local address (RFC 4007, section 11).
  public let zone: String?

  public init(_ address: IPv4Address) {
    bits = 0xFFFF << 32 | UInt128(address.bits)
    zone = nil
  }

  /// Creates an IPv6 address. `zone` is ignored unless the address is link-local.
  public init(bits: UInt128, zone: String? = nil) {
    self.bits = bits
    self.zone = Self.isLinkLocal(bits) ? zone : nil
  }

  /// Parses `192.0.2.1`, `2001:db8::1` or `fe80::1%eth0`.
  public init?(_ text: String) {
    if let address = IPv4Address(text) {
      self.init(address)
      return
    }
    let parts = text.split(separator: "%", maxSplits: 1, omittingEmptySubsequences: false)
    guard parts.last?.isEmpty == false, let address = IPv6Address(String(parts[0])) else {
      return nil
    }
    self.init(bits: address.number, zone: parts.count == 2 ? String(parts[1]) : nil)
  }

  private static func isLinkLocal(_ bits: UInt128) -> Bool { bits >> 118 == 0xFE80 >> 6 }

  public var ipv4: IPv4Address? {
    bits >> 32 == 0xFFFF ? IPv4Address(bits: UInt32(truncatingIfNeeded: bits)) : nil
  }

  public var isLinkLocal: Bool { Self.isLinkLocal(bits) }

  var isUnicast: Bool {
    ipv4.map { $0.bits != 0 && !$0.isMulticast } ?? (bits != 0 && bits >> 120 != 0xFF)
  }

  /// Dotted decimal for IPv4, RFC 5952 format for IPv6.
  public var description: String {
    if let ipv4 { return ipv4.description }
    return IPv6Address(number: bits).description + (zone.map { "%\($0)" } ?? "")
  }
}
