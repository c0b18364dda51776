// SPDX-License-Identifier: Apache-2.0

/// A container's IPv6 addresses outside the cluster prefix: one that is link-local, and one in the
/// IPv6 subnet that a user has given to the network. Neither is routed.
///
/// Both end in a tag and the container's IPv4 address, from which any host can tell the network and
/// the policies that apply. bpf/isolation.h has the same rule.
public enum OnLinkIPv6 {
  /// The longest prefix that leaves room for the tag and the IPv4 address.
  public static var prefixLengthMax: UInt8 { 80 }
  public static var linkLocalSubnet: IPv6Prefix {
    IPv6Prefix(IPv6Address(high: 0xFE80 << 48, low: 0), clamping: 64)
  }
  /// An address in modified EUI-64 format has 0xFF in place of the second byte.
  private static var tag: UInt64 { 0x7765 }

  /// Returns nil if the subnet is too small, or could be routed on the Internet.
  public static func address(of owner: IPv4Address, in subnet: IPv6Prefix) -> IPv6Prefix? {
    let address = IPv6Address(
      high: subnet.network.high, low: subnet.network.low | tag << 32 | UInt64(owner.bits))
    guard subnet.length <= prefixLengthMax, self.owner(of: address) != nil else { return nil }
    return IPv6Prefix(address, clamping: subnet.length)
  }

  /// Returns nil for any other kind of address.
  public static func owner(of address: IPv6Address) -> IPv4Address? {
    // Unique local (RFC 4193), link-local, or for documentation (RFC 3849), as in Docker's manual.
    guard address.low >> 32 & 0xFFFF == tag,
      address.high >> 57 == 0x7E || address.high == 0xFE80 << 48
        || address.high >> 32 == 0x2001_0DB8
    else { return nil }
    return IPv4Address(bits: UInt32(truncatingIfNeeded: address.low))
  }

  /// Whether two such addresses are in one subnet.
  public static func areNeighbours(_ one: IPv6Address, _ other: IPv6Address) -> Bool {
    one.high == other.high && one.low >> 32 == other.low >> 32
  }

  /// The link-local address that the kernel derives: modified EUI-64 (RFC 4291, appendix A).
  public static func linkLocalAddress(of mac: MACAddress) -> IPv6Address {
    IPv6Address(
      high: 0xFE80 << 48,
      low: (mac.bits >> 24 ^ 0x02_0000) << 40 | 0xFF_FE00_0000 | mac.bits & 0xFF_FFFF)
  }
}
