// SPDX-License-Identifier: Apache-2.0

internal import FoundationEssentials

/// Chains of other owners that forwarded packets have to pass.
///
/// A packet is dropped if any chain of a hook drops it, whatever our own table says. Docker has
/// iptables drop all that it does not know, and offers `DOCKER-USER` for exceptions: there, or else
/// at the end of `FORWARD`, two rules are added. All other firewalls are only named.
struct OtherFirewalls {
  private struct Chain: Decodable {
    let family: String
    let table: String
    let name: String
    let hook: String?
    let policy: String?

    var place: String { "\(family) \(table) \(name)" }
  }

  private struct Rule: Decodable {
    /// What a statement says, which is not looked at.
    struct Unread: Decodable { init(from decoder: any Decoder) {} }

    let handle: UInt64
    let comment: String?
    let expr: [[String: Unread?]]

    /// Whether nothing behind it is reached.
    var alwaysReturns: Bool { expr.flatMap(\.keys).filter { $0 != "counter" } == ["return"] }
  }

  private struct Entry: Decodable {
    let chain: Chain?
    let rule: Rule?
  }

  private static let dockers: String = "ip filter DOCKER-USER"
  private static let iptables: String = "ip filter FORWARD"
  private static let interface: String = FirewallRules.interface
  /// By it our rules are known among those of others.
  private static let comment: String = "weft"
  private static let accepts: [String] = ["iifname", "oifname"].map { "\($0) \(interface) accept" }

  private let chains: [Chain]

  /// Looks which chains there are.
  init() throws(HostNetworkError) {
    chains = try Self.entries("list chains").compactMap(\.chain)
  }

  /// Adds our rules to iptables, or takes them out; returns what is in the way all the same.
  func admitOverlay(_ isWanted: Bool) throws(HostNetworkError) -> [String] {
    let known = chains.filter { [Self.dockers, Self.iptables].contains($0.place) }
    let home = known.first { $0.place == Self.dockers } ?? known.first { $0.policy == "drop" }
    for chain in known { try mend(chain, hasRules: isWanted && chain.place == home?.place) }
    return isWanted ? obstacles : []
  }

  private func mend(_ chain: Chain, hasRules: Bool) throws(HostNetworkError) {
    let rules = try Self.entries("list chain \(chain.place)").compactMap(\.rule)
    let ours = rules.filter { $0.comment == Self.comment }
    guard ours.count != (hasRules ? Self.accepts.count : 0) else { return }
    // Behind the operator's own rules, which go on deciding first.
    let adding =
      rules.first(where: \.alwaysReturns).map { "insert rule \(chain.place) handle \($0.handle)" }
      ?? "add rule \(chain.place)"
    let commands =
      ours.map { "delete rule \(chain.place) handle \($0.handle)" }
      + (hasRules ? Self.accepts : []).map { "\(adding) \($0) comment \"\(Self.comment)\"" }
    try Netfilter.run(commands.joined(separator: "\n"))
  }

  private var obstacles: [String] {
    var found: [(owner: String, commands: [String])] = []
    for chain in chains
    where chain.hook == "forward" && ["ip", "inet"].contains(chain.family)
      && chain.place != Self.iptables && (chain.policy == "drop" || chain.table == "firewalld")
    {
      // Who names the interface has decided about it.
      let table = try? Netfilter.run("list table \(chain.family) \(chain.table)")
      guard table?.contains("\"\(Self.interface)\"") == false else { continue }
      let trust = "firewall-cmd --permanent --zone=trusted --add-interface=\(Self.interface)"
      found.append(
        chain.table == "firewalld"
          ? ("firewalld", [trust, "firewall-cmd --reload"])
          : ("the chain \(chain.place)", Self.accepts.map { "nft add rule \(chain.place) \($0)" }))
    }
    if Netfilter.legacyDrops(from: Self.interface) {
      let commands = ["-i", "-o"].map {
        "iptables-legacy -A FORWARD \($0) \(Self.interface) -j ACCEPT"
      }
      found.append(("legacy iptables", commands))
    }
    return found.map { owner, commands in
      "\(owner) drops what this host forwards for containers; run: "
        + commands.joined(separator: " && ")
    }
  }

  private static func entries(_ command: String) throws(HostNetworkError) -> [Entry] {
    let text = try Netfilter.run(command)
    let listing = try? JSONDecoder().decode([String: [Entry]].self, from: Data(text.utf8))
    guard let entries = listing?["nftables"] else {
      throw .malformedReply(call: "nft \(command)", reason: "not the JSON of libnftables")
    }
    return entries
  }
}
