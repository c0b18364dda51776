// SPDX-License-Identifier: Apache-2.0

/// An immutable run of rules that is stored and compiled once and shared between lists.
public final class RuleGroup: Hashable, Sendable {
  /// The maximum number of rules per group and per classifier, whose size is quadratic in it.
  public static let ruleCountMax: Int = 128

  public let rules: [FilterRule]
  /// The size for limits: rules plus address and port ranges, counting identical lists once. An
  /// entry compiles to at most 48 bytes.
  public let entryCount: Int
  private let rulesHash: Int

  private init(_ rules: [FilterRule]) {
    self.rules = rules
    let (peers, ports) = (Set(rules.compactMap(\.peers)), Set(rules.compactMap(\.ports)))
    // An IPv6 range counts double.
    let longer: Int = Set(rules.compactMap(\.ipv6Peers)).reduce(0) { $0 + 2 * $1.count }
    let ranges: Int = peers.reduce(0) { $0 + $1.count } + ports.reduce(0) { $0 + $1.count }
    entryCount = rules.count + ranges + longer + rules.reduce(0) { $0 + $1.domainNames.count }
    var hasher = Hasher()
    hasher.combine(rules.map(\.name))
    hasher.combine(peers)
    hasher.combine(ports)
    rulesHash = hasher.finalize()
  }

  /// Splits rules into groups of at most `ruleCountMax`.
  public static func groups(of rules: [FilterRule]) -> [RuleGroup] {
    stride(from: 0, to: rules.count, by: ruleCountMax).map {
      RuleGroup(Array(rules[$0...].prefix(ruleCountMax)))
    }
  }

  public static func == (left: RuleGroup, right: RuleGroup) -> Bool {
    left === right || (left.rulesHash == right.rulesHash && left.rules == right.rules)
  }

  public func hash(into hasher: inout Hasher) { hasher.combine(rulesHash) }
}

/// The rules of one direction of a port, in order.
public struct RuleList: Hashable, Sendable, Sequence, ExpressibleByArrayLiteral {
  /// The rule groups, all non-empty.
  public private(set) var groups: [RuleGroup]

  public init(groups: [RuleGroup]) { self.groups = groups }

  public init(_ rules: [FilterRule]) { groups = RuleGroup.groups(of: rules) }

  public init(arrayLiteral rules: FilterRule...) { self.init(rules) }

  /// An empty list allows everything.
  public var isEmpty: Bool { groups.isEmpty }
  public var first: FilterRule? { groups.first?.rules.first }

  public mutating func prepend(_ rule: FilterRule) {
    groups = RuleGroup.groups(of: [rule]) + groups
  }

  public func makeIterator() -> FlattenSequence<[[FilterRule]]>.Iterator {
    groups.map(\.rules).joined().makeIterator()
  }
}
