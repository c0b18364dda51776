// SPDX-License-Identifier: Apache-2.0

internal import DNS
package import Inet
internal import Policy
import Replication
internal import Routing

// Egress by name in policy tests and flows.
extension ContainerFilterBuilder {
  /// Adds the name under which the client has resolved the server, and applies that name's rules.
  func applyResolvedNames(
    to result: PolicyTestResult, egress: RuleList, transport: UInt8
  ) -> PolicyTestResult {
    let server: UnderlayAddress =
      result.toIPv6.map { UnderlayAddress($0) } ?? UnderlayAddress(result.to.address)
    let names: [DomainName] =
      resolvedNames[result.from]?.expiries.keys.filter { $0.address == server }.map(\.name) ?? []
    guard !names.isEmpty else { return result }
    var result: PolicyTestResult = result
    result.toDomain = names.map(\.policyText).min()
    guard !result.verdict.egress.admits else { return result }
    let rules = DomainRules(egress)
    for name in names.sorted(by: { $0.wire.lexicographicallyPrecedes($1.wire) }) {
      guard let rule = rules.matching(name, at: server).first(for: transport, result.to.port) else {
        continue
      }
      (result.verdict.egress, result.toDomain) = (
        .init(admits: true, rule: rule.name), name.policyText
      )
      break
    }
    return result
  }

  /// Returns the rule that keeps a client from looking up an external name; nil if none does.
  package mutating func rule(refusingQuery text: String, from client: IPv4Address) -> String? {
    guard let filter: PortFilter = filter(at: client), filter.externalNames == .listed,
      let name = DomainName(text), !DomainRules(filter.egress).names.contains(name)
    else { return nil }
    return filter.egress.first { !$0.admits }?.name
  }

  /// Evaluates the connections of the clients that have `text` in their `ExtraHosts`.
  mutating func answers(
    from clients: [IPv4Address], toExtraHost text: String, port: UInt16, transport: UInt8,
    in view: ClusterView
  ) -> [PolicyTestResult] {
    clients.compactMap { (client: IPv4Address) -> PolicyTestResult? in
      let all: [UnderlayAddress] = view.extraHosts(of: client)?[text] ?? []
      let ipv6: UnderlayAddress? = view.prefix == nil ? nil : all.first
      guard let address: UnderlayAddress = all.first(where: { !$0.isIPv6 }) ?? ipv6 else {
        return nil
      }
      var result: PolicyTestResult = answer(
        from: client, to: SocketAddress(address.ipv4 ?? IPv4Address(bits: 0), port: port),
        transport: transport, typed: (nil, address.isIPv6 ? address.mapped : nil))
      result.toDomain = text.lowercased()
      return result
    }
  }

  /// Evaluates connections to an external name, without resolving it.
  ///
  /// Returns nil if `text` is no such name, or if no client's names are restricted.
  mutating func answers(
    from clients: [IPv4Address], toDomain text: String, port: UInt16, transport: UInt8,
    in view: ClusterView
  ) -> [PolicyTestResult]? {
    guard let pattern = DomainPattern(text), !pattern.isWildcard, let name = DomainName(text),
      view.short(text) == pattern.description, (try? addresses(of: text, field: "to")) == nil
    else { return nil }
    let filters: [PortFilter] = clients.map { client in
      view.containerEntries[client].map { filter(of: $0) }
        ?? PortFilter()
    }
    func isRestricted(_ filter: PortFilter) -> Bool {
      filter.externalNames == .listed
        || view.kubernetes != nil && !DomainRules(filter.egress).names.isEmpty
    }
    guard filters.contains(where: isRestricted) else { return nil }
    return zip(clients, filters).map { client, filter in
      let known: IPv4Address? = resolvedNames[client]?.expiries
        .filter { $0.key.name == name && !$0.key.address.isIPv6 }
        .max { $0.value < $1.value }?.key.address.ipv4
      let server = SocketAddress(known ?? IPv4Address(bits: 0), port: port)
      var result: PolicyTestResult = answer(from: client, to: server, transport: transport)
      let rules: [FilterRule] = DomainRules(filter.egress).matching(name, at: nil)
      if rules.isEmpty, filter.externalNames == .listed {
        result.verdict.egress = .init(admits: false, rule: filter.egress.first { !$0.admits }?.name)
      } else if view.kubernetes != nil {
        if !result.verdict.egress.admits, let rule = rules.first(for: transport, port) {
          result.verdict.egress = .init(
            admits: false, rule: "\(rule.name): domainNames allow nothing for pods; use an ipBlock")
        }
      } else if known == nil, let rule = rules.first(for: transport, port) {
        result.verdict.egress = .init(admits: true, rule: rule.name)
      }
      result.toDomain = pattern.description
      return result
    }
  }
}

extension [FilterRule] {
  fileprivate func first(for transport: UInt8, _ port: UInt16) -> FilterRule? {
    first { $0.ports?.contains { $0.transport == transport && $0.range.contains(port) } != false }
  }
}
