// SPDX-License-Identifier: Apache-2.0

internal import DNS
internal import Inet
internal import Routing

/// The rules of a filter that allow egress by name.
struct DomainRules: Equatable {
  private let rules: [FilterRule]
  /// The domain names of each element of `rules`.
  private let lists: [DomainAllowlist]
  /// The union of `lists`.
  let names: DomainAllowlist

  init(_ egress: RuleList = []) {
    rules = egress.filter { !$0.domainNames.isEmpty }
    lists = rules.map { DomainAllowlist($0.domainNames) }
    names = lists.reduce(into: DomainAllowlist()) { $0.formUnion($1) }
  }

  /// Returns the rules that allow a name at an address, or at any address if that is nil.
  func matching(_ name: DomainName, at address: UnderlayAddress?) -> [FilterRule] {
    zip(rules, lists).filter { $1.contains(name) }.map(\.0).filter { rule in
      guard let address else { return true }
      guard let ipv4 = address.ipv4 else {
        return rule.ipv6DomainScope?.contains { $0.contains(address.mapped) } != false
      }
      return rule.domainScope?.contains { $0.contains(ipv4) } != false
    }
  }

  /// Returns the addresses that the rules allow, with a key for every rule.
  func addresses(in cache: ResolvedNameCache) -> ResolvedAddresses {
    var result = ResolvedAddresses(rules.map { ($0.ports, []) }) { first, _ in first }
    for entry in cache.expiries.keys {
      for rule in matching(entry.name, at: entry.address) {
        result[rule.ports]?.insert(entry.address)
      }
    }
    return result
  }
}
