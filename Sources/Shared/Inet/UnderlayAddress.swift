// SPDX-License-Identifier: Apache-2.0

/// A host's IPv4 or IPv6 address on the physical network. Not used for containers.
///
/// IPv4 is stored in IPv4-mapped form (RFC 4291, section 2.5.5.2) but printed and parsed as dotted
/// decimal.
public struct UnderlayAddress: Hashable, Sendable, BitwiseCopyable {
  /// The IPv6 or IPv4-mapped form, as used by dual-stack sockets.
  public let mapped: IPv6Address

  /// An IPv4-mapped address is treated as IPv4.
  @inlinable
  @inline(__always)
  public init(_ address: IPv6Address) { mapped = address }

  @inlinable
  @inline(__always)
  public init(_ address: IPv4Address) {
    mapped = IPv6Address(high: 0, low: 0xFFFF << 32 | UInt64(address.bits))
  }

  /// Returns nil unless there are 4 or 16 bytes, in network byte order.
  public init?(bytes: some Collection<UInt8>) {
    if let address = IPv6Address(bytes: bytes) {
      self.init(address)
    } else {
      guard bytes.count == 4 else { return nil }
      self.init(IPv4Address(bits: bytes.reduce(0) { $0 << 8 | UInt32($1) }))
    }
  }

  /// 0.0.0.0: the wildcard for both families, or an unknown address.
  @inlinable
  public static var any: UnderlayAddress { UnderlayAddress(IPv4Address(bits: 0)) }

  /// Whether it is 0.0.0.0 or `::`.
  public var isAny: Bool { self == .any || mapped == .unspecified }

  @inlinable
  public var isIPv6: Bool {
    @inline(__always) get { mapped.high != 0 || mapped.low >> 32 != 0xFFFF }
  }

  @inlinable
  public var ipv4: IPv4Address? {
    @inline(__always) get { isIPv6 ? nil : IPv4Address(bits: digest) }
  }

  /// Whether this is a usable unicast address. Excludes IPv6 link-local addresses, which need a
  /// zone.
  public var isUnicast: Bool { ipv4?.isUnicast ?? mapped.isUnicast }

  /// Whether this is an IPv4 address that hosts also have on IPv6-only networks: loopback,
  /// link-local (RFC 3927), or that of a 464XLAT or DS-Lite translator (RFC 7335).
  public var isAuxiliary: Bool {
    guard let bits = ipv4?.bits else { return false }
    return bits >> 24 == 127 || bits >> 16 == 0xA9FE || bits & ~7 == 0xC000_0000
  }

  /// Whether this is an address of a private network (RFC 1918, RFC 4193).
  public var isPrivate: Bool {
    guard let bits = ipv4?.bits else { return mapped.high >> 57 == 0xFC >> 1 }
    return bits >> 24 == 10 || bits >> 20 == 0xAC1 || bits >> 16 == 0xC0A8
  }

  /// 127.0.0.0/8 or `::1`.
  public var isLoopback: Bool { ipv4.map { $0.bits >> 24 == 127 } ?? (mapped == .loopback) }

  /// The 4 or 16 bytes in network byte order.
  public var bytes: [UInt8] { Array(mapped.bytes.suffix(isIPv6 ? 16 : 4)) }

  /// The IPv4 address itself or a 32-bit hash of the IPv6 address, matching `digest_of` in
  /// `bpf/parsing.h`.
  ///
  /// Suitable for recognising local addresses, but not senders, who could choose a colliding
  /// address.
  @inlinable
  public var digest: UInt32 {
    @inline(__always) get {
      guard isIPv6 else { return UInt32(truncatingIfNeeded: mapped.low) }
      let factor: UInt64 = 0x9E37_79B9_7F4A_7C15
      return UInt32(truncatingIfNeeded: ((mapped.high &* factor ^ mapped.low) &* factor) >> 32)
    }
  }

  /// The IP header length in excess of IPv4's: 0 or 20 bytes.
  public var extraHeaderLength: Int { isIPv6 ? 20 : 0 }
}

extension UnderlayAddress: LosslessStringConvertible, Codable, Comparable {
  /// Dotted decimal, or the form of RFC 5952.
  public var description: String { ipv4?.description ?? mapped.description }

  /// Parses an IPv4 or IPv6 address.
  public init?(_ description: String) {
    if let address = IPv4Address(description) {
      self.init(address)
    } else {
      guard let address = IPv6Address(description) else { return nil }
      self.init(address)
    }
  }

  public static func < (left: UnderlayAddress, right: UnderlayAddress) -> Bool {
    left.mapped < right.mapped
  }

  public init(from decoder: any Decoder) throws {
    self = try decodeText(decoder, accepted: "an address like 192.0.2.1 or 2001:db8::1")
  }

  public func encode(to encoder: any Encoder) throws {
    try encodeText(self, encoder)
  }
}

extension UnderlayAddress {
  public var isMulticast: Bool { ipv4?.isMulticast ?? mapped.isMulticast }

  /// Whether this is a multicast group beyond the link's scope, which a switch may deliver to its
  /// listeners alone (RFC 4541, section 2.1.2).
  public var isSnoopedGroup: Bool {
    guard let address: IPv4Address = ipv4 else {
      // Every interface that forwards joins the routers' group of its site.
      let isOfRouters: Bool = mapped.high == 0xFF05 << 48 && mapped.low == 2
      return mapped.isMulticast && (mapped.high >> 48) & 15 > 2 && !isOfRouters
    }
    return address.isMulticast && address.bits >> 8 != 0xE0_0000
  }
}
