// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Nftables

/// Collects the chains and sets of a table that evaluates `ContainerFirewall` rules.
struct PolicyTableBuilder {
  static let loopback = InterfaceIndex(rawValue: 1)
  /// MLD (RFC 2710, RFC 3810) and neighbour discovery without redirects (RFC 4861).
  static let discovery = NFTRule(
    .ipVersion(.ip6), .match(.transport, .icmp),
    .matchAny(.icmpType, [130, 131, 132, 133, 134, 135, 136, 143].map { .number($0) }))

  private(set) var chains: [NFTChain] = []
  /// The sets that packets fill. An update of the table keeps their elements.
  private(set) var dynamicSets: Set<String> = []
  private(set) var resolvedSets: Set<String> = []
  private var sets: [NFTCommand] = []
  private var setNames: [NFTFamily: [IntervalSet: String]] = [:]

  /// Creates the table. Verdict maps refer to chains, and rules to both.
  var commands: [NFTCommand] {
    var commands: [NFTCommand] = [.addTable]
    commands += chains.map { .addChain($0.name, $0.kind) }
    commands += sets
    for chain in chains { commands += chain.rules.map { .addRule($0, chain: chain.name) } }
    return commands
  }

  mutating func add(_ chain: NFTChain) { chains.append(chain) }

  mutating func add(_ set: NFTSet, _ elements: [NFTElement]) {
    sets += [.addSet(set), .addElements(set, elements)]
  }

  mutating func addDynamicSet(_ name: String, key: [NFTField], ipVersion: NFTFamily) {
    guard dynamicSets.insert(name).inserted else { return }
    add(NFTSet(name, key: key, kind: .dynamic, ipVersion: ipVersion), [])
  }

  /// Adds a verdict map, and returns the statement that jumps to the chain for a packet's key.
  mutating func dispatch(
    _ name: String, on key: [NFTField], ipVersion: NFTFamily? = nil, to chains: [[NFTValue]: String]
  ) -> NFTStatement {
    add(
      NFTSet(name, key: key, kind: .verdictMap, ipVersion: ipVersion),
      chains.map { NFTElement($0.key, verdict: .jump($0.value)) })
    return .verdictMap(key, name)
  }

  /// Adds a chain that returns the packets that `list` allows and gives the others `denial`.
  mutating func jump(
    to name: String, _ list: [ContainerFirewall.Rule], _ peer: NFTField, _ serverPort: NFTField,
    denial: NFTStatement = .drop
  ) -> NFTStatement {
    var rules: [NFTRule] = []
    for rule in list {
      let ports: [NFTRule]? = rule.ports?.map { (transport: UInt8, set: IntervalSet) in
        let values: [NFTValue] = set.ranges.map {
          .ports(UInt16(clamping: $0.lowerBound)...UInt16(clamping: $0.upperBound))
        }
        return NFTRule(
          .match(.transport, .number(UInt32(transport))), .matchAny(serverPort, values))
      }
      for address in matches(peer, in: rule.peers) + matches(peer, resolved: rule.resolved) {
        for port in ports ?? [NFTRule()] {
          rules.append(address.then(all: port).then(rule.allows ? .return : denial))
        }
      }
    }
    chains.append(NFTChain(name, rules: rules))
    return .jump(name)
  }

  /// Returns one match for each family that has addresses.
  mutating func matches(
    _ field: NFTField, in addresses: ContainerFirewall.AddressSet?
  ) -> [NFTRule] {
    guard let addresses else { return [NFTRule()] }
    let families: [(NFTFamily, IntervalSet)] = [(.ip, addresses.ipv4), (.ip6, addresses.ipv6)]
    return families.filter { !$1.ranges.isEmpty }.map {
      NFTRule(.ipVersion($0), .lookup([field], in: declare($1, as: $0)))
    }
  }

  private mutating func matches(_ field: NFTField, resolved set: ResolvedAddressSet?) -> [NFTRule] {
    guard let set else { return [] }
    let versions: [NFTFamily] = [.ip, .ip6]
    if resolvedSets.insert(set.name).inserted {
      sets += versions.map { .addSet(set.declaration($0)) } + set.commands(adding: set.addresses)
    }
    return versions.map { NFTRule(.ipVersion($0), .lookup([field], in: set.declaration($0).name)) }
  }

  /// Returns the name of the set; equal sets are declared once.
  private mutating func declare(_ addresses: IntervalSet, as family: NFTFamily) -> String {
    if let name = setNames[family]?[addresses] { return name }
    let name: String = "\(family == .ip ? "ipv4" : "ipv6")_\(setNames[family]?.count ?? 0)"
    let values: [NFTValue] = addresses.ranges.map {
      guard family == .ip else {
        return .range6(IPv6Address(number: $0.lowerBound)...IPv6Address(number: $0.upperBound))
      }
      let first = IPv4Address(bits: UInt32(clamping: $0.lowerBound))
      return .range(first...IPv4Address(bits: UInt32(clamping: $0.upperBound)))
    }
    let set = NFTSet(name, key: [.source], kind: .intervals, ipVersion: family)
    add(set, values.map { NFTElement([$0]) })
    setNames[family, default: [:]][addresses] = name
    return name
  }
}

extension NFTValue {
  static func index(_ index: InterfaceIndex) -> Self { .number(UInt32(bitPattern: index.rawValue)) }

  static func anyAddress(_ address: UnderlayAddress) -> Self {
    address.ipv4.map { .address($0) } ?? .address6(address.mapped)
  }
}

extension UnderlayAddress {
  var ipVersion: NFTFamily { isIPv6 ? .ip6 : .ip }
}
