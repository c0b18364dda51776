// SPDX-License-Identifier: Apache-2.0

import HostNetwork
import Inet
import Testing

private func options(_ address: String, _ station: String, mtu: Int = 1500) throws -> Tap.Options {
  Tap.Options(
    name: "wire0", address: try #require(UnderlayPrefix(address)), mac: try mac(station), mtu: mtu)
}

/// All that a change of the tap can affect, except the link-local address and its state.
private func state(of host: TestNamespace) throws -> [String] {
  let link = try host.judgedLink("wire0")
  return try ["\(link.address ?? "") \(link.mtu)"]
    + [
      "-o address show dev wire0 scope global", "-4 route show table all", "-6 route show",
      "neighbour show nud permanent",
    ].map { try host.ip($0).split(separator: "\n").joined(separator: "; ") }
}

extension KernelTests {
  @Suite struct TapTests {
    @Test(
      arguments: [
        ("192.0.2.7/24", "02:00:00:00:01:01", 1500), ("192.0.2.1/24", "02:00:00:00:01:07", 1500),
        ("10.0.0.7/8", "02:00:00:00:01:07", 9000), ("2001:db8:7::7/64", "02:00:00:00:01:01", 1500),
      ], [false, true])
    func changesOfAFailedDaemonAreUndone(
      change: (address: String, mac: String, mtu: Int), hasSecondAddress: Bool
    ) throws {
      try withNamespaces(1) { namespaces in
        let host = namespaces[0]
        let old = try options("192.0.2.1/24", "02:00:00:00:01:01")
        let new = try options(change.address, change.mac, mtu: change.mtu)
        let tap = try host.run { () throws(HostNetworkError) in try Tap(old) }
        if hasSecondAddress { try host.ip("address add 203.0.113.1/32 dev wire0") }
        for command in [
          "address add 2001:db8::1/64 dev wire0 nodad", "route add 198.18.0.1 dev wire0",
          "route add 10.1.0.0/16 via 198.18.0.1 mtu 1400",
          "route add 198.51.100.0/24 via 192.0.2.2 src 192.0.2.1 metric 7 table 9",
          "route add 2001:db8:1::/48 via 2001:db8::2",
          "neighbour add 192.0.2.2 lladdr 02:00:00:00:01:02 dev wire0",
        ] { try host.ip(command) }
        let before = try state(of: host)
        let kept = try #require(try host.run { tap.release() })
        let passed = try #require(try host.run { tap.release() })
        _ = try host.run { () throws(HostNetworkError) in try Tap.adopt(passed, new) }
        #expect(try state(of: host) != before)
        let resumed = try host.run { () throws(HostNetworkError) in
          try kept.snapshot?.restore()
          return try Tap.adopt(kept, old)
        }
        #expect(try state(of: host) == before)
        withExtendedLifetime(resumed) {}
      }
    }
  }
}
