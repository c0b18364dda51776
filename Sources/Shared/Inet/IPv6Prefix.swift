// SPDX-License-Identifier: Apache-2.0

/// An IPv6 address with the length of its subnet's prefix, as in `fd00:1::5/64`.
///
/// The host bits may be set: an interface's address is one. `network` has them cleared.
public struct IPv6Prefix: Hashable, Sendable, BitwiseCopyable {
  /// The address as given.
  public let address: IPv6Address
  /// Bits of the network part, 0 to 128.
  public let length: UInt8

  /// Pairs an address with a prefix length, 128 if it is above that.
  public init(_ address: IPv6Address, clamping length: UInt8) {
    self.address = address
    self.length = min(length, 128)
  }

  /// Ones in the network part.
  public var mask: IPv6Address {
    IPv6Address(high: ~(UInt64.max >> length), low: ~(UInt64.max >> (max(length, 64) - 64)))
  }

  /// The subnet's own address, host bits cleared.
  public var network: IPv6Address {
    IPv6Address(high: address.high & mask.high, low: address.low & mask.low)
  }

  /// Whether `other` is in the subnet.
  public func contains(_ other: IPv6Address) -> Bool {
    IPv6Prefix(other, clamping: length).network == network
  }
}

extension IPv6Prefix: LosslessStringConvertible, Codable {
  /// `address/length`.
  public var description: String { "\(address)/\(length)" }

  /// Reads `address/length`; anything else is nil.
  public init?(_ description: String) {
    let parts: [Substring] = description.split(separator: "/", omittingEmptySubsequences: false)
    guard parts.count == 2, let address = IPv6Address(String(parts[0])),
      let length: UInt32 = decimal(parts[1], atMost: 128)
    else { return nil }
    self.init(address, clamping: UInt8(length))
  }

  /// Decodes `address/length`.
  public init(from decoder: any Decoder) throws {
    self = try decodeText(decoder, accepted: "an IPv6 address with its length like fd00:1::/64")
  }

  /// Encodes `address/length`.
  public func encode(to encoder: any Encoder) throws {
    try encodeText(self, encoder)
  }
}
