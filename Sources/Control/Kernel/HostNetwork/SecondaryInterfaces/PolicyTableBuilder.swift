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

  private(set) var contents = NFTContents()
  private var setNames: [NFTFamily: [IntervalSet: String]] = [:]

  mutating func add(_ chain: NFTChain) { contents.chains.append(chain) }

  mutating func add(_ set: NFTSet, _ elements: [NFTElement] = []) {
    contents.sets[set] = Set(elements)
  }

  /// Returns the statement that drops a request and logs it.
  mutating func refusal() -> NFTStatement {
    addLog("refused", to: PacketLogSet.refused, then: [NFTRule(.drop)])
    return .verdict(.goto("refused"))
  }

  /// Returns the statement that logs a packet which has passed the policies.
  mutating func passage() -> NFTStatement {
    addLog("passed", to: PacketLogSet.passed, then: [])
    return .jump("passed")
  }

  private mutating func addLog(_ name: String, to sets: [PacketLogSet], then end: [NFTRule]) {
    guard sets.contains(where: { contents.sets[$0.declaration] == nil }) else { return }
    for set in sets { add(set.declaration) }
    add(NFTChain(name, rules: sets.flatMap(\.rules) + end))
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

  /// Adds a chain for denied packets, and returns the `denial` that leads there. Exemptions in such
  /// a chain cost allowed packets nothing.
  mutating func denial(_ name: String, _ rules: [NFTRule]) -> NFTStatement {
    add(NFTChain("\(name)_denied", rules: rules))
    return .verdict(.goto("\(name)_denied"))
  }

  /// Adds a chain that returns the packets that `list` allows and gives the others `denial`.
  mutating func jump(
    to name: String, _ list: [ContainerFirewall.Rule], _ peer: NFTField, _ serverPort: NFTField,
    denial: NFTStatement = .drop
  ) -> NFTStatement {
    add(NFTChain(name, rules: rules(for: list, peer, serverPort, denial: denial)))
    return .jump(name)
  }

  /// Returns the contents of a chain that applies all `lists`. The last list needs no jump.
  mutating func rules(
    applying lists: [[ContainerFirewall.Rule]], named name: String, _ peer: NFTField,
    _ serverPort: NFTField, denial: NFTStatement
  ) -> [NFTRule] {
    let jumps: [NFTRule] = lists.dropLast().enumerated().map {
      NFTRule(jump(to: "\(name)_\($0)", $1, peer, serverPort, denial: denial))
    }
    return jumps + rules(for: lists.last ?? [], peer, serverPort, denial: denial)
  }

  private mutating func rules(
    for list: [ContainerFirewall.Rule], _ peer: NFTField, _ serverPort: NFTField,
    denial: NFTStatement
  ) -> [NFTRule] {
    var rules: [NFTRule] = []
    for rule in Self.busiestFirst(list) {
      let ports: [NFTRule]? = rule.ports?.map { (transport: UInt8, set: IntervalSet) in
        let values: [NFTValue] = set.ranges.map {
          .ports(UInt16(clamping: $0.lowerBound)...UInt16(clamping: $0.upperBound))
        }
        return NFTRule(
          .match(.transport, .number(UInt32(transport))), .matchAny(serverPort, values))
      }
      // A few comparisons are faster than a lookup, but each would repeat the match of the ports.
      let peers: [NFTRule] = matches(peer, in: rule.peers, inlineLimit: ports == nil ? 3 : 1)
      for address in peers + matches(peer, resolved: rule.resolved) {
        for port in ports ?? [NFTRule()] {
          rules.append(port.then(all: address).then(rule.allows ? .return : denial))
        }
      }
    }
    return rules
  }

  /// Reverses each run of rules with the same verdict, because a list begins with the built-in
  /// rules for the host and DNS, which match little traffic.
  private static func busiestFirst(_ list: [ContainerFirewall.Rule]) -> [ContainerFirewall.Rule] {
    var ordered: [ContainerFirewall.Rule] = []
    var runStart: Int = 0
    for rule in list {
      if rule.allows != ordered.last?.allows { runStart = ordered.count }
      ordered.insert(rule, at: runStart)
    }
    return ordered
  }

  /// Returns alternative matches that together cover the addresses. A family with more than
  /// `inlineLimit` ranges gets a set.
  mutating func matches(
    _ field: NFTField, in addresses: ContainerFirewall.AddressSet?, inlineLimit: Int = 1
  ) -> [NFTRule] {
    guard let addresses else { return [NFTRule()] }
    let families: [(NFTFamily, IntervalSet)] = [(.ip, addresses.ipv4), (.ip6, addresses.ipv6)]
    return families.flatMap { (family: NFTFamily, set: IntervalSet) -> [NFTRule] in
      if set.ranges.count > inlineLimit {
        return [NFTRule(.ipVersion(family), .lookup([field], in: declare(set, as: family)))]
      }
      return Self.values(of: set, as: family).map { NFTRule(.ipVersion(family), .match(field, $0)) }
    }
  }

  private mutating func matches(_ field: NFTField, resolved set: ResolvedAddressSet?) -> [NFTRule] {
    guard let set else { return [] }
    let versions: [NFTFamily] = [.ip, .ip6]
    if contents.sets[set.declaration(.ip)] == nil {
      contents.sets.merge(set.elements(of: set.addresses)) { $1 }
    }
    return versions.map { NFTRule(.ipVersion($0), .lookup([field], in: set.declaration($0).name)) }
  }

  /// Returns the name of the set; equal sets are declared once.
  private mutating func declare(_ addresses: IntervalSet, as family: NFTFamily) -> String {
    if let name = setNames[family]?[addresses] { return name }
    let name: String = "\(family == .ip ? "ipv4" : "ipv6")_\(setNames[family]?.count ?? 0)"
    let set = NFTSet(name, key: [.source], kind: .intervals, ipVersion: family)
    add(set, Self.values(of: addresses, as: family).map { NFTElement([$0]) })
    setNames[family, default: [:]][addresses] = name
    return name
  }

  private static func values(of addresses: IntervalSet, as family: NFTFamily) -> [NFTValue] {
    addresses.ranges.map {
      guard family == .ip else {
        return .range6(IPv6Address(number: $0.lowerBound)...IPv6Address(number: $0.upperBound))
      }
      let first = IPv4Address(bits: UInt32(clamping: $0.lowerBound))
      let last = IPv4Address(bits: UInt32(clamping: $0.upperBound))
      // The kernel has a fast path for masks of four bytes, and none for ranges.
      let prefix = IPv4Prefix(first, clamping: UInt8((first.bits ^ last.bits).leadingZeroBitCount))
      let isPrefix: Bool = prefix.network == first && prefix.broadcast == last
      return isPrefix ? .prefix(prefix) : .range(first...last)
    }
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
