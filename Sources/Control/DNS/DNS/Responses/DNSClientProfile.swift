// SPDX-License-Identifier: Apache-2.0

public import Inet

/// Per-client DNS settings: which names are visible and where other queries are forwarded. A name
/// belongs to the network whose subnet contains its address.
public struct DNSClientProfile: Hashable, Sendable {
  /// The subnets that the client is attached to.
  public var networks: [IPv4Prefix]
  /// The networks of a Docker container. The first one that has a name answers for that name.
  public var searchOrder: [SearchedNetwork] = []
  /// The names that only one network answers, even while that network lacks the name.
  var pins: [DomainName: IPv4Prefix] = [:]
  /// Whether the client can also resolve short names of other networks.
  public var seesAllNetworks: Bool
  /// The element of `networks` that contains other networks, such as the whole allocation range.
  public var enclosingNetwork: IPv4Prefix?
  /// Whether queries outside the zone are forwarded upstream rather than refused.
  public var isForwarded: Bool = true
  /// Whether the client has a server on its own loopback, which Docker asks once Weft has refused.
  public var hasOwnServer: Bool = false
  /// Whether a relayed NXDOMAIN is marked as authoritative. Otherwise Docker before 25 also asks
  /// the fallback, and drops the response if the fallback is closed.
  public var needsFinalDenial: Bool = false
  /// The client's upstream servers; empty means the host's.
  public var servers: [UpstreamServerAddress] = []
  /// A subnet of the client with one of its `servers`, in which the host has no address.
  public var unreachableServerSubnet: IPv4Prefix?

  public init(networks: [IPv4Prefix] = [], seesAllNetworks: Bool = false) {
    self.networks = networks
    self.seesAllNetworks = seesAllNetworks
  }

  /// `name` is in lower case, and relative to the zone.
  public mutating func pin(_ name: String, to subnet: IPv4Prefix, in zone: DNSZone) {
    if let full = DomainName("\(name).\(zone.domain)".lowerCasedName) { pins[full] = subnet }
  }

  /// Returns the network that answers a short name, which is given with the zone.
  public func subnet(answering name: DomainName, in table: NameTable) -> IPv4Prefix? {
    let addresses: [IPv4Address] = table.addresses(of: name, withRetained: true) ?? []
    return pins[name] ?? searchOrder.map(\.subnet).first { addresses.contains(where: $0.contains) }
  }

  /// Returns the only Docker network that may answer `name` (see `pins`), if that network has no
  /// address for the name now. The client's queries for the name then get NXDOMAIN.
  public func network(withholding name: DomainName, in table: NameTable) -> String? {
    guard let subnet: IPv4Prefix = pins[name] else { return nil }
    let addresses: [IPv4Address] = table.addresses(of: name, withRetained: true) ?? []
    guard !addresses.contains(where: subnet.contains) else { return nil }
    let network: DomainName? = searchOrder.first { $0.subnet == subnet }?.name
    return network.map { String($0.description.dropLast()) } ?? "\(subnet)"
  }

  func isInNetwork(of address: UInt32, length: UInt8) -> Bool {
    networks.contains { $0.length == length && $0.contains(IPv4Address(bits: address)) }
  }

  /// Whether an address is on one of the client's networks. `isStrict` ignores `enclosingNetwork`.
  func reaches(_ address: UInt32, isStrict: Bool = false) -> Bool {
    for network in networks where network.contains(IPv4Address(bits: address)) {
      if !isStrict || network != enclosingNetwork { return true }
    }
    return false
  }
}

/// A Docker network, as one container's queries see it.
public struct SearchedNetwork: Hashable, Sendable {
  let subnet: IPv4Prefix
  /// The network's name within the zone, for queries like `db.shop_default`.
  let domain: DomainName?
  let name: DomainName?
  /// The container's `--link` aliases, with the names that they stand for. All are within the zone.
  let links: [DomainName: DomainName]

  public init(_ name: String, subnet: IPv4Prefix, links: [String: String] = [:], zone: DNSZone) {
    func qualified(_ name: String) -> DomainName? {
      DomainName("\(name).\(zone.domain)".lowerCasedName)
    }
    var targets: [DomainName: DomainName] = [:]
    for (alias, target) in links {
      if let alias = qualified(alias) { targets[alias] = qualified(target) }
    }
    self.name = DomainName(name)
    (self.subnet, domain, self.links) = (subnet, qualified(name), targets)
  }
}

/// Maps a query's source address to its client profile.
public struct DNSClientProfiles: Equatable, Sendable {
  /// The profiles of local containers.
  public var containers: [IPv4Address: DNSClientProfile] = [:]
  /// The source subnets of the host and of remote containers, which see all networks' names.
  public var overlay: [IPv4Prefix] = []
  /// The profile for all other source addresses.
  public var others = DNSClientProfile(seesAllNetworks: true)
  /// The egress policy of each container whose queries for external names are subject to one.
  public var egress: [IPv4Address: DNSEgressPolicy] = [:]

  public init() {}

  public subscript(address: IPv4Address) -> DNSClientProfile {
    if let container = containers[address] { return container }
    for subnet in overlay where subnet.contains(address) {
      return DNSClientProfile(seesAllNetworks: true)
    }
    return others
  }
}
