// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import weft

/// `Tests/Clients/moving-in` covers the listings of a real host.
@Suite struct SourceBansTests {
  @Test func onlyBansOfForwardedClientsCountInIptables() {
    let listing: String = """
      -A INPUT -j f2b-sshd
      -A f2b-sshd -s 192.0.2.7/32 -j REJECT --reject-with icmp-port-unreachable
      -A FORWARD ! -s 172.19.0.0/16 -o br-1 -j DROP
      -A FORWARD -j DOCKER-USER
      -A FORWARD -j ts-forward
      -A ts-forward -s 100.64.0.0/10 -o tailscale0 -j DROP
      -A DOCKER-USER -s 192.0.2.8/32 -j ACCEPT
      -A DOCKER-USER -m set --match-set servers dst -j DROP
      -A DOCKER-USER -j f2b-web
      -A DOCKER-USER -j CROWDSEC
      -A f2b-web -s 2001:db8::7/128 -j REJECT
      -A CROWDSEC -m set --match-set banned src -j DROP
      -A
      """
    #expect(SourceBans(iptables: listing).names == ["CROWDSEC", "f2b-web"])
  }

  @Test(arguments: [
    ("wall", "forward", "ip saddr @banned drop", true),
    ("wall", "prerouting", "ip6 saddr 2001:db8::7 reject with tcp reset", true),
    ("wall", "input", "ip saddr @banned drop", false),
    ("wall", "forward", "ip saddr != 192.0.2.0/24 drop", false),
    ("wall", "prerouting", "fib saddr . iif oif missing drop", false),
    ("weft_host", "forward", "ip saddr @others drop", false),
  ])
  func onlyBansOfForwardedClientsCountInNftables(
    table: String, hook: String, rule: String, isBan: Bool
  ) {
    let listing: String = """
      table inet \(table) {
        chain base {
          type filter hook \(hook) priority filter; policy drop;
          jump list
        }
        chain list {
          \(rule)
        }
      }
      """
    #expect(SourceBans(nftables: listing).names == (isBan ? ["inet wall list"] : []))
  }
}
