// SPDX-License-Identifier: Apache-2.0

/// An IPv4 address with a prefix length, such as `10.32.0.1/12`.
///
/// Host bits may be set, as in an interface address. `network` clears them.
public struct IPv4Prefix: Hashable, Sendable, BitwiseCopyable {
  public let address: IPv4Address
  /// The prefix length, 0 to 32.
  public let length: UInt8

  /// Returns nil unless `length` is 0 to 32.
  public init?(_ address: IPv4Address, length: Int) {
    guard 0...32 ~= length else { return nil }
    self.address = address
    self.length = UInt8(length)
  }

  public init(_ address: IPv4Address, clamping length: UInt8) {
    self.address = address
    self.length = min(length, 32)
  }

  public var mask: UInt32 { length == 0 ? 0 : ~0 << UInt32(32 - length) }

  /// The address with its host bits cleared.
  public var network: IPv4Address { IPv4Address(bits: address.bits & mask) }

  /// The prefix with the host bits of its address cleared.
  public var subnet: IPv4Prefix { IPv4Prefix(network, clamping: length) }

  public var broadcast: IPv4Address { IPv4Address(bits: address.bits | ~mask) }

  public func contains(_ other: IPv4Address) -> Bool { other.bits & mask == network.bits }

  /// Whether all addresses of another subnet are in this one.
  public func covers(_ other: IPv4Prefix) -> Bool {
    contains(other.network) && length <= other.length
  }
}

extension IPv4Prefix: LosslessStringConvertible, Codable {
  public var description: String { "\(address)/\(length)" }

  /// Parses CIDR notation.
  public init?(_ description: String) {
    let parts = description.split(separator: "/", omittingEmptySubsequences: false)
    guard parts.count == 2, let address = IPv4Address(String(parts[0])),
      let length = decimal(parts[1], atMost: 32)
    else { return nil }
    self.init(address, length: Int(length))
  }

  public init(from decoder: any Decoder) throws {
    self = try decodeText(decoder, accepted: "an address with its prefix length like 10.32.0.1/12")
  }

  public func encode(to encoder: any Encoder) throws {
    try encodeText(self, encoder)
  }
}
