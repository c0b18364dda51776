// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

extension RealHosts {
  /// Subnet isolation and anti-spoofing, with two subnets that span two hosts.
  @Suite struct IsolationTests {
    private let a = "net:10.40.1.0/24"
    private let b = "net:10.40.2.0/24"

    @Test(.timeLimit(.minutes(8)), arguments: ["automatic", "engine"])
    func containersKeepToTheirAddressesAndSubnets(datapath: String) throws {
      try MeshBed.run { bed in
        let one = try bed.addHost(1, peers: [2], datapath: datapath)
        let two = try bed.addHost(2, peers: [1], datapath: datapath)
        for host in bed.hosts { try host.start() }
        try one.waitUntilConnected(2)
        let (a1, b1) = (
          try bed.attachByItself(1, to: one, a), try bed.attachByItself(2, to: one, b)
        )
        let (a2, b2) = (
          try bed.attachByItself(3, to: two, a), try bed.attachByItself(4, to: two, b)
        )
        _ = try bed.attach(200, to: one)
        // Isolation must be restored from kernel state after a crash.
        one.kill()
        try one.start()
        #expect(try one.attachments().map(\.isolated) == [true, true, false])
        try a1.pingEventually(a2)
        try b1.pingEventually(b2)
        try failOver(bed, seenBy: a1)
        try expectLease(for: a1, in: bed)
        let carried = try one.status().fast_path?.carried
        let victim = try b2.startPings(b1, every: "0.01")
        for (other, host) in [(b1, one), (b2, two)] {
          try introduce(a1, to: other)
          try expectDrops("otherSubnet", at: host) {
            let isReached = try reaches(a1, other)
            #expect(!isReached)
          }
        }
        try spoof(b1, by: a1, towards: b2, at: one)
        TestContainer.expectNothingLost(victim, atLeast: 10)
        #expect(try datapath == "engine" || one.status().fast_path?.carried != carried)
        try expectNoWayThroughTheHost(one, from: a1, to: b1)
        try one.reload { $0 + "\n[isolation]\nattachments = \"all\"\n" }
        #expect(try one.attachments().map(\.isolated) == [true, true, true, false])
        try one.reload { $0.replacing("\"all\"", with: "\"off\"") }
        try a1.pingUntilAnswered(b1)
        try introduce(a1, to: b1)
        try a1.pingUntilAnswered(b1)
      }
    }

    private func mac(_ container: TestContainer) throws -> String {
      try #require(container.namespace.links().last?["address"] as? String)
    }

    /// Adds routes and neighbour entries so that two containers send directly to each other across
    /// subnets.
    private func introduce(_ one: TestContainer, to other: TestContainer) throws {
      for (own, its) in [(one, other), (other, one)] {
        try own.namespace.ip("route replace \(its.address) dev ethwe")
        try own.namespace.ip("neigh replace \(its.address) lladdr \(mac(its)) dev ethwe")
      }
    }

    private func reaches(_ one: TestContainer, _ other: TestContainer) throws -> Bool {
      try attempt(one.namespace.command(words("ping -c 5 -i 0.01 -W 0.2 \(other.address)"))).status
        == 0
    }

    private func expectDrops(_ reason: String, at host: TestHost, _ send: () throws -> Void) throws
    {
      let before = try host.status().dropped(reason)
      try send()
      try eventually("five are dropped as \(reason)") {
        try host.status().dropped(reason) == before + 5
      }
      #expect(try host.statusText().contains(reason))
    }

    /// Spoofs the victim's MAC address, IP address and ARP replies, and expects drops.
    private func spoof(
      _ victim: TestContainer, by liar: TestContainer, towards other: TestContainer,
      at host: TestHost
    ) throws {
      func hex(_ one: TestContainer) -> String {
        one.address.split(separator: ".").map { String(format: "%02x", Int($0) ?? 0) }.joined()
      }
      let (own, stolen, target) = try (mac(liar), mac(victim), mac(other))
      let ipv4 = "0800 4500001c 00000000 40110000 \(hex(victim)) \(hex(other)) 0009 0009 0008 0000"
      let arp = "0806 0001 0800 0604 0002 \(own) \(hex(victim)) \(target) \(hex(other))"
      let script = """
        import socket, sys
        for _ in range(5):
            frame = bytes.fromhex(sys.argv[1].replace(":", ""))
            socket.socket(socket.AF_PACKET, socket.SOCK_RAW).sendto(frame, ("ethwe", 0))
        """
      for (reason, rest) in [
        ("macSpoofed", stolen + ipv4), ("addressSpoofed", own + ipv4),
        ("addressSpoofed", own + arp),
      ] {
        try expectDrops(reason, at: host) {
          try liar.namespace.run(["python3", "-c", script, target + rest])
        }
      }
    }

    /// Expects both containers to reach the host, but not to reach each other through it.
    private func expectNoWayThroughTheHost(
      _ host: TestHost, from one: TestContainer, to other: TestContainer
    ) throws {
      let gateway = try host.sendQuery(["expose"]).output.trimmingCharacters(in: .newlines)
      for container in [one, other] {
        try container.namespace.ip("route add \(gateway) dev ethwe")
        try container.namespace.run("ping -c 1 -W 10 \(gateway)")
      }
      try one.namespace.ip("route replace \(other.address) via \(gateway)")
      #expect(try !reaches(one, other))
      try host.askMesh("expose", a, b)
      #expect(try !reaches(one, other))
    }

    /// Expects a DHCP server on the other host to give an isolated container its address.
    private func expectLease(for client: TestContainer, in bed: MeshBed) throws {
      let host = bed.hosts[1]
      let server = try bed.attachByItself(12, to: host, "--no-isolation", a)
      let settings = [
        "interface ethwe", "start 10.40.1.251", "end 10.40.1.252", "lease_file /dev/null",
        "static_lease \(try mac(client)) \(client.address)\n",
      ]
      let file = try host.writeConfig(settings.joined(separator: "\n"), name: "udhcpd.conf")
      let process = try server.namespace.start(words("busybox udhcpd -f -a 1 \(file)"))
      defer { process.stop() }
      let asking = words("busybox udhcpc -fnq -i ethwe -t 30 -T 1 -s /bin/true")
      let outcome = try attempt(client.namespace.command(asking))
      #expect("\(outcome)".contains("lease of \(client.address) "))
    }

    /// Checks VRRP failover of an unallocated address between two containers exempt from isolation.
    private func failOver(_ bed: MeshBed, seenBy client: TestContainer) throws {
      let routers = try bed.hosts.enumerated().map { index, host in
        let router = try bed.attachByItself(10 + index, to: host, "--no-isolation", a)
        let settings = [
          "vrrp_instance shared {", "interface ethwe", "version 3", "virtual_router_id 7",
          "priority \(200 - 100 * index)", "advert_int 0.1", "virtual_ipaddress {",
          "10.40.1.250/24", "}", "}\n",
        ]
        let file = try host.writeConfig(settings.joined(separator: "\n"), name: "vrrp")
        let line = "keepalived --vrrp -n -l -G -f \(file) -p \(file).1 -r \(file).2"
        return (container: router, process: try router.namespace.start(words(line)))
      }
      defer { for router in routers { router.process.stop() } }
      for (index, router) in routers.enumerated() {
        try eventually("router \(index) alone has the address, and answers", within: .seconds(20)) {
          let ping = try attempt(client.namespace.command(words("ping -c 1 -W 0.2 10.40.1.250")))
          return try ping.status == 0
            && routers[1].container.namespace.addresses(of: "ethwe").count == index + 1
            && client.namespace.ip("neigh show 10.40.1.250").contains(mac(router.container))
        }
        if index == 0 { try router.container.namespace.ip("link set ethwe down") }
      }
    }
  }
}
