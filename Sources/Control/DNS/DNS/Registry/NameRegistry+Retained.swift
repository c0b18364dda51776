// SPDX-License-Identifier: Apache-2.0

public import Inet

/// The names of one address of a container on an unreachable host. The field names are stored.
public struct RetainedNames: Codable, Hashable, Sendable {
  public let address: IPv4Address
  /// Fully qualified, in lower case, and sorted.
  var hostnames: [String]
  /// False for a stopped container that will get another address.
  let isAnswered: Bool
}

// Keeps the names of stopped containers and unreachable hosts in their networks, so that a client
// does not get a namesake from another network.
extension NameRegistry {
  /// Marks the balancing rules that list the names of stopped containers, like `allNetworksPrefix`.
  /// The value is 1 if the container gets its address back.
  static let stoppedPrefix: String = "stopped "
  /// Each host's share of retained names.
  public static let retainedCountMax: Int = 4096

  /// Returns the lower-case live names of an address.
  public func hostnames(at address: IPv4Address) -> [String] { namesOfAddress[address] ?? [] }

  // MARK: Stopped containers

  /// Tells the other hosts the name of a stopped container. A nil `keepsAddress` withdraws it.
  public mutating func setStopped(
    _ hostname: String, at address: IPv4Address, keepsAddress: Bool?, wallClock: Int64
  ) throws(NameRegistryError) {
    try balancing.set(
      keepsAddress.map { $0 ? 1 : 0 }, of: Self.stoppedPrefix + hostname, at: address,
      since: wallClock)
  }

  private func stoppedNames(of host: PeerName) -> [RetainedNames] {
    balancing.weights(of: host, prefix: Self.stoppedPrefix).map {
      RetainedNames(address: $0.address, hostnames: [$0.name], isAnswered: $0.value == 1)
    }
  }

  /// Returns the names, without the zone, that other hosts keep in a subnet although they do not
  /// resolve.
  public func stoppedNames(in subnet: IPv4Prefix) -> Set<String> {
    let all: [RetainedNames] =
      balancing.hosts.filter { $0 != name }.flatMap(stoppedNames(of:))
      + retained.values.map(\.names).filter { !$0.isAnswered }
    return relative(all.filter { subnet.contains($0.address) }.flatMap(\.hostnames))
  }

  /// Likewise, for the stopped containers of this host.
  public func ownStoppedNames(in subnet: IPv4Prefix) -> Set<String> {
    relative(stoppedNames(of: name).filter { subnet.contains($0.address) }.flatMap(\.hostnames))
  }

  // MARK: Unreachable hosts

  /// Changes with a reachable host's `namesToRetain`.
  public func revision(of host: PeerName) -> UInt64 {
    (entriesOfHost[host]?.changeCount ?? 0)
      &+ UInt64(truncatingIfNeeded: balancing.version(of: host))
  }

  public var addressesOfUnreachableHosts: [IPv4Address] { retained.keys.sorted() }

  public func nameCount(of host: PeerName) -> Int { entriesOfHost[host]?.names.count ?? 0 }

  /// Returns the names of the containers that a runtime has on a host, running ones first.
  public func namesToRetain(of host: PeerName) -> [RetainedNames] {
    let running: [RetainedNames] = entries(ofHost: host).filter {
      $0.isLive && $0.owner.hasRuntimeNames
    }.map {
      let hostnames: [String?] = [$0.hostname.lowerCasedName, dockerIDName(of: $0)]
      return RetainedNames(
        address: $0.address, hostnames: hostnames.compactMap(\.self), isAnswered: true)
    }
    let earlier: [RetainedNames] = retained.values.filter { $0.host == host }.map(\.names)
    var (result, seen, room): ([RetainedNames], Set<IPv4Address>, Int) = (
      [], [], Self.retainedCountMax
    )
    for source in [running, stoppedNames(of: host), earlier] {
      for (address, parts) in Dictionary(grouping: source, by: \.address).sorted(by: {
        $0.key < $1.key
      })
      where room > 0 && seen.insert(address).inserted {
        var names: RetainedNames = parts[0]
        names.hostnames = Array(Set(parts.flatMap(\.hostnames)).sorted().prefix(room))
        room -= names.hostnames.count
        result.append(names)
      }
    }
    return result
  }

  /// Replaces the names that answer for a host as a last resort, and returns the previous
  /// addresses.
  @discardableResult
  public mutating func retain(_ all: [RetainedNames], of host: PeerName) -> [IPv4Address] {
    let previous: [IPv4Address] = retained.filter { $1.host == host }.keys.sorted()
    for address in previous { dropRetained(at: address) }
    for names in all where namesOfAddress[names.address] == nil {
      dropRetained(at: names.address)
      retained[names.address] = (host, names)
      for hostname in names.hostnames where names.isAnswered {
        retainedAddresses[hostname, default: []].insert(names.address)
      }
      changedNames.formUnion(names.hostnames)
    }
    if !changedNames.isEmpty { table.advanceSerial() }
    refreshTable()
    return previous
  }

  mutating func dropRetained(at address: IPv4Address) {
    for hostname in retained.removeValue(forKey: address)?.names.hostnames ?? [] {
      retainedAddresses[hostname]?.remove(address)
      if retainedAddresses[hostname]?.isEmpty == true { retainedAddresses[hostname] = nil }
      changedNames.insert(hostname)
    }
  }

  func addingRetained(to addresses: [NameAddress], of hostname: String) -> [NameAddress] {
    guard let more = retainedAddresses[hostname], overrides[hostname] == nil else {
      return addresses
    }
    let all: [NameAddress] =
      addresses + more.sorted().map { NameAddress(address: $0, isRetained: true) }
    return Array(all.prefix(NameTable.addressesMax))
  }
}
