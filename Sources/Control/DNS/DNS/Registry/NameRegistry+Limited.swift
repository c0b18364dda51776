// SPDX-License-Identifier: Apache-2.0

public import Inet

// Limited hosts take no part in gossip. They and the full members exchange whole lists instead.
extension NameRegistry {
  /// Returns this host's live entries with an address in some subnets, and their balancing rules.
  public func ownNames(in subnets: [IPv4Prefix]) -> (entries: [GossipedDNSRecord], rules: [UInt8]) {
    func isInside(_ address: IPv4Address) -> Bool { subnets.contains { $0.contains(address) } }
    let rules: [UInt8] = balancing.ownSettings { hostname, address in
      address.map(isInside) ?? entries(of: hostname).contains { isInside($0.address) }
    }
    return (entries(ofHost: name).filter { $0.isLive && isInside($0.address) }, rules)
  }

  /// Replaces all that is known of a full member with the result of its `ownNames`.
  public mutating func replaceNames(
    of host: PeerName, by entries: [GossipedDNSRecord], rules: [UInt8]
  ) throws(NameRegistryError) {
    defer { refreshTable() }
    drop { $0.origin == host }
    for entry in entries.prefix(max(0, countMax - count)) where entry.isUsable { put(entry) }
    changedNames.formUnion(balancing.forget([host]))
    changedNames.formUnion(try balancing.handle(rules, from: [host]).names)
  }

  /// Replaces the names of limited hosts' containers, which are lower case and fully qualified.
  public mutating func setLimitedNames(_ names: [String: [IPv4Address]]) {
    for name in Set(names.keys).union(limitedNames.keys) where names[name] != limitedNames[name] {
      changedNames.insert(name)
    }
    limitedNames = names
    refreshTable()
  }
}
