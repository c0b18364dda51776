// SPDX-License-Identifier: Apache-2.0

internal import CNetfilter
internal import Inet
internal import Nftables

/// Compares the kernel's rules of one family with what is wanted, and remembers what spares the
/// next look.
struct RuleReconciler {
  /// Entrances and servers up to which a table is cheap to write whole, and to read back at once.
  private static let smallCount: Int = 256

  /// The rules that the kernel has, and the digest of its table if that was read since.
  private var written: (rules: FirewallRules, digest: Int?)?
  /// The tables of others, and the generation of nftables in which they were read and ours was
  /// right.
  private var seen: (generation: UInt64, ruleset: Ruleset)?
  /// What all flows of UDP are known to follow.
  private var followed: StaleFlows.Translations?
  /// Whether those are the translations of `written`.
  private var isFollowed: Bool = false
  private let isIPv6: Bool
  /// Whether it was told last to have no rules.
  private(set) var isClear: Bool = false
  /// The generations of nftables before and after the last look, if only we wrote between them.
  private(set) var ownGenerations: ClosedRange<UInt64>?

  init(isIPv6: Bool) { self.isIPv6 = isIPv6 }

  /// What the keeper of the other family has written is no reason to read anything anew.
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
      // Who publishes a port on all hosts cannot know whose clients that would take away.
      let taken = rules.hostFrontends.filter {
        $0.yieldsToPrograms
          && Netfilter.isTaken(port: $0.key.port, isUDP: $0.key.transport == .udp, isIPv6: isIPv6)
      }
      if !taken.isEmpty { rules.hostFrontends.removeAll(where: taken.contains) }
      var filter = try NetlinkSocket(family: .netfilter)
      var generation = try filter.nftablesGeneration()
      if seen?.generation != generation {
        seen = nil
        findings.wasChanged = !verify()
      }
      let count: UInt64 = try write(rules, &filter)
      // A large change frees many MiB in small pieces, which the process would keep.
      if count > 1 { cnetfilter_trim_memory() }
      // Our own transactions are no reason to read anything anew.
      if count > 0, let start = generation, try filter.nftablesGeneration() == start + count {
        (generation, ownGenerations) = (start + count, start...start + count)
      }
      // A large table is read when it has come to rest.
      if written?.digest == nil, count == 0 || Self.isSmall(rules), !verify() { generation = nil }
      if !rules.isEmpty { try isIPv6 ? Self.forwardIPv6(links) : Self.forward() }
      if !isFollowed { findings.blockers = [moveFlows(to: rules, &netlink)].compactMap(\.self) }
      // Any address that is in no network of the host's own leads to the default route.
      let uplink = try? netlink.socketRoute(to: UnderlayAddress(IPv4Address.faraway))?.interface
      findings.blockers += try admit(
        ThirdPartyFirewalls(rules, uplink: uplink, isIPv6: isIPv6), in: generation, &filter)
      findings.blockers += taken.map {
        "port \($0.key.port) is not published here because it is in use; see `ss -lntup`"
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

  /// Whether the table is as it was written; if it is not, all is written anew.
  private mutating func verify() -> Bool {
    // While others write without a pause it cannot be read, and the next look tries again.
    guard let (rules, digest) = written, !rules.isEmpty,
      let found = try? NftablesSnapshot(isIPv6: isIPv6)
    else {
      return true
    }
    guard digest.map({ $0 == found.digest }) ?? (found.entryCount == rules.entryCount) else {
      (written, followed) = (nil, nil)
      return false
    }
    written?.digest = found.digest
    return true
  }

  /// Returns the number of transactions.
  private mutating func write(
    _ rules: FirewallRules, _ filter: inout NetlinkSocket
  ) throws(HostNetworkError) -> UInt64 {
    let before: FirewallRules? = written?.rules
    guard before != rules else { return 0 }
    (written, isFollowed) = (nil, false)
    var count: UInt64 = 0
    // To remove the table takes no prefix.
    let prefix: ClusterPrefix = rules.prefix ?? ClusterPrefix(of: .unspecified)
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
      // Somebody has changed the table just now, or left in it what cannot be taken apart.
      followed = nil
      try run(NftablesUpdate(replacingBy: rules))
    }
    written = (rules, nil)
    return count
  }

  /// Has flows of UDP follow the rules; returns why they do not, and then the next look tries
  /// again.
  private mutating func moveFlows(
    to rules: FirewallRules, _ netlink: inout NetlinkSocket
  ) -> String? {
    let wanted = StaleFlows.Translations(rules)
    isFollowed = wanted == followed || followed == nil && rules.isEmpty
    guard !isFollowed else { return nil }
    do throws(HostNetworkError) {
      var local = Set(try netlink.addresses(of: nil).map(\.prefix.address))
      var shorten: ConntrackFlow.IPv6Mapping?
      if isIPv6 {
        let own: Set<IPv6Address> = Set(try netlink.ipv6Addresses(of: nil).map(\.address))
        shorten = StaleFlows.shortening(for: [followed, wanted].compactMap(\.self), own: own)
        local = Set(rules.exposures.map(\.prefix.address) + [StaleFlows.ownOutside])
      }
      try ConntrackFlow.delete(
        shortening: shorten, where: StaleFlows(before: followed, now: wanted, local: local).contains
      )
      (followed, isFollowed) = (wanted, true)
      return nil
    } catch {
      return "cannot flush UDP flows to removed targets: \(error); use a kernel with "
        + "CONFIG_NF_CT_NETLINK"
    }
  }

  /// Gives iptables our exceptions, or takes them out; returns what is in the way all the same.
  ///
  /// `generation` is from before this, so a look that writes here is followed by a full one.
  private mutating func admit(
    _ others: ThirdPartyFirewalls, in generation: UInt64?, _ filter: inout NetlinkSocket
  ) throws(HostNetworkError) -> [String] {
    var ruleset: Ruleset
    if let seen { ruleset = seen.ruleset } else { ruleset = try Ruleset.nftables() }
    let commands = others.commands(for: ruleset)
    if !commands.isEmpty {
      try filter.commit(commands, to: NFTTable(isIPv6 ? .ip6 : .ip, "filter"))
      ruleset = try Ruleset.nftables()
    }
    seen = generation.map { ($0, ruleset) }
    ruleset.tables += Ruleset.Table.legacy()
    return others.blockers(in: ruleset)
  }

  /// It stays on when the rules go, as others may have come to rely on it.
  private static func forward() throws(HostNetworkError) {
    let setting = Sysctl("net/ipv4/ip_forward")
    if try setting.value() == "0" { try setting.set("1") }
  }

  /// The same for IPv6.
  ///
  /// A host that forwards forgets its routers and hears no new ones, except by interfaces whose
  /// `accept_ra` is 2; so those that hear routers now get that first.
  private static func forwardIPv6(_ links: [Link]) throws(HostNetworkError) {
    let setting = Sysctl("net/ipv6/conf/all/forwarding")
    guard try setting.value() == "0" else { return }
    for link in links where !link.isLoopback && !link.name.hasPrefix(FirewallRules.interface) {
      let accepts = Sysctl("net/ipv6/conf/\(link.name)/accept_ra")
      let forwards = Sysctl("net/ipv6/conf/\(link.name)/forwarding")
      if try accepts.value() == "1", try forwards.value() == "0" { try accepts.set("2") }
    }
    try setting.set("1")
  }
}
