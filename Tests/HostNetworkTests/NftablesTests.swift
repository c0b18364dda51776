// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inet
import Nftables
import Testing

@testable import HostNetwork

extension KernelTests {
  @Suite struct NftablesTests {
    private static let subnet = IPv4Prefix(IPv4Address(bits: 0x0A20_0001), clamping: 12)

    private static func commands(adding chains: [NFTChain]) -> [NFTCommand] {
      Array(NFTUpdate(chains: [], sets: [], to: NFTContents(chains: chains)).transactions.joined())
    }

    private func commit(
      _ commands: [NFTCommand], _ family: NFTFamily, in host: TestNamespace
    ) throws {
      try host.run { () throws(HostNetworkError) in
        var netlink = try NetlinkSocket(family: .netfilter)
        try netlink.commit([.addTable] + commands, to: NFTTable(family, "t"))
      }
    }

    private func enforce(in host: TestNamespace) throws -> FirewallSyncResult {
      try host.run { () throws(HostNetworkError) in
        var (reconciler, keeper) = (RuleReconciler(isIPv6: false), NftablesKeeper())
        var rules = FirewallRules()
        rules.exposures = [.init(Self.subnet, masquerades: true)]
        rules.nameServer = .init(port: 53, addresses: [])
        return reconciler.enforce(rules, with: &keeper)
      }
    }

    @Test(arguments: [NFTFamily.inet, .bridge])
    func dualStackTableIsListedLikeItsText(family: NFTFamily) throws {
      let set = NFTSet("s", key: [.source], kind: .intervals, ipVersion: .ip6)
      let elements = ["::/16", "ff00::/8"].compactMap { IPv6Prefix($0) }.map {
        NFTElement([.prefix6($0)])
      }
      let ports: [NFTValue] = [.ports(5...9), .ports(1...6), .port(10), .ports(99...65535)]
      let rules = [
        NFTRule(.match(.inputIndex, .number(1)), .verdict(.goto("d"))),
        NFTRule(.matchAny(.inputInterface, [.name("a"), .name("b")], negated: true), .return),
        NFTRule(.ipVersion(.ip6), .lookup([.source], in: "s"), .accept),
        NFTRule(.ipVersion(.ip), .match(.destination, not: .prefix(Self.subnet)), .drop),
        NFTRule(.match(.transport, .udp), .matchAny(.sourcePort, ports)),
      ]
      let chain = NFTChain("c", .filter(.input, priority: -5, dropsByDefault: true), rules: rules)
      try withNamespaces { made in
        let chains = Self.commands(adding: [chain, NFTChain("d", rules: [])])
        try commit([.addSet(set), .addElements(set, elements)] + chains, family, in: made[0])
        try made[1].execute(
          """
          nft 'table \(family.name) t {
            set s { type ipv6_addr; flags interval; elements = { ::/16, ff00::/8 }; }
            chain c {
              type filter hook input priority -5; policy drop
              iif lo goto d; iifname != { a, b } return; ip6 saddr @s accept
              ip daddr != 10.32.0.0/12 drop; udp sport { 1-10, 99-65535 }
            }
            chain d {}
          }'
          """)
        #expect(try made[0].execute("nft list ruleset") == made[1].execute("nft list ruleset"))
      }
    }

    @Test(arguments: [
      NFTRule(.match(.source, .prefix(subnet))),
      NFTRule(.ipVersion(.ip6), .match(.source, .prefix(subnet))),
      NFTRule(.match(.transport, .number(256))),
      NFTRule(.match(.inputInterface, .name("sixteen-letters!"))),
      NFTRule(.matchTuples([.transport, .sourcePort], [[.tcp]])),
      NFTRule(.matchTuples([.transport, .sourcePort], [[.tcp, .ports(1...2)]])),
    ])
    func valueThatDoesNotFitIsAnError(rule: NFTRule) {
      #expect(throws: NFTEncodingError.self) {
        try NFTBatch([.addRule(rule, chain: "c")], in: NFTTable(.inet, "t"))
      }
    }

    /// 5,000 errors overflow the socket's receive buffer.
    @Test(arguments: [1, 5000]) func failedBatchChangesNothingAndNamesItsFirstError(
      count: Int
    ) throws {
      try withNamespaces(1) { made in
        let failure = try made[0].run { () throws(HostNetworkError) -> String in
          var netlink = try NetlinkSocket(family: .netfilter)
          var failure = ""
          let missing = (0..<count).map { NFTCommand.deleteChain("c\($0)") }
          do throws(HostNetworkError) {
            try netlink.commit([.addTable] + missing + [.addTable], to: NFTTable(.ip, "failed"))
          } catch { failure = error.description }
          try netlink.commit([.addTable], to: NFTTable(.ip, "next"))
          return failure
        }
        #expect(failure.contains("the chain c0 in the table ip failed"))
        #expect(try made[0].execute("nft list tables").split(separator: "\n") == ["table ip next"])
      }
    }

    @Test func setOfManyMessagesIsWrittenWhole() throws {
      let ports = (1...6000).map { NFTValue.port($0) }
      let rule = NFTRule(.match(.transport, .tcp), .matchAny(.destinationPort, ports))
      try withNamespaces(1) { made in
        try commit(Self.commands(adding: [NFTChain("c", rules: [rule])]), .ip, in: made[0])
        #expect(try made[0].execute("nft list ruleset | tr -cd , | wc -c").hasPrefix("5999"))
      }
    }

    @Test func iptablesListsTheExceptionsAndTheyAreWrittenOnce() throws {
      try withNamespaces(1) { made in
        let host = made[0]
        try host.execute("iptables-nft -A INPUT -j REJECT")
        try host.execute("iptables-nft -P FORWARD DROP")
        #expect(try enforce(in: host) == FirewallSyncResult())
        let saved = try host.execute("iptables-nft-save -t filter").split(separator: "\n")
        let accept = "-m comment --comment weft -j ACCEPT"
        let expected = [
          "-A INPUT -d 10.32.0.1/32 -i weft0 -p udp -m udp --dport 53 \(accept)",
          "-A INPUT -d 10.32.0.1/32 -i weft0 -p tcp -m tcp --dport 53 \(accept)",
          "-A INPUT -j REJECT --reject-with icmp-port-unreachable",
          "-A FORWARD -i weft0 \(accept)", "-A FORWARD -o weft0 \(accept)",
        ]
        #expect(saved.filter { $0.hasPrefix("-A") }.map(String.init) == expected)
        let handles = try host.execute("nft -a list table ip filter")
        #expect(try enforce(in: host) == FirewallSyncResult())
        #expect(try host.execute("nft -a list table ip filter") == handles)
      }
    }

    /// libnftables 1.0.6 crashes on the annotations that nft 1.1.2 and newer give a set.
    @Test func tableWithASetOfNewerNftIsRead() throws {
      try withNamespaces(1) { made in
        let host = made[0]
        try commit([], .inet, in: host)
        try host.run { () throws(HostNetworkError) in
          let subsystem = NetfilterHeader(family: 0, resource: UInt16(10).bigEndian)
          var set = NetlinkRequestBuilder(
            type: 0xa09, flags: 0x405, header: NetfilterHeader(family: 1))
          set.append(1, name: "t")
          set.append(2, name: "blocked")
          for (type, value) in [(4, 7), (5, 4), (10, 1)] {
            set.append(type, UInt32(value).bigEndian)
          }
          set.append(13, bytes: [0, 4, 2, 0, 0, 0, 3, 8, 0, 4, 4, 0, 0, 0, 1, 0])
          var begin = NetlinkRequestBuilder(type: 16, flags: 1, header: subsystem)
          var end = NetlinkRequestBuilder(type: 17, flags: 1, header: subsystem)
          var netlink = try NetlinkSocket(family: .netfilter)
          _ = try netlink.exchange(batch: Array(begin.bytes + set.bytes + end.bytes), call: "test")
        }
        let rule = NFTRule(.ipVersion(.ip), .lookup([.destination], in: "blocked"), .drop)
        let chain = NFTChain("in", .filter(.input, priority: 0), rules: [rule])
        try commit(Self.commands(adding: [chain]), .inet, in: host)
        #expect(try enforce(in: host) == FirewallSyncResult())
        let set = NFTSet("blocked", key: [.destination], ipVersion: .ip)
        try commit(
          [.addElements(set, [NFTElement([.address(Self.subnet.address)])])], .inet, in: host)
        #expect(
          try enforce(in: host).blockers.first?.hasPrefix("the chain inet t in drops") == true)
      }
    }
  }
}
