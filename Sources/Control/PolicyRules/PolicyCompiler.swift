// SPDX-License-Identifier: Apache-2.0

package import Inet
package import Policy
import Reports
package import Routing

/// Makes filters from one state of policies and workloads.
///
/// A policy is compiled when a workload first needs it, and once: a host pays only for those that
/// are about its own ports.
package struct PolicyCompiler: Sendable {
  private typealias Direction = NetworkPolicy.Direction

  private struct Place: Hashable {
    let policy: Int
    let direction: Direction
    let rule: Int
  }

  /// The rule that lets a workload's own host in, as Kubernetes demands for its probes.
  package static let hostRule: String = "own host"
  /// Policies that the name of a refusal lists.
  private static let namedCountMax: Int = 3

  private let policies: [NetworkPolicy]
  private let byNamespace: [String: [Int]]
  private var census: Census
  private var compiled: [Place: [FilterRule]] = [:]

  /// Takes the workloads of all hosts, and the labels of namespaces.
  ///
  /// Each namespace has the label `kubernetes.io/metadata.name`, also one that is not listed.
  package init(
    policies: [NetworkPolicy], workloads: [Workload], namespaces: [String: [String: String]] = [:]
  ) {
    let sorted = policies.sorted { $0.name < $1.name }
    self.policies = sorted
    byNamespace = Dictionary(grouping: sorted.indices) { sorted[$0].namespace }
    census = Census(sorted.isEmpty ? [] : workloads, namespaces: namespaces)
  }

  /// The filter of a workload, which need not be a known one; empty if no policy is about it.
  ///
  /// Connections from the addresses `host` are always admitted.
  package mutating func filter(of workload: Workload, host: [IPv4Address] = []) -> PortFilter {
    let own = (byNamespace[workload.namespace] ?? []).filter { policies[$0].selects(workload) }
    var ingress = rules(.ingress, of: workload, by: own)
    if !ingress.isEmpty, !host.isEmpty {
      let peers = AddressRanges.merged(host.map { $0...$0 })
      ingress.insert(FilterRule(Self.hostRule, admits: true, peers: peers), at: 0)
    }
    return PortFilter(ingress: ingress, egress: rules(.egress, of: workload, by: own))
  }

  private mutating func rules(
    _ direction: Direction, of workload: Workload, by own: [Int]
  ) -> [FilterRule] {
    let isolating = own.filter { policies[$0].isolates(direction) }
    guard !isolating.isEmpty else { return [] }
    var list: [FilterRule] = []
    for policy in isolating {
      for (index, rule) in policies[policy].rules(direction).enumerated() {
        let place = Place(policy: policy, direction: direction, rule: index)
        let shared = compiled[place] ?? compile(rule, at: place)
        compiled[place] = shared
        let named = direction == .ingress ? rule.namedPorts(of: workload) : []
        list += shared.map { one in
          FilterRule(one.name, admits: true, peers: one.peers, ports: one.ports.map { $0 + named })
        }
      }
    }
    list.removeAll { $0.peers?.isEmpty == true || $0.ports?.isEmpty == true }
    let names = isolating.prefix(Self.namedCountMax).map { policies[$0].fullName }
    let rest = isolating.count > names.count ? " and \(isolating.count - names.count) more" : ""
    let name = "\(direction) isolated by \(names.joined(separator: ", "))\(rest)"
    return list + [FilterRule(name, admits: false)]
  }

  /// What a rule means for all of its subjects: everything but the names of their own ports.
  private mutating func compile(_ rule: NetworkPolicy.Rule, at place: Place) -> [FilterRule] {
    let policy = policies[place.policy]
    let name = "\(policy.fullName) \(place.direction)[\(place.rule)]"
    let given = (place.direction == .ingress ? rule.from : rule.to) ?? []
    let peers = given.isEmpty ? nil : census.addresses(of: given, from: policy.namespace)
    let ports = rule.ports ?? []
    let numbered = ports.isEmpty ? nil : ports.compactMap(\.numbered)
    var list = [FilterRule(name, admits: true, peers: peers, ports: numbered)]
    // A name may stand for another number at each server.
    for port in ports where place.direction == .egress {
      guard let portName = port.port?.string, let transport = port.transport else { continue }
      for (number, servers) in census.servers(of: portName, transport, among: peers) {
        let one = FilterRule.Ports(transport: transport.number, range: number...number)
        list.append(FilterRule(name, admits: true, peers: servers, ports: [one]))
      }
    }
    return list
  }
}

extension PolicyVerdict.End {
  /// What a list of rules says to a connection with a peer.
  package init(by rules: [FilterRule], peer: IPv4Address, transport: UInt8, port: UInt16) {
    let rule = rules.first { rule in
      let hasPort = rule.ports?.contains { $0.transport == transport && $0.range.contains(port) }
      return hasPort != false && rule.peers?.contains { $0.contains(peer) } != false
    }
    self.init(admits: rule?.admits ?? true, rule: rule?.name)
  }
}

extension NetworkPolicy {
  /// Whether a workload is one of its subjects.
  package func selects(_ workload: Workload) -> Bool {
    workload.namespace == namespace && spec.podSelector?.chooses(workload) != false
  }
}

extension NetworkPolicy.Rule {
  fileprivate func namedPorts(of server: Workload) -> [FilterRule.Ports] {
    server.ports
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
