// SPDX-License-Identifier: Apache-2.0

/// The first 96 bits of all IPv6 addresses on the overlay; the last 32 are an IPv4 address.
///
/// So one allocation gives both, and whatever knows a container by one address knows the other.
public struct ClusterPrefix: Hashable, Sendable, BitwiseCopyable {
  /// The address that stands for 0.0.0.0.
  public let base: IPv6Address

  /// Takes the first 96 bits of an address.
  @inlinable
  public init(of address: IPv6Address) {
    base = IPv6Address(high: address.high, low: address.low & ~0xFFFF_FFFF)
  }

  /// The beginning of a network of unicast addresses; nil if that has fewer than 2³².
  public init?(_ network: IPv6Prefix) {
    guard network.length <= 96, network.address == network.network, network.address.isUnicast
    else { return nil }
    self.init(of: network.address)
  }

  /// A unique local one (RFC 4193) that follows from a range, so that all its hosts make the same.
  public init(derivedFrom range: IPv4Prefix) {
    var hash: UInt64 = UInt64(range.network.bits) << 8 | UInt64(range.length)
    for _ in 0..<3 { hash = (hash ^ hash >> 29 ^ 0x7765_6674) &* 0x9E37_79B9_7F4A_7C15 }
    self.init(of: IPv6Address(high: 0xFD << 56 | (hash >> 24) << 16, low: 0))
  }

  /// The IPv6 address of who has an IPv4 address.
  @inlinable
  public func address(of other: IPv4Address) -> IPv6Address {
    IPv6Address(high: base.high, low: base.low | UInt64(other.bits))
  }

  /// The same with its subnet.
  public func prefix(of other: IPv4Prefix) -> IPv6Prefix {
    IPv6Prefix(address(of: other.address), clamping: 96 + other.length)
  }

  /// The IPv4 address in an IPv6 address; nil if that has another prefix.
  @inlinable
  public func embedded(in address: IPv6Address) -> IPv4Address? {
    ClusterPrefix(of: address).base == base
      ? IPv4Address(bits: UInt32(truncatingIfNeeded: address.low)) : nil
  }

  /// The IPv4 addresses whose IPv6 addresses are in a network; nil if there is none.
  public func embedded(in network: IPv6Prefix) -> IPv4Prefix? {
    guard network.length > 96 else {
      return network.contains(base) ? IPv4Prefix(IPv4Address(bits: 0), clamping: 0) : nil
    }
    return embedded(in: network.address).map { IPv4Prefix($0, clamping: network.length - 96) }
  }
}

extension ClusterPrefix: LosslessStringConvertible, Codable {
  /// `address/96`.
  public var description: String { "\(base)/96" }

  /// Reads a network with a length of 96 or less; anything else is nil.
  public init?(_ description: String) {
    guard let network = IPv6Prefix(description) else { return nil }
    self.init(network)
  }

  /// Decodes the textual form.
  public init(from decoder: any Decoder) throws {
    self = try decodeText(decoder, accepted: "an IPv6 prefix like fd00:1::/96")
  }

  /// Encodes the textual form.
  public func encode(to encoder: any Encoder) throws {
    try encodeText(self, encoder)
  }
}
