// SPDX-License-Identifier: Apache-2.0

/// An underlay address with a TCP or UDP port.
public struct UnderlaySocketAddress: Hashable, Sendable, BitwiseCopyable {
  public var address: UnderlayAddress
  public var port: UInt16

  @inlinable
  public init(_ address: UnderlayAddress, port: UInt16) {
    self.address = address
    self.port = port
  }

  @inlinable
  public init(_ address: IPv4Address, port: UInt16) {
    self.init(UnderlayAddress(address), port: port)
  }
}

extension UnderlaySocketAddress: LosslessStringConvertible, Codable {
  /// `192.0.2.1:6783` or `[2001:db8::1]:6783` (RFC 5952, section 6).
  public var description: String { address.isIPv6 ? "[\(address)]:\(port)" : "\(address):\(port)" }

  /// Parses `192.0.2.1:6783` or `[2001:db8::1]:6783`, rejecting leading zeros in the port.
  public init?(_ description: String) {
    if let plain = SocketAddress(description) {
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

  public init(from decoder: any Decoder) throws {
    self = try decodeText(decoder, accepted: "an address like 192.0.2.1:6783 or [2001:db8::1]:6783")
  }

  public func encode(to encoder: any Encoder) throws {
    try encodeText(self, encoder)
  }
}
