// SPDX-License-Identifier: Apache-2.0

public import Inet

// Local adjustments to the names of one network. They are neither replicated nor stored.
extension NameRegistry {
  struct NetworkOverride: Sendable {
    let address: IPv4Address
    /// The gossiped addresses that `address` replaces.
    let hidden: [IPv4Prefix]
  }

  /// Makes a name, relative to the zone, resolve to `address` in one subnet. Nil undoes that.
  public mutating func setOverride(
    _ name: String, in subnet: IPv4Prefix, to address: IPv4Address?, replicas: [IPv4Address]
  ) {
    let hostname: String = "\(name).\(table.zone.domain)".lowerCasedName
    var overrides: [IPv4Prefix: NetworkOverride] = networkOverrides[hostname] ?? [:]
    if let former: IPv4Address = overrides.removeValue(forKey: subnet)?.address {
      if overrideOfAddress[former] == hostname { overrideOfAddress[former] = nil }
      changedAddresses.insert(former)
    }
    if let address {
      // The whole range contains other networks, which keep their own containers of that name.
      let isEnclosing: Bool = table.zone.ranges.contains(where: subnet.covers)
      overrides[subnet] = NetworkOverride(
        address: address,
        hidden: isEnclosing ? replicas.map { IPv4Prefix($0, clamping: 32) } : [subnet])
      overrideOfAddress[address] = hostname
      changedAddresses.insert(address)
    }
    networkOverrides[hostname] = overrides.isEmpty ? nil : overrides
    changedNames.insert(hostname)
    refreshTable()
  }

  /// Makes an existing record hide the name's other addresses from its own network's queries for
  /// the short name.
  public mutating func prefer(_ prefix: IPv4Prefix, of hostname: String) {
    let key: String = hostname.lowerCasedName
    guard namesOfAddress[prefix.address]?.contains(key) == true,
      preferredAddresses[key, default: [:]].updateValue(prefix.length, forKey: prefix.address)
        == nil
    else { return }
    changedNames.insert(key)
    refreshTable()
  }

  public func isPreferred(_ address: IPv4Address, of hostname: String) -> Bool {
    preferredAddresses[hostname.withFinalDot.lowerCasedName]?[address] != nil
  }

  func adjusted(_ addresses: [NameAddress], of hostname: String) -> [NameAddress] {
    var addresses: [NameAddress] = addresses
    if let preferred = preferredAddresses[hostname] {
      for index in addresses.indices {
        addresses[index].preferredLength = preferred[addresses[index].address] ?? 0
      }
    }
    guard let overrides = networkOverrides[hostname]?.values else { return addresses }
    let hidden: [IPv4Prefix] = overrides.flatMap(\.hidden)
    addresses.removeAll { one in hidden.contains { $0.contains(one.address) } }
    let services: [NameAddress] = overrides.map(\.address).sorted().map {
      NameAddress(address: $0, isLocal: true)
    }
    return Array((services + addresses).prefix(NameTable.addressesMax))
  }
}
