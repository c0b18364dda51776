// SPDX-License-Identifier: Apache-2.0

import Inet

/// The names that local containers get from Weft without its domain, and that no other DNS server
/// may answer while weftd is down.
public struct ClusterNames: Equatable, Sendable {
  /// Each name costs the kernel three set elements for every 16 bytes.
  public static let countMax: Int = 16_384
  /// Each domain costs the kernel about 100 rules.
  public static let searchDomainCountMax: Int = 32

  public var names: Set<DomainName>
  /// The domains that the containers' resolver libraries append to a name.
  public var searchDomains: Set<DomainName>

  public init(names: Set<DomainName> = [], searchDomains: Set<DomainName> = []) {
    self.names = names
    self.searchDomains = searchDomains
  }
}

extension NameRegistry {
  /// Returns the names that any of `clients` can resolve. `searchLists` has the search domains of
  /// each container. The shortest names and the most common domains are kept.
  public func clusterNames(
    for clients: some Sequence<DNSClientProfile>, searchLists: [[String]]
  ) -> ClusterNames {
    let domains: Set<DomainName> = Self.commonDomains(in: searchLists)
    var client: DNSClientProfile = Self.merged(clients)
    if domains.contains(table.zone.domain) { client.seesAllNetworks = true }
    // A name with a pin or a link is Weft's, even while the name has no address.
    let aliases: [DomainName] = client.pins.keys + client.searchOrder.flatMap(\.links.keys)
    var names: [String] = Array(relative(aliases.map { "\($0)".lowerCasedName }))
    let ending: String = ".\(table.zone.domain)"
    let networks: [(subnet: IPv4Prefix, ending: String)] = client.searchOrder.compactMap {
      network in
      network.name.map { (network.subnet, ".\($0)") }
    }
    for name in relative(knownHostnames) {
      guard let full = DomainName(name + ending),
        let record: PackedRecord = table.find(PackedDomainName(full))
      else { continue }
      let form: ClientVisibleAddresses.QueryNameForm =
        name.utf8.contains(UInt8(ascii: ".")) ? .bare : .short
      if ClientVisibleAddresses(of: record, askedAs: form, by: client) != nil { names.append(name) }
      for network in networks
      where ClientVisibleAddresses(of: record, in: network.subnet, for: client) != nil {
        names.append(name + network.ending)
      }
    }
    if table.hasAnsweredMembers { names += names.map { MemberNames.listPrefix + $0 } }
    if names.count > ClusterNames.countMax {
      names.sort { ($0.utf8.count, $0) < ($1.utf8.count, $1) }
    }
    let kept: [DomainName] = names.prefix(ClusterNames.countMax).compactMap { DomainName($0) }
    return ClusterNames(names: Set(kept), searchDomains: domains)
  }

  private var knownHostnames: [String] {
    var hostnames: [String] = Array(entriesOfName.keys)
    hostnames += addressesOfDockerID.keys
    hostnames += retainedAddresses.keys
    hostnames += overrides.keys
    hostnames += networkOverrides.keys
    hostnames += imports.keys
    return hostnames
  }

  /// Returns a client that is on all networks of `clients`.
  private static func merged(_ clients: some Sequence<DNSClientProfile>) -> DNSClientProfile {
    var all = DNSClientProfile()
    var subnets: Set<IPv4Prefix> = []
    var networks: Set<SearchedNetwork> = []
    for client in clients {
      subnets.formUnion(client.networks.map(\.subnet))
      networks.formUnion(client.searchOrder)
      all.pins.merge(client.pins) { $1 }
      all.seesAllNetworks = all.seesAllNetworks || client.seesAllNetworks
      all.enclosingNetwork = client.enclosingNetwork?.subnet ?? all.enclosingNetwork
    }
    all.networks = Array(subnets)
    all.searchOrder = Array(networks)
    return all
  }

  private static func commonDomains(in searchLists: [[String]]) -> Set<DomainName> {
    var counts: [DomainName: Int] = [:]
    for list in searchLists {
      for domain in Set(list.compactMap { DomainName($0) }) where domain != .root {
        counts[domain, default: 0] += 1
      }
    }
    let ranked: [DomainName] = counts.sorted { ($1.value, "\($0.key)") < ($0.value, "\($1.key)") }
      .map(\.key)
    return Set(ranked.prefix(ClusterNames.searchDomainCountMax))
  }
}
