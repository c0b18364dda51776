// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import Nftables
internal import Synchronization

/// The control plane's interface to the host firewall.
package protocol PacketFilter: Sendable {
  /// Asynchronously syncs the firewall with `rules`. Completions run on another thread, in call
  /// order.
  func enforce(_ rules: FirewallRules, then: @escaping @Sendable (FirewallSyncResult) -> Void)

  /// Installs the host's table synchronously, before the guarded ports are opened.
  func protect(_ rules: HostRules)

  /// Whether the table of an exposed host is installed, for example by a previous daemon.
  var hasTable: Bool { get }

  /// Returns the lowest of the ports that a host process has bound.
  func takenPort(among ports: ClosedRange<UInt16>, isUDP: Bool) -> UInt16?
}

/// The outcome of syncing the firewall.
package struct FirewallSyncResult: Equatable, Sendable {
  /// Whether Weft's table had been modified or removed externally.
  package var wasChanged: Bool = false
  /// Why the rules could not be installed, if they were not.
  package var failure: String?
  /// Status messages about other firewalls that drop overlay traffic, each with a fix.
  package var blockers: [String] = []

  package init() {}
}

/// The nftables firewall of this process's network namespace.
///
/// It runs on its own queue, because a sync can take 100 ms on a host with many rules.
package final class KernelPacketFilter: PacketFilter {
  private struct Reconcilers {
    var ipv4 = RuleReconciler(isIPv6: false)
    var ipv6 = RuleReconciler(isIPv6: true)
    /// Shared, so that a change for one family causes no audit of the other.
    var keeper = NftablesKeeper()
  }

  private let queue = DispatchQueue(label: "weft.firewall")
  private let reconcilers: Mutex<Reconcilers> = Mutex(Reconcilers())
  private let host: Mutex<HostRuleReconciler> = Mutex(HostRuleReconciler())
  /// Whether the last sync requested only `HostRules`.
  private let wasIdle: Atomic<Bool> = Atomic(false)

  package init() {}

  /// Removes all of Weft's rules. Forwarding stays enabled only if other software may rely on it.
  package static func removeAll() {
    let filter = KernelPacketFilter()
    _ = filter.sync(FirewallRules())
    for one in IPForwarding.both where one.isEnabledByWeft { try? one.removeMark() }
    filter.protect(HostRules())
    guard var netlink = try? NetlinkSocket(family: .netfilter) else { return }
    let tables: [NFTTable] = [
      PublishedPortTable.table, BridgePortTable.table, StartingPortTable.table, DNSFallback.table,
    ]
    var keeper = NftablesKeeper()
    for table in tables { try? keeper.keep(NFTContents(), in: table, &netlink) }
  }

  package func protect(_ rules: HostRules) {
    // The first sync reports a failure.
    _ = host.withLock { $0.enforce(rules, forwarding: nil) }
  }

  package var hasTable: Bool {
    guard var netlink = try? NetlinkSocket(family: .netfilter) else { return false }
    return (try? netlink.hasTable(FirewallRules.table(isIPv6: false))) == true
  }

  package func enforce(
    _ rules: FirewallRules, then: @escaping @Sendable (FirewallSyncResult) -> Void
  ) {
    queue.async { then(self.sync(rules)) }
  }

  private func sync(_ rules: FirewallRules) -> FirewallSyncResult {
    var findings = FirewallSyncResult()
    let isIdle: Bool = rules.isEmpty && rules.bridgesResolver == nil
    if !wasIdle.exchange(isIdle, ordering: .relaxed) || !isIdle {
      findings = reconcilers.withLock { Self.enforce(rules, &$0) }
    }
    let families: [NFTFamily] = rules.isEmpty ? [] : rules.prefix == nil ? [.ip] : [.ip, .ip6]
    let forwarded: [NFTFamily]? = findings.failure == nil ? families : nil
    if let problem = host.withLock({ $0.enforce(rules.host, forwarding: forwarded) }) {
      findings.blockers.append(problem)
    }
    return findings
  }

  private static func enforce(
    _ rules: FirewallRules, _ reconcilers: inout Reconcilers
  ) -> FirewallSyncResult {
    // Sync IPv6 once even without a prefix, to remove a previous daemon's table.
    var other = FirewallSyncResult()
    if rules.prefix != nil || !reconcilers.ipv6.isClear {
      other = reconcilers.ipv6.enforce(rules.share(ofIPv6: true), with: &reconcilers.keeper)
    }
    var findings: FirewallSyncResult = reconcilers.ipv4.enforce(
      rules.share(ofIPv6: false), with: &reconcilers.keeper)
    findings.wasChanged = findings.wasChanged || other.wasChanged
    findings.blockers += other.blockers.filter { !findings.blockers.contains($0) }
    if findings.failure == nil, let failure = other.failure {
      findings.blockers.append(
        "the host cannot forward IPv6 for containers: \(failure); use a kernel with nftables and "
          + "IPv6 NAT")
    }
    return findings
  }

  package func takenPort(among ports: ClosedRange<UInt16>, isUDP: Bool) -> UInt16? {
    let transport: UInt8 = isUDP ? 17 : 6
    guard ports.count > 1,
      let sockets = try? ContainerSockets.readListeners(transports: [transport])
    else {
      return ports.first { Netfilter.isTaken(port: $0, isUDP: isUDP) }
    }
    return sockets.listeningPorts(among: ports, transport: transport).first {
      !sockets.mayBeClient(port: $0, transport: transport)
    }
  }
}
