// SPDX-License-Identifier: Apache-2.0

public import Inet

/// The IPv4 or IPv6 address of an upstream DNS server.
public struct UpstreamServerAddress: Hashable, Sendable, CustomStringConvertible {
  /// The IPv6 or IPv4-mapped address (RFC 4291, section 2.5.5.2).
  public let bits: UInt128
  /// The interface name or index of a link-local address (RFC 4007, section 11).
  public let zone: String?

  public init(_ address: IPv4Address) {
    bits = 0xFFFF << 32 | UInt128(address.bits)
    zone = nil
  }

  /// Creates an IPv6 address. `zone` is ignored unless the address is link-local.
  public init(bits: UInt128, zone: String? = nil) {
    self.bits = bits
    self.zone = Self.isLinkLocal(bits) ? zone : nil
  }

  /// Parses `192.0.2.1`, `2001:db8::1` or `fe80::1%eth0`.
  public init?(_ text: String) {
    if let address = IPv4Address(text) {
      self.init(address)
      return
    }
    let parts = text.split(separator: "%", maxSplits: 1, omittingEmptySubsequences: false)
    let halves = parts[0].split(separator: "::", omittingEmptySubsequences: false)
    guard 1...2 ~= halves.count, parts.last?.isEmpty == false,
      let head = Self.groups(halves[0], isLast: halves.count == 1),
      let tail = halves.count == 2 ? Self.groups(halves[1], isLast: true) : [],
      halves.count == 2 ? head.count + tail.count < 8 : head.count == 8
    else { return nil }
    let groups = head + [UInt16](repeating: 0, count: 8 - head.count - tail.count) + tail
    self.init(
      bits: groups.reduce(0) { $0 << 16 | UInt128($1) },
      zone: parts.count == 2 ? String(parts[1]) : nil)
  }

  /// Parses colon-separated hex groups. The address may end in dotted decimal.
  private static func groups(_ text: Substring, isLast: Bool) -> [UInt16]? {
    let words = text.split(separator: ":", omittingEmptySubsequences: text.isEmpty)
    var groups: [UInt16] = []
    for (index, word) in words.enumerated() {
      if word.count <= 4, word.allSatisfy(\.isHexDigit), let group = UInt16(word, radix: 16) {
        groups.append(group)
      } else if isLast, index == words.count - 1, let address = IPv4Address(String(word)) {
        groups += [UInt16(address.bits >> 16), UInt16(truncatingIfNeeded: address.bits)]
      } else {
        return nil
      }
    }
    return groups
  }

  private static func isLinkLocal(_ bits: UInt128) -> Bool { bits >> 118 == 0xFE80 >> 6 }

  public var ipv4: IPv4Address? {
    bits >> 32 == 0xFFFF ? IPv4Address(bits: UInt32(truncatingIfNeeded: bits)) : nil
  }

  public var isLinkLocal: Bool { Self.isLinkLocal(bits) }

  var isUnicast: Bool {
    ipv4.map { $0.bits != 0 && !$0.isMulticast } ?? (bits != 0 && bits >> 120 != 0xFF)
  }

  /// Dotted decimal for IPv4, RFC 5952 format for IPv6.
  public var description: String {
    if let ipv4 { return ipv4.description }
    let groups = (0..<8).map {
      String(UInt16(truncatingIfNeeded: bits >> (112 - 16 * $0)), radix: 16)
    }
    let runs = (0..<8).map { groups[$0...].prefix { $0 == "0" } }
    var text = groups.joined(separator: ":")
    if let zeros = runs.first(where: { $0.count == runs.map(\.count).max() }), zeros.count > 1 {
      text =
        groups[..<zeros.startIndex].joined(separator: ":") + "::"
        + groups[zeros.endIndex...].joined(separator: ":")
    }
    return text + (zone.map { "%\($0)" } ?? "")
  }
}
