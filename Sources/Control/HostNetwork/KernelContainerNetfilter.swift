// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Nftables
internal import Synchronization

/// An nftables connection to the network namespace of the thread that created it.
final class KernelContainerNetfilter: ContainerNetfilter, Sendable {
  private static let table = NFTTable(.inet, "weft_container")

  private let socket: Mutex<NetlinkSocket>

  init() throws(HostNetworkError) { socket = Mutex(try NetlinkSocket(family: .netfilter)) }

  func generation() throws(HostNetworkError) -> UInt64? {
    try socket.withLock { (socket) throws(HostNetworkError) in try socket.nftablesGeneration() }
  }

  func install(_ firewall: ContainerFirewall) throws(HostNetworkError) {
    let contents: [NFTCommand] = firewall.isEmpty ? [] : TableBuilder(firewall).commands
    try socket.withLock { (socket) throws(HostNetworkError) in
      // A dump is much cheaper than a transaction that deletes.
      let query = NftablesQuery(kind: .table, table: Self.table)
      let tables: [NFTTable] = try socket.dump(query) { $0.table }
      try socket.commit((tables.isEmpty ? [] : [.deleteTable]) + contents, to: Self.table)
    }
  }
}

/// Translates a `ContainerFirewall` into the commands that create its table.
///
/// Conntrack only tells which end opened a connection. Every packet is matched against the rules,
/// so a policy change also stops established connections, as it does on the overlay.
private struct TableBuilder {
  /// MLD (RFC 2710, RFC 3810) and neighbour discovery without redirects (RFC 4861).
  private static let discoveryTypes: [UInt32] = [130, 131, 132, 133, 134, 135, 136, 143]
  private static let loopback = InterfaceIndex(rawValue: 1)

  private(set) var commands: [NFTCommand] = [.addTable]
  private var chains: [NFTChain] = []
  private var setNames: [NFTFamily: [IntervalSet: String]] = [:]

  init(_ firewall: ContainerFirewall) {
    addBaseChain(of: firewall, isInbound: true)
    addBaseChain(of: firewall, isInbound: false)
    commands += NFTCommand.add(chains)
  }

  private mutating func addBaseChain(of firewall: ContainerFirewall, isInbound: Bool) {
    let name: String = isInbound ? "inbound" : "outbound"
    let peer: NFTField = isInbound ? .source : .destination
    var rules: [NFTRule] = ([Self.loopback] + firewall.exemptInterfaces).map {
      let index: NFTValue = .number(UInt32(bitPattern: $0.rawValue))
      return NFTRule(.match(isInbound ? .inputIndex : .outputIndex, index), .accept)
    }
    if isInbound { rules += matches(peer, in: firewall.blockedSources).map { $0.then(.drop) } }
    // Isolation alone does not enable conntrack.
    if !firewall.ingress.isEmpty || !firewall.egress.isEmpty {
      let discovery: NFTStatement = .matchAny(.icmpType, Self.discoveryTypes.map { .number($0) })
      rules.append(NFTRule(.ipVersion(.ip6), .match(.transport, .icmp), discovery, .accept))
      rules.append(NFTRule(.state([.related]), .accept))
      let reply = NFTRule(.match(.direction, .reply))
      for (index, list) in (isInbound ? firewall.egress : firewall.ingress).enumerated() {
        rules.append(reply.then(jump(to: "\(name)_replies_\(index)", list, peer, .sourcePort)))
      }
      rules.append(reply.then(.accept))
      for (index, list) in (isInbound ? firewall.ingress : firewall.egress).enumerated() {
        rules.append(NFTRule(jump(to: "\(name)_policy_\(index)", list, peer, .destinationPort)))
      }
    }
    // Between conntrack (-200) and destination NAT (-100); after source NAT (100).
    let kind: NFTChain.Kind =
      isInbound ? .filter(.prerouting, priority: -160) : .filter(.postrouting, priority: 200)
    chains.append(NFTChain(name, kind, rules: rules))
  }

  /// Adds a chain that returns the packets that `list` allows and drops the others.
  private mutating func jump(
    to name: String, _ list: [ContainerFirewall.Rule], _ peer: NFTField, _ serverPort: NFTField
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
      for address in matches(peer, in: rule.peers) {
        for port in ports ?? [NFTRule()] {
          rules.append(address.then(all: port).then(rule.allows ? .return : .drop))
        }
      }
    }
    chains.append(NFTChain(name, rules: rules))
    return .jump(name)
  }

  /// Returns one match for each family that has addresses.
  private mutating func matches(
    _ field: NFTField, in addresses: ContainerFirewall.AddressSet?
  ) -> [NFTRule] {
    guard let addresses else { return [NFTRule()] }
    let families: [(NFTFamily, IntervalSet)] = [(.ip, addresses.ipv4), (.ip6, addresses.ipv6)]
    return families.filter { !$1.ranges.isEmpty }.map {
      NFTRule(.ipVersion($0), .lookup([field], in: declare($1, as: $0)))
    }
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
    commands += [.addSet(set), .addElements(set, values.map { NFTElement([$0]) })]
    setNames[family, default: [:]][addresses] = name
    return name
  }
}
