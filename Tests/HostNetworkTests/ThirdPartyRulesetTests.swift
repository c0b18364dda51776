// SPDX-License-Identifier: Apache-2.0

@testable import HostNetwork
import Inet
import Testing

extension KernelTests {
  /// Tests evaluation of rules installed by the real iptables and nft.
  @Suite struct ThirdPartyRulesetTests {
    /// Returns one character per TCP port: `o` for open, `x` for blocked, `?` for possibly blocked.
    private func states(of ports: [UInt16], in host: TestNamespace) throws -> String {
      let ruleset = try host.run { () throws(HostNetworkError) in try ThirdPartyRuleset.read() }
      return ports.map { port in
        let found = ruleset.blockers(
          to: SimulatedPacket(.input, by: "eth0", isUDP: false, port: port))
        return found.first.map { $0.isCertain ? "x" : "?" } ?? "o"
      }.joined()
    }

    @Test(arguments: ["iptables-nft", "iptables-legacy"])
    func matchesOfIptablesAreUnderstood(program: String) throws {
      try withNamespaces(1) { namespaces in
        let host = namespaces[0]
        for rule in [
          "-N own", "-A own -m addrtype --dst-type LOCAL -j RETURN", "-A own -j DROP",
          "-N user", "-A user -p tcp -m multiport --dports 1,10:12 -j ACCEPT",
          "-A user -p tcp --syn --dport 2 -m state --state NEW -m comment --comment x -j ACCEPT",
          "-A user -p udp --dport 3 -j ACCEPT", "-A user -i eth+ -p tcp --dport 4 -j ACCEPT",
          "-A user ! -i eth0 -p tcp --dport 5 -j ACCEPT", "-A user -p tcp --dport 6 -j LOG",
          "-A INPUT -i lo -j ACCEPT", "-A INPUT -d 224.0.0.251 -j ACCEPT",
          "-A INPUT -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT", "-A INPUT -j own",
          "-A INPUT -j user", "-A INPUT -j REJECT",
        ] { try host.execute("\(program) \(rule)") }
        #expect(try states(of: [1, 2, 3, 4, 5, 6, 7, 11, 13], in: host) == "ooxoxxxox")
        try host.execute("\(program) -D INPUT -j REJECT")
        #expect(try states(of: [3], in: host) == "o")
        try host.execute("\(program) -P INPUT DROP")
        #expect(try states(of: [1, 3], in: host) == "ox")
        try host.execute("\(program) -A INPUT -s 192.0.2.0/24 -j ACCEPT")
        #expect(try states(of: [1, 3], in: host) == "o?")
        try host.execute("\(program) -t raw -A PREROUTING -p tcp --dport 1 -j DROP")
        #expect(try states(of: [1, 2], in: host) == "xo")
      }
    }

    @Test(arguments: [
      ("tcp dport 2-3 accept", "xoo"), ("tcp dport != 2-3 accept", "oxx"),
      ("tcp dport > 2 accept", "xxo"), ("tcp dport != { 1, 3-65535 } accept", "xox"),
      ("tcp sport 9 tcp dport 2 accept", "xox"), ("udp dport 2 accept", "xxx"),
      ("tcp dport vmap { 1 : drop, 2-3 : accept }", "xoo"), ("iif lo accept", "xxx"),
      ("iif != lo counter log meta mark set 1 accept", "ooo"), ("iifname eth accept", "xxx"),
      (#"iifname "eth*" accept"#, "ooo"), (#"iifname { "et*", lo } accept"#, "ooo"),
      ("ct state established,related accept", "xxx"), ("ct state { new, untracked } accept", "ooo"),
      ("ct status dnat accept", "xxx"), ("fib daddr type local accept", "ooo"),
      ("ip saddr 127.0.0.0/8 accept", "xxx"), ("ip daddr 224.0.0.0/4 accept", "xxx"),
      ("ip saddr 10.0.0.0/8 accept", "???"), ("ip protocol { icmp, udp } accept", "xxx"),
      ("meta mark 1 accept", "???"), ("limit rate 1/second accept", "???"),
      ("tcp dport . ip saddr { 1 . 192.0.2.1 } accept", "???"),
      ("tcp dport vmap { 1 : drop, * : accept }", "???"),
    ])
    func expressionIsUnderstoodOrCountsAsUnknown(rule: String, expected: String) throws {
      try withNamespaces(1) { namespaces in
        let chain = "chain in { type filter hook input priority 0; policy drop; \(rule); }"
        try namespaces[0].execute("nft 'table inet wall { \(chain); }'")
        #expect(try states(of: [1, 2, 3], in: namespaces[0]) == expected)
      }
    }

    @Test func setsAndMapsOfNftablesAreLookedInto() throws {
      try withNamespaces(1) { namespaces in
        let host = namespaces[0]
        try host.execute(
          """
          nft 'table inet wall {
            set open { type inet_service; flags interval; elements = { 1, 10-12 }; }
            chain outside { tcp dport @open accept; ip6 saddr fe80::/64 accept; }
            chain in {
              type filter hook input priority 0; policy drop
              ct state vmap { established : accept, invalid : drop }
              iifname vmap { lo : accept, eth0 : jump outside }
            }
          }'
          """)
        #expect(try states(of: [1, 2, 11], in: host) == "oxo")
        try host.execute("nft 'add table inet wall { flags dormant; }'")
        #expect(try states(of: [2], in: host) == "o")
      }
    }
  }
}
