// SPDX-License-Identifier: Apache-2.0

import HostNetwork
import Inet
import Laboratory
import Testing

extension KernelTests {
  /// No container has a table of its own here, as if it had deleted or bypassed the table.
  @Suite struct HostEndFirewallTests {
    /// Returns which of a TCP connection, a fragmented UDP request and its reply arrive.
    private func probe(
      _ client: TestNamespace, _ server: TestNamespace, _ address: String, _ port: Int,
      from source: String = "::"
    ) throws -> String {
      let script = """
        import ctypes, os, socket
        def bound(path, kind, *address):
          assert ctypes.CDLL(None).setns(os.open(path, os.O_RDONLY), 0) == 0
          one = socket.socket(socket.AF_INET6, kind)
          one.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
          one.bind(address); one.settimeout(0.2)
          return one
        arrived = []
        for kind in socket.SOCK_STREAM, socket.SOCK_DGRAM:
          client = bound("\(client.path)", kind, "\(source)", 0)
          server = bound("\(server.path)", kind, "::", \(port))
          try:
            if kind == socket.SOCK_STREAM:
              server.listen(); client.connect(("\(address)", \(port))); arrived.append("tcp")
              continue
            client.sendto(bytes(4000), ("\(address)", \(port)))
            request = server.recvfrom(4000); arrived.append("udp")
            server.sendto(*request); client.recv(1); arrived.append("reply")
          except OSError: pass
        print(*arrived, end="")
        """
      return try shell("python3 -c '\(script)'")
    }

    @Test(arguments: ["::ffff:10.77.0.", "fd00:5::"])
    func theHostEnforcesAContainersRules(network: String) throws {
      try withNamespaces(4) { all in
        let (host, server, friend, stranger) = (all[0], all[1], all[2], all[3])
        func assign(_ number: Int, to namespace: TestNamespace, on link: String = "p0") throws {
          try namespace.ip("addr replace 10.77.0.\(number)/24 dev \(link)")
          try namespace.ip("addr add fd00:5::\(number)/64 dev \(link) nodad")
        }
        try host.ip("link add br0 address 02:00:00:00:00:09 up type bridge mcast_snooping 0")
        try assign(9, to: host, on: "br0")
        // Otherwise conntrack reassembles the fragments before the bridge forwards them.
        try host.execute(
          "sysctl -e net.bridge.bridge-nf-call-iptables=0 net.bridge.bridge-nf-call-ip6tables=0")
        var firewall = HostEndFirewall()
        firewall.hostAddresses = [try underlay(network + "9")]
        for number in 1...3 {
          try host.ip(
            "link add h\(number) up master br0 type veth peer p0 netns \(all[number].path)")
          try all[number].ip("link set p0 up")
          try assign(number, to: all[number])
          var container = HostEndFirewall.Container()
          let index = InterfaceIndex(rawValue: try host.judgedLink("h\(number)").ifindex)
          container.hostEnds = [
            HostEnd(
              index: index, name: "h\(number)", bridge: "br0",
              addresses: [try underlay("10.77.0.\(number)")])
          ]
          container.overlayAddresses = [try underlay("10.40.0.\(number)")]
          container.secondaryAddresses = [try underlay(network + "\(number)")]
          firewall.containers.append(container)
        }
        let open = "tcp udp reply"
        for client in all[1...] {
          try #require(
            try eventually { try probe(client, host, network + "9", 1) == open ? true : nil } != nil
          )
        }
        func install() throws {
          try host.run { [firewall] () throws(HostNetworkError) in
            try KernelHost().hostEndNetfilter().install(firewall)
          }
          // A saved ruleset loads at boot, when no container's interface exists.
          let saved = "nsenter --net=\(host.path) nft list ruleset"
          #expect(try shell("\(saved) | unshare --net nft -f - 2>&1") == "")
        }
        func only(_ port: UInt128) throws -> [[ContainerFirewall.Rule]] {
          let ports = IntervalSet([port...port])
          let peers = ContainerFirewall.AddressSet([try underlay(network + "2")])
          return [
            [
              .init(allows: true, peers: peers, ports: [6: ports, 17: ports]), .init(allows: false),
            ]
          ]
        }
        firewall.containers[0].firewall.ingress = try only(80)
        firewall.containers[0].firewall.egress = try only(53)
        let wildcard = try underlay(network.hasSuffix(".") ? "0.0.0.0" : "::")
        for transport: UInt8 in [6, 17] {
          for port: UInt16 in [80, 81] {
            firewall.containers[0].bindings.append(
              .init(
                hostAddress: wildcard, hostPort: 8000 + port, containerPort: port,
                transport: transport))
          }
        }
        try install()
        #expect(try probe(friend, server, network + "1", 80) == open)
        #expect(try probe(stranger, server, network + "1", 80) == "")
        #expect(try probe(server, friend, network + "2", 53) == open)
        #expect(try probe(server, friend, network + "2", 80) == "")
        #expect(try probe(server, host, network + "9", 53) == "")
        #expect(try probe(stranger, friend, network + "2", 80) == open)
        // The host's socket stands for docker-proxy.
        #expect(try probe(friend, host, network + "9", 8080) == open)
        #expect(try probe(friend, host, network + "9", 8081) == "")
        #expect(try probe(stranger, host, network + "9", 8080) == "")
        #expect(try probe(stranger, host, network + "9", 8082) == open)
        try host.ip("link set lo up")
        #expect(try probe(host, host, network + "9", 8081) == open)

        // Only a port that every list opens to everybody goes unchecked.
        let toAll = ContainerFirewall.Rule(allows: true, ports: [6: IntervalSet([81...81])])
        firewall.containers[0].firewall.ingress[0].insert(toAll, at: 1)
        try install()
        #expect(try probe(stranger, host, network + "9", 8081) == "tcp")
        #expect(try !host.execute("nft list map inet weft_secondary ports").contains("tcp . 8081"))
        firewall.containers[0].firewall.ingress.append(try only(80)[0] + [toAll])
        try install()
        #expect(try probe(stranger, host, network + "9", 8081) == "")
        #expect(
          try host.execute("nft list ruleset").contains("2 . 53 "), "requests outlast updates")
        try assign(2, to: stranger)
        #expect(try probe(stranger, server, network + "1", 80, from: network + "2") == "")
        #expect(try probe(stranger, host, network + "9", 8080, from: network + "2") == "")

        firewall.containers[0].firewall = ContainerFirewall()
        firewall.containers[0].firewall.blockedSources = .init([try underlay("10.40.0.3")])
        try install()
        #expect(try probe(stranger, server, network + "1", 80, from: network + "3") == "")
        firewall.containers[0].firewall.openPorts = ["h3"]
        try install()
        try stranger.ip("neigh flush dev p0")
        #expect(try probe(stranger, server, network + "1", 80, from: network + "3") == open)
        firewall = HostEndFirewall()
        try install()
        #expect(try host.execute("nft list ruleset").isEmpty)
      }
    }
  }
}
