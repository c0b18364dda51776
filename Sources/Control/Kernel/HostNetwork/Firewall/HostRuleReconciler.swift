// SPDX-License-Identifier: Apache-2.0

internal import Glibc
internal import Inet
internal import Nftables

/// Syncs the table `inet weft_host`, IP forwarding and the host's route to the resolver.
struct HostRuleReconciler {
  private var keeper = NftablesKeeper()
  /// The chains that were last requested with success.
  private var written: [NFTChain]?

  /// Returns a status message if the host is left unprotected or cannot forward.
  ///
  /// `forwarded` are the families that Weft needs forwarded; nil leaves forwarding as it is.
  mutating func enforce(_ rules: HostRules, forwarding forwarded: [NFTFamily]?) -> String? {
    do throws(HostNetworkError) {
      var netlink = try NetlinkSocket()
      let bridges = HostBridges(try netlink.bridgesAndPorts(), underlay: rules.underlay)
      // A runtime that found forwarding enabled relies on it.
      for one in IPForwarding.both
      where forwarded?.contains(one.family) == false && bridges.ofGuests.isEmpty {
        if one.isEnabledByWeft { try one.disable() }
      }
      let due = IPForwarding.both.filter { forwarded?.contains($0.family) == true && $0.isOff }
      let links: [Link] = due.isEmpty ? [] : try netlink.links()
      let restricted: [NFTFamily] = IPForwarding.both.filter { one in
        one.isEnabledByWeft || due.contains { $0.family == one.family } && !one.isPartlyOn(links)
      }.map(\.family)
      try write(rules.chains(bridges, restricting: restricted))
      for one in due { try one.enable(links, marking: restricted.contains(one.family)) }
      // This fails while the loopback interface is down; the next sync retries.
      try? netlink.setLoopbackRoute(to: .resolver, from: .localhost, exists: rules.resolver != nil)
      return nil
    } catch {
      let task: String? =
        forwarded?.isEmpty == false
        ? "enable forwarding for containers"
        : rules.guardsPorts ? "close the unauthenticated tunnel ports to local containers" : nil
      return task.map {
        "cannot \($0): \(error); use a kernel with nftables, or set firewall.enabled = false"
      }
    }
  }

  private mutating func write(_ chains: [NFTChain]) throws(HostNetworkError) {
    var filter = try NetlinkSocket(family: .netfilter)
    if try keeper.isIntact(HostRules.table, &filter), chains == written { return }
    written = nil
    do throws(HostNetworkError) {
      try keeper.keep(NFTContents(chains: chains), in: HostRules.table, &filter)
    } catch .system(let error) where [ENOENT, EOPNOTSUPP].contains(error.errno) {
      // A kernel without NAT masquerades no container, so it needs no NAT chain.
      let supported: [NFTChain] = chains.filter { if case .nat = $0.kind { false } else { true } }
      try keeper.keep(NFTContents(chains: supported), in: HostRules.table, &filter)
    }
    written = chains
  }
}

extension IPv4Address {
  /// 169.254.87.53.
  fileprivate static let resolver = IPv4Address(bits: 0xA9FE_5735)
  static let localhost = IPv4Address(bits: 0x7F00_0001)
}
