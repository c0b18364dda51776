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

  mutating func enforce(_ rules: FirewallRules) -> FirewallFindings {
    var findings = FirewallFindings()
    do throws(HostNetworkError) {
      var rules = rules
      var netlink = try NetlinkSocket()
      let links = rules.isEmpty && rules.bridgesResolver == nil ? [] : try netlink.links()
      rules.dockerBridges = FirewallRules.dockerBridges(among: links)
      // Who publishes a port on all hosts cannot know whose clients that would take away.
      let taken = rules.entrances.filter {
        $0.yieldsToPrograms && Netfilter.isTaken(port: $0.key.port, isUDP: $0.key.transport == .udp)
      }
      if !taken.isEmpty { rules.entrances.removeAll(where: taken.contains) }
      var generation = try Netfilter.generation()
      if seen?.generation != generation {
        seen = nil
        findings.wasChanged = !verify()
      }
      let count: UInt64 = try write(rules)
      // Our own transactions are no reason to read anything anew.
      if count > 0, let start = generation, try Netfilter.generation() == start + count {
        generation = start + count
      }
      // A large table is read when it has come to rest.
      if written?.digest == nil, count == 0 || Self.isSmall(rules), !verify() { generation = nil }
      if !rules.isEmpty { try Self.forward() }
      if !isFollowed { findings.obstacles = [moveFlows(to: rules, &netlink)].compactMap(\.self) }
      // Any address that is in no network of the host's own leads to the default route.
      let uplink = try? netlink.socketRoute(to: UnderlayAddress(IPv4Address.faraway))?.interface
      findings.obstacles += try admit(OtherFirewalls(rules, uplink: uplink), in: generation)
      findings.obstacles += taken.map {
        "port \($0.key.port) is not published here, as a program has it; `ss -lntup` shows which"
      }
    } catch {
      // A kernel without nftables has nothing to remove.
      if !rules.isEmpty { findings.failure = error.description }
    }
    return findings
  }

  private static func isSmall(_ rules: FirewallRules) -> Bool {
    rules.entrances.count + (rules.servers?.all.count ?? 0) <= smallCount
  }

  /// Whether the table is as it was written; if it is not, all is written anew.
  private mutating func verify() -> Bool {
    // While others write without a pause it cannot be read, and the next look tries again.
    guard let (rules, digest) = written, !rules.isEmpty, let found = try? TableSurvey() else {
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
  private mutating func write(_ rules: FirewallRules) throws(HostNetworkError) -> UInt64 {
    let before: FirewallRules? = written?.rules
    guard before != rules else { return 0 }
    (written, isFollowed) = (nil, false)
    var count: UInt64 = 0
    func run(_ change: TableChange) throws(HostNetworkError) {
      for commands in change.transactions {
        try Netfilter.run(commands)
        count += 1
      }
    }
    do throws(HostNetworkError) {
      if let before, !before.isEmpty, !rules.isEmpty {
        try run(TableChange(from: before, to: rules))
      } else if !Self.isSmall(rules) || rules.entrances.contains(where: { $0.affinity != nil }) {
        try run(TableChange(from: try TableSurvey(), to: rules))
      } else if !rules.isEmpty || before?.isEmpty != true {
        try run(TableChange(replacingBy: rules))
      }
    } catch {
      // Somebody has changed the table just now, or left in it what cannot be taken apart.
      followed = nil
      try run(TableChange(replacingBy: rules))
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
      let local = Set(try netlink.addresses(of: nil).map(\.prefix.address))
      try TrackedFlow.delete(
        where: StaleFlows(before: followed, now: wanted, local: local).contains)
      (followed, isFollowed) = (wanted, true)
      return nil
    } catch {
      return "flows of UDP stay with targets that are gone: \(error); it takes a kernel with"
        + " CONFIG_NF_CT_NETLINK"
    }
  }

  /// Gives iptables our exceptions, or takes them out; returns what is in the way all the same.
  ///
  /// `generation` is from before this, so a look that writes here is followed by a full one.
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
