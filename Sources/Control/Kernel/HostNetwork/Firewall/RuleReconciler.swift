// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Inet
internal import Nftables

/// Syncs one address family's table, conntrack entries and exceptions in other firewalls with the
/// desired rules.
struct RuleReconciler {
  /// The installed rules; nil if they are unknown.
  private var written: FirewallRules?
  /// Other software's tables, and the keeper's `foreignTransactionCount` when they were read.
  private var seen: (transactionCount: UInt64, ruleset: ThirdPartyRuleset)?
  /// The NAT rules that all UDP conntrack entries are known to match.
  private var appliedTranslations: StaleNATFlowMatcher.Translations?
  /// Earlier UDP frontends that may have conntrack entries; nil until the installed table is read.
  private var formerFrontends: Set<SocketAddress>?
  /// Whether `appliedTranslations` corresponds to `written`.
  private var isFollowed: Bool = false
  /// The lost backends whose connections have been ended.
  private var lostBackends: Set<FirewallRules.LostBackend> = []
  /// The unreachable backends whose unanswered connections have been moved.
  private var unreachableBackends: FirewallRules.BackendsByFrontend = [:]
  private let isIPv6: Bool
  /// Whether the last requested rules were empty.
  private(set) var isClear: Bool = false

  init(isIPv6: Bool) { self.isIPv6 = isIPv6 }

  mutating func enforce(
    _ rules: FirewallRules, with keeper: inout NftablesKeeper
  ) -> FirewallSyncResult {
    var findings = FirewallSyncResult()
    isClear = rules.isEmpty
    do throws(HostNetworkError) {
      var rules = rules
      var netlink = try NetlinkSocket()
      let links = rules.isEmpty && rules.bridgesResolver == nil ? [] : try netlink.links()
      rules.dockerBridges = FirewallRules.dockerBridges(among: links)
      rules.isConntrackStrict = (try? Sysctl("net/netfilter/nf_conntrack_tcp_loose").value()) == "0"
      // A cluster-wide published port must not divert the clients of a local process.
      let taken = rules.hostFrontends.filter {
        $0.yieldsToListeners && !$0.key.isRange
          && Netfilter.isTaken(
            port: $0.key.port, at: $0.binding?.address, isUDP: $0.key.transport == .udp,
            isIPv6: isIPv6)
      }
      if !taken.isEmpty { rules.hostFrontends.removeAll(where: taken.contains) }
      let excluded: [UInt16] = try rules.excludeListenersFromRanges()
      var filter = try NetlinkSocket(family: .netfilter)
      let transactionCount: UInt64 = try keeper.foreignTransactionCount(&filter)
      if formerFrontends == nil {
        formerFrontends = (try? StaleNATFlowMatcher.installedFrontends(isIPv6: isIPv6)) ?? []
      }
      findings.wasChanged = try !keeper.isIntact(FirewallRules.table(isIPv6: isIPv6), &filter)
      if findings.wasChanged || written == nil { forgetTranslations() }
      if findings.wasChanged || written != rules { try write(rules, with: &keeper, &filter) }
      if !isFollowed {
        findings.blockers = [deleteStaleFlows(to: rules, &netlink)].compactMap(\.self)
      }
      // A kernel without ctnetlink has been reported above. The next sync retries.
      if (try? rules.endLostConnections(except: lostBackends, isIPv6: isIPv6)) != nil {
        lostBackends = rules.lostBackends
      }
      if let all = try? rules.moveUnansweredConnections(except: unreachableBackends, isIPv6: isIPv6)
      {
        unreachableBackends = all
      }
      // Find the interface of the default route.
      let uplink = try? netlink.socketRoute(to: UnderlayAddress(IPv4Address.defaultRouteProbe))?
        .interface
      findings.blockers += try admit(
        ThirdPartyFirewalls(rules, uplink: uplink, isIPv6: isIPv6),
        DockerReplyExceptions(rules, links: links, isIPv6: isIPv6, &netlink),
        after: transactionCount, &filter)
      findings.blockers += (taken.map(\.key.port) + excluded.prefix(8)).map {
        "port \($0) is not published here because it is in use; see `ss -lntup`"
      }
    } catch {
      // A kernel without nftables has nothing to remove.
      if !rules.isEmpty { findings.failure = error.description }
    }
    return findings
  }

  private mutating func forgetTranslations() {
    if let appliedTranslations { formerFrontends?.formUnion(appliedTranslations.frontends) }
    appliedTranslations = nil
  }

  private mutating func write(
    _ rules: FirewallRules, with keeper: inout NftablesKeeper, _ filter: inout NetlinkSocket
  ) throws(HostNetworkError) {
    var contents: NFTContents = rules.contents
    if isIPv6, let prefix: ContainerIPv6Prefix = rules.prefix {
      let translator = IPv6RuleTranslator(prefix, for: [written, rules].compactMap(\.self))
      contents.substitute = { translator.translate($0) }
    }
    written = nil
    isFollowed = false
    let countBefore: UInt64 = keeper.transactionCount
    try keeper.keep(contents, in: FirewallRules.table(isIPv6: isIPv6), &filter)
    written = rules
    // A large update frees many MiB of small allocations, which malloc would retain.
    if keeper.transactionCount > countBefore + 1 { SystemInfo.trimMemory() }
  }

  /// Deletes stale UDP conntrack entries. Returns a message on failure, and the next sync retries.
  private mutating func deleteStaleFlows(
    to rules: FirewallRules, _ netlink: inout NetlinkSocket
  ) -> String? {
    let wanted = StaleNATFlowMatcher.Translations(rules)
    let former: Set<SocketAddress> = formerFrontends ?? []
    isFollowed =
      former.isEmpty
      && (wanted == appliedTranslations || appliedTranslations == nil && rules.isEmpty)
    guard !isFollowed else { return nil }
    do throws(HostNetworkError) {
      var local = Set(try netlink.addresses(of: nil).map(\.prefix.address))
      var shorten: ConntrackFlow.IPv6Mapping?
      if isIPv6 {
        let own: Set<IPv6Address> = Set(try netlink.ipv6Addresses(of: nil).map(\.address))
        shorten = StaleNATFlowMatcher.shortening(
          for: [appliedTranslations, wanted].compactMap(\.self), own: own)
        local = Set(
          rules.exposures.map(\.prefix.address) + [StaleNATFlowMatcher.localIPv6Placeholder])
        local.formUnion(own.compactMap { shorten?($0) })
      }
      let matcher = StaleNATFlowMatcher(
        before: appliedTranslations, formerFrontends: former, now: wanted, local: local)
      try ConntrackFlow.delete(shortening: shorten, where: matcher.contains)
      (appliedTranslations, formerFrontends, isFollowed) = (wanted, [], true)
      return nil
    } catch {
      return "cannot flush UDP flows to removed targets: \(error); use a kernel with "
        + "CONFIG_NF_CT_NETLINK"
    }
  }

  /// Syncs Weft's accept rules in the iptables chains and returns messages about remaining
  /// blockers.
  ///
  /// `transactionCount` predates these writes, so any write makes the next sync a full one.
  private mutating func admit(
    _ others: ThirdPartyFirewalls, _ replies: DockerReplyExceptions,
    after transactionCount: UInt64, _ filter: inout NetlinkSocket
  ) throws(HostNetworkError) -> [String] {
    if seen?.transactionCount != transactionCount { seen = nil }
    var ruleset: ThirdPartyRuleset
    if let seen { ruleset = seen.ruleset } else { ruleset = try ThirdPartyRuleset.nftables() }
    let commands = others.commands(for: ruleset)
    if !commands.isEmpty {
      try filter.commit(commands, to: NFTTable(isIPv6 ? .ip6 : .ip, "filter"))
      ruleset = try ThirdPartyRuleset.nftables()
    }
    let failures: [String] = try replies.write(updating: &ruleset, &filter)
    seen = (transactionCount, ruleset)
    ruleset.tables += ThirdPartyRuleset.Table.legacy()
    return others.blockers(in: ruleset) + replies.blockers(in: ruleset) + failures
  }
}
