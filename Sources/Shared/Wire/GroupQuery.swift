// SPDX-License-Identifier: Apache-2.0

public import Inet

/// The IGMPv3 and MLDv2 queries by which weftd asks its own ports for their groups.
public enum GroupQuery {
  /// With the source 0.0.0.0, this IPv4 identification marks weftd's queries.
  private static var identification: UInt16 { 0x7765 }
  /// The highest link-local address, which loses the election of a querier to any router.
  private static var ipv6Source: IPv6Address { IPv6Address(high: 0xFE80 << 48, low: .max) }
  /// Listeners answer within this time.
  private static var responseMilliseconds: UInt16 { 500 }
  /// The robustness 2 and the interval of 125 s, which are the protocols' defaults.
  private static var defaults: UInt16 { 0x027D }

  /// Whether an untagged frame that holds a query was made by `frame(for:from:)`.
  public static func isOwn(_ frame: Span<UInt8>) -> Bool {
    guard frame.count >= 38 else { return false }
    return frame.loadUInt16(at: 12) == 0x0800
      ? frame.loadUInt32(at: 26) == 0 && frame.loadUInt16(at: 18) == identification
      : IPv6HeaderChain.address(in: frame, at: 22) == ipv6Source
  }

  /// Returns a query about a group, or about all groups if the address is 0.0.0.0 or `::`.
  public static func frame(for group: UnderlayAddress, from sender: MACAddress) -> [UInt8] {
    var bytes = [UInt8](repeating: 0, count: group.isIPv6 ? 90 : 50)
    var frame: MutableSpan<UInt8> = bytes.mutableSpan
    frame.store(sender, at: 6)
    if let address: IPv4Address = group.ipv4 {
      writeIGMP(address, into: &frame)
    } else {
      writeMLD(group.mapped, into: &frame)
    }
    return bytes
  }

  @_lifetime(frame: copy frame)
  private static func writeIGMP(_ group: IPv4Address, into frame: inout MutableSpan<UInt8>) {
    let destination: UInt32 = group.bits == 0 ? 0xE000_0001 : group.bits
    frame.storeUInt48(0x0100_5E00_0000 | UInt64(destination & 0x7F_FFFF), at: 0)
    frame.store(UInt16(0x0800), at: 12)
    frame.store(UInt32(0x46C0_0024), at: 14)
    frame.store(identification, at: 18)
    // A TTL of 1, and the Router Alert option.
    frame.store(UInt16(0x0102), at: 22)
    frame.store(destination, at: 30)
    frame.store(UInt32(0x9404_0000), at: 34)
    frame.store(0x1100 | responseMilliseconds / 100, at: 38)
    frame.store(group, at: 42)
    frame.store(defaults, at: 46)
    frame.store(
      ~InternetChecksum.fold(InternetChecksum.sum(frame.span.extracting(14..<38))), at: 24)
    frame.store(
      ~InternetChecksum.fold(InternetChecksum.sum(frame.span.extracting(38..<50))), at: 40)
  }

  @_lifetime(frame: copy frame)
  private static func writeMLD(_ group: IPv6Address, into frame: inout MutableSpan<UInt8>) {
    let destination: IPv6Address =
      group == .unspecified ? IPv6Address(high: 0xFF02 << 48, low: 1) : group
    frame.storeUInt48(0x3333_0000_0000 | destination.low & 0xFFFF_FFFF, at: 0)
    frame.store(UInt16(0x86DD), at: 12)
    frame.store(UInt64(0x6000_0000_0024_0001), at: 14)
    for (address, offset) in [(ipv6Source, 22), (destination, 38), (group, 70)] {
      frame.store(address.high, at: offset)
      frame.store(address.low, at: offset + 8)
    }
    // Hop-by-Hop Options with a Router Alert.
    frame.store(UInt64(0x3A00_0502_0000_0100), at: 54)
    frame.store(UInt8(130), at: 62)
    frame.store(responseMilliseconds, at: 66)
    frame.store(defaults, at: 86)
    let sum = GroupReportReader.sum(of: frame.span.extracting(62..<90), ipv6Source, destination)
    frame.store(~sum, at: 64)
  }
}
