// SPDX-License-Identifier: Apache-2.0

/// An address of a host in the network between hosts, of IPv4 or IPv6.
///
/// One of IPv4 is kept as IPv6 maps it (RFC 4291, section 2.5.5.2), and is written and read in
/// dotted decimal. Containers' addresses are of other types.
public struct UnderlayAddress: Hashable, Sendable, BitwiseCopyable {
  /// As a socket of both families has it.
  public let mapped: IPv6Address

  /// Takes one of IPv6, or one of IPv4 in its mapped form.
  @inlinable
  @inline(__always)
  public init(_ address: IPv6Address) { mapped = address }

  /// Takes one of IPv4.
  @inlinable
  @inline(__always)
  public init(_ address: IPv4Address) {
    mapped = IPv6Address(high: 0, low: 0xFFFF << 32 | UInt64(address.bits))
  }

  /// Reads 4 or 16 bytes in the order of the wire; nil for any other count.
  public init?(bytes: some Collection<UInt8>) {
    if let address: IPv6Address = IPv6Address(bytes: bytes) {
      self.init(address)
    } else {
      guard bytes.count == 4 else { return nil }
      self.init(IPv4Address(bits: bytes.reduce(0) { $0 << 8 | UInt32($1) }))
    }
  }

  /// 0.0.0.0, which stands for all addresses of both families, or for one that is not known.
  @inlinable
  public static var any: UnderlayAddress { UnderlayAddress(IPv4Address(bits: 0)) }

  /// Whether it is 0.0.0.0 or `::`.
  public var isAny: Bool { self == .any || mapped == .unspecified }

  /// Whether it is of IPv6.
  @inlinable
  public var isIPv6: Bool {
    @inline(__always) get { mapped.high != 0 || mapped.low >> 32 != 0xFFFF }
  }

  /// Nil if it is of IPv6.
  @inlinable
  public var ipv4: IPv4Address? {
    @inline(__always) get { isIPv6 ? nil : IPv4Address(bits: digest) }
  }

  /// Whether one host may have it beyond its own link; a link-local one of IPv6 needs a zone.
  public var isUnicast: Bool { ipv4?.isUnicast ?? mapped.isUnicast }

  /// 127.0.0.0/8 or `::1`.
  public var isLoopback: Bool { ipv4.map { $0.bits >> 24 == 127 } ?? (mapped == .loopback) }

  /// Its 4 or 16 bytes in the order of the wire.
  public var bytes: [UInt8] { Array(mapped.bytes.suffix(isIPv6 ? 16 : 4)) }

  /// The bits of one of IPv4, and a hash of one of IPv6, as `digest_of` in `bpf/parsing.h`.
  ///
  /// It tells a host's own addresses from others. It proves nothing of a sender, who could choose
  /// an address with the same.
  @inlinable
  public var digest: UInt32 {
    @inline(__always) get {
      guard isIPv6 else { return UInt32(truncatingIfNeeded: mapped.low) }
      let factor: UInt64 = 0x9E37_79B9_7F4A_7C15
      return UInt32(truncatingIfNeeded: ((mapped.high &* factor ^ mapped.low) &* factor) >> 32)
    }
  }

  /// Bytes by which its header of IP is longer than IPv4's: 0 or 20.
  public var extraHeaderLength: Int { isIPv6 ? 20 : 0 }
}

extension UnderlayAddress: LosslessStringConvertible, Codable, Comparable {
  /// Dotted decimal, or the form of RFC 5952.
  public var description: String { ipv4?.description ?? mapped.description }

  /// Reads what `IPv4Address` or `IPv6Address` reads.
  public init?(_ description: String) {
    if let address: IPv4Address = IPv4Address(description) {
      self.init(address)
    } else {
      guard let address = IPv6Address(description) else { return nil }
      self.init(address)
    }
  }

  /// Orders addresses as numbers, in their mapped form.
  public static func < (left: UnderlayAddress, right: UnderlayAddress) -> Bool {
    left.mapped < right.mapped
  }

  /// Decodes the textual form.
  public init(from decoder: any Decoder) throws {
    self = try decodeText(decoder, accepted: "an address like 192.0.2.1 or 2001:db8::1")
  }

  /// Encodes the textual form.
  public func encode(to encoder: any Encoder) throws {
    try encodeText(self, encoder)
  }
}
