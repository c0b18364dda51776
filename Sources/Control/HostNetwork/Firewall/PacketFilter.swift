// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import Synchronization

/// The host's packet filter, as far as the control plane works with it.
package protocol PacketFilter: Sendable {
  /// Compares what is there with `rules` and mends it; returns at once, and tells what came of it
  /// on another thread, in the order of the calls.
  func enforce(_ rules: FirewallRules, then: @escaping @Sendable (FirewallSyncResult) -> Void)

  /// Whether a program of the host receives at a port.
  func isTaken(port: UInt16, isUDP: Bool) -> Bool
}

/// What came of a look at the packet filter.
package struct FirewallSyncResult: Equatable, Sendable {
  /// Whether somebody had changed or removed our table.
  package var wasChanged: Bool = false
  /// Why the rules do not hold; nil if they do.
  package var failure: String?
  /// What others drop of the overlay's packets, each with the command that mends it.
  package var blockers: [String] = []

  /// All is well.
  package init() {}
}

/// The packet filter of this process's network namespace.
///
/// It has a queue of its own: beside many rules of others a look takes a tenth of a second.
package final class KernelPacketFilter: PacketFilter {
  private let queue = DispatchQueue(label: "weft.firewall")
  private let keepers: Mutex<(ipv4: RuleReconciler, ipv6: RuleReconciler)> = Mutex(
    (RuleReconciler(isIPv6: false), RuleReconciler(isIPv6: true)))

  /// Touches nothing yet.
  package init() {}

  package func enforce(
    _ rules: FirewallRules, then: @escaping @Sendable (FirewallSyncResult) -> Void
  ) {
    queue.async { then(self.keepers.withLock { Self.enforce(rules, &$0) }) }
  }

  private static func enforce(
    _ rules: FirewallRules, _ keepers: inout (ipv4: RuleReconciler, ipv6: RuleReconciler)
  ) -> FirewallSyncResult {
    // Also without a prefix once, as a predecessor may have had one.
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
