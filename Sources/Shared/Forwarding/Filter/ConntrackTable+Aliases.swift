// SPDX-License-Identifier: Apache-2.0

public import Inet

// Keys hold 32-bit addresses. An IPv6 address in the cluster prefix uses its low 32 bits. Any other
// gets an alias entry and is represented by that entry's slot
// (docs/internals/decisions/035-ipv6-from-ipv4.md). An alias's key holds the low half of the
// address and a hash of the high half; its translation holds the high half.
extension ConntrackTable {
  /// The short address of the alias in slot 0: 240.0.0.0, the start of the reserved range.
  public static var aliasBase: UInt32 { 0xF000_0000 }
  /// The short address of an IPv6 address without an alias. Matches no entry.
  public static var unknown: IPv4Address { IPv4Address(bits: .max) }

  private func key(of address: IPv6Address) -> ConnectionKey {
    let hash: UInt64 = (address.high &* seed) & ~0xFFFF_FFFF
    return ConnectionKey(
      addresses: address.low, ports: hash | UInt64(IPv6ConntrackProtocol.alias) << 24)
  }

  /// Returns the 32-bit form of an IPv6 address used in keys, or `unknown`.
  public func shorten(_ address: IPv6Address, _ prefix: ContainerIPv6Prefix) -> IPv4Address {
    if let own: IPv4Address = prefix.embedded(in: address), own.bits < Self.aliasBase { return own }
    guard let alias: ConntrackEntry = find(key(of: address), .egress), alias.aliased == address
    else {
      return Self.unknown
    }
    // Keep the alias from expiring before the connection is inserted.
    mark(alias.slot, ConntrackEntry.Mark.seen)
    return IPv4Address(bits: Self.aliasBase | UInt32(truncatingIfNeeded: alias.slot))
  }

  /// Returns the 32-bit form of an address, creating an alias charged to `holder` if needed. Nil if
  /// there is no space.
  public func shorten(
    _ address: IPv6Address, _ prefix: ContainerIPv6Prefix,
    for holder: ConntrackQuotas.ChargedAccounts
  ) -> IPv4Address? {
    let known: IPv4Address = shorten(address, prefix)
    guard known == Self.unknown else { return known }
    let key: ConnectionKey = key(of: address)
    let alias = ConntrackEntry(
      key, as: ConnectionKey(addresses: address.high, ports: address.high),
      flags: ConntrackEntry.Flag.passes(.egress), receiver: MACAddress(bits: 0))
    guard find(key, .egress) != nil || insert(alias, for: holder) != nil else { return nil }
    // If two workers inserted concurrently, both use the alias that a lookup finds.
    let found: IPv4Address = shorten(address, prefix)
    return found == Self.unknown ? nil : found
  }

  /// Reverses `shorten`. Returns nil if the alias has expired.
  public func expand(_ short: IPv4Address, _ prefix: ContainerIPv6Prefix) -> IPv6Address? {
    guard short.bits >= Self.aliasBase else { return prefix.address(of: short) }
    let slot = Int(short.bits &- Self.aliasBase)
    return slot < Self.slotCount ? connection(in: slot)?.aliased : nil
  }

  /// Returns the quota identity of an external IPv6 client: a hash of its /64, since it can use any
  /// address in it.
  public static func opener(at address: IPv6Address) -> IPv4Address {
    IPv4Address(bits: UInt32((address.high &* 0x9E37_79B9_7F4A_7C15) >> 32))
  }
}

extension ConntrackEntry {
  /// The IPv6 address of an alias entry, or nil for other entries.
  public var aliased: IPv6Address? {
    guard key.transport == IPv6ConntrackProtocol.alias else { return nil }
    let high: UInt64 = translation.ports & ~0xFFFF_FFFF | translation.addresses & 0xFFFF_FFFF
    return IPv6Address(high: high, low: key.addresses)
  }
}
