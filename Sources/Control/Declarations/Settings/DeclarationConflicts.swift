// SPDX-License-Identifier: Apache-2.0

import IPAMAPI
import Inet
import ServiceAPI
import TOML

/// Finds the declarations that cannot hold together, whatever else the cluster has.
enum DeclarationConflicts {
  /// What a declaration needs for itself: a name, or a range of addresses or ports.
  private struct Demand {
    /// Only demands of the same space can conflict.
    let space: String
    var range: ClosedRange<UInt32> = 0...0
    var scope: PortScope?
    /// Whether the demand holds on all hosts, whichever of them declare it.
    var isClusterWide: Bool = true
    let text: String
  }

  static func check(_ all: [Declaration], into issues: inout ConfigurationIssueCollector) {
    checkLimits(all, into: &issues)
    var spaces: [String: [(demand: Demand, index: Int)]] = [:]
    for (index, one) in all.enumerated() {
      for demand in demands(of: one) { spaces[demand.space, default: []].append((demand, index)) }
    }
    var reported: Set<Int> = []
    for (_, entries) in spaces.filter({ $1.count > 1 }).sorted(by: { $0.key < $1.key }) {
      var open: [(demand: Demand, index: Int)] = []
      for (demand, index) in entries.sorted(by: {
        $0.demand.range.lowerBound < $1.demand.range.lowerBound
      }) {
        open.removeAll { $0.demand.range.upperBound < demand.range.lowerBound }
        let rival: Int? = open.first {
          $0.index != index && $0.demand.scope.overlaps(demand.scope)
            && conflict(
              all[$0.index], all[index],
              isClusterWide: $0.demand.isClusterWide || demand.isClusterWide)
        }?.index
        guard let rival else {
          open.append((demand, index))
          continue
        }
        guard reported.insert(max(rival, index)).inserted else { continue }
        report(all[max(rival, index)], after: all[min(rival, index)], over: demand, into: &issues)
      }
    }
  }

  private static func conflict(
    _ one: Declaration, _ other: Declaration, isClusterWide: Bool
  ) -> Bool {
    let isShared: Bool = one.content == other.content && one.subject.kind != "expose"
    return isClusterWide && !isShared
      || one.hosts.contains { other.hosts.contains(where: $0.overlaps) }
  }

  private static func report(
    _ later: Declaration, after first: Declaration, over demand: Demand,
    into issues: inout ConfigurationIssueCollector
  ) {
    let place: String = issues.sources.name(of: first.line)
    guard later.subject != first.subject else {
      return issues.add(
        later, "is already declared, in \(place)",
        accepted: demand.isClusterWide ? "one declaration" : "one declaration for each host")
    }
    issues.add(
      later, "shares \(demand.text) with the \(first.subject), in \(place)",
      accepted: "each name, address and port once")
  }

  private static func demands(of declaration: Declaration) -> [Demand] {
    func name(_ space: String, isClusterWide: Bool) -> Demand {
      Demand(
        space: "\(space) \(declaration.subject.name)", isClusterWide: isClusterWide,
        text: "its name")
    }
    func address(_ declared: DeclaredAddress) -> [Demand] {
      declared.fixed.map { [Demand(space: "\($0.address)", text: "\($0.address)")] } ?? []
    }
    func port(_ ports: PortRange, isUDP: Bool, at scope: PortScope?, isClusterWide: Bool) -> Demand
    {
      Demand(
        space: isUDP ? "udp" : "tcp", range: UInt32(ports.first)...UInt32(ports.numbers.upperBound),
        scope: scope, isClusterWide: isClusterWide, text: "port \(ports.first)")
    }
    switch declaration.content {
    case .network(let request):
      let own: Demand = name("network", isClusterWide: true)
      guard let subnet: IPv4Prefix = request.subnet else { return [own] }
      return [
        own,
        Demand(
          space: "subnet", range: subnet.network.bits...subnet.broadcast.bits,
          text: "addresses of \(subnet)"),
      ]
    case .expose(let exposed):
      return [name("expose", isClusterWide: false)] + address(exposed.address)
    case .service(let service):
      let ports: [Demand] = service.definition.publish.map {
        port($0.ports, isUDP: $0.isUDP, at: $0.scope, isClusterWide: true)
      }
      return [name("service", isClusterWide: true)] + address(service.address) + ports
    case .forward(let request):
      return [
        name("service", isClusterWide: false),
        port(
          request.ports, isUDP: request.transport == .udp, at: request.scope, isClusterWide: false),
      ]
    case .import: return [name("service", isClusterWide: false)]
    case .name: return [name("name", isClusterWide: false)]
    case .policy: return [name("policy", isClusterWide: true)]
    }
  }

  /// Counts the declarations with equal `hosts`. The host itself refuses any other excess.
  private static func checkLimits(
    _ all: [Declaration], into issues: inout ConfigurationIssueCollector
  ) {
    var counts: [String: [[HostPattern]: Int]] = [:]
    for one in all {
      guard let (noun, limit) = limit(of: one.content) else { continue }
      counts[noun, default: [:]][one.hosts, default: 0] += 1
      if counts[noun]?[one.hosts] == limit + 1 {
        issues.add(one, "is one too many", accepted: "\(limit) \(noun) on a host")
      }
    }
  }

  private static func limit(of content: Declaration.Content) -> (noun: String, count: Int)? {
    switch content {
    case .network: ("networks", 256)
    case .expose: ("exposed addresses", 256)
    case .import: ("imports for networks", ImportRequest.countMax)
    case .forward: ("exports and imports of one port", PortForwardRequest.countMax)
    case .service, .name, .policy: nil
    }
  }
}
