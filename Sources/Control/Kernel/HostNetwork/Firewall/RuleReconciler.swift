// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Inet
internal import Nftables

/// Syncs one address family's nftables table with the desired rules, caching state to avoid
/// rereads.
struct RuleReconciler {
  /// Up to this many frontends and backends, a table is cheap to rewrite and verify at once.
  private static let smallCount: Int = 256

  /// The installed rules, and the table's digest once it has been read back.
  private var written: (rules: FirewallRules, digest: Int?)?
  /// Other software's tables, and the generation at which they were read and ours was verified.
  private var seen: (generation: UInt64, ruleset: ThirdPartyRuleset)?
  /// The NAT rules that all UDP conntrack entries are known to match.
  private var appliedTranslations: StaleNATFlowMatcher.Translations?
  /// Earlier UDP frontends that may have conntrack entries; nil until the installed table is read.
  private var formerFrontends: Set<SocketAddress>?
  /// Whether `appliedTranslations` corresponds to `written`.
  private var isFollowed: Bool = false
  /// The lost backends whose connections have been ended.
  private var lostBackends: Set<FirewallRules.LostBackend> = []
  private let isIPv6: Bool
  /// Whether the last requested rules were empty.
  private(set) var isClear: Bool = false
  /// The generations spanned by the last sync, if no other process wrote during it.
  private(set) var ownGenerations: ClosedRange<UInt64>?

  init(isIPv6: Bool) { self.isIPv6 = isIPv6 }

  /// Keeps the cache valid across transactions of the other family's reconciler.
  mutating func ignoreGenerations(_ generations: ClosedRange<UInt64>?) {
    guard let generations, seen?.generation == generations.lowerBound else { return }
    seen?.generation = generations.upperBound
  }

  mutating func enforce(_ rules: FirewallRules) -> FirewallSyncResult {
    var findings = FirewallSyncResult()
    (isClear, ownGenerations) = (rules.isEmpty, nil)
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
      var generation = try filter.nftablesGeneration()
      if formerFrontends == nil {
        formerFrontends = (try? StaleNATFlowMatcher.installedFrontends(isIPv6: isIPv6)) ?? []
      }
      if seen?.generation != generation {
        seen = nil
        let state: TableState = verify()
        findings.wasChanged = state == .modified
        if state == .unreadable { generation = nil }
      }
      let count: UInt64 = try write(rules, &filter)
      // A large update frees many MiB of small allocations, which malloc would retain.
      if count > 1 { SystemInfo.trimMemory() }
      // Our own transactions do not invalidate the cache.
      if count > 0, let start = generation, try filter.nftablesGeneration() == start + count {
        (generation, ownGenerations) = (start + count, start...start + count)
      }
      // Read a large table back only once it has stopped changing.
      if written?.digest == nil, count == 0 || Self.isSmall(rules), verify() != .intact {
        generation = nil
      }
      if !isFollowed {
        findings.blockers = [deleteStaleFlows(to: rules, &netlink)].compactMap(\.self)
      }
      // A kernel without ctnetlink has been reported above. The next sync retries.
      if (try? rules.endLostConnections(except: lostBackends, isIPv6: isIPv6)) != nil {
        lostBackends = rules.lostBackends
      }
      // Find the interface of the default route.
      let uplink = try? netlink.socketRoute(to: UnderlayAddress(IPv4Address.defaultRouteProbe))?
        .interface
      findings.blockers += try admit(
        ThirdPartyFirewalls(rules, uplink: uplink, isIPv6: isIPv6),
        DockerReplyExceptions(rules, links: links, isIPv6: isIPv6, &netlink), in: generation,
        &filter)
      findings.blockers += (taken.map(\.key.port) + excluded.prefix(8)).map {
        "port \($0) is not published here because it is in use; see `ss -lntup`"
      }
    } catch {
      // A kernel without nftables has nothing to remove.
      if !rules.isEmpty { findings.failure = error.description }
    }
    return findings
  }

  private static func isSmall(_ rules: FirewallRules) -> Bool {
    rules.hostFrontends.count + (rules.servers?.all.count ?? 0) <= smallCount
  }

  private enum TableState { case intact, modified, unreadable }

  /// Reads the table back, and schedules a full rewrite if it was modified.
  private mutating func verify() -> TableState {
    guard let (rules, digest) = written, !rules.isEmpty else { return .intact }
    // The dump fails under continuous external writes. The next sync retries.
    guard let found = try? NftablesSnapshot(isIPv6: isIPv6) else { return .unreadable }
    guard digest.map({ $0 == found.digest }) ?? (found.entryCount == rules.entryCount) else {
      written = nil
      forgetTranslations()
      return .modified
    }
    written?.digest = found.digest
    return .intact
  }

  private mutating func forgetTranslations() {
    if let appliedTranslations { formerFrontends?.formUnion(appliedTranslations.frontends) }
    appliedTranslations = nil
  }

  /// Returns the number of transactions.
  private mutating func write(
    _ rules: FirewallRules, _ filter: inout NetlinkSocket
  ) throws(HostNetworkError) -> UInt64 {
    let before: FirewallRules? = written?.rules
    guard before != rules else { return 0 }
    (written, isFollowed) = (nil, false)
    var count: UInt64 = 0
    // Removing the table needs no real prefix.
    let prefix: ContainerIPv6Prefix = rules.prefix ?? ContainerIPv6Prefix(of: .unspecified)
    let wording =
      isIPv6 ? IPv6RuleTranslator(prefix, for: [before, rules].compactMap(\.self)) : nil
    let table: NFTTable = FirewallRules.table(isIPv6: isIPv6)
    func run(_ change: NftablesUpdate) throws(HostNetworkError) {
      for commands in change.transactions {
        try filter.commit(commands, to: table) { wording?.translate($0) ?? $0 }
        count += 1
      }
    }
    do throws(HostNetworkError) {
      if let before, !before.isEmpty, !rules.isEmpty {
        try run(NftablesUpdate(from: before, to: rules))
      } else if !Self.isSmall(rules) || rules.hostFrontends.contains(where: { $0.affinity != nil })
      {
        try run(NftablesUpdate(from: try NftablesSnapshot(isIPv6: isIPv6), to: rules))
      } else if !rules.isEmpty || before?.isEmpty != true {
        try run(NftablesUpdate(replacingBy: rules))
      }
    } catch {
      // The table was modified concurrently, or has contents that cannot be removed incrementally.
      forgetTranslations()
      try run(NftablesUpdate(replacingBy: rules))
    }
    written = (rules, nil)
    return count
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
  /// `generation` predates these writes, so any write makes the next sync a full one.
  private mutating func admit(
    _ others: ThirdPartyFirewalls, _ replies: DockerReplyExceptions, in generation: UInt64?,
    _ filter: inout NetlinkSocket
  ) throws(HostNetworkError) -> [String] {
    var ruleset: ThirdPartyRuleset
    if let seen { ruleset = seen.ruleset } else { ruleset = try ThirdPartyRuleset.nftables() }
    let commands = others.commands(for: ruleset)
    if !commands.isEmpty {
      try filter.commit(commands, to: NFTTable(isIPv6 ? .ip6 : .ip, "filter"))
      ruleset = try ThirdPartyRuleset.nftables()
    }
    let failures: [String] = try replies.write(updating: &ruleset, &filter)
    seen = generation.map { ($0, ruleset) }
    ruleset.tables += ThirdPartyRuleset.Table.legacy()
    return others.blockers(in: ruleset) + replies.blockers(in: ruleset) + failures
  }
}
