// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import APICore
internal import Inet
internal import Policy
internal import PolicyRules
import Replication
internal import Routing

/// Compiles `weft.allow` and `weft.egress` for one cluster view.
struct LabelFilterBuilder {
  private let view: ClusterView
  /// The addresses of the containers with each name; nil until first used.
  private var addresses: [ScopedName: [IPv4Address]]?
  /// Nil until first used.
  private var networks: ContainerSubnets?

  init(_ view: ClusterView) { self.view = view }

  /// Narrows the filter of the applied policies to what the container's labels allow.
  mutating func restrict(
    _ applied: PortFilter, of member: ContainerRecord, host: [ClosedRange<IPv4Address>]
  ) -> PortFilter {
    guard let declaration = member.declaration, declaration.hasPolicy else { return applied }
    var own: PortFilter = filter(of: declaration, at: member)
    if !own.ingress.isEmpty, !host.isEmpty {
      own.ingress.prepend(FilterRule(PolicyCompiler.hostRule, admits: true, peers: host))
    }
    // Which names remain depends on the policies that will select the container.
    if own.externalNames == .listed, member.labels == nil, !applied.egress.isEmpty {
      own.externalNames = .pending
    }
    return applied.intersection(own, prefix: view.prefix)
  }

  private mutating func filter(
    of declaration: ContainerDeclaration, at member: ContainerRecord
  ) -> PortFilter {
    guard let labels = declaration.parsed else {
      let isPending: Bool = declaration == .unknown
      let denial = FilterRule(
        isPending ? "labels not yet known" : LabelRuleName.invalidLabels(of: declaration.title),
        admits: false
      )
      var closed = PortFilter(ingress: [denial], egress: [denial])
      closed.externalNames = isPending ? .pending : .listed
      return closed
    }
    // A secondary interface obeys the filters of all overlay interfaces, so they must agree.
    if networks == nil { networks = ContainerSubnets(view) }
    let subnets: [IPv4Prefix] = networks?.subnets(of: member) ?? []
    var lists: [NetworkPolicy.Direction: [FilterRule]] = [:]
    for (direction, entries) in labels.rules {
      let origin: String = LabelRuleName.origin(NetworkLabels.Key(direction), of: declaration.title)
      var list: [FilterRule] = entries.flatMap {
        rules(
          of: $0, called: "\(origin) (\($0.text))", in: subnets,
          ownPorts: direction == .ingress ? labels.ports : nil)
      }
      list +=
        direction == .ingress
        ? publishingRules(labels, of: declaration, in: member.subnets)
        : entries.compactMap {
          Self.extraHostsRule(of: $0, from: origin, in: declaration.extraHosts)
        }
      lists[direction] = list + [FilterRule("\(direction) isolated by \(origin)", admits: false)]
    }
    var filter = PortFilter(ingress: lists[.ingress] ?? [], egress: lists[.egress] ?? [])
    if labels.restrictsExternalNames { filter.externalNames = .listed }
    return filter
  }

  /// The container never queries these names, so no DNS response allows their addresses.
  private static func extraHostsRule(
    of entry: LabelRule, from origin: String, in hosts: ExtraHosts?
  ) -> FilterRule? {
    guard let addresses = hosts?.addresses(matching: entry.peer), !addresses.isEmpty else {
      return nil
    }
    return FilterRule(
      "\(origin) (\(entry.text))", admits: true,
      peers: .merged(addresses.compactMap(\.ipv4).map { $0...$0 }),
      ipv6Peers: addresses.filter(\.isIPv6).sorted().map { $0.mapped...$0.mapped },
      ports: ports(of: entry, through: []))
  }

  /// `ownPorts` are the container's service ports for ingress, and nil for egress.
  private mutating func rules(
    of entry: LabelRule, called title: String, in subnets: [IPv4Prefix],
    ownPorts: [NetworkLabels.Port]?
  ) -> [FilterRule] {
    let ports: [FilterRule.Ports]? = Self.ports(of: entry, through: ownPorts ?? [])
    var rules: [FilterRule] = []
    let name: String
    switch entry.peer {
    case .any: return [FilterRule(title, admits: true, ports: ports)]
    case .ipv4(let block):
      let peers: [ClosedRange<IPv4Address>] = [block.network...block.broadcast]
      return [FilterRule(title, admits: true, peers: peers, ipv6Peers: [], ports: ports)]
    case .ipv6(let block):
      let range: ClosedRange = block.network...IPv6Address(number: block.numbers.upperBound)
      return [FilterRule(title, admits: true, peers: [], ipv6Peers: [range], ports: ports)]
    case .host(let host):
      let peers: [ClosedRange<IPv4Address>] = subnets.flatMap {
        view.addresses(ofHost: host, in: $0) ?? []
      }
      return peers.isEmpty
        ? [] : [FilterRule(title, admits: true, peers: .merged(peers), ports: ports)]
    case .name(let text): name = view.short(text)
    case .domain(let pattern):
      name = view.short(pattern.description)
      guard name == pattern.description else { break }
      rules.append(
        FilterRule(title, admits: true, peers: [], ipv6Peers: [], ports: ports, domainNames: [name])
      )
    }
    for subnet in subnets {
      guard let found = containers(called: ScopedName(text: name, subnet: subnet)) else { continue }
      let service: LabelService? = view.labelServices[LabelService.id(name, in: subnet)]
      let mapped: [NetworkLabels.Port]? =
        ownPorts ?? (try? NetworkLabels(service?.labels ?? [:]))?.ports
      rules.append(
        FilterRule(
          title, admits: true, peers: .merged(found.map { $0...$0 }),
          ports: Self.ports(of: entry, through: mapped ?? [])))
    }
    return rules
  }

  /// Filters see a connection after its translation, so a service port implies its target.
  private static func ports(
    of entry: LabelRule, through service: [NetworkLabels.Port]
  ) -> [FilterRule.Ports]? {
    guard let transport = entry.transport else { return nil }
    let targets: [ClosedRange<UInt16>] = service.filter {
      $0.transport == transport && entry.ports.contains($0.port) && !entry.ports.contains($0.target)
    }.map { $0.target...$0.target }
    return ([entry.ports] + targets).map { .init(transport: transport.number, range: $0) }
  }

  private static func ports(
    behind entries: [NetworkLabels.Port], in labels: NetworkLabels
  ) -> [FilterRule.Ports] {
    entries.compactMap { entry in
      labels.targets(of: entry).map { .init(transport: entry.transport.number, range: $0) }
    }
  }

  /// Admits the clients of published ports: the hosts, and addresses outside the network.
  private func publishingRules(
    _ labels: NetworkLabels, of declaration: ContainerDeclaration, in subnets: [IPv4Prefix]
  ) -> [FilterRule] {
    let ports: [FilterRule.Ports] = Self.ports(behind: labels.published, in: labels)
    guard !ports.isEmpty, declaration.service != nil else { return [] }
    var peers: [ClosedRange<IPv4Address>] = view.hostEntries.flatMap(\.hostRecord.addresses)
      .filter { view.containerEntries[$0] == nil }.map { $0...$0 }
    peers += [ClosedRange<IPv4Address>](
      IPv4Prefix(IPv4Address(bits: 0), clamping: 0), except: subnets)
    let title: String = "label weft.publish of \(declaration.title)"
    var rules: [FilterRule] = [FilterRule(title, admits: true, peers: .merged(peers), ports: ports)]
    for host in view.limitedHosts {
      let open: [FilterRule.Ports] = Self.ports(
        behind: labels.published.filter(host.publishes), in: labels)
      guard let addresses = view.limitedGateways[host.gateway], !addresses.isEmpty, !open.isEmpty
      else { continue }
      rules.append(
        FilterRule(title, admits: true, peers: .merged(addresses.map { $0...$0 }), ports: open))
    }
    guard let overlay: IPv6Address = view.prefix?.base else { return rules }
    // `rules` cover the IPv6 addresses within the cluster's prefix.
    let (first, last): (UInt128, UInt128) = (overlay.number, overlay.number | UInt128(UInt32.max))
    var outside: [ClosedRange<IPv6Address>] = []
    if first > 0 { outside.append(IPv6Address.unspecified...IPv6Address(number: first - 1)) }
    // A link-local source is a neighbour in the container's network.
    let end: UInt128 = (0xfe80 << 112) - 1
    if last < end { outside.append(IPv6Address(number: last + 1)...IPv6Address(number: end)) }
    return rules + [FilterRule(title, admits: true, peers: [], ipv6Peers: outside, ports: ports)]
  }

  private mutating func containers(called name: ScopedName) -> [IPv4Address]? {
    if addresses == nil { addresses = view.addressesByScopedName() }
    return addresses?.addresses(of: name)
  }
}
