// SPDX-License-Identifier: Apache-2.0

import APICore
import Foundation
import Inet
import Nftables
import Testing

@testable import HostNetwork

extension KernelTests {
  @Suite struct NftablesUpdateTests {
    private static func address(_ number: Int) -> IPv4Address {
      IPv4Address(bits: 0x0A20_0000 + UInt32(number))
    }

    /// Returns firewall rules whose features vary with `turn`.
    private static func rules(turn: Int, count: Int) -> FirewallRules {
      var rules = FirewallRules()
      rules.exposures = [.init(IPv4Prefix(address(1), clamping: 12), masquerades: true)]
      rules.localPods = (0..<turn % 3).map { address(turn + $0) }
      if turn % 4 > 0 {
        rules.servers = FirewallRules.NoSNATBackends()
        rules.servers?.all = [address(2), address(turn)]
      }
      rules.hostFrontends = (turn..<turn + count).map { number in
        let transport: ServiceFrontend.Transport = [.tcp, .udp, .sctp][number % 3]
        let place: IPv4Address? = number % 4 == 0 ? nil : address(5000 + number)
        var one = ServiceFrontend(.init(place, port: UInt16(1000 + number), transport))
        let kind = number + turn
        for target in 0..<kind % 3 { one.targets[.init(address(9 + target), port: 80)] = 1 }
        (one.isOfKubernetes, one.isSilent) = (number % 7 > 0, kind % 2 == 0)
        if kind % 4 == 1 { one.localTargets = kind % 8 == 1 ? [:] : one.targets }
        if kind % 5 == 1 { one.affinity = .init(group: one.key, seconds: 60) }
        if kind % 11 == 1 { one.sources = [8, 16].map { IPv4Prefix(address(0), clamping: $0) } }
        return one
      }
      return rules
    }

    private static let table: NFTTable = FirewallRules.table(isIPv6: false)

    private func apply(_ update: NFTUpdate, in host: TestNamespace) throws {
      try host.commit(update.transactions, to: Self.table)
    }

    /// Writes the rules as a newly started daemon does.
    private func takeOver(with rules: FirewallRules, in host: TestNamespace) throws {
      try host.run { () throws(HostNetworkError) in
        var keeper = NftablesKeeper()
        var socket = try NetlinkSocket(family: .netfilter)
        try keeper.keep(rules.contents, in: Self.table, &socket)
      }
    }

    private func listing(_ host: TestNamespace, _ family: String = "ip") throws -> Set<[String]> {
      try host.listing(of: "\(family) weft")
    }

    /// Returns rules of every kind. `hasServers` selects the variant of the pod rules.
    private static func everything(hasServers: Bool) -> FirewallRules {
      var rules = rules(turn: 2, count: 14)
      if !hasServers { rules.servers = nil }
      rules.servers?.local = [address(2)]
      rules.prefix = ContainerIPv6Prefix("fd00:1::/96")
      rules.exposures.append(.init(IPv4Prefix(address(257), clamping: 24), masquerades: false))
      rules.unrouted = [256, 512, 2048].map { IPv4Prefix(address($0), clamping: 24) }
      rules.redirections = [true, false].map {
        .init(port: 70, isUDP: $0, isForOverlay: $0, targets: [2, 7].map(address), targetPort: 71)
      }
      rules.publications = [
        PortBinding(hostPort: 80, port: 80), PortBinding(hostPort: 81, port: 91, transport: .udp),
        PortBinding(hostPort: 100, port: 200, count: 3, transport: .sctp),
        PortBinding(hostAddress: IPv4Address("127.0.0.1"), hostPort: 82, port: 82, count: 2),
        PortBinding(hostAddress: IPv4Address("192.0.2.1"), hostPort: 85, port: 86),
      ].map { PublishedPort($0, to: address(4), from: address(1), keepsSource: $0.port < 90) }
      let choices: [ServiceFrontend.Algorithm] = [
        .roundRobin, .random, .connectionHash, .clientHash,
      ]
      for (index, choice) in choices.enumerated() {
        var one = ServiceFrontend(address(6000 + index), port: 443, isUDP: false)
        one.targets = [.init(address(2), port: 1): 300, .init(address(3), port: 2): 2]
        (one.choice, one.affinity) = (choice, .init(group: one.key, seconds: 600))
        if choice == .random {
          one.isOfKubernetes = true
          one.ipv6 = [address(6001): IPv6Address(high: 0xfd02 << 48, low: 1)]
          one.ipv6Sources = ["::/8", "2001:db8::/33", "ff00::/8"].compactMap { IPv6Prefix($0) }
        }
        rules.hostFrontends.append(one)
      }
      return rules
    }

    /// The fixtures are the commands that release 0.3.0 passed to libnftables for the same rules.
    @Test(arguments: ["ip", "ip6"], ["servers", "pods"])
    func releasedTableIsReproducedAndTakenOver(family: String, variant: String) throws {
      let isIPv6 = family == "ip6"
      let rules = Self.everything(hasServers: variant == "servers").share(ofIPv6: isIPv6)
      let fixture = URL(filePath: #filePath).deletingLastPathComponent()
        .appending(path: "../Fixtures/nftables/\(family)-\(variant).nft")
      try withNamespaces { made in
        let (upgraded, fresh) = (made[0], made[1])
        try upgraded.execute("nft -f \(fixture.path)")
        let released = try listing(upgraded, family).map(Self.withRoutedClients)
          .map(Self.withRuleForEachTarget).map { Self.withIdentitySNAT($0, family) }
        let set = try #require(rules.hostFrontends.last?.clientSets.first)
        let client = "element \(family) weft \(set) '{ \(isIPv6 ? "2001:db8::9" : "192.0.2.9") }'"
        try upgraded.execute("nft add \(client)")
        for host in made {
          let findings = try host.run { () throws(HostNetworkError) in
            var (reconciler, keeper) = (RuleReconciler(isIPv6: isIPv6), NftablesKeeper())
            return (0..<2).map { _ in reconciler.enforce(rules, with: &keeper) }
          }
          #expect(findings == [FirewallSyncResult(), FirewallSyncResult()])
        }
        // This fails if the client has lost its affinity.
        try upgraded.execute("nft delete \(client)")
        // This set and these chains were added later.
        let hasHostPort = rules.hostFrontends.contains {
          $0.key.address == nil && $0.targets != [:]
        }
        let added =
          ["local_containers", "loopback_clients"]
          + (hasHostPort ? ["loopback_frontends", "loopback_replies", "loopback_requests"] : [])
          + ["stray_resets"]
        for host in [fresh, upgraded] {
          let differing = try listing(host, family).symmetricDifference(released)
          #expect(differing.map { $0.dropFirst().first ?? "" }.sorted() == added, "\(differing)")
        }
      }
    }

    /// Since 0.5.0, routed clients keep their source too, unless their subnet is not masqueraded.
    private static func withRoutedClients(_ words: [String]) -> [String] {
      var text = words.joined(separator: " ")
      for (family, subnet) in [("ip", "10.32.1.0/24"), ("ip6", "fd00:1::a20:100/120")] {
        let toServer = "oifname \"weft0\" \(family) daddr . \(family) daddr @servers"
        let toLocal = "\(family) daddr @local_servers"
        text.replace("ct status dnat \(toServer)", with: toServer)
        text.replace(
          toLocal,
          with: "iifname != \"weft0\" fib saddr type != local ct status ! dnat "
            + "\(family) daddr \(subnet) return \(toLocal)")
      }
      return text.split(separator: " ").map(String.init)
    }

    /// Since 0.8.0, no later table can masquerade a source that is to be kept.
    private static func withIdentitySNAT(_ words: [String], _ family: String) -> [String] {
      var text = words.joined(separator: " ")
      let keep = "snat to \(family) saddr"
      if words.dropFirst().first == "to_pods" {
        text.replace("accept", with: "ct status ! dnat \(keep) accept")
        text.replace("ct status dnat \(keep) ct status ! dnat \(keep) accept", with: keep)
      } else if words.dropFirst().first == "sources" {
        for set in ["@local_addresses", "@local_ports"] {
          text.replace("\(set) return", with: "\(set) \(keep)")
        }
      }
      return text.split(separator: " ").map(String.init)
    }

    /// Since 0.5.0, a redirection has no map of its targets.
    private static func withRuleForEachTarget(_ words: [String]) -> [String] {
      let match = #"ip6? daddr (?:\{[^}]*\}|!= \S+ fib daddr type local) \w+ dport 70"#
      let rule = #"((?:iifname "weft0" )?\#(match)) dnat to numgen inc mod 2 map "#
      let targets = #"\{ 0 : (\S+) 1 : (\S+) \}:71"#
      return words.joined(separator: " ")
        .replacingOccurrences(
          of: rule + targets, with: "$1 numgen inc mod 2 < 1 dnat to $2:71 $1 dnat to $3:71",
          options: .regularExpression
        )
        .replacing(/to (fd00:\S+):71\b/) { "to [\($0.1)]:71" }
        .split(separator: " ").map(String.init)
    }

    @Test func changedTableIsLikeOneThatIsWrittenAnew() throws {
      try withNamespaces { made in
        let (changed, fresh) = (made[0], made[1])
        var old = Self.rules(turn: 0, count: 0)
        try takeOver(with: old, in: changed)
        for turn in 1...8 {
          let new = Self.rules(turn: turn, count: turn == 8 ? 0 : 24)
          if turn % 3 == 0 {
            try takeOver(with: new, in: changed)
          } else {
            try apply(NFTUpdate(from: old.contents, to: new.contents), in: changed)
          }
          try fresh.execute("nft flush ruleset")
          try takeOver(with: new, in: fresh)
          #expect(try listing(changed).symmetricDifference(listing(fresh)) == [], "\(turn)")
          old = new
        }
      }
    }

    @Test func changeNamesOneEntranceAndClientsOutlastANewDaemon() throws {
      try withNamespaces(1) { made in
        let (host, old) = (made[0], Self.rules(turn: 1, count: 1000))
        let first = NFTUpdate(from: Self.rules(turn: 1, count: 0).contents, to: old.contents)
        #expect(first.transactions.count > 1)
        try takeOver(with: Self.rules(turn: 1, count: 0), in: host)
        try apply(first, in: host)
        let set = try #require(old.hostFrontends.flatMap(\.clientSets).first)
        try host.execute("nft add element ip weft \(set) '{ 192.0.2.9 }'")
        var new = old
        new.hostFrontends[2].targets[.init(Self.address(99), port: 80)] = 1
        let change = NFTUpdate(from: old.contents, to: new.contents)
        #expect(change.transactions.joined().count < 12)
        try apply(change, in: host)
        try takeOver(with: new, in: host)
        #expect(try host.execute("nft list set ip weft \(set)").contains("192.0.2.9"))
      }
    }
  }
}
