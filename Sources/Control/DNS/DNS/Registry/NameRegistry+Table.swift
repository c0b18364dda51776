// SPDX-License-Identifier: Apache-2.0

import Inet

// Entry changes are collected and then applied to the lookup table in one batch.
extension NameRegistry {
  /// Inserts or replaces an entry and updates the indexes.
  mutating func put(_ entry: GossipedDNSRecord) {
    let hostname = entry.hostname.lowerCasedName
    let former = entriesOfName[hostname, default: []].put(entry)
    changeCount += 1
    entriesOfHost[entry.origin, default: HostEntries()].changeCount = changeCount
    if former == nil {
      count += 1
      entriesOfHost[entry.origin]?.names.insert(hostname)
      if entry.origin == name { namesOfContainer[entry.container, default: []].insert(hostname) }
    }
    if (former?.isLive ?? false) != entry.isLive { record(entry, hostname) }
  }

  /// Updates counts and indexes after an entry became live or was deleted.
  private mutating func record(_ entry: GossipedDNSRecord, _ hostname: String) {
    liveCount += entry.isLive ? 1 : -1
    if entry.origin == name { ownCount += entry.isLive ? 1 : -1 }
    changedNames.insert(hostname)
    changedAddresses.insert(entry.address)
    recordDockerID(of: entry)
    if entry.isLive { dropRetained(at: entry.address) }
    let exists =
      entry.isLive
      || entriesOfName[hostname]?.contains { $0.isLive && $0.address == entry.address } ?? false
    namesOfAddress[entry.address, default: []].set(hostname, exists: exists)
    if namesOfAddress[entry.address]?.isEmpty ?? false { namesOfAddress[entry.address] = nil }
    if !exists, preferredAddresses[hostname]?.removeValue(forKey: entry.address) != nil,
      preferredAddresses[hostname]?.isEmpty == true
    {
      preferredAddresses[hostname] = nil
    }
  }

  /// Removes matching entries without leaving tombstones.
  mutating func drop(where isGone: (GossipedDNSRecord) -> Bool) {
    let hostnames = entriesOfName.compactMap { $1.contains(where: isGone) ? $0 : nil }
    for hostname in hostnames {
      let entries = entriesOfName[hostname, default: []]
      let kept = entries.filter { !isGone($0) }
      entriesOfName[hostname] = kept.isEmpty ? nil : kept
      count -= entries.count - kept.count
      changeCount += 1
      for var entry in entries where isGone(entry) {
        entriesOfHost[entry.origin]?.changeCount = changeCount
        if !kept.contains(where: { $0.origin == entry.origin }) {
          entriesOfHost[entry.origin]?.names.remove(hostname)
          if entriesOfHost[entry.origin]?.names.isEmpty == true {
            entriesOfHost[entry.origin] = nil
          }
        }
        if entry.origin == name, !kept.contains(where: { $0.container == entry.container }) {
          namesOfContainer[entry.container]?.remove(hostname)
          if namesOfContainer[entry.container]?.isEmpty ?? false {
            namesOfContainer[entry.container] = nil
          }
        }
        guard entry.isLive else { continue }
        entry.tombstone = 1
        record(entry, hostname)
      }
    }
  }

  /// Applies pending changes to the lookup table.
  mutating func refreshTable() {
    guard !defersRefresh else { return }
    refreshNames()
    for address in changedAddresses { refreshPointer(of: address) }
    // `refreshPointer` may add or remove the name of an address.
    refreshNames()
    changedAddresses.removeAll()
  }

  /// Makes many changes, and updates the table once.
  public mutating func batch<Value>(_ body: (inout NameRegistry) -> Value) -> Value {
    defersRefresh = true
    let value: Value = body(&self)
    defersRefresh = false
    refreshTable()
    return value
  }

  /// Returns the names, without the zone, that may have changed since an earlier `journalPosition`,
  /// or nil if the journal no longer reaches back that far.
  public func names(changedSince position: Int) -> Set<String>? {
    guard 0...journal.count ~= journalPosition - position else { return nil }
    return relative(Array(journal.suffix(journalPosition - position)) + Array(changedNames))
  }

  private static let journalCountMax: Int = 512

  private mutating func appendToJournal(_ hostname: String) {
    if journal.count == Self.journalCountMax { journal.removeFirst(Self.journalCountMax / 2) }
    journal.append(hostname)
    journalPosition += 1
  }

  private mutating func refreshNames() {
    for key in changedNames {
      appendToJournal(key)
      guard !key.hasPrefix(Self.stoppedPrefix) else {
        table.advanceSerial()
        continue
      }
      let hostname =
        key.hasPrefix(Self.allNetworksPrefix)
        ? String(key.dropFirst(Self.allNetworksPrefix.count)) : key
      guard let name = DomainName(hostname), name.isWithin(table.zone.domain) else { continue }
      refresh(name, hostname)
    }
    changedNames.removeAll()
  }

  private mutating func refresh(_ name: DomainName, _ hostname: String) {
    let known: [NameAddress] = addingRetained(to: addresses(of: hostname), of: hostname)
    let addresses = addingImports(to: adjusted(known, of: hostname), of: hostname)
    // The name may have become unique to one container, or ceased to be.
    for some in [table.addresses(of: name) ?? [], known.map(\.address)] where some.count <= 16 {
      changedAddresses.formUnion(some)
    }
    let isPlain: Bool =
      addresses == known && retainedAddresses[hostname] == nil && overrides[hostname] == nil
      && balancing.rules[hostname] == nil
    table.setMembers(of: name, to: isPlain ? nil : members(of: hostname, named: known))
    let wasThere = table.hasAddresses(name)
    if !addresses.isEmpty {
      let balancing = balancing.rules[hostname]?.balancing ?? .random
      table.set(name, to: .addresses(addresses, balancing))
    } else if wasThere {
      table.set(name, to: countBelow[name] == nil ? nil : .nothing)
    }
    if wasThere == addresses.isEmpty { countAbove(name, by: wasThere ? -1 : 1) }
  }

  /// Updates the ancestors' descendant counts, which maintain empty non-terminals (RFC 8020).
  private mutating func countAbove(_ name: DomainName, by change: Int) {
    var next = name.parent
    while let ancestor = next, ancestor != table.zone.domain, ancestor.isWithin(table.zone.domain) {
      let former = countBelow[ancestor, default: 0]
      countBelow[ancestor] = former + change == 0 ? nil : former + change
      if former == 0 || former + change == 0, !table.hasAddresses(ancestor) {
        table.set(ancestor, to: former == 0 ? .nothing : nil)
      }
      next = ancestor.parent
    }
  }

  /// Returns the distinct live addresses of a name.
  private func addresses(of hostname: String) -> [NameAddress] {
    if let address = overrides[hostname] {
      return [NameAddress(address: address, isLocal: true, scope: .common)]
    }
    let rule = balancing.rules[hostname]
    let common = balancing.rules[Self.allNetworksPrefix + hostname]?.weights
    var addresses: [NameAddress] = []
    var places: [IPv4Address: Int] = [:]
    for entry in entriesOfName[hostname, default: []] where entry.isLive {
      let isLocal = entry.origin == name
      let scope: NameAddress.Scope =
        entry.container == GossipedDNSRecord.outsideContainer
        ? .outside
        : [Owner.host, .weaveHost].contains(entry.owner)
          || common?[entry.address] != nil
          ? .common : .network
      if !places.isEmpty, let place = places[entry.address] {
        if scope.rawValue > addresses[place].scope.rawValue { addresses[place].scope = scope }
        addresses[place].isLocal = addresses[place].isLocal || isLocal
        continue
      }
      guard addresses.count < NameTable.addressesMax else { break }
      places[entry.address] = addresses.count
      addresses.append(
        NameAddress(
          address: entry.address,
          weight: rule?.weights[entry.address] ?? NameAddress.defaultWeight, isLocal: isLocal,
          scope: scope))
    }
    if addresses.isEmpty, let address = addressNames[hostname] {
      return [NameAddress(address: address)]
    }
    if addresses.isEmpty, let limited: [IPv4Address] = limitedNames[hostname] {
      return limited.map { NameAddress(address: $0, needsFullName: true) }
    }
    guard addresses.isEmpty, let owned = addressesOfDockerID[hostname] else { return addresses }
    return owned.keys.sorted().prefix(NameTable.addressesMax).map { NameAddress(address: $0) }
  }
}

extension NameTable {
  /// Whether the name has address records, as opposed to being an empty non-terminal.
  fileprivate func hasAddresses(_ name: DomainName) -> Bool {
    names.find(PackedDomainName(name))?.kind == .addresses
  }
}

extension [String] {
  /// Inserts a string into this sorted array, or removes it.
  fileprivate mutating func set(_ text: String, exists: Bool) {
    let low: Int = partitionPoint { $0 < text }
    let wasThere = low < count && self[low] == text
    guard wasThere != exists else { return }
    if exists { insert(text, at: low) } else { remove(at: low) }
  }
}
