// SPDX-License-Identifier: Apache-2.0

/// An IPv6 address with a prefix length, such as `fd00:1::5/64`.
///
/// Host bits may be set, as in an interface address. `network` clears them.
public struct IPv6Prefix: Hashable, Sendable, BitwiseCopyable {
  public let address: IPv6Address
  /// The prefix length, 0 to 128.
  public let length: UInt8

  public init(_ address: IPv6Address, clamping length: UInt8) {
    self.address = address
    self.length = min(length, 128)
  }

  public var mask: IPv6Address {
    IPv6Address(high: ~(UInt64.max >> length), low: ~(UInt64.max >> (max(length, 64) - 64)))
  }

  /// The address with its host bits cleared.
  public var network: IPv6Address {
    IPv6Address(high: address.high & mask.high, low: address.low & mask.low)
  }

  public func contains(_ other: IPv6Address) -> Bool {
    IPv6Prefix(other, clamping: length).network == network
  }
}

extension IPv6Prefix: LosslessStringConvertible, Codable {
  public var description: String { "\(address)/\(length)" }

  /// Parses CIDR notation.
  public init?(_ description: String) {
    let parts: [Substring] = description.split(separator: "/", omittingEmptySubsequences: false)
    guard parts.count == 2, let address = IPv6Address(String(parts[0])),
      let length: UInt32 = decimal(parts[1], atMost: 128)
    else { return nil }
    self.init(address, clamping: UInt8(length))
  }

  public init(from decoder: any Decoder) throws {
    self = try decodeText(decoder, accepted: "an IPv6 address with its length like fd00:1::/64")
  }

  public func encode(to encoder: any Encoder) throws {
    try encodeText(self, encoder)
  }
}
