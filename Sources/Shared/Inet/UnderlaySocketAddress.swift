// SPDX-License-Identifier: Apache-2.0

/// An address of the underlay with a TCP or UDP port.
public struct UnderlaySocketAddress: Hashable, Sendable, BitwiseCopyable {
  /// The host.
  public var address: UnderlayAddress
  /// The port.
  public var port: UInt16

  /// Pairs an address with a port.
  @inlinable
  public init(_ address: UnderlayAddress, port: UInt16) {
    self.address = address
    self.port = port
  }

  /// Pairs an address of IPv4 with a port.
  @inlinable
  public init(_ address: IPv4Address, port: UInt16) {
    self.init(UnderlayAddress(address), port: port)
  }
}

extension UnderlaySocketAddress: LosslessStringConvertible, Codable {
  /// `192.0.2.1:6783` or `[2001:db8::1]:6783` (RFC 5952, section 6).
  public var description: String { address.isIPv6 ? "[\(address)]:\(port)" : "\(address):\(port)" }

  /// Reads these two forms, with a port in decimal without leading zeros; anything else is nil.
  public init?(_ description: String) {
    if let plain: SocketAddress = SocketAddress(description) {
      self.init(plain.address, port: plain.port)
      return
    }
    let parts: [Substring] = description.split(separator: "]", omittingEmptySubsequences: false)
    guard parts.count == 2, parts[0].first == "[", parts[1].first == ":",
      let address = IPv6Address(String(parts[0].dropFirst())),
      let port: UInt32 = decimal(parts[1].dropFirst(), atMost: 65_535)
    else { return nil }
    self.init(UnderlayAddress(address), port: UInt16(port))
  }

  /// Decodes the textual form.
  public init(from decoder: any Decoder) throws {
    self = try decodeText(decoder, accepted: "an address like 192.0.2.1:6783 or [2001:db8::1]:6783")
  }

  /// Encodes the textual form.
  public func encode(to encoder: any Encoder) throws {
    try encodeText(self, encoder)
  }
}
