// SPDX-License-Identifier: Apache-2.0

/// Other software's firewall rules on the host, and a simulation of their effect on a packet.
///
/// A packet is dropped if any base chain on its path drops it. Conditions on unknown fields, such
/// as the source, are resolved optimistically: drop rules do not match, and rules that accept the
/// port do.
package struct ThirdPartyRuleset: Sendable {
  /// An nftables or legacy iptables table.
  struct Table: Equatable {
    let family: String
    let name: String
    /// Whether the table belongs to iptables-legacy rather than nftables.
    var isLegacy: Bool = false
    var bases: [BaseChain] = []
    var chains: [String: [ChainRule]] = [:]
  }

  /// A chain attached to a netfilter hook.
  struct BaseChain: Equatable {
    let name: String
    let hook: String
    /// Whether the chain's policy is drop.
    let drops: Bool
  }

  /// A base chain that drops a packet.
  package struct BlockingChain: Equatable {
    let table: Table
    /// The base chain's name.
    let base: String
    /// The chain that contains the dropping rule, or nil if the policy drops the packet.
    let droppingChain: String?
    /// Whether the drop is certain; false if an earlier rule may have accepted the packet.
    package let isCertain: Bool
  }

  var tables: [Table] = []

  /// Returns the base chains that would drop the packet.
  package func blockers(to packet: SimulatedPacket) -> [BlockingChain] {
    tables.filter { $0.family != (packet.isIPv6 ? "ip" : "ip6") }.flatMap { table in
      table.bases.filter { packet.direction.hooks.contains($0.hook) }.compactMap { base in
        var walk = ChainTraversal(table: table, packet: packet)
        var droppingChain: String?
        switch walk.verdict(of: base.name, depth: 0) {
        case .refused(let chain)?: droppingChain = chain
        case nil where base.drops: break
        default: return nil
        }
        return BlockingChain(
          table: table, base: base.name, droppingChain: droppingChain, isCertain: walk.isCertain)
      }
    }
  }
}

/// Simulates one packet's traversal of a table's chains.
private struct ChainTraversal {
  enum Verdict: Equatable {
    /// `byPort` is true if a rule on the way matched the port, or the traversal hit its limits.
    case accepted(byPort: Bool)
    /// Dropped or rejected by a rule in the named chain.
    case refused(in: String)
  }

  let table: ThirdPartyRuleset.Table
  let packet: SimulatedPacket
  /// False once a rule that cannot be fully evaluated may have accepted the packet.
  var isCertain: Bool = true
  var stepsLeft: Int = 100_000

  /// Returns nil if the chain returns without a verdict.
  mutating func verdict(of chain: String, depth: Int) -> Verdict? {
    var mayHaveReturned = false
    for rule in table.chains[chain] ?? [] {
      stepsLeft -= 1
      guard stepsLeft > 0, depth <= ThirdPartyRuleset.Table.depthMax else {
        return .accepted(byPort: true)
      }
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

extension ThirdPartyRuleset.Table {
  /// The kernel's limit on nested jumps.
  fileprivate static let depthMax: Int = 16

  /// Whether a rule unconditionally drops or rejects.
  ///
  /// A jump counts only if its chain does nothing else but log. Any other rule there is the
  /// operator's decision, which Weft's rules must not pre-empt.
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
