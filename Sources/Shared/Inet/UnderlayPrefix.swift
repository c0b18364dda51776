// SPDX-License-Identifier: Apache-2.0

/// An underlay address with a prefix length. Host bits may be set.
public struct UnderlayPrefix: Hashable, Sendable, BitwiseCopyable {
  public let address: UnderlayAddress
  /// The prefix length, up to 32 for IPv4 and 128 for IPv6.
  public let length: UInt8

  public init(_ address: UnderlayAddress, clamping length: UInt8) {
    self.address = address
    self.length = min(length, address.isIPv6 ? 128 : 32)
  }

  public init(_ prefix: IPv4Prefix) {
    self.init(UnderlayAddress(prefix.address), clamping: prefix.length)
  }

  public var ipv4: IPv4Prefix? { address.ipv4.map { IPv4Prefix($0, clamping: length) } }

  /// Whether this is a /32 or /128 host prefix.
  public var isSingle: Bool { mapped.length == 128 }

  /// The address with its host bits cleared.
  public var network: UnderlayAddress { UnderlayAddress(mapped.network) }

  /// Always false for an address of the other family.
  public func contains(_ other: UnderlayAddress) -> Bool {
    other.isIPv6 == address.isIPv6 && mapped.contains(other.mapped)
  }

  private var mapped: IPv6Prefix {
    IPv6Prefix(address.mapped, clamping: address.isIPv6 ? length : length + 96)
  }
}

extension UnderlayPrefix: LosslessStringConvertible, Codable {
  public var description: String { "\(address)/\(length)" }

  /// Parses IPv4 or IPv6 CIDR notation, rejecting IPv4-mapped addresses.
  public init?(_ description: String) {
    if let prefix = IPv4Prefix(description) {
      self.init(prefix)
      return
    }
    guard let prefix = IPv6Prefix(description), UnderlayAddress(prefix.address).isIPv6
    else { return nil }
    self.init(UnderlayAddress(prefix.address), clamping: prefix.length)
  }

  public init(from decoder: any Decoder) throws {
    self = try decodeText(decoder, accepted: "a prefix like 192.0.2.0/24 or 2001:db8::/64")
  }

  public func encode(to encoder: any Encoder) throws {
    try encodeText(self, encoder)
  }
}
