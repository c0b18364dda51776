// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

extension TestHost {
  /// Gives the host the tap `wire0` with these keys, and takes `eth0` away from its stack.
  fileprivate func useUplink(_ keys: String, in config: String) throws {
    try namespace.ip("address flush dev eth0")
    try namespace.run(
      "sysctl -qw net.ipv4.conf.eth0.arp_ignore=8 net.ipv4.conf.eth0.rp_filter=1"
        + " net.ipv6.conf.eth0.disable_ipv6=1")
    try writeConfig(config.replacing("mode = \"automatic\"", with: keys))
  }

  fileprivate func hasProblem(_ words: String) throws -> Bool {
    try status().problems.contains { $0.contains(words) }
  }

  /// Each route with a gateway, as "destination gateway interface".
  fileprivate func gatewayRoutes(_ family: String) throws -> Set<String> {
    let routes = try list(json: namespace.ip("-j \(family) route")).filter { $0["gateway"] != nil }
    return Set(
      routes.map { route in
        ["dst", "gateway", "dev"].compactMap { route[$0] as? String }.joined(separator: " ")
      })
  }
}

extension RealHosts {
  /// The gateway, VLAN and bond of a DPDK or memif underlay. `Tests/VirtualMachine` has NICs.
  @Suite struct UplinkTests {
    private static let dpdk = "mode = 'dpdk'\ndpdk = 'net_af_packet0,iface=eth0'\n"

    @Test(
      .timeLimit(.minutes(5)),
      arguments: [
        ["-4", "192.0.2.1/24", "192.0.2.254", "192.0.2.253", "198.51.100.0/24", "10.9.0."],
        ["-6", "2001:db8::1/64", "fe80::1", "2001:db8::fe", "2001:db8:1::/48", "2001:db8:9::"],
      ])
    func theGatewaysRoutesAreKeptAndYieldToTheHostsOwn(_ row: [String]) throws {
      let (family, address, gateway, other) = (row[0], row[1], row[2], row[3])
      let (rack, management) = (row[4], row[5])
      try MeshBed.run(datapath: "automatic") { bed in
        let host = try bed.addHost(1)
        let socket = host.directory.appendingPathComponent("wire.sock").path
        try host.useUplink(
          "mode = 'memif'\nmemif = '\(socket)'\naddress = '\(address)'\ngateway = '\(gateway)'",
          in: bed.meshConfig(host, 1, interface: "wire0"))
        try host.start()
        func expect(_ routes: Set<String>) throws {
          try eventually("the routes are \(routes)") { try host.gatewayRoutes(family) == routes }
        }
        try expect(["default \(gateway) wire0"])
        #expect(try !host.hasProblem("gateway") && host.statusText().contains("gateway \(gateway)"))

        // The host's own default route can still be added, and wins.
        try host.namespace.ip("link add admin up type veth peer name far")
        try host.namespace.ip("link set far up")
        try host.namespace.ip("address add \(management)1/\(family == "-4" ? 24 : 64) dev admin")
        try host.namespace.ip("\(family) route add default via \(management)2")
        try eventually("that is reported") { try host.hasProblem("default route leaves by admin") }
        let own = "default \(management)2 admin"
        try host.reload { $0.replacing("gateway =", with: "routes = ['\(rack)']\ngateway =") }
        try expect([own, "\(rack) \(gateway) wire0"])
        #expect(try !host.hasProblem("gateway"))

        try host.reload { $0.replacing("'\(gateway)'", with: "'\(other)'") }
        try expect([own, "\(rack) \(other) wire0"])
        for damage in ["\(family) route delete \(rack)", "link delete wire0"] {
          try host.namespace.ip(damage)
          try expect([own, "\(rack) \(other) wire0"])
        }
        try host.reload { $0.replacing("routes =", with: "#").replacing("gateway =", with: "#") }
        try expect([own])
      }
    }

    @Test(.timeLimit(.minutes(5))) func aHostReachesAnotherRackAlsoAfterARestart() throws {
      try MeshBed.run(datapath: "automatic") { bed in
        let (a, b) = (try bed.addHost(1), try bed.addHost(2))
        let router = try bed.addStranger(9)
        try router.ip("address add 198.51.100.9/24 dev eth0")
        try router.run(
          "sysctl -qw net.ipv4.ip_forward=1 net.ipv4.conf.all.send_redirects=0"
            + " net.ipv4.conf.eth0.send_redirects=0")
        try b.namespace.ip("address flush dev eth0")
        try b.namespace.ip("address add 198.51.100.2/24 dev eth0")
        try b.namespace.ip("route add default via 198.51.100.9")
        try a.useUplink(
          Self.dpdk + "address = '192.0.2.1/24'\ngateway = '192.0.2.9'",
          in: bed.meshConfig(a, 1, peers: [2], interface: "wire0")
            .replacing("192.0.2.2", with: "198.51.100.2") + "\n[attachments]\non_stop = 'keep'\n")
        for host in [b, a] { try host.start() }
        let (one, two) = (try bed.attach(1, to: a), try bed.attach(2, to: b))
        try one.pingEventually(two)
        a.kill()
        try a.start()
        try one.pingEventually(two)
        #expect(try a.status().problems == [])
        withExtendedLifetime(router) {}
      }
    }

    @Test(.timeLimit(.minutes(5))) func aBondOnAVLANStartsWithoutAMemberAndTakesItLater() throws {
      try MeshBed.run(datapath: "automatic") { bed in
        let (a, b) = (try bed.addHost(1), try bed.addHost(2))
        let stranger = try bed.addStranger(9)
        try a.useUplink(
          "mode = 'dpdk'\ndpdk = ['net_af_packet1,iface=eth1', 'net_af_packet0,iface=eth0']\n"
            + "bond = 'active-backup'\nvlan = 100\naddress = '192.0.2.1/24'",
          in: bed.meshConfig(a, 1, peers: [2], interface: "wire0"))
        try b.useUplink(
          Self.dpdk + "vlan = 100\naddress = '192.0.2.2/24'",
          in: bed.meshConfig(b, 2, interface: "wire0"))
        for host in [b, a] { try host.start() }
        let (one, two) = (try bed.attach(1, to: a), try bed.attach(2, to: b))
        try one.pingEventually(two)
        #expect(try one.reaches(two, packetOf: a.status().overlay_mtu))
        try a.expectDrop("otherVLAN") {
          try attempt(stranger.command(words("ping -n -q -c 1 -W 0.3 192.0.2.1"))).status != 0
        }
        #expect(try a.hasProblem("member net_af_packet1 is missing"))
        try a.namespace.ip("link add eth1 up type veth peer name spare")
        try eventually("the member joins") {
          try a.statusText().contains("active-backup: net_af_packet1 backup, net_af_packet0 active")
        }
        #expect(try a.status().problems == [] && a.statusText().contains("wire0, VLAN 100, up"))
        try one.pingEventually(two)
        #expect(a.stop() == 0)
      }
    }
  }
}
