// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

extension RealHosts {
  /// What servers in data centres have: routed uplinks, others' XDP programs and BIG TCP.
  @Suite struct LargeServerTests {
    @Test(.timeLimit(.minutes(5)), arguments: ["a long word that both hosts know", nil])
    func flowsUseBothUplinksAndBothWorkers(password: String?) throws {
      try MeshBed.run(datapath: "automatic") { bed in
        let a = try bed.addHost(1, password: password)
        let b = try bed.addHost(2, peers: [1], password: password)
        for name in ["eth1", "eth2"] {
          try a.namespace.ip("link add \(name) type veth peer \(name) netns \(b.namespace.name)")
        }
        for (number, host) in [(1, a), (2, b)] {
          try route(host, number)
          try EncryptionTests.setCores([0, 1], of: host)
        }
        let (left, right) = try start(bed)
        try eventually("both uplinks have the filter", within: .seconds(20)) {
          try b.order("status -v").contains("receiving through tc on eth0, eth1")
        }
        // Only load opens the lanes' ports.
        try left.namespace.run("ping -q -c 400 -i 0.01 -s 600 \(right.address)")
        let before = try sentBytes(a)
        try LaneTests.expectSpread(from: left, to: right, on: b)
        let sent = try zip(sentBytes(a), before).map { $0 - $1 }
        #expect(sent.allSatisfy { $0 * 10 >= sent.reduce(0, +) }, "\(sent)")
        try expectFirewallSeesOnlyTheOtherLink(from: a, at: b)

        try a.namespace.ip("link set eth1 down")
        try left.pingEventually(right)
        b.stop()
        #expect(try !b.namespace.run("tc qdisc show").contains("clsact ffff: dev eth"))
      }
    }

    @Test(.timeLimit(.minutes(5))) func fastPathWorksBehindForeignXDPPrograms() throws {
      try MeshBed.run(datapath: "automatic") { bed in
        let a = try bed.addHost(1)
        try bed.addHost(2, peers: [1])
        var foreign = [try ForeignProgram("eth0", in: a.namespace, .generic)]
        let (left, right) = try start(bed)
        let port = try #require(try a.attachments().first?.host_interface)
        foreign.append(try ForeignProgram(port, in: a.namespace, .generic))
        a.kill()
        try a.start()
        try FastPathTests.expectCarriedStream(left, right, by: a)
        #expect(try a.status().underlay.method == "segments")
        #expect(try foreign.allSatisfy { try $0.isAttached() })
      }
    }

    @Test(.timeLimit(.minutes(5))) func bigTCPStaysInTheKernelOrIsReported() throws {
      try MeshBed.run(datapath: "automatic") { bed in
        let a = try bed.addHost(1)
        try bed.addHost(2, peers: [1])
        let (left, right) = try start(bed)
        try FastPathTests.expectCarriedStream(left, right, by: a)
        for (number, container) in [(1, left), (2, right)] {
          try container.namespace.run("sysctl -w net.ipv6.conf.ethwe.disable_ipv6=0")
          try container.namespace.run("sysctl -w net.ipv4.tcp_min_tso_segs=128")
          try container.namespace.ip("address add fd00::\(number)/64 dev ethwe nodad")
          try container.namespace.ip("link set ethwe gso_max_size 196608")
        }
        let sink = try right.namespace.start(words("socat -d -d -u TCP6-LISTEN:5002 /dev/null"))
        defer { sink.stop() }
        try sink.expect("listening")
        func punted() throws -> UInt64 {
          try a.status().workers.map(\.frames.received).reduce(0, +)
        }
        let before = try punted()
        try left.namespace.run(
          words("socat -u -b 1000000 OPEN:/dev/zero,readbytes=100000000 TCP6:[fd00::2]:5002"))
        let isSupported = try !a.namespace.ip("-d link show type vxlan").contains(
          "tso_max_size 65536")
        #expect(try a.statusText().contains("BIG TCP") == !isSupported)
        if isSupported { #expect(try punted() - before < 7000, "a tenth of the segments") }
      }
    }

    private func start(_ bed: MeshBed) throws -> (TestContainer, TestContainer) {
      for host in bed.hosts { try host.start() }
      let (left, right) = (try bed.attach(1, to: bed.hosts[0]), try bed.attach(2, to: bed.hosts[1]))
      try left.pingEventually(right)
      return (left, right)
    }

    /// Moves the host's address to the loopback, with a default route over eth0 and eth1.
    private func route(_ host: TestHost, _ number: Int) throws {
      let (own, other) = (MeshBed.address(number), 3 - number)
      for setting in ["fib_multipath_hash_policy", "conf.all.ignore_routes_with_linkdown"] {
        try host.namespace.run("sysctl -w net.ipv4.\(setting)=1")
      }
      try host.namespace.ip("address flush dev eth0")
      try host.namespace.ip("address add \(own)/32 dev lo")
      for card in 0...2 {
        try host.namespace.ip("address add 198.18.\(card).\(number)/24 dev eth\(card)")
        try host.namespace.ip("link set eth\(card) up")
      }
      try host.namespace.ip(
        "route add default src \(own) nexthop via 198.18.0.\(other) "
          + "nexthop via 198.18.1.\(other)")
    }

    private func sentBytes(_ host: TestHost) throws -> [Int] {
      try ["eth0", "eth1"].map {
        let text = try host.namespace.run("cat /sys/class/net/\($0)/statistics/tx_bytes")
        return try #require(Int(text.filter(\.isNumber)))
      }
    }

    /// The firewall checks the reverse path of trusted sources, so tc must leave eth2 to it.
    private func expectFirewallSeesOnlyTheOtherLink(from a: TestHost, at b: TestHost) throws {
      try b.namespace.run([
        "nft",
        "add table ip t; add chain ip t c { type filter hook prerouting priority -400; }; "
          + "add rule ip t c udp sport 5000 counter drop",
      ])
      for card in 0...2 {
        try a.namespace.run([
          "socat", "-u", "OPEN:/dev/zero,readbytes=\(70 + card)",
          "UDP:192.0.2.2:6783,bind=192.0.2.1:5000,so-bindtodevice=eth\(card)",
        ])
      }
      try eventually("the datagram on eth2 is counted", within: .seconds(10)) {
        try b.namespace.run("nft list table ip t").contains("packets 1 bytes 100 ")
      }
    }
  }
}
