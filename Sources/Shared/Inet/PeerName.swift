// SPDX-License-Identifier: Apache-2.0

/// The 48-bit identifier of a mesh peer, written like a MAC address.
///
/// The numeric order is part of the protocol, because all peers compute routes from it. 0 is
/// reserved for "unknown".
public struct PeerName: Hashable, Sendable, BitwiseCopyable, Comparable {
  /// The name as a number below 2⁴⁸; the first octet on the wire is the most significant.
  public let bits: UInt64

  /// Takes the low 48 bits of `bits`.
  @inlinable
  public init(bits: UInt64) {
    self.bits = bits & 0xFFFF_FFFF_FFFF
  }

  /// 00:00:00:00:00:00, which means that a peer is not known.
  @inlinable
  public static var unknown: PeerName { PeerName(bits: 0) }

  /// In network byte order.
  public var octets: [UInt8] {
    (0..<6).map { UInt8(truncatingIfNeeded: bits >> UInt64(40 - 8 * $0)) }
  }

  /// Returns nil unless there are exactly six octets, in network byte order.
  public init?(octets: some Collection<UInt8>) {
    guard octets.count == 6 else { return nil }
    self.init(bits: octets.reduce(0) { $0 << 8 | UInt64($1) })
  }

  public static func < (left: PeerName, right: PeerName) -> Bool { left.bits < right.bits }
}

extension PeerName: LosslessStringConvertible, Codable {
  /// Six octets in lower-case hexadecimal, joined by colons.
  public var description: String { MACAddress(bits: bits).description }

  /// Parses six colon-separated octets of one or two hexadecimal digits, or up to four with `::`
  /// for the omitted zeros.
  public init?(_ description: String) {
    let parts = description.split(separator: ":", omittingEmptySubsequences: false)
    if let range = description.firstRange(of: "::") {
      let head = PeerName.octets(in: description[..<range.lowerBound])
      let tail = PeerName.octets(in: description[range.upperBound...])
      guard let head, let tail, 1...4 ~= head.count + tail.count else { return nil }
      let zeros = [UInt8](repeating: 0, count: 6 - head.count - tail.count)
      self.init(octets: head + zeros + tail)
    } else {
      guard parts.count == 6, let octets = PeerName.octets(in: description[...]) else { return nil }
      self.init(octets: octets)
    }
  }

  /// Parses colon-separated octets without `::`. An empty string yields an empty array.
  private static func octets(in text: Substring) -> [UInt8]? {
    if text.isEmpty { return [] }
    var octets: [UInt8] = []
    for part in text.split(separator: ":", omittingEmptySubsequences: false) {
      guard 1...2 ~= part.utf8.count, part.utf8.allSatisfy({ isHexadecimal($0) }),
        let value = UInt8(part, radix: 16)
      else { return nil }
      octets.append(value)
    }
    return octets
  }

  private static func isHexadecimal(_ byte: UInt8) -> Bool {
    48...57 ~= byte || 65...70 ~= byte || 97...102 ~= byte
  }

  public init(from decoder: any Decoder) throws {
    self = try decodeText(decoder, accepted: "a peer name like 02:00:00:00:00:0a")
  }

  public func encode(to encoder: any Encoder) throws {
    try encodeText(self, encoder)
  }
}
