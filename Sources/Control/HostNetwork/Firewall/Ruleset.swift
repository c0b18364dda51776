// SPDX-License-Identifier: Apache-2.0

/// The rules that others have in the host's packet filter, and what they do with a packet.
///
/// A packet is dropped if any base chain on its way drops it, whatever the others say. Rules may
/// ask what is not known here, such as who sends. Those that drop are taken to mean others, and
/// those that accept the port to mean us.
package struct Ruleset: Sendable {
  /// A table of nftables, or of legacy iptables.
  struct Table: Equatable {
    let family: String
    let name: String
    var isLegacy: Bool = false
    var bases: [BaseChain] = []
    var chains: [String: [ChainRule]] = [:]
  }

  /// A chain that a hook leads into.
  struct BaseChain: Equatable {
    let name: String
    let hook: String
    /// Whether its policy is to drop.
    let drops: Bool
  }

  /// A base chain that drops a packet.
  package struct BlockingChain: Equatable {
    let table: Table
    let base: String
    /// The chain whose rule does it; nil for the policy.
    let culprit: String?
    /// False if a rule before may have accepted it.
    package let isCertain: Bool
  }

  var tables: [Table] = []

  /// The chains that do not let a packet pass.
  package func blockers(to packet: SimulatedPacket) -> [BlockingChain] {
    tables.filter { $0.family != (packet.isIPv6 ? "ip" : "ip6") }.flatMap { table in
      table.bases.filter { packet.direction.hooks.contains($0.hook) }.compactMap { base in
        var walk = ChainTraversal(table: table, packet: packet)
        var culprit: String?
        switch walk.verdict(of: base.name, depth: 0) {
        case .refused(let chain)?: culprit = chain
        case nil where base.drops: break
        default: return nil
        }
        return BlockingChain(
          table: table, base: base.name, culprit: culprit, isCertain: walk.isCertain)
      }
    }
  }
}

/// One packet's way through the chains of a table.
private struct ChainTraversal {
  enum Verdict: Equatable {
    case accepted(byPort: Bool)
    case refused(in: String)
  }

  let table: Ruleset.Table
  let packet: SimulatedPacket
  var isCertain: Bool = true
  var stepsLeft: Int = 100_000

  /// Nil if the chain does not decide.
  mutating func verdict(of chain: String, depth: Int) -> Verdict? {
    var mayHaveReturned = false
    for rule in table.chains[chain] ?? [] {
      stepsLeft -= 1
      guard stepsLeft > 0, depth <= Ruleset.Table.depthMax else { return .accepted(byPort: true) }
      let answers = rule.conditions.map { $0.holds(for: packet) }
      guard !answers.contains(false) else { continue }
      let namesPort = packet.port != nil && rule.conditions.contains(where: \.namesPort)
      var found: Verdict?
      switch rule.action {
      case .accept: found = .accepted(byPort: false)
      case .refuse: found = .refused(in: chain)
      case .return: break
      case .goto(let target): found = verdict(of: target, depth: depth + 1)
      case .jump(let target):
        found = verdict(of: target, depth: depth + 1)
        if found == nil { continue }
      case .next: continue
      case .unknown:
        isCertain = false
        continue
      }
      let isSure = !answers.contains(nil)
      switch found {
      case .accepted(let byPort)?:
        if isSure || byPort || namesPort { return .accepted(byPort: byPort || namesPort) }
        isCertain = false
      case .refused?: if isSure { return mayHaveReturned ? nil : found }
      case nil:
        if isSure { return nil }
        mayHaveReturned = true
      }
    }
    return nil
  }
}

extension Ruleset.Table {
  /// The kernel's limit of jumps within each other.
  fileprivate static let depthMax: Int = 16

  /// Whether a rule refuses all that comes to it.
  ///
  /// A jump does only if its chain does nothing else but log: other rules there are the operator's
  /// decisions, which nothing of ours may come before.
  func refusesAll(_ rule: ChainRule, depth: Int = 0) -> Bool {
    guard rule.conditions.isEmpty, depth <= Self.depthMax else { return false }
    switch rule.action {
    case .refuse: return true
    case .jump(let target), .goto(let target):
      let first: ChainRule? = chains[target]?.first { $0.action != .next }
      return first.map { refusesAll($0, depth: depth + 1) } ?? false
    default: return false
    }
  }
}
