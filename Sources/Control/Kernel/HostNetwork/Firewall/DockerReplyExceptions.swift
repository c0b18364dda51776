// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Nftables

/// Lets replies from the overlay reach clients on Docker's bridges whose addresses were preserved.
///
/// Since version 28, Docker drops packets for a container's address in the iptables table `raw`
/// unless they come from its bridge. That table precedes conntrack and cannot recognise a reply, so
/// the exceptions cover all packets from `weft0`. Weft's forward chain drops the new connections.
struct DockerReplyExceptions {
  private static let baseChain: String = "PREROUTING"
  private static let ownChain: String = "WEFT-REPLIES"

  private let table: NFTTable
  private let bridges: [String]
  /// The subnets of Docker's bridges. Packets for a gateway (the host itself) get no exception.
  private var subnets: [(text: String, gateway: NFTValue, subnet: NFTValue)] = []

  init(_ rules: FirewallRules, links: [Link], isIPv6: Bool, _ netlink: inout NetlinkSocket) {
    (table, bridges) = (NFTTable(isIPv6 ? .ip6 : .ip, "raw"), rules.dockerBridges)
    let keepsSources: Bool =
      rules.servers != nil || !rules.localPods.isEmpty
      || rules.publications.contains(where: \.keepsSource)
    guard keepsSources, !rules.isEmpty else { return }
    // The query fails for a bridge that Docker has deleted in the meantime.
    for link in links where bridges.contains(link.name) {
      if isIPv6 {
        for own in (try? netlink.ipv6Addresses(of: link.index)) ?? []
        where !own.address.isLinkLocal {
          subnets.append(("\(own)", .address6(own.address), .prefix6(own)))
        }
      } else {
        for own in (try? netlink.addresses(of: link.index))?.map(\.prefix) ?? [] {
          subnets.append(("\(own)", .address(own.address), .prefix(own)))
        }
      }
    }
  }

  /// Brings the exceptions up to date. Returns a status message if the kernel refuses them.
  func write(
    updating ruleset: inout ThirdPartyRuleset, _ filter: inout NetlinkSocket
  ) throws(HostNetworkError) -> [String] {
    let changes: [NFTCommand] = commands(for: ruleset)
    guard !changes.isEmpty else { return [] }
    let before: [ChainRule]? = chains(in: ruleset, isLegacy: false)?[Self.baseChain]
    var failure: HostNetworkError?
    do { try filter.commit(changes, to: table) } catch { failure = error }
    ruleset = try ThirdPartyRuleset.nftables()
    // Docker may just have deleted the rule that marks the position. The next sync retries.
    guard let failure, chains(in: ruleset, isLegacy: false)?[Self.baseChain] == before else {
      return []
    }
    return [
      "cannot update the chain \(Self.ownChain), which lets Docker's containers reach published"
        + " ports: \(failure); see `nft list table \(table.family.name) raw`"
    ]
  }

  /// Returns the commands that put the exceptions before Docker's rules; empty if up to date.
  private func commands(for ruleset: ThirdPartyRuleset) -> [NFTCommand] {
    guard let chains = chains(in: ruleset, isLegacy: false), let present = chains[Self.baseChain]
    else { return [] }
    let jumps: [ChainRule] = present.filter { $0.action == .jump(Self.ownChain) }
    let isReached: Bool = present.prefix { !isDockersDrop($0) }.contains(where: jumps.contains)
    // The comments identify the rules, because IPv6 matches are not parsed.
    let installed: [String]? = chains[Self.ownChain]?.compactMap(\.comment)
    if subnets.isEmpty ? installed == nil : isReached && installed == subnets.map(\.text) {
      return []
    }
    var commands: [NFTCommand] = jumps.map { .deleteRule(handle: $0.handle, chain: Self.baseChain) }
    commands += [.addChain(Self.ownChain, .regular), .flushChain(Self.ownChain)]
    guard !subnets.isEmpty else { return commands + [.deleteChain(Self.ownChain)] }
    for (text, gateway, subnet) in subnets {
      commands += [
        .addRule(NFTRule(.match(.destination, gateway), .return), chain: Self.ownChain),
        .addRule(
          NFTRule(.match(.destination, subnet), .accept).commented(text), chain: Self.ownChain),
      ]
    }
    let next: UInt64? = present.first(where: isDockersDrop)?.handle
    let jump = NFTRule(.fromOverlay, .jump(Self.ownChain))
    return commands + [.addRule(jump, chain: Self.baseChain, before: next)]
  }

  /// Returns status messages about the rules of Docker that Weft does not write to.
  func blockers(in ruleset: ThirdPartyRuleset) -> [String] {
    subnets.isEmpty ? [] : legacyBlockers(in: ruleset) + nativeBlockers(in: ruleset)
  }

  /// Docker 29's nftables backend owns its table, and no other table can overrule a drop.
  private func nativeBlockers(in ruleset: ThirdPartyRuleset) -> [String] {
    let own: ThirdPartyRuleset.Table? = ruleset.tables.first {
      $0.family == table.family.name && $0.name == "docker-bridges"
    }
    guard own?.chains["raw-PREROUTING"]?.contains(where: isDockersDrop) == true else { return [] }
    return [
      "Docker's nftables backend drops the replies of published ports to its own containers; set"
        + " \"allow-direct-routing\": true in /etc/docker/daemon.json, and restart Docker"
    ]
  }

  private func legacyBlockers(in ruleset: ThirdPartyRuleset) -> [String] {
    let fromOverlay: ChainRule.Condition = .word(.input, [FirewallRules.interface])
    let deciding: ChainRule? = chains(in: ruleset, isLegacy: true)?[Self.baseChain]?.first {
      isDockersDrop($0) || $0.action == .accept && $0.conditions.contains(fromOverlay)
    }
    guard deciding?.action == .refuse else { return [] }
    return [
      "Docker drops the replies of published ports to its own containers; run: iptables-legacy -t"
        + " raw -I \(Self.baseChain) -i \(FirewallRules.interface)"
        + " -d \(subnets.map(\.text).joined(separator: ",")) -m addrtype ! --dst-type LOCAL"
        + " -j ACCEPT"
    ]
  }

  private func chains(in ruleset: ThirdPartyRuleset, isLegacy: Bool) -> [String: [ChainRule]]? {
    ruleset.tables.first {
      $0.family == table.family.name && $0.name == table.name && $0.isLegacy == isLegacy
    }?.chains
  }

  private func isDockersDrop(_ rule: ChainRule) -> Bool {
    rule.action == .refuse
      && bridges.contains { rule.conditions.contains(.word(.input, [$0], isNegated: true)) }
  }
}
