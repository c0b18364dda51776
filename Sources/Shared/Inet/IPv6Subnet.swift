// SPDX-License-Identifier: Apache-2.0

/// An IPv6 subnet with a prefix of at most 64 bits, such as `fd00:1::/64` (RFC 4291, section 2.3).
public struct IPv6Subnet: Hashable, Sendable, BitwiseCopyable {
  /// The high 64 bits of the address.
  public let bits: UInt64
  public let mask: UInt64

  /// Parses up to four groups followed by `::/` and a length. Returns nil if host bits are set.
  public init?(_ text: String) {
    let parts = text.split(separator: "/", omittingEmptySubsequences: false)
    guard parts.count == 2, parts[0].hasSuffix("::"), let length = decimal(parts[1], atMost: 64)
    else { return nil }
    let head = parts[0].dropLast(2)
    let groups = head.split(separator: ":", omittingEmptySubsequences: head.isEmpty)
    var bits: UInt64 = 0
    for (place, group) in groups.enumerated() {
      guard place < 4, group.count <= 4, group.allSatisfy(\.isHexDigit),
        let number = UInt64(group, radix: 16)
      else { return nil }
      bits |= number << (48 - 16 * place)
    }
    mask = ~(UInt64.max >> length)
    guard bits & ~mask == 0 else { return nil }
    self.bits = bits
  }
}
