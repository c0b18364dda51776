// SPDX-License-Identifier: Apache-2.0

/// The /96 prefix of containers' IPv6 addresses, whose low 32 bits are their IPv4 addresses.
///
/// One allocation thus yields both addresses, and either can be derived from the other.
public struct ContainerIPv6Prefix: Hashable, Sendable, BitwiseCopyable {
  /// The IPv6 address that corresponds to 0.0.0.0.
  public let base: IPv6Address

  /// Takes the first 96 bits of an address.
  @inlinable
  public init(of address: IPv6Address) {
    base = IPv6Address(high: address.high, low: address.low & ~0xFFFF_FFFF)
  }

  /// Takes the first /96 of a unicast network. Returns nil if the network is smaller or has host
  /// bits set.
  public init?(_ network: IPv6Prefix) {
    guard network.length <= 96, network.address == network.network, network.address.isUnicast
    else { return nil }
    self.init(of: network.address)
  }

  /// Derives a unique local prefix (RFC 4193) from the allocation range, identically on every host.
  public init(derivedFrom range: IPv4Prefix) {
    var hash: UInt64 = UInt64(range.network.bits) << 8 | UInt64(range.length)
    for _ in 0..<3 { hash = (hash ^ hash >> 29 ^ 0x7765_6674) &* 0x9E37_79B9_7F4A_7C15 }
    self.init(of: IPv6Address(high: 0xFD << 56 | (hash >> 24) << 16, low: 0))
  }

  /// Returns the IPv6 address that corresponds to an IPv4 address.
  @inlinable
  public func address(of other: IPv4Address) -> IPv6Address {
    IPv6Address(high: base.high, low: base.low | UInt64(other.bits))
  }

  /// Returns the IPv6 prefix that corresponds to an IPv4 prefix.
  public func prefix(of other: IPv4Prefix) -> IPv6Prefix {
    IPv6Prefix(address(of: other.address), clamping: 96 + other.length)
  }

  /// Returns the embedded IPv4 address, or nil if `address` is outside this prefix.
  @inlinable
  public func embedded(in address: IPv6Address) -> IPv4Address? {
    ContainerIPv6Prefix(of: address).base == base
      ? IPv4Address(bits: UInt32(truncatingIfNeeded: address.low)) : nil
  }

  /// Returns the IPv4 range whose IPv6 addresses lie in `network`, if any.
  public func embedded(in network: IPv6Prefix) -> IPv4Prefix? {
    guard network.length > 96 else {
      return network.contains(base) ? IPv4Prefix(IPv4Address(bits: 0), clamping: 0) : nil
    }
    return embedded(in: network.address).map { IPv4Prefix($0, clamping: network.length - 96) }
  }
}

extension ContainerIPv6Prefix: LosslessStringConvertible, Codable {
  public var description: String { "\(base)/96" }

  /// Parses a network in CIDR notation with a length of at most 96.
  public init?(_ description: String) {
    guard let network = IPv6Prefix(description) else { return nil }
    self.init(network)
  }

  public init(from decoder: any Decoder) throws {
    self = try decodeText(decoder, accepted: "an IPv6 prefix like fd00:1::/96")
  }

  public func encode(to encoder: any Encoder) throws {
    try encodeText(self, encoder)
  }
}
