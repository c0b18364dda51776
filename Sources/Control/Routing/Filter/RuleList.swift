// SPDX-License-Identifier: Apache-2.0

internal import Inet

/// Some rules in a row that are kept and compiled once, however many lists have them.
public final class RuleGroup: Hashable, Sendable {
  /// Rules of a group at most, and of a classifier, whose size goes with the square of them.
  public static let ruleCountMax: Int = 128

  /// In order.
  public let rules: [FilterRule]
  /// Its rules and their ranges of addresses and ports, equal lists of them counted once.
  ///
  /// Compiled, each takes 48 bytes at most: two edges, each with a set of two words.
  public let entryCount: Int
  private let digest: Int

  private init(_ rules: [FilterRule]) {
    self.rules = rules
    let (peers, ports) = (Set(rules.compactMap(\.peers)), Set(rules.compactMap(\.ports)))
    // A range of IPv6 takes the room of two.
    let longer: Int = Set(rules.compactMap(\.ipv6Peers)).reduce(0) { $0 + 2 * $1.count }
    let ranges: Int = peers.reduce(0) { $0 + $1.count } + ports.reduce(0) { $0 + $1.count }
    entryCount = rules.count + ranges + longer
    var hasher = Hasher()
    hasher.combine(rules.map(\.name))
    hasher.combine(peers)
    hasher.combine(ports)
    digest = hasher.finalize()
  }

  /// As few groups as hold these rules.
  public static func groups(of rules: [FilterRule]) -> [RuleGroup] {
    stride(from: 0, to: rules.count, by: ruleCountMax).map {
      RuleGroup(Array(rules[$0...].prefix(ruleCountMax)))
    }
  }

  /// Whether they have the same rules.
  public static func == (left: RuleGroup, right: RuleGroup) -> Bool {
    left === right || (left.digest == right.digest && left.rules == right.rules)
  }

  /// Without a look at its rules.
  public func hash(into hasher: inout Hasher) { hasher.combine(digest) }
}

/// The rules of one direction of a port, in order.
public struct RuleList: Hashable, Sendable, Sequence, ExpressibleByArrayLiteral {
  /// None of them is empty.
  public private(set) var groups: [RuleGroup]

  /// The rules of these groups.
  public init(groups: [RuleGroup]) { self.groups = groups }

  /// These rules.
  public init(_ rules: [FilterRule]) { groups = RuleGroup.groups(of: rules) }

  /// These rules.
  public init(arrayLiteral rules: FilterRule...) { self.init(rules) }

  /// Whether it has no rule, so that everything passes.
  public var isEmpty: Bool { groups.isEmpty }
  /// The rule that is asked first.
  public var first: FilterRule? { groups.first?.rules.first }

  /// Puts a rule before all others.
  public mutating func prepend(_ rule: FilterRule) {
    groups = RuleGroup.groups(of: [rule]) + groups
  }

  /// Goes through the rules.
  public func makeIterator() -> FlattenSequence<[[FilterRule]]>.Iterator {
    groups.map(\.rules).joined().makeIterator()
  }
}
