// SPDX-License-Identifier: Apache-2.0

import IPAMAPI
import Inet
import ServiceAPI
import TOML

/// Finds the declarations that cannot hold together, whatever else the cluster has.
enum DeclarationConflicts {
  /// What a declaration needs for itself: a name, or a range of addresses or ports.
  private struct Demand: Equatable {
    /// Only demands of the same space can conflict.
    let space: String
    var range: ClosedRange<UInt32> = 0...0
    var scope: PortScope?
    /// Whether the demand holds on all hosts, whichever of them declare it.
    var isClusterWide: Bool = true
    let text: String
  }

  /// A demand, with the position of its declaration.
  private struct Entry {
    let demand: Demand
    let index: Int

    func collides(with other: Entry) -> Bool {
      index != other.index && demand.range.overlaps(other.demand.range)
        && demand.scope.overlaps(other.demand.scope)
    }
  }

  static func check(_ all: [Declaration], into issues: inout ConfigurationIssueCollector) {
    checkLimits(all, into: &issues)
    var reported: Set<Int> = []
    for (entry, rival) in groups(of: all).flatMap({ conflicts(in: $0, of: all) }) {
      let later: Int = max(entry.index, rival.index)
      guard reported.insert(later).inserted else { continue }
      let first: Int = min(entry.index, rival.index)
      report(all[later], after: all[first], over: entry.demand, into: &issues)
    }
  }

  /// Returns those of `candidates` that one host can have beside all of `fixed`.
  static func compatible(_ candidates: [Declaration], with fixed: [Declaration]) -> [Declaration] {
    guard !candidates.isEmpty, !fixed.isEmpty else { return candidates }
    var excluded: Set<Int> = []
    for group in groups(of: fixed + candidates) {
      let held: [Entry] = group.filter { $0.index < fixed.count }
      for entry in group where entry.index >= fixed.count && held.contains(where: entry.collides) {
        excluded.insert(entry.index - fixed.count)
      }
    }
    return candidates.indices.filter { !excluded.contains($0) }.map { candidates[$0] }
  }

  /// Splits the demands so that only those of one group can collide. Omits groups of one.
  private static func groups(of all: [Declaration]) -> [[Entry]] {
    var spaces: [String: [Entry]] = [:]
    for (index, one) in all.enumerated() {
      for demand in demands(of: one) {
        spaces[demand.space, default: []].append(Entry(demand: demand, index: index))
      }
    }
    var groups: [[Entry]] = []
    for (_, entries) in spaces.filter({ $1.count > 1 }).sorted(by: { $0.key < $1.key }) {
      var end: UInt32?
      for entry in entries.sorted(by: { $0.demand.range.lowerBound < $1.demand.range.lowerBound }) {
        if end.map({ $0 < entry.demand.range.lowerBound }) ?? true { groups.append([]) }
        groups[groups.count - 1].append(entry)
        end = max(end ?? 0, entry.demand.range.upperBound)
      }
    }
    return groups.filter { $0.count > 1 }
  }

  /// Pairs each entry that loses with an earlier one that has not lost.
  private static func conflicts(
    in group: [Entry], of all: [Declaration]
  ) -> [(entry: Entry, rival: Entry)] {
    /// Hosts may repeat a service or network, if they all define it alike.
    func isShared(_ one: Entry, _ other: Entry) -> Bool {
      all[one.index].content == all[other.index].content && all[one.index].subject.kind != "expose"
    }
    let patterns = HostPatternIndex(group.map { all[$0.index].hosts })
    var isAccepted = [Bool](repeating: false, count: group.count)
    // Has each shared demand once.
    var clusterWide: [Entry] = []
    var local: [Entry] = []
    var conflicts: [(entry: Entry, rival: Entry)] = []
    for (position, entry) in group.enumerated() {
      var rival: Entry? = clusterWide.first { $0.collides(with: entry) && !isShared($0, entry) }
      if rival == nil, entry.demand.isClusterWide { rival = local.first(where: entry.collides) }
      if rival == nil {
        let found: Int? = patterns.overlap(with: position) {
          isAccepted[$0] && group[$0].collides(with: entry)
        }
        rival = found.map { group[$0] }
      }
      if let rival {
        conflicts.append((entry, rival))
        continue
      }
      isAccepted[position] = true
      if !entry.demand.isClusterWide {
        local.append(entry)
      } else if !clusterWide.contains(where: { $0.demand == entry.demand && isShared($0, entry) }) {
        clusterWide.append(entry)
      }
    }
    return conflicts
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
