// SPDX-License-Identifier: Apache-2.0

public import Inet

// Local adjustments to the names of one network. They are neither replicated nor stored.
extension NameRegistry {
  struct NetworkOverride: Sendable {
    let address: IPv4Address
    /// The gossiped addresses that `address` replaces.
    let hidden: [IPv4Prefix]
    let replicas: [IPv4Address]
  }

  /// Makes a name, relative to the zone, resolve to `address` in one subnet. Nil undoes that.
  public mutating func setOverride(
    _ name: String, in subnet: IPv4Prefix, to address: IPv4Address?, replicas: [IPv4Address]
  ) {
    let hostname: String = "\(name).\(table.zone.domain)".lowerCasedName
    var overrides: [IPv4Prefix: NetworkOverride] = networkOverrides[hostname] ?? [:]
    if let removed: NetworkOverride = overrides.removeValue(forKey: subnet) {
      let former: IPv4Address = removed.address
      for replica in removed.replicas where table.serviceOfReplica[replica] == former {
        table.serviceOfReplica[replica] = nil
      }
      if overrideOfAddress[former] == hostname { overrideOfAddress[former] = nil }
      changedAddresses.insert(former)
    }
    if let address {
      // The whole range contains other networks, which keep their own containers of that name.
      let isEnclosing: Bool = table.zone.ranges.contains(where: subnet.covers)
      overrides[subnet] = NetworkOverride(
        address: address,
        hidden: isEnclosing ? replicas.map { IPv4Prefix($0, clamping: 32) } : [subnet],
        replicas: replicas)
      for replica in replicas { table.serviceOfReplica[replica] = address }
      overrideOfAddress[address] = hostname
      changedAddresses.insert(address)
    }
    networkOverrides[hostname] = overrides.isEmpty ? nil : overrides
    changedNames.insert(hostname)
    refreshTable()
  }

  /// Sets the replicas of services in `overrides`, by their names relative to the zone.
  public mutating func setReplicas(_ changes: [String: [IPv4Address]]) {
    for (name, replicas) in changes {
      let hostname: String = "\(name).\(table.zone.domain)".lowerCasedName
      guard serviceReplicas[hostname] ?? [] != replicas else { continue }
      serviceReplicas[hostname] = replicas.isEmpty ? nil : replicas
      changedNames.insert(hostname)
    }
    refreshTable()
  }

  /// Returns the containers behind a name: those that have the name, and the service's replicas.
  /// Those of unreachable hosts count, because some programs give up on a list of only themselves.
  func members(of hostname: String, named: [NameAddress]) -> [NameAddress] {
    var containers: [NameAddress] = overrides[hostname] == nil ? named : []
    for index in containers.indices { containers[index].isRetained = false }
    var replicas = Set(networkOverrides[hostname]?.values.flatMap(\.replicas) ?? [])
    replicas.formUnion(serviceReplicas[hostname] ?? [])
    replicas.subtract(containers.map(\.address))
    let all: [NameAddress] = replicas.sorted().map { NameAddress(address: $0) } + containers
    return Array(all.prefix(NameTable.addressesMax))
  }

  /// Replaces the names, relative to the zone, that only the networks of their addresses resolve.
  public mutating func setImports(_ addresses: [String: [IPv4Prefix]]) {
    for (hostname, prefixes) in imports {
      changedNames.insert(hostname)
      for address in prefixes.map(\.address) where overrideOfAddress[address] == hostname {
        overrideOfAddress[address] = nil
        changedAddresses.insert(address)
      }
    }
    imports = [:]
    for (name, prefixes) in addresses {
      let hostname: String = "\(name).\(table.zone.domain)".lowerCasedName
      imports[hostname] = prefixes.sorted { $0.address < $1.address }
      changedNames.insert(hostname)
      for address in prefixes.map(\.address) {
        overrideOfAddress[address] = hostname
        changedAddresses.insert(address)
      }
    }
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

  /// Docker resolves a container's short ID, which is also its default hostname. Every entry has
  /// the ID, so that name needs no entry of its own.
  mutating func recordDockerID(of entry: GossipedDNSRecord) {
    guard let hostname: String = dockerIDName(of: entry) else { return }
    var counts: [IPv4Address: Int] = addressesOfDockerID.removeValue(forKey: hostname) ?? [:]
    let count: Int = counts[entry.address, default: 0] + (entry.isLive ? 1 : -1)
    counts[entry.address] = count > 0 ? count : nil
    if !counts.isEmpty { addressesOfDockerID[hostname] = counts }
    changedNames.insert(hostname)
  }

  func dockerIDName(of entry: GossipedDNSRecord) -> String? {
    entry.owner.dockerID.map {
      "\($0.prefix(Owner.shortIDLength)).\(table.zone.domain)".lowerCasedName
    }
  }

  /// Returns the lower-case names, without the zone, of the services and imports in a subnet.
  public func serviceNames(in subnet: IPv4Prefix) -> Set<String> {
    let global = overrides.lazy.filter { subnet.contains($1) }.map(\.key)
    let local = networkOverrides.lazy.filter { $1[subnet] != nil }.map(\.key)
    let imported = imports.lazy.filter { $1.contains { $0.subnet == subnet } }.map(\.key)
    return relative(Array(global) + Array(local) + Array(imported))
  }

  /// Returns the lower-case names, without the zone, of the containers in a subnet on all hosts.
  public func containerNames(in subnet: IPv4Prefix) -> Set<String> {
    let given = namesOfAddress.lazy.filter { subnet.contains($0.key) }.flatMap(\.value)
    let ids = addressesOfDockerID.lazy.filter { $1.keys.contains(where: subnet.contains) }
    let absent: [String] = retainedAddresses.filter { $1.contains(where: subnet.contains) }.map(
      \.key)
    return relative((Array(given) + ids.map(\.key) + absent).filter { overrides[$0] == nil })
  }

  /// Whether `containerNames` includes a name.
  public func isContainerName(_ text: String, in subnet: IPv4Prefix) -> Bool {
    let hostname: String = text + ".\(table.zone.domain)".lowerCasedName
    guard overrides[hostname] == nil else { return false }
    return entriesOfName[hostname, default: []].contains {
      $0.isLive && subnet.contains($0.address)
    }
      || addressesOfDockerID[hostname, default: [:]].keys.contains(where: subnet.contains)
      || retainedAddresses[hostname, default: []].contains(where: subnet.contains)
  }

  /// Whether a container of another host has a name, relative to the zone, in one of the subnets.
  public func isOnOtherHost(_ text: String, in subnets: [IPv4Prefix]) -> Bool {
    let addresses: Set<IPv4Address> = addressesOnOtherHosts(of: text)
    return subnets.contains { addresses.contains(where: $0.contains) }
  }

  /// Returns the addresses that a name has on other hosts, including unreachable hosts.
  /// `text` is the name without the domain: `db` for `db.weave.local`.
  public func addressesOnOtherHosts(of text: String) -> Set<IPv4Address> {
    let hostname: String = "\(text).\(table.zone.domain)".lowerCasedName
    let live = entriesOfName[hostname, default: []].filter { $0.isLive && $0.origin != name }
    return retainedAddresses[hostname, default: []].union(live.map(\.address))
  }

  func relative(_ hostnames: [String]) -> Set<String> {
    let suffix: String = ".\(table.zone.domain)".lowerCasedName
    return Set(hostnames.filter { $0.hasSuffix(suffix) }.map { String($0.dropLast(suffix.count)) })
  }

  /// Adds a name's imports, which replace its other addresses in their networks.
  func addingImports(to addresses: [NameAddress], of hostname: String) -> [NameAddress] {
    guard let prefixes: [IPv4Prefix] = imports[hostname] else { return addresses }
    // The whole range contains other networks, which keep their own containers of that name.
    let hidden: [IPv4Prefix] = prefixes.filter { !table.zone.ranges.contains(where: $0.covers) }
    let imported: [NameAddress] = prefixes.map {
      NameAddress(address: $0.address, isLocal: true, scope: .confined, preferredLength: $0.length)
    }
    let others: [NameAddress] = addresses.filter { one in
      !hidden.contains { $0.contains(one.address) }
    }
    return Array((imported + others).prefix(NameTable.addressesMax))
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
