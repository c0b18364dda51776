// SPDX-License-Identifier: Apache-2.0

import Inet

// Chooses the results of reverse lookups. Hadoop, Kerberos and others call a peer by that name, so
// for a runtime's container it must lead to no other container.
extension NameRegistry {
  mutating func refreshPointer(of address: IPv4Address) {
    let entries: [GossipedDNSRecord] = namesOfAddress[address, default: []].compactMap { hostname in
      entriesOfName[hostname]?.first { $0.isLive && $0.address == address }
    }
    let names: [DomainName] = entries.compactMap { DomainName($0.hostname) }.filter {
      $0.isWithin(table.zone.domain)
    }
    guard overrideOfAddress[address] == nil, !names.isEmpty,
      let entry = entries.first(where: \.owner.hasRuntimeNames)
    else {
      setAddressName(of: address, exists: false)
      return table.set(
        address, to: overrideOfAddress[address].flatMap { DomainName($0) } ?? names.first,
        inNetwork: nil)
    }
    var unique: [DomainName] = names.filter { isUnique($0, to: entry) }
    if unique.count > 1 {
      let derived: [String] = MemberNames.derived(among: unique.map(\.description))
      unique.removeAll { derived.contains("\($0)") }
    }
    let id: String? = dockerIDName(of: entry)
    setAddressName(of: address, exists: unique.isEmpty && id == nil)
    let target: DomainName? = unique.first ?? DomainName(id ?? addressName(of: address))
    // Docker answers with the container's name, which Compose makes longer than the aliases.
    let longest: DomainName? = unique.filter { $0.parent == table.zone.domain }.max {
      $0.wire.count < $1.wire.count
    }
    table.set(address, to: target, inNetwork: longest ?? target)
  }

  /// Whether no other container and no service has a name of this entry's container.
  private func isUnique(_ name: DomainName, to entry: GossipedDNSRecord) -> Bool {
    let hostname: String = "\(name)".lowerCasedName
    let owner: Owner = entry.owner.withoutInterface
    return overrides[hostname] == nil && networkOverrides[hostname] == nil
      && imports[hostname] == nil
      && retainedAddresses[hostname] == nil
      && entriesOfName[hostname, default: []].allSatisfy {
        !$0.isLive || $0.origin == entry.origin && $0.owner.withoutInterface == owner
      }
  }

  /// A name like `ip-10-40-0-5`, for a container that shares all its names.
  private func addressName(of address: IPv4Address) -> String {
    "ip-\(String("\(address)".map { $0 == "." ? "-" : $0 })).\(table.zone.domain)".lowerCasedName
  }

  private mutating func setAddressName(of address: IPv4Address, exists: Bool) {
    guard exists || !addressNames.isEmpty else { return }
    let hostname: String = addressName(of: address)
    guard (addressNames[hostname] != nil) != exists else { return }
    addressNames[hostname] = exists ? address : nil
    changedNames.insert(hostname)
  }
}
