// SPDX-License-Identifier: Apache-2.0

import HostNetwork
import Inet
import Laboratory
import TestSupport
import Testing

@Suite struct IntervalSetTests {
  @Test func rangesMergeAndSplitAtBothEnds() {
    var set = IntervalSet([7...UInt128.max, 0...2, 3...4, 9...9])
    #expect(set.ranges == [0...4, 7...UInt128.max])
    set.remove([0, 2, 5, .max])
    set.insert([5, 6])
    #expect(set.ranges == [1...1, 3...(UInt128.max - 1)])
    #expect(set.contains(3) && !set.contains(2) && !set.contains(.max))
  }
}

extension KernelTests {
  @Suite struct ContainerFirewallTests {
    /// Returns whether a UDP round trip from port 5000 to `port` succeeds.
    private func exchange(
      _ client: TestNamespace, _ server: TestNamespace, _ address: String, _ port: Int
    ) throws -> Bool {
      let script = """
        import ctypes, os, socket
        def bound(path, port):
          assert ctypes.CDLL(None).setns(os.open(path, os.O_RDONLY), 0) == 0
          one = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
          one.bind(("::", port)); one.settimeout(0.3)
          return one
        client, server = bound("\(client.path)", 5000), bound("\(server.path)", \(port))
        try:
          client.sendto(b"x", ("\(address)", \(port)))
          server.sendto(*server.recvfrom(1)); client.recv(1); print("delivered")
        except OSError: pass
        """
      return try shell("python3 -c '\(script)'").contains("delivered")
    }

    @Test func aBridgeIsInternalUntilAPortLeadsToTheHost() throws {
      try withNamespaces(3) { namespaces in
        let (host, pod, nested) = (namespaces[0], namespaces[1], namespaces[2])
        let wanted = AttachSpecification(
          namespacePath: pod.path, addresses: [], mtu: 1400, queueCount: 1, hostEnd: "weft-00000001"
        )
        let (kernel, attached) = try host.run { () throws(HostNetworkError) in
          var generator = SeededGenerator(seed: testSeed(5))
          return (try KernelHost(), try PreparedInterface(wanted, using: &generator).finish())
        }
        let peer = try #require(attached.peer)
        let id = try #require(peer.namespace)
        func scan() throws -> SecondaryLinks {
          try kernel.secondaryLinks(inNamespace: id, excluding: [peer.index])
        }
        try pod.ip("link add br0 up type bridge")
        try pod.ip("tuntap add tap0 mode tap")
        try pod.host.connect("in0", "10.79.0.1/24", to: nested.host, "n0", "10.79.0.2/24")
        for port in ["in0", "tap0", "ethwe"] { try pod.ip("link set \(port) up master br0") }
        let bridge = InterfaceIndex(rawValue: try pod.judgedLink("br0").ifindex)
        #expect(try scan() == SecondaryLinks(internalBridges: [bridge]))

        try host.host.connect("h0", "10.77.0.1/24", to: pod.host, "p0", "10.77.0.2/24")
        let routed = try scan()
        #expect(routed.addresses?.compactMap(\.ipv4).map(\.description) == ["10.77.0.2"])
        #expect(routed.internalBridges == [bridge])
        try pod.ip("link set p0 master br0")
        #expect(try scan().internalBridges.isEmpty)
      }
    }

    @Test(arguments: ["::ffff:10.77.0.", "fd00:5::"])
    func theKernelEnforcesTheRules(network: String) throws {
      try withHosts { host, container in
        try host.ip("addr add fd00:5::1/64 dev h0 nodad")
        try container.ip("addr add fd00:5::2/64 dev p0 nodad")
        let wanted = AttachSpecification(
          namespacePath: container.path, addresses: [try prefix("10.78.0.2/24")], mtu: 1400,
          queueCount: 1, hostEnd: "weft-00000001")
        let (kernel, attached) = try host.run { () throws(HostNetworkError) in
          var generator = SeededGenerator(seed: testSeed(5))
          return (try KernelHost(), try PreparedInterface(wanted, using: &generator).finish())
        }
        let peer = try #require(attached.peer)
        let id = try #require(peer.namespace)
        let bridged = InterfaceIndex(rawValue: try container.judgedLink("p0").ifindex)
        let found = try kernel.secondaryLinks(inNamespace: id, excluding: [peer.index])
        #expect(found.addresses?.prefix(2).map(\.description) == ["10.77.0.2", "fd00:5::2"])
        #expect(found.hostEnds.map(\.index.rawValue) == [try host.judgedLink("h0").ifindex])
        let none = try kernel.secondaryLinks(inNamespace: id, excluding: [peer.index, bridged])
        #expect(none.addresses == nil)

        func inbound(_ port: Int) throws -> Bool {
          try exchange(host, container, network + "2", port)
        }
        func outbound(_ port: Int) throws -> Bool {
          try exchange(container, host, network + "1", port)
        }
        try #require(try eventually { try inbound(1) ? true : nil } != nil)
        let netfilter = try kernel.netfilter(
          in: .init(path: container.path, inode: attached.record.namespaceInode))
        let remote = ContainerFirewall.AddressSet([try underlay(network + "1")])
        var others = ContainerFirewall.AddressSet()
        (others.ipv4, others.ipv6) = (
          IntervalSet([0...0xFFFF_FFFF]), IntervalSet([0...UInt128.max])
        )
        others.remove([try underlay(network + "1")])
        // More elements than one netlink message holds.
        others.ipv4.remove((1...3000).map { UInt128($0) * 2 })
        var firewall = ContainerFirewall()
        firewall.ingress = [
          [
            .init(allows: true, peers: others),
            .init(allows: true, peers: remote, ports: [17: IntervalSet([80...81, 60000...65535])]),
            .init(allows: false),
          ]
        ]
        let ports: [UInt8: IntervalSet] = [6: IntervalSet([0...65535]), 17: IntervalSet([53...53])]
        firewall.egress = [[.init(allows: true, ports: ports), .init(allows: false)]]
        let before = try netfilter.generation()
        try netfilter.install(firewall)
        #expect(try netfilter.generation() != before)
        try host.ip("neigh flush dev h0")
        #expect(try [81, 82, 65535].map(inbound) == [true, false, true])
        #expect(try [53, 80].map(outbound) == [true, false])
        let (near, far) = (try underlay(network + "2"), try underlay(network + "1"))
        #expect(
          try Set(netfilter.packetLog(of: firewall).ages.keys.filter { $0.transport == 17 }) == [
            .init(from: far, to: near, transport: 17, ports: .init(source: 5000, destination: 82)),
            .init(from: near, to: far, transport: 17, ports: .init(source: 5000, destination: 80)),
          ])

        // The log of what passes has no client ports, and changes no verdict. Conntrack
        // still knows the flow to port 53.
        var logging = firewall
        logging.logsPassedPackets = true
        try netfilter.install(logging)
        #expect(try [inbound(80), inbound(82), outbound(53)] == [true, false, true])
        let passed = try netfilter.packetLog(of: logging).ages.keys.filter {
          $0.outcome != .refused
        }
        #expect(
          passed.map { "\($0.outcome) \($0.destination) \($0.ports.destination)" }.sorted() == [
            "answered \(far) 53", "answered \(near) 80", "opened \(near) 80",
          ])

        // Every list has to allow a connection, whatever its position.
        for position in 0...1 {
          var narrowed = firewall
          narrowed.ingress.insert(
            [.init(allows: true, ports: [17: IntervalSet([81...82])]), .init(allows: false)],
            at: position)
          try netfilter.install(narrowed)
          #expect(try [80, 81, 82].map(inbound) == [false, true, false])
        }

        // Prefixes, other ranges and sets; the client has the offset 1.
        let base = try #require((remote.ipv4.ranges + remote.ipv6.ranges).first).lowerBound - 1
        let offsets: [[ClosedRange<UInt128>]] = [
          [0...3], [2...3], [1...2], [2...5], [0...0, 2...3], [1...1, 4...7, 9...9, 11...12],
        ]
        for ranges in offsets {
          let set = IntervalSet(ranges.map { base + $0.lowerBound...base + $0.upperBound })
          var peers = remote
          if remote.ipv4.ranges.isEmpty { peers.ipv6 = set } else { peers.ipv4 = set }
          var ranged = firewall
          ranged.ingress = [[.init(allows: true, peers: peers), .init(allows: false)]]
          try netfilter.install(ranged)
          #expect(try inbound(81) == ranges[0].contains(1), "\(ranges)")
        }

        var everybody = ContainerFirewall.AddressSet()
        everybody.ipv4 = IntervalSet([0...0xFFFF_FFFF])
        everybody.ipv6 = IntervalSet([0...UInt128.max])
        var open = firewall
        open.ingress = [[.init(allows: true, peers: everybody), .init(allows: false)]]
        try netfilter.install(open)
        #expect(try inbound(82))
        #expect(try container.execute("nft list ruleset").contains("ip saddr 0.0.0.0/0 return"))

        // No rule overtakes a rule with the other verdict.
        firewall.egress[0].insert(.init(allows: false, peers: remote), at: 0)
        firewall.egress[0].insert(.init(allows: true, peers: others), at: 0)
        try netfilter.install(firewall)
        #expect(try !outbound(53))

        firewall.blockedSources = remote
        try netfilter.install(firewall)
        #expect(try !inbound(81))
        firewall.exemptInterfaces = [bridged]
        try netfilter.install(firewall)
        #expect(try inbound(82))
        #expect(try container.execute("nft list ruleset").contains("60000-65535"))
        for _ in 0..<2 { try netfilter.install(ContainerFirewall()) }
        #expect(try container.execute("nft list ruleset").isEmpty)
      }
    }
  }
}
