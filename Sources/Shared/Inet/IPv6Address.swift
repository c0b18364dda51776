// SPDX-License-Identifier: Apache-2.0

/// An IPv6 address (RFC 4291).
public struct IPv6Address: Hashable, Sendable, BitwiseCopyable {
  /// The first eight bytes, read as a big-endian number.
  public let high: UInt64
  public let low: UInt64

  @inlinable
  public init(high: UInt64, low: UInt64) {
    self.high = high
    self.low = low
  }

  /// Returns nil unless there are exactly 16 bytes, in network byte order.
  public init?(bytes: some Collection<UInt8>) {
    guard bytes.count == 16 else { return nil }
    self.init(
      high: bytes.prefix(8).reduce(0) { $0 << 8 | UInt64($1) },
      low: bytes.dropFirst(8).reduce(0) { $0 << 8 | UInt64($1) })
  }

  @inlinable
  public static var unspecified: IPv6Address { IPv6Address(high: 0, low: 0) }

  @inlinable
  public static var loopback: IPv6Address { IPv6Address(high: 0, low: 1) }

  /// In network byte order.
  public var bytes: [UInt8] {
    (0..<16).map { UInt8(truncatingIfNeeded: ($0 < 8 ? high : low) >> (56 - $0 % 8 * 8)) }
  }

  public init(number: UInt128) {
    self.init(high: UInt64(number >> 64), low: UInt64(truncatingIfNeeded: number))
  }

  public var number: UInt128 { UInt128(high) << 64 | UInt128(low) }

  /// ff00::/8.
  @inlinable
  public var isMulticast: Bool { high >> 56 == 0xFF }

  /// fe80::/10.
  @inlinable
  public var isLinkLocal: Bool { high >> 54 == 0x3FA }

  /// False for multicast, link-local and ::/8, which includes loopback and IPv4-mapped addresses.
  public var isUnicast: Bool { high >> 56 != 0 && !isMulticast && !isLinkLocal }
}

extension IPv6Address: LosslessStringConvertible, Codable, Comparable {
  /// The form of RFC 5952: lower case, and `::` for the first of the longest runs of zeros.
  public var description: String {
    let groups: [UInt64] = (0..<8).map { ($0 < 4 ? high : low) >> (48 - $0 % 4 * 16) & 0xFFFF }
    var longest: Range<Int> = 0..<0
    for start in groups.indices {
      let count: Int = groups[start...].prefix { $0 == 0 }.count
      if count > max(longest.count, 1) { longest = start..<start + count }
    }
    func text(_ part: ArraySlice<UInt64>) -> String {
      part.map { String($0, radix: 16) }.joined(separator: ":")
    }
    if longest.isEmpty { return text(groups[...]) }
    return text(groups[..<longest.lowerBound]) + "::" + text(groups[longest.upperBound...])
  }

  /// Parses the forms of RFC 4291, section 2.2, including a dotted-decimal suffix.
  public init?(_ description: String) {
    guard description.utf8.count <= 45 else { return nil }
    var fields: [Substring] = description.split(separator: ":", omittingEmptySubsequences: false)
    // `::` at an end leaves two empty fields there, and elsewhere one.
    if fields.first?.isEmpty == true {
      guard description.hasPrefix("::") else { return nil }
      fields.removeFirst()
    }
    if fields.last?.isEmpty == true {
      guard description.hasSuffix("::") else { return nil }
      fields.removeLast()
    }
    var groups: [UInt64] = []
    var gap: Int?
    for (place, field) in fields.enumerated() {
      if field.isEmpty {
        guard gap == nil else { return nil }
        gap = groups.count
      } else if place == fields.count - 1, let dotted = IPv4Address(String(field)) {
        groups += [UInt64(dotted.bits >> 16), UInt64(dotted.bits & 0xFFFF)]
      } else {
        guard field.count <= 4, field.allSatisfy(\.isHexDigit),
          let number = UInt64(field, radix: 16)
        else { return nil }
        groups.append(number)
      }
    }
    if let gap, groups.count < 8 {
      groups.insert(contentsOf: repeatElement(0, count: 8 - groups.count), at: gap)
    } else if gap != nil || groups.count != 8 {
      return nil
    }
    self.init(
      high: groups[..<4].reduce(0) { $0 << 16 | $1 }, low: groups[4...].reduce(0) { $0 << 16 | $1 })
  }

  public static func < (left: IPv6Address, right: IPv6Address) -> Bool {
    (left.high, left.low) < (right.high, right.low)
  }

  public init(from decoder: any Decoder) throws {
    self = try decodeText(decoder, accepted: "an IPv6 address like 2001:db8::1")
  }

  public func encode(to encoder: any Encoder) throws {
    try encodeText(self, encoder)
  }
}
