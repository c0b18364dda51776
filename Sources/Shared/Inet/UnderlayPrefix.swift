// SPDX-License-Identifier: Apache-2.0

/// An address of the underlay with the length of its subnet's prefix; the host bits may be set.
public struct UnderlayPrefix: Hashable, Sendable, BitwiseCopyable {
  /// The address as given.
  public let address: UnderlayAddress
  /// Bits of the network part: up to 32 of IPv4, and 128 of IPv6.
  public let length: UInt8

  /// Pairs an address with a prefix length, or with the longest of its family if that is less.
  public init(_ address: UnderlayAddress, clamping length: UInt8) {
    self.address = address
    self.length = min(length, address.isIPv6 ? 128 : 32)
  }

  /// Takes one of IPv4.
  public init(_ prefix: IPv4Prefix) {
    self.init(UnderlayAddress(prefix.address), clamping: prefix.length)
  }

  /// Nil if it is of IPv6.
  public var ipv4: IPv4Prefix? { address.ipv4.map { IPv4Prefix($0, clamping: length) } }

  /// Whether the subnet has no other address.
  public var isSingle: Bool { mapped.length == 128 }

  /// The subnet's own address, host bits cleared.
  public var network: UnderlayAddress { UnderlayAddress(mapped.network) }

  /// Whether `other` is in the subnet; one of the other family never is.
  public func contains(_ other: UnderlayAddress) -> Bool {
    other.isIPv6 == address.isIPv6 && mapped.contains(other.mapped)
  }

  private var mapped: IPv6Prefix {
    IPv6Prefix(address.mapped, clamping: address.isIPv6 ? length : length + 96)
  }
}

extension UnderlayPrefix: LosslessStringConvertible, Codable {
  /// `address/length`.
  public var description: String { "\(address)/\(length)" }

  /// Reads what `IPv4Prefix` or `IPv6Prefix` reads, but for IPv4 in its mapped form.
  public init?(_ description: String) {
    if let prefix: IPv4Prefix = IPv4Prefix(description) {
      self.init(prefix)
      return
    }
    guard let prefix = IPv6Prefix(description), UnderlayAddress(prefix.address).isIPv6
    else { return nil }
    self.init(UnderlayAddress(prefix.address), clamping: prefix.length)
  }

  /// Decodes `address/length`.
  public init(from decoder: any Decoder) throws {
    self = try decodeText(decoder, accepted: "a prefix like 192.0.2.0/24 or 2001:db8::/64")
  }

  /// Encodes `address/length`.
  public func encode(to encoder: any Encoder) throws {
    try encodeText(self, encoder)
  }
}
