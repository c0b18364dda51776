// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import Synchronization

/// The host's packet filter, as far as the control plane works with it.
package protocol PacketFilter: Sendable {
  /// Compares what is there with `rules` and mends it; returns at once, and tells what came of it
  /// on another thread, in the order of the calls.
  func enforce(_ rules: FirewallRules, then: @escaping @Sendable (FirewallFindings) -> Void)

  /// Whether a program of the host receives at a port.
  func isTaken(port: UInt16, isUDP: Bool) -> Bool
}

/// What came of a look at the packet filter.
package struct FirewallFindings: Equatable, Sendable {
  /// Whether somebody had changed or removed our table.
  package var wasChanged: Bool = false
  /// Why the rules do not hold; nil if they do.
  package var failure: String?
  /// What others drop of the overlay's packets, each with the command that mends it.
  package var obstacles: [String] = []

  /// All is well.
  package init() {}
}

/// The packet filter of this process's network namespace.
///
/// It has a queue of its own: beside many rules of others a look takes a tenth of a second.
package final class KernelPacketFilter: PacketFilter {
  /// Rules, and how the kernel listed them right after they were written.
  private typealias Written = (rules: FirewallRules, listing: String)

  private let queue: DispatchQueue = DispatchQueue(label: "weft.firewall")
  private let written: Mutex<Written?> = Mutex(nil)

  /// Touches nothing yet.
  package init() {}

  package func enforce(
    _ rules: FirewallRules, then: @escaping @Sendable (FirewallFindings) -> Void
  ) {
    queue.async {
      var findings = FirewallFindings()
      do throws(HostNetworkError) {
        var rules = rules
        if !rules.isEmpty { rules.dockerBridges = try Self.dockerBridges() }
        // Who publishes a port on all hosts cannot know whose clients that would take away.
        let taken = rules.entrances.filter {
          $0.address == nil && Netfilter.isTaken(port: $0.port, isUDP: $0.isUDP)
        }
        rules.entrances.removeAll(where: taken.contains)
        findings.wasChanged = try self.write(rules)
        findings.obstacles = try OtherFirewalls().admitOverlay(!rules.isEmpty)
        findings.obstacles += taken.map {
          "port \($0.port) is not published here, as a program has it; `ss -lntup` shows which"
        }
        if !rules.isEmpty { try Self.forward() }
      } catch {
        // A kernel without nftables has nothing to remove.
        if !rules.isEmpty { findings.failure = error.description }
      }
      then(findings)
    }
  }

  package func isTaken(port: UInt16, isUDP: Bool) -> Bool {
    Netfilter.isTaken(port: port, isUDP: isUDP)
  }

  /// Returns whether the same rules had to be written again.
  private func write(_ rules: FirewallRules) throws(HostNetworkError) -> Bool {
    let list = "list table \(FirewallRules.table)"
    let before = written.withLock { $0 }
    if let before, before.rules == rules, (try? Netfilter.run(list)) == before.listing {
      return false
    }
    written.withLock { $0 = nil }
    try Netfilter.run(rules.commands)
    guard !rules.isEmpty else { return false }
    let listing = try Netfilter.run(list)
    // A table that was flushed just now is no pattern for later looks.
    if listing.contains("\"rule\"") { written.withLock { $0 = (rules, listing) } }
    return before?.rules == rules
  }

  private static func dockerBridges() throws(HostNetworkError) -> [String] {
    var netlink = try NetlinkSocket()
    return try netlink.links().map(\.name).sorted().filter {
      $0.hasPrefix("br-") && $0.dropFirst(3).count(where: \.isHexDigit) == 12
    }
  }

  /// It stays on when the rules go, as others may have come to rely on it.
  private static func forward() throws(HostNetworkError) {
    let setting = KernelSetting("net/ipv4/ip_forward")
    if try setting.value() == "0" { try setting.set("1") }
  }
}
