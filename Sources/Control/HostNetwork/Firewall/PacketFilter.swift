// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import Synchronization

/// The control plane's interface to the host firewall.
package protocol PacketFilter: Sendable {
  /// Asynchronously syncs the firewall with `rules`. Completions run on another thread, in call
  /// order.
  func enforce(_ rules: FirewallRules, then: @escaping @Sendable (FirewallSyncResult) -> Void)

  /// Whether a host process has bound the port.
  func isTaken(port: UInt16, isUDP: Bool) -> Bool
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
  private let queue = DispatchQueue(label: "weft.firewall")
  private let keepers: Mutex<(ipv4: RuleReconciler, ipv6: RuleReconciler)> = Mutex(
    (RuleReconciler(isIPv6: false), RuleReconciler(isIPv6: true)))

  package init() {}

  package func enforce(
    _ rules: FirewallRules, then: @escaping @Sendable (FirewallSyncResult) -> Void
  ) {
    queue.async { then(self.keepers.withLock { Self.enforce(rules, &$0) }) }
  }

  private static func enforce(
    _ rules: FirewallRules, _ keepers: inout (ipv4: RuleReconciler, ipv6: RuleReconciler)
  ) -> FirewallSyncResult {
    // Sync IPv6 once even without a prefix, to remove a previous daemon's table.
    var other = FirewallSyncResult()
    if rules.prefix != nil || !keepers.ipv6.isClear {
      other = keepers.ipv6.enforce(rules.share(ofIPv6: true))
      keepers.ipv4.ignoreGenerations(keepers.ipv6.ownGenerations)
    }
    var findings: FirewallSyncResult = keepers.ipv4.enforce(rules.share(ofIPv6: false))
    keepers.ipv6.ignoreGenerations(keepers.ipv4.ownGenerations)
    findings.wasChanged = findings.wasChanged || other.wasChanged
    findings.blockers += other.blockers.filter { !findings.blockers.contains($0) }
    if findings.failure == nil, let failure = other.failure {
      findings.blockers.append(
        "the host cannot forward IPv6 for containers: \(failure); use a kernel with nftables and "
          + "IPv6 NAT")
    }
    return findings
  }

  package func isTaken(port: UInt16, isUDP: Bool) -> Bool {
    Netfilter.isTaken(port: port, isUDP: isUDP)
  }
}
