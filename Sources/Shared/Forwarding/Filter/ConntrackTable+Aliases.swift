// SPDX-License-Identifier: Apache-2.0

public import Inet

// A key has 32 bits for an address. For IPv6 with the cluster's prefix these are its last ones. Any
// other address gets an entry of its own, an alias, and is known by that one's slot
// (docs/internals/decisions/035-ipv6-from-ipv4.md). The key of an alias has the address's second
// half and a hash of the first, and its translation has the first half itself.
extension ConntrackTable {
  /// What stands for the alias in the first slot: 240.0.0.0, from which on no host has an address.
  public static var aliasBase: UInt32 { 0xF000_0000 }
  /// What stands for an address without an alias; no entry has it.
  public static var unknown: IPv4Address { IPv4Address(bits: .max) }

  private func key(of address: IPv6Address) -> ConnectionKey {
    let hash: UInt64 = (address.high &* seed) & ~0xFFFF_FFFF
    return ConnectionKey(addresses: address.low, ports: hash | UInt64(IPv6Transport.alias) << 24)
  }

  /// The 32 bits that keys have for an address, or `unknown`.
  public func shorten(_ address: IPv6Address, _ prefix: ClusterPrefix) -> IPv4Address {
    if let own: IPv4Address = prefix.embedded(in: address), own.bits < Self.aliasBase { return own }
    guard let alias: ConntrackEntry = find(key(of: address), .egress), alias.aliased == address
    else {
      return Self.unknown
    }
    // So that it is still there when a connection is entered.
    mark(alias.slot, ConntrackEntry.Mark.seen)
    return IPv4Address(bits: Self.aliasBase | UInt32(truncatingIfNeeded: alias.slot))
  }

  /// The same, with an alias in a holder's share if it needs one; nil without room.
  public func shorten(
    _ address: IPv6Address, _ prefix: ClusterPrefix, for holder: ConntrackQuotas.ChargedAccounts
  ) -> IPv4Address? {
    let known: IPv4Address = shorten(address, prefix)
    guard known == Self.unknown else { return known }
    let key: ConnectionKey = key(of: address)
    let alias = ConntrackEntry(
      key, as: ConnectionKey(addresses: address.high, ports: address.high),
      flags: ConntrackEntry.Flag.passes(.egress), receiver: MACAddress(bits: 0))
    guard find(key, .egress) != nil || insert(alias, for: holder) != nil else { return nil }
    // Of two workers that entered it at once, both go by the one that a search finds.
    let found: IPv4Address = shorten(address, prefix)
    return found == Self.unknown ? nil : found
  }

  /// The address that 32 bits of a key stand for; nil if its alias is gone.
  public func expand(_ short: IPv4Address, _ prefix: ClusterPrefix) -> IPv6Address? {
    guard short.bits >= Self.aliasBase else { return prefix.address(of: short) }
    let slot = Int(short.bits &- Self.aliasBase)
    return slot < Self.slotCount ? connection(in: slot)?.aliased : nil
  }

  /// Who a client with an alias counts as in the shares: its /64, of which it has any address.
  public static func opener(at address: IPv6Address) -> IPv4Address {
    IPv4Address(bits: UInt32((address.high &* 0x9E37_79B9_7F4A_7C15) >> 32))
  }
}

extension ConntrackEntry {
  /// The address that it is the alias of; nil if it is none.
  public var aliased: IPv6Address? {
    guard key.transport == IPv6Transport.alias else { return nil }
    let high: UInt64 = translation.ports & ~0xFFFF_FFFF | translation.addresses & 0xFFFF_FFFF
    return IPv6Address(high: high, low: key.addresses)
  }
}
