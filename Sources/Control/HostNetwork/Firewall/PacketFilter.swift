// SPDX-License-Identifier: Apache-2.0

internal import Dispatch
internal import Inet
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
  private let queue: DispatchQueue = DispatchQueue(label: "weft.firewall")
  private let keeper: Mutex<RuleKeeper> = Mutex(RuleKeeper())

  /// Touches nothing yet.
  package init() {}

  package func enforce(
    _ rules: FirewallRules, then: @escaping @Sendable (FirewallFindings) -> Void
  ) {
    queue.async { then(self.keeper.withLock { $0.enforce(rules) }) }
  }

  package func isTaken(port: UInt16, isUDP: Bool) -> Bool {
    Netfilter.isTaken(port: port, isUDP: isUDP)
  }
}

/// Compares the kernel's rules with what is wanted, and remembers what spares the next look.
private struct RuleKeeper {
  /// Rules, and how the kernel listed them right after they were written.
  private var written: (rules: FirewallRules, listing: String)?
  /// The tables of others, and the generation of nftables in which they were read and ours was
  /// right.
  private var seen: (generation: UInt64, ruleset: Ruleset)?
  /// What all flows of UDP are known to follow.
  private var followed: StaleFlows.Translations?

  mutating func enforce(_ rules: FirewallRules) -> FirewallFindings {
    var findings = FirewallFindings()
    do throws(HostNetworkError) {
      var rules = rules
      var netlink = try NetlinkSocket()
      let links = rules.isEmpty && rules.bridgesResolver == nil ? [] : try netlink.links()
      rules.dockerBridges = FirewallRules.dockerBridges(among: links)
      // Who publishes a port on all hosts cannot know whose clients that would take away.
      let taken = rules.entrances.filter {
        $0.address == nil && Netfilter.isTaken(port: $0.port, isUDP: $0.isUDP)
      }
      rules.entrances.removeAll(where: taken.contains)
      let generation = try Netfilter.generation()
      if written?.rules != rules || seen?.generation != generation { seen = nil }
      if seen == nil { findings.wasChanged = try write(rules) }
      if findings.wasChanged { followed = nil }
      if !rules.isEmpty { try Self.forward() }
      findings.obstacles = [moveFlows(to: rules, &netlink)].compactMap(\.self)
      // Any address that is in no network of the host's own leads to the default route.
      let uplink = try? netlink.socketRoute(to: IPv4Address(bits: 0xcb00_7101))?.interface
      findings.obstacles += try admit(OtherFirewalls(rules, uplink: uplink), in: generation)
      findings.obstacles += taken.map {
        "port \($0.port) is not published here, as a program has it; `ss -lntup` shows which"
      }
    } catch {
      // A kernel without nftables has nothing to remove.
      if !rules.isEmpty { findings.failure = error.description }
    }
    return findings
  }

  /// Returns whether the same rules had to be written again.
  private mutating func write(_ rules: FirewallRules) throws(HostNetworkError) -> Bool {
    let list = "list table \(FirewallRules.table)"
    let before = written
    if let before, before.rules == rules, (try? Netfilter.run(list)) == before.listing {
      return false
    }
    written = nil
    // Removing the table once more would count as a change, and each look be a full one.
    if !rules.isEmpty || before?.rules.isEmpty != true { try Netfilter.run(rules.commands) }
    guard !rules.isEmpty else {
      written = (rules, "")
      return false
    }
    let listing = try Netfilter.run(list)
    // A table that was flushed just now is no pattern for later looks.
    if listing.contains("\"rule\"") { written = (rules, listing) }
    return before?.rules == rules
  }

  /// Has flows of UDP follow the rules; returns why they do not, and then the next look tries
  /// again.
  private mutating func moveFlows(
    to rules: FirewallRules, _ netlink: inout NetlinkSocket
  ) -> String? {
    let wanted = StaleFlows.Translations(rules)
    guard wanted != followed, followed != nil || !rules.isEmpty else { return nil }
    do throws(HostNetworkError) {
      let local = Set(try netlink.addresses(of: nil).map(\.prefix.address))
      try TrackedFlow.delete(
        where: StaleFlows(before: followed, now: wanted, local: local).contains)
      followed = wanted
      return nil
    } catch {
      return "flows of UDP stay with targets that are gone: \(error); it takes a kernel with"
        + " CONFIG_NF_CT_NETLINK"
    }
  }

  /// Gives iptables our exceptions, or takes them out; returns what is in the way all the same.
  ///
  /// `generation` is from before this look, so one that wrote something is followed by a full one.
  private mutating func admit(
    _ others: OtherFirewalls, in generation: UInt64?
  ) throws(HostNetworkError) -> [String] {
    var ruleset: Ruleset
    if let seen { ruleset = seen.ruleset } else { ruleset = try Ruleset.nftables() }
    let commands = others.commands(for: ruleset)
    if !commands.isEmpty {
      try Netfilter.run(commands.joined(separator: "\n"))
      ruleset = try Ruleset.nftables()
    }
    seen = generation.map { ($0, ruleset) }
    ruleset.tables += Ruleset.Table.legacy()
    return others.obstacles(in: ruleset)
  }

  /// It stays on when the rules go, as others may have come to rely on it.
  private static func forward() throws(HostNetworkError) {
    let setting = KernelSetting("net/ipv4/ip_forward")
    if try setting.value() == "0" { try setting.set("1") }
  }
}
