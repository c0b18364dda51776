// SPDX-License-Identifier: Apache-2.0

import APICore
package import Inet
package import Policy
package import Routing

/// Makes filters from one state of policies and workloads.
///
/// A policy is compiled when a workload first needs it, and once: a host pays only for those that
/// are about its own ports, and their filters share its rules. A policy that `RuleLimits` leave no
/// room for, the largest first, still isolates its subjects and admits nobody.
package struct PolicyCompiler: Sendable {
  private typealias Direction = NetworkPolicy.Direction

  private struct CacheKey: Hashable {
    let policy: Int
    let direction: Direction
  }

  /// One direction of a policy.
  private struct CompiledRules {
    /// The ports of its subjects that it names.
    let portNames: Set<String>
    /// By those ports of a subject.
    var variants: [[Workload.Port]: [RuleGroup]] = [:]
    /// Those of all variants.
    var groups: Set<RuleGroup> = []
    var entryCount: Int = 0
  }

  /// The rule that lets a workload's own host in, as Kubernetes demands for its probes.
  package static let hostRule: String = "own host"
  /// Policies that the name of a refusal lists.
  private static let namedCountMax: Int = 3

  /// What it keeps to.
  package var limits = RuleLimits()
  /// By an address of a node, those from which its own connections come on the overlay.
  ///
  /// A block of ingress that has the former admits the latter, as for the API server's webhooks.
  package var nodes: [IPv4Address: [IPv4Address]] = [:]
  /// The same by their addresses of IPv6.
  package var ipv6Nodes: [IPv6Address: [IPv4Address]] = [:]
  /// Nil if workloads have no addresses of IPv6; IPv6 blocks then match only off the overlay.
  package var prefix: ClusterPrefix?
  /// Groups of earlier filters; they stand in for equal ones, which makes comparing filters cheap.
  package var earlier: Set<RuleGroup> = []
  /// The policies that there is no room for, by `namespace/name`.
  ///
  /// When it grows, filters that were made before may still have their rules.
  package var omitted: Set<String> = []
  /// The first address of each workload whose rules were cut at `RuleLimits.ruleCountMax`.
  package private(set) var overlong: Set<IPv4Address> = []
  /// With what selectors have chosen so far.
  package private(set) var workloadIndex: WorkloadIndex

  private let policies: [NetworkPolicy]
  private let byNamespace: [String: [Int]]
  private var compiled: [CacheKey: CompiledRules] = [:]
  /// Of all that is compiled.
  private var entryCount: Int = 0

  /// Takes the policies, and who there is on all hosts.
  package init(policies: [NetworkPolicy], workloadIndex: WorkloadIndex) {
    self.policies = policies
    self.workloadIndex = workloadIndex
    byNamespace = Dictionary(grouping: policies.indices) { policies[$0].namespace }
      .mapValues { $0.sorted { policies[$0].name < policies[$1].name } }
  }

  /// The same with a census of its own.
  package init(
    policies: [NetworkPolicy], workloads: [Workload], namespaces: [String: [String: String]] = [:]
  ) {
    self.init(policies: policies, workloadIndex: WorkloadIndex(workloads, namespaces: namespaces))
  }

  /// The filter of a workload, which need not be a known one; empty if no policy is about it.
  ///
  /// Connections from the addresses `host` are always admitted.
  package mutating func filter(of workload: Workload, host: [IPv4Address] = []) -> PortFilter {
    let own = (byNamespace[workload.namespace] ?? []).filter { policies[$0].selects(workload) }
    var ingress = rules(.ingress, of: workload, by: own)
    if !ingress.isEmpty, !host.isEmpty {
      let peers = AddressRanges.merged(host.map { $0...$0 })
      ingress.prepend(FilterRule(Self.hostRule, admits: true, peers: peers))
    }
    return PortFilter(sharing: ingress, rules(.egress, of: workload, by: own))
  }

  /// Whether a policy is within the limits for one, whoever its subjects are.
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
          overlong.insert(address)
        }
      }
    }
    let names = isolating.prefix(Self.namedCountMax).map { policies[$0].fullName }
    let rest = isolating.count > names.count ? " and \(isolating.count - names.count) more" : ""
    let name = "\(direction) isolated by \(names.joined(separator: ", "))\(rest)"
    return RuleList(groups: list + RuleGroup.groups(of: [FilterRule(name, admits: false)]))
  }

  /// What a policy admits for one of its subjects; nothing if it is omitted.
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

  /// One direction of a policy, for subjects with the ports `named`.
  ///
  /// Nil as soon as it is found to have more entries than a policy may have.
  private mutating func compile(
    _ policy: NetworkPolicy, _ direction: Direction, for named: [Workload.Port]
  ) -> [RuleGroup]? {
    var (groups, room): ([RuleGroup], Int) = ([], limits.policyEntryCountMax)
    // The rules of the next group, and their lists of peers, which are the bulk of them.
    var (rules, lists, held): ([FilterRule], Set<AddressRanges>, Int) = ([], [], 0)
    func close() {
      for group in RuleGroup.groups(of: rules) {
        groups.append(group)
        room -= group.entryCount
      }
      (rules, lists, held) = ([], [], 0)
    }
    for (index, rule) in policy.rules(direction).enumerated() {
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

  /// What a rule means for all of its subjects: everything but the names of their own ports.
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
    // A selector chooses both addresses of a workload, and a block those of its own family.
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

  /// The same for some of its peers.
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

  /// Who among some peers has the ports that a rule of egress names; a name may stand for another
  /// number at each server.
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
  /// What a list of rules says to a connection with a peer.
  package init(
    by rules: some Sequence<FilterRule>, peer: IPv4Address, transport: UInt8, port: UInt16
  ) {
    let rule = rules.first { rule in
      let hasPort = rule.ports?.contains { $0.transport == transport && $0.range.contains(port) }
      return hasPort != false && rule.peers?.contains { $0.contains(peer) } != false
    }
    self.init(admits: rule?.admits ?? true, rule: rule?.name)
  }

  /// The same for IPv6.
  package init(
    by rules: some Sequence<FilterRule>, peer: IPv6Address, in prefix: ClusterPrefix,
    transport: UInt8, port: UInt16
  ) {
    let short: IPv4Address? = prefix.embedded(in: peer)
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
  /// Whether a workload is one of its subjects.
  package func selects(_ workload: Workload) -> Bool {
    workload.namespace == namespace && spec.podSelector?.chooses(workload) != false
  }

  /// The ports of its subjects that its rules of ingress name.
  fileprivate var portNames: Set<String> {
    Set(rules(.ingress).flatMap { $0.ports ?? [] }.compactMap { $0.port?.string })
  }
}

extension NetworkPolicy.Rule {
  /// Its ports that are numbers; nil if it is for all.
  fileprivate var numbered: [FilterRule.Ports]? {
    ports?.isEmpty == false ? ports?.compactMap(\.numbered) : nil
  }

  /// Those of a server's ports that it names.
  fileprivate func ports(among named: [Workload.Port]) -> [FilterRule.Ports] {
    named
      .filter { own in
        (ports ?? []).contains { $0.port == .text(own.name) && $0.transport == own.transport }
      }
      .map { FilterRule.Ports(transport: $0.transport.number, range: $0.port...$0.port) }
  }
}

extension NetworkPolicy.Port {
  /// Nil for a name, and for what is not understood.
  fileprivate var numbered: FilterRule.Ports? {
    guard let transport else { return nil }
    guard let port else { return .init(transport: transport.number, range: 0...UInt16.max) }
    guard case .integer(let number) = port, let first = UInt16(exactly: number),
      let last = UInt16(exactly: endPort ?? Int(first)), first <= last
    else { return nil }
    return .init(transport: transport.number, range: first...last)
  }
}
