// SPDX-License-Identifier: Apache-2.0

import APICore
package import Inet
package import Policy
package import Routing

/// Compiles a set of network policies into port filters.
///
/// Policies are compiled lazily and cached, so a host pays only for those that select its
/// workloads, and filters share rules. If `RuleLimits` are exceeded, the largest policies fail
/// closed: they still isolate but allow nothing.
package struct PolicyCompiler: Sendable {
  private typealias Direction = NetworkPolicy.Direction

  /// All that a workload contributes to its filter.
  package struct Selection: Hashable, Sendable {
    /// The indices of the policies that select the workload.
    fileprivate let policies: [Int]
    fileprivate let ports: [Workload.Port]
  }

  private struct CacheKey: Hashable {
    /// An index into `policies`.
    let policy: Int
    let direction: Direction
  }

  /// The compiled rules of one direction of a policy.
  private struct CompiledRules {
    /// The named ports that the ingress rules refer to.
    let portNames: Set<String>
    /// The rules for each resolution of the named ports.
    var variants: [[Workload.Port]: [RuleGroup]] = [:]
    /// The distinct rule groups of all variants.
    var groups: Set<RuleGroup> = []
    var entryCount: Int = 0
  }

  /// The name of the rule that allows ingress from the local host, as Kubernetes probes require.
  package static let hostRule: String = "own host"
  /// The maximum number of policies listed in a deny rule's name.
  private static let namedCountMax: Int = 3

  package var limits = RuleLimits()
  /// Maps each node IP to the node's overlay source addresses. An ingress `ipBlock` that covers the
  /// node IP allows these too, as API server webhooks need.
  package var nodes: [IPv4Address: [IPv4Address]] = [:]
  /// Maps each node's IPv6 address to its overlay source addresses, like `nodes`.
  package var ipv6Nodes: [IPv6Address: [IPv4Address]] = [:]
  /// The IPv6 prefix of workloads. If nil, IPv6 blocks match only off the overlay.
  package var prefix: ContainerIPv6Prefix?
  /// Rule groups from earlier compilations, reused so that unchanged filters compare by identity.
  package var earlier: Set<RuleGroup> = []
  /// The policies over the limits, as `namespace/name`. Earlier filters may still have their rules.
  package var omitted: Set<String> = []
  /// The first address of each workload whose rules were truncated at `RuleLimits.ruleCountMax`.
  package private(set) var overRuleLimit: Set<IPv4Address> = []
  /// The workloads of all hosts, with cached selector results.
  package private(set) var workloadIndex: WorkloadIndex

  private let policies: [NetworkPolicy]
  /// The indices into `policies` for each namespace, sorted by policy name.
  private let byNamespace: [String: [Int]]
  private var compiled: [CacheKey: CompiledRules] = [:]
  /// The number of rules, address ranges and port ranges in `compiled`.
  private var entryCount: Int = 0

  package init(policies: [NetworkPolicy], workloadIndex: WorkloadIndex) {
    self.policies = policies
    self.workloadIndex = workloadIndex
    byNamespace = Dictionary(grouping: policies.indices) { policies[$0].namespace }
      .mapValues { $0.sorted { policies[$0].name < policies[$1].name } }
  }

  package func selection(of workload: Workload) -> Selection {
    let own = (byNamespace[workload.namespace] ?? []).filter { policies[$0].selects(workload) }
    return Selection(policies: own, ports: workload.ports)
  }

  /// Returns the filter for a workload, which need not be indexed; empty if no policy selects it.
  /// Ingress from `host` is always allowed.
  package mutating func filter(of workload: Workload, host: [IPv4Address] = []) -> PortFilter {
    let own: [Int] = selection(of: workload).policies
    var ingress = rules(.ingress, of: workload, by: own)
    if !ingress.isEmpty, !host.isEmpty {
      let peers = AddressRanges.merged(host.map { $0...$0 })
      ingress.prepend(FilterRule(Self.hostRule, admits: true, peers: peers))
    }
    var filter = PortFilter(sharing: ingress, rules(.egress, of: workload, by: own))
    if own.map({ policies[$0] }).restrictsExternalNames { filter.externalNames = .listed }
    return filter
  }

  /// Whether a policy is within the per-policy limits.
  package mutating func fits(_ policy: NetworkPolicy) -> Bool {
    Direction.allCases.filter(policy.isolates).allSatisfy { direction in
      policy.rules(direction).count <= limits.ruleCountMax
        && compile(policy, direction, for: []) != nil
    }
  }

  private mutating func rules(
    _ direction: Direction, of workload: Workload, by own: [Int]
  ) -> RuleList {
    let isolating = own.filter { policies[$0].isolates(direction) }
    guard !isolating.isEmpty else { return [] }
    var (list, room): ([RuleGroup], Int) = ([], limits.ruleCountMax)
    for policy in isolating {
      for group in groups(at: CacheKey(policy: policy, direction: direction), of: workload) {
        if group.rules.count <= room {
          list.append(group)
          room -= group.rules.count
        } else if let address = workload.addresses.first {
          overRuleLimit.insert(address)
        }
      }
    }
    let names = isolating.prefix(Self.namedCountMax).map { policies[$0].fullName }
    let rest = isolating.count > names.count ? " and \(isolating.count - names.count) more" : ""
    let name = "\(direction) isolated by \(names.joined(separator: ", "))\(rest)"
    return RuleList(groups: list + RuleGroup.groups(of: [FilterRule(name, admits: false)]))
  }

  /// Returns a policy's allow rules for a workload; empty if the policy is omitted.
  private mutating func groups(at place: CacheKey, of workload: Workload) -> [RuleGroup] {
    let policy: NetworkPolicy = policies[place.policy]
    guard omitted.isEmpty || !omitted.contains(policy.fullName) else { return [] }
    var one: CompiledRules =
      compiled[place]
      ?? CompiledRules(portNames: place.direction == .ingress ? policy.portNames : [])
    let named: [Workload.Port] = workload.ports.filter { one.portNames.contains($0.name) }
    if let known = one.variants[named] { return known }
    guard let made = compile(policy, place.direction, for: named) else {
      omit(policy.fullName)
      return []
    }
    var groups: [RuleGroup] = []
    for group in made {
      let (isNew, kept) = one.groups.insert(
        earlier.firstIndex(of: group).map { earlier[$0] } ?? group)
      groups.append(kept)
      guard isNew else { continue }
      one.entryCount += kept.entryCount
      entryCount += kept.entryCount
    }
    one.variants[named] = groups
    compiled[place] = one
    while entryCount > limits.entryCountMax,
      let largest = compiled.max(by: {
        ($0.value.entryCount, policies[$0.key.policy].name, policies[$0.key.policy].namespace)
          < ($1.value.entryCount, policies[$1.key.policy].name, policies[$1.key.policy].namespace)
      })
    {
      omit(policies[largest.key.policy].fullName)
    }
    return compiled[place] == nil ? [] : groups
  }

  private mutating func omit(_ name: String) {
    omitted.insert(name)
    for (place, one) in compiled where policies[place.policy].fullName == name {
      compiled[place] = nil
      entryCount -= one.entryCount
    }
  }

  /// Compiles one direction of a policy for workloads with the ports `named`. Returns nil if it
  /// exceeds the per-policy limit.
  private mutating func compile(
    _ policy: NetworkPolicy, _ direction: Direction, for named: [Workload.Port]
  ) -> [RuleGroup]? {
    var (groups, room): ([RuleGroup], Int) = ([], limits.policyEntryCountMax)
    // The rules of the current group, and their peer lists, which dominate the size.
    var (rules, lists, held): ([FilterRule], Set<AddressRanges>, Int) = ([], [], 0)
    func close() {
      for group in RuleGroup.groups(of: rules) {
        groups.append(group)
        room -= group.entryCount
      }
      (rules, lists, held) = ([], [], 0)
    }
    for (index, rule) in policy.rules(direction).enumerated() {
      if direction == .egress, !rule.domainNames.isEmpty, rule.numbered?.isEmpty != true {
        rules.append(
          FilterRule(
            "\(policy.fullName) \(direction)[\(index)]", admits: true, peers: [], ipv6Peers: [],
            ports: rule.numbered, domainNames: rule.domainNames))
        if rules.count == RuleGroup.ruleCountMax { close() }
      }
      let own: [FilterRule.Ports] = rule.ports(among: named)
      for one in compile(rule, number: index, of: policy, direction) {
        let ports: [FilterRule.Ports]? = own.isEmpty ? one.ports : one.ports.map { $0 + own }
        let hasPeers: Bool = one.peers?.isEmpty != true || one.ipv6Peers?.isEmpty == false
        guard hasPeers, ports?.isEmpty != true else { continue }
        held += one.ipv6Peers?.count ?? 0
        let list = one.peers.map { lists.insert($0) }
        if let list, list.inserted { held += list.memberAfterInsert.count }
        rules.append(
          FilterRule(
            one.name, admits: true, peers: list?.memberAfterInsert, ipv6Peers: one.ipv6Peers,
            ports: ports))
        if rules.count == RuleGroup.ruleCountMax { close() }
        guard held <= room else { return nil }
      }
    }
    close()
    return room >= 0 ? groups : nil
  }

  /// Compiles a rule, except for named ingress ports, which depend on the workload.
  private mutating func compile(
    _ rule: NetworkPolicy.Rule, number index: Int, of policy: NetworkPolicy, _ direction: Direction
  ) -> [FilterRule] {
    let name = "\(policy.fullName) \(direction)[\(index)]"
    let given = (direction == .ingress ? rule.from : rule.to) ?? []
    let blocks: [NetworkPolicy.Peer] = given.filter { $0.ipBlock != nil }
    let ranges = blocks.compactMap(\.ipBlock).flatMap([ClosedRange<IPv6Address>].init(ipv6Block:))
    guard let prefix, !blocks.isEmpty else {
      // A secondary interface can have IPv6 although the overlay has none.
      let ipv6 = FilterRule(name, admits: true, peers: [], ipv6Peers: ranges, ports: rule.numbered)
      return compile(rule, called: name, with: given, of: policy, direction)
        + (ranges.isEmpty ? [] : [ipv6])
    }
    // Selectors match both IP families; a block matches only its own.
    let selectors: [NetworkPolicy.Peer] = given.filter { $0.ipBlock == nil }
    var list: [FilterRule] =
      selectors.isEmpty ? [] : compile(rule, called: name, with: selectors, of: policy, direction)
    list += compile(rule, called: name, with: blocks, of: policy, direction).map {
      FilterRule(name, admits: true, peers: $0.peers, ipv6Peers: [], ports: $0.ports)
    }
    var peers: [ClosedRange<IPv6Address>] = ranges
    if direction == .ingress {
      let own: [IPv4Address] = ipv6Nodes.filter { node in ranges.contains { $0.contains(node.key) }
      }
      .flatMap(\.value)
      for address in own.sorted() {
        peers.append(prefix.address(of: address)...prefix.address(of: address))
      }
    }
    list.append(FilterRule(name, admits: true, peers: [], ipv6Peers: peers, ports: rule.numbered))
    for (port, servers) in servers(of: rule, among: prefix.embedded(in: ranges), direction) {
      let own = servers.map {
        prefix.address(of: $0.lowerBound)...prefix.address(of: $0.upperBound)
      }
      list.append(FilterRule(name, admits: true, peers: [], ipv6Peers: own, ports: [port]))
    }
    return list
  }

  /// Compiles a rule for a subset of its peers.
  private mutating func compile(
    _ rule: NetworkPolicy.Rule, called name: String, with given: [NetworkPolicy.Peer],
    of policy: NetworkPolicy, _ direction: Direction
  ) -> [FilterRule] {
    var peers = given.isEmpty ? nil : workloadIndex.addresses(of: given, from: policy.namespace)
    if direction == .ingress, !nodes.isEmpty, given.contains(where: { $0.ipBlock != nil }) {
      let blocks: AddressRanges = .merged(
        given.compactMap(\.ipBlock).flatMap(AddressRanges.init(block:)))
      let own: [IPv4Address] = nodes.filter { blocks.covers($0.key) }.flatMap(\.value)
      peers = peers.map { own.isEmpty ? $0 : .merged($0 + own.map { $0...$0 }) }
    }
    return [FilterRule(name, admits: true, peers: peers, ports: rule.numbered)]
      + servers(of: rule, among: peers, direction).map {
        FilterRule(name, admits: true, peers: $1, ports: [$0])
      }
  }

  /// Resolves an egress rule's named ports, returning each port number with the destinations that
  /// use it.
  private func servers(
    of rule: NetworkPolicy.Rule, among peers: AddressRanges?, _ direction: Direction
  ) -> [(FilterRule.Ports, AddressRanges)] {
    var list: [(FilterRule.Ports, AddressRanges)] = []
    var seen: Set<NetworkPolicy.Port> = []
    for port in rule.ports ?? [] where direction == .egress && seen.insert(port).inserted {
      guard let portName = port.port?.string, let transport = port.transport else { continue }
      for (number, servers) in workloadIndex.servers(of: portName, transport, among: peers) {
        list.append(
          (FilterRule.Ports(transport: transport.number, range: number...number), servers))
      }
    }
    return list
  }
}

extension PolicyVerdict.DirectionVerdict {
  /// Evaluates rules for a connection with an IPv4 peer.
  package init(
    by rules: some Sequence<FilterRule>, peer: IPv4Address, transport: UInt8, port: UInt16
  ) {
    let rule = rules.first { rule in
      let hasPort = rule.ports?.contains { $0.transport == transport && $0.range.contains(port) }
      return hasPort != false && rule.peers?.contains { $0.contains(peer) } != false
    }
    self.init(admits: rule?.admits ?? true, rule: rule?.name)
  }

  /// Evaluates rules for a connection with an IPv6 peer.
  package init(
    by rules: some Sequence<FilterRule>, peer: IPv6Address, in prefix: ContainerIPv6Prefix?,
    transport: UInt8, port: UInt16
  ) {
    let short: IPv4Address? = prefix?.embedded(in: peer)
    let rule = rules.first { rule in
      let hasPort = rule.ports?.contains { $0.transport == transport && $0.range.contains(port) }
      let hasPeer: Bool? =
        rule.ipv6Peers?.contains { $0.contains(peer) }
        ?? rule.peers?.contains { short.map($0.contains) == true }
      return hasPort != false && hasPeer != false
    }
    self.init(admits: rule?.admits ?? true, rule: rule?.name)
  }
}

extension NetworkPolicy {
  /// Whether the policy applies to a workload.
  package func selects(_ workload: Workload) -> Bool {
    workload.namespace == namespace && spec.podSelector?.chooses(workload) != false
  }

  /// The named ports that the ingress rules refer to.
  fileprivate var portNames: Set<String> {
    Set(rules(.ingress).flatMap { $0.ports ?? [] }.compactMap { $0.port?.string })
  }
}

extension NetworkPolicy.Rule {
  /// The rule's numeric ports, or nil if it matches all ports.
  fileprivate var numbered: [FilterRule.Ports]? {
    ports?.isEmpty == false ? ports?.compactMap(\.numbered) : nil
  }

  /// Resolves the rule's named ports against a workload's ports.
  fileprivate func ports(among named: [Workload.Port]) -> [FilterRule.Ports] {
    named
      .filter { own in
        (ports ?? []).contains { $0.port == .text(own.name) && $0.transport == own.transport }
      }
      .map { FilterRule.Ports(transport: $0.transport.number, range: $0.port...$0.port) }
  }
}

extension NetworkPolicy.Port {
  /// The numeric port range; nil for a named or invalid port.
  fileprivate var numbered: FilterRule.Ports? {
    guard let transport else { return nil }
    guard let port else { return .init(transport: transport.number, range: 0...UInt16.max) }
    guard case .integer(let number) = port, let first = UInt16(exactly: number),
      let last = UInt16(exactly: endPort ?? Int(first)), first <= last
    else { return nil }
    return .init(transport: transport.number, range: first...last)
  }
}
