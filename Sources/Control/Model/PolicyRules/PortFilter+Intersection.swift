// SPDX-License-Identifier: Apache-2.0

package import Inet
import Policy
package import Routing

extension PortFilter {
  /// Returns a filter that allows only what both filters allow.
  ///
  /// Each non-empty list must consist of allow rules and a final rule that denies everything.
  package func intersection(_ other: PortFilter, prefix: ContainerIPv6Prefix?) -> PortFilter {
    let combiner = RuleCombiner(
      prefix: prefix, listsNames: (externalNames == .listed, other.externalNames == .listed))
    var filter = PortFilter(
      sharing: combiner.combine(ingress, other.ingress), combiner.combine(egress, other.egress))
    filter.externalNames = externalNames == .all ? other.externalNames : externalNames
    return filter
  }
}

private struct RuleCombiner {
  /// The product of two lists is not shared between containers, so each has a small limit. Rules
  /// beyond the limit allow nothing.
  private static let entryCountMax: Int = 1 << 16

  let prefix: ContainerIPv6Prefix?
  /// Whether each filter limits DNS queries to its own domain names, so the other can add none.
  let listsNames: (first: Bool, second: Bool)

  func combine(_ first: RuleList, _ second: RuleList) -> RuleList {
    guard let denial = first.groups.last?.rules.last else { return second }
    guard !second.isEmpty else { return first }
    let allowed: [FilterRule] = second.filter(\.admits)
    var (rules, room): ([FilterRule], Int) = ([], Self.entryCountMax)
    for one in first where one.admits && room > 0 && rules.count < RuleLimits().ruleCountMax {
      for rule in allowed.compactMap({ combine(one, $0) }) {
        room -= 1 + (rule.peers?.count ?? 0) + (rule.ipv6Peers?.count ?? 0)
        room -= rule.ports?.count ?? 0
        if room > 0 { rules.append(rule) }
      }
    }
    // What only the second list allows is denied under the name of the first list's denial.
    rules += allowed.filter(\.domainNames.isEmpty).map {
      FilterRule(
        denial.name, admits: false, peers: $0.peers, ipv6Peers: $0.ipv6Peers, ports: $0.ports)
    }
    return RuleList(rules + second.filter { !$0.admits })
  }

  /// Returns nil if no connection matches both rules.
  private func combine(_ one: FilterRule, _ other: FilterRule) -> FilterRule? {
    let ports: [FilterRule.Ports]? = Self.common(one.ports, other.ports) {
      $0.transport == $1.transport && $0.range.overlaps($1.range)
        ? FilterRule.Ports(transport: $0.transport, range: $0.range.clamped(to: $1.range)) : nil
    }
    guard ports?.isEmpty != true else { return nil }
    let name: String = one.name == other.name ? one.name : "\(one.name) and \(other.name)"
    let peers: AddressRanges? = Self.overlap(Self.ipv4(of: one), Self.ipv4(of: other))
    let ipv6Peers: [ClosedRange<IPv6Address>]? = Self.overlap(ipv6(of: one), ipv6(of: other))
    guard peers?.isEmpty != true || ipv6Peers?.isEmpty != true else { return nil }
    if one.domainNames.isEmpty, other.domainNames.isEmpty {
      let isDerived: Bool = one.ipv6Peers == nil && other.ipv6Peers == nil
      return FilterRule(
        name, admits: true, peers: peers, ipv6Peers: isDerived ? nil : ipv6Peers, ports: ports)
    }
    let names: [DomainPattern]? = Self.common(
      one.domainNames.isEmpty && !listsNames.first
        ? nil : one.domainNames.compactMap(DomainPattern.init),
      other.domainNames.isEmpty && !listsNames.second
        ? nil : other.domainNames.compactMap(DomainPattern.init)
    ) { $0.intersection($1) }
    guard let names, !names.isEmpty else { return nil }
    return FilterRule(
      name, admits: true, peers: [], ipv6Peers: [], ports: ports,
      domainNames: names.map(\.description), domainScope: peers, ipv6DomainScope: ipv6Peers)
  }

  private static func ipv4(of rule: FilterRule) -> AddressRanges? {
    rule.domainNames.isEmpty ? rule.peers : rule.domainScope
  }

  private func ipv6(of rule: FilterRule) -> [ClosedRange<IPv6Address>]? {
    guard rule.domainNames.isEmpty else { return rule.ipv6DomainScope }
    if let ranges = rule.ipv6Peers { return ranges }
    guard let prefix else { return rule.peers == nil ? nil : [] }
    return rule.peers?.map {
      prefix.address(of: $0.lowerBound)...prefix.address(of: $0.upperBound)
    }
  }

  private static func overlap<Bound>(
    _ one: [ClosedRange<Bound>]?, _ other: [ClosedRange<Bound>]?
  ) -> [ClosedRange<Bound>]? {
    common(one, other) { $0.overlaps($1) ? $0.clamped(to: $1) : nil }
  }

  /// Nil stands for everything.
  private static func common<Element>(
    _ one: [Element]?, _ other: [Element]?, _ meet: (Element, Element) -> Element?
  ) -> [Element]? {
    guard let one, let other else { return one ?? other }
    return one.flatMap { element in other.compactMap { meet(element, $0) } }
  }
}
