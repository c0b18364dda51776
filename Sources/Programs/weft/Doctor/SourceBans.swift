// SPDX-License-Identifier: Apache-2.0

import HostAPI
import MeshAPI
import Policy
import ServiceAPI

/// Finds rules that drop forwarded packets by source address, as fail2ban and CrowdSec write them.
/// Clients of another host's published port arrive through the overlay, and never pass such rules.
///
/// It reads the tools' listings, because weftd's model of other firewalls knows neither ipsets nor
/// IPv6 addresses.
struct SourceBans {
  private struct Chain {
    var isOnForwardPath: Bool = false
    var hasBan: Bool = false
    var targets: [String] = []
  }

  /// Drops spoofed addresses of Tailscale's own range, which is no ban.
  private static let tailscaleChain: String = "ts-forward"

  private var chains: [String: Chain] = [:]

  /// The chains with a ban that forwarded packets can reach.
  var names: [String] {
    var pending: [String] = chains.filter(\.value.isOnForwardPath).map(\.key)
    var reached: Set<String> = []
    while let name: String = pending.popLast() {
      if reached.insert(name).inserted { pending += chains[name]?.targets ?? [] }
    }
    return reached.filter { chains[$0]?.hasBan == true && !$0.hasSuffix(Self.tailscaleChain) }
      .sorted()
  }

  /// Reads the output of `iptables-save`.
  init(iptables listing: String) {
    for words in Self.lines(of: listing) where words.first == "-A" && words.count > 2 {
      let name: String = words[1]
      let target: String = Self.word(after: ["-j", "-g"], in: words) ?? ""
      let matchesSource: Bool = words.indices.dropFirst().contains { index in
        let isSet: Bool = words[index] == "--match-set" && words.dropFirst(index + 2).first == "src"
        return words[index - 1] != "!" && (isSet || words[index] == "-s")
      }
      chains[name, default: Chain()].targets.append(target)
      chains[name]?.isOnForwardPath = ["FORWARD", "PREROUTING"].contains(name)
      if matchesSource, ["DROP", "REJECT"].contains(target) { chains[name]?.hasBan = true }
    }
  }

  /// Reads the output of `nft list ruleset`, except for Weft's tables and those of iptables-nft.
  init(nftables listing: String) {
    var (table, name): (String, String) = ("", "")
    for words in Self.lines(of: listing) {
      if words.first == "table" { table = words.dropFirst().prefix(2).joined(separator: " ") }
      if words.first == "chain", words.count > 1 { name = words[1] }
      guard !table.contains(" weft"), !["FORWARD", "PREROUTING"].contains(name) else { continue }
      let key: String = "\(table) \(name)"
      if ["forward", "prerouting"].contains(Self.word(after: ["hook"], in: words)) {
        chains[key, default: Chain()].isOnForwardPath = true
      } else if let target: String = Self.word(after: ["jump", "goto"], in: words) {
        chains[key, default: Chain()].targets.append("\(table) \(target)")
      } else if let source: String = Self.word(after: ["saddr"], in: words), source != "!=",
        !words.contains("fib"), words.contains("drop") || words.contains("reject")
      {
        chains[key, default: Chain()].hasBan = true
      }
    }
  }

  /// Returns a note if this host has bans, and replicas that other hosts publish.
  static func finding(
    for services: [BalancedServiceReport], on host: PeerReference
  ) -> HostCheckResult? {
    let affected: [String] = services.filter { $0.isPublishedByOthers(for: host) }
      .map(\.service.name)
    guard !affected.isEmpty else { return nil }
    func output(_ program: String, _ arguments: String...) throws -> String {
      try ChildProgram(program)?.run(arguments).output ?? ""
    }
    let found: [String]
    do {
      found =
        try SourceBans(iptables: output("iptables-save") + output("ip6tables-save")).names
        + SourceBans(nftables: output("nft", "--terse", "list", "ruleset")).names
    } catch {
      return HostCheckResult(.firewall, .note, "cannot run iptables-save or nft to look for bans")
    }
    guard !found.isEmpty else { return nil }
    return HostCheckResult(
      .firewall, .note,
      "the bans in \(found.joined(separator: ", ")) do not stop clients that reach "
        + "\(affected.joined(separator: ", ")) through another host",
      advice: "ban clients on each host that publishes the port")
  }

  private static func lines(of listing: String) -> [[String]] {
    listing.split(separator: "\n").map { $0.split(whereSeparator: \.isWhitespace).map(String.init) }
  }

  private static func word(after keys: [String], in words: [String]) -> String? {
    words.drop { !keys.contains($0) }.dropFirst().first
  }
}

extension BalancedServiceReport {
  fileprivate func isPublishedByOthers(for host: PeerReference) -> Bool {
    guard service.mode == .ingress, replicas.contains(where: { $0.host == host.nickname }) else {
      return false
    }
    guard let published else { return !service.publish.isEmpty }
    let ownNames: [String?] = [host.nickname.lowercased(), "\(host.name)"]
    return published.compactMap(NetworkLabels.Port.init).contains { !ownNames.contains($0.host) }
  }
}
