// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

extension RealHosts {
  /// The kernel fast path (`datapath = "automatic"`).
  @Suite struct FastPathTests {
    @Test(.timeLimit(.minutes(5))) func everyCarriedFrameIsCountedOnBothHosts() throws {
      try Self.run(containers: 2) { bed in
        let (one, near, far) = (bed.containersOfA[0], bed.containersOfA[1], bed.containersOfB[0])
        try Self.waitUntilCarried(one, far, by: bed.a, bed.b)
        try Self.waitUntilCarried(one, near, by: bed.a)
        let before = (try bed.a.carried(), try bed.b.carried())
        try one.ping(far, count: 50)
        try one.ping(near, count: 20)
        #expect(try bed.a.carried() - before.0 == 140)
        #expect(try bed.b.carried() - before.1 == 100)
        #expect(try bed.a.statusText().contains("within this host and to 192.0.2.2"))
        near.namespace.delete()
        try eventually("nothing keeps a container alive") { try bed.a.attachments().count == 1 }
        try Testbed.expectBalance(bed.a)
        bed.a.stop()
        #expect(try !bed.a.namespace.run("tc qdisc").contains("clsact"))
      }
    }

    /// The old daemon leaves weft0 with an XDP program and offloads disabled.
    @Test(.timeLimit(.minutes(5))) func theHostsOwnStreamsAreCarriedAlsoAfterAFXDP() throws {
      try MeshBed.run(datapath: "automatic") { bed in
        let a = try bed.addHost(1, datapath: "engine")
        let b = try bed.addHost(2, peers: [1])
        for host in bed.hosts { try host.start() }
        a.kill()
        a.datapath = "automatic"
        try a.writeConfig(bed.meshConfig(a, 1))
        try a.start()
        try a.waitUntilConnected(2)
        _ = try a.order("expose 10.32.0.254/24")
        #expect(try a.namespace.run("ethtool -k weft0").contains("tcp-segmentation-offload: on"))
        let host = TestContainer(a.namespace, address: "10.32.0.254")
        // Only the host reaches an isolated container of another subnet.
        let apart = try bed.attachByItself(3, to: a, "net:10.40.0.0/24")
        try apart.namespace.ip("route add 10.32.0.254 dev ethwe")
        try a.namespace.ip("route add 10.40.0.0/24 dev weft0 src 10.32.0.254")
        for other in [try bed.attach(1, to: a), try bed.attach(2, to: b), apart] {
          try Self.expectCarriedStream(host, other, by: a)
          try Self.expectCarriedStream(other, host, by: a)
        }
      }
    }

    /// Runs with an underlay that segments GSO packets like a NIC, and one that passes them whole.
    @Test(.timeLimit(.minutes(5)), arguments: ["off", "on"])
    func streamsArriveUnchangedInLargeSegments(offloads: String) throws {
      try Self.run(containers: 2) { bed in
        for host in [bed.a, bed.b] {
          try host.namespace.run("ethtool -K eth0 tx \(offloads) tso \(offloads) gso \(offloads)")
        }
        let (one, near, far) = (bed.containersOfA[0], bed.containersOfA[1], bed.containersOfB[0])
        let shown = try one.namespace.run("ethtool -k \(try #require(one.interface))")
        #expect(shown.contains("tcp-segmentation-offload: on"))
        for other in [near, far] { try Self.expectCarriedStream(one, other, by: bed.a) }
        for (number, container) in [one, near, far].enumerated() {
          container.address = "fd00::\(number + 1)"
          try container.namespace.ip(
            "address add \(container.address)/64 dev \(try #require(container.interface)) nodad")
        }
        for other in [near, far] { try Self.expectCarriedStream(other, one, by: bed.a) }
      }
    }

    @Test(.timeLimit(.minutes(5)), arguments: [true, false])
    func streamsAreCarriedFromAndToTheKernelsVXLAN(finishesFrames: Bool) throws {
      try Testbed.runWithKernel(finishesFrames: finishesFrames, datapath: "automatic") {
        host, _, pair in
        try Self.expectCarriedStream(pair.0, pair.1, by: host)
        try Self.expectCarriedStream(pair.1, pair.0, by: host)
      }
    }

    @Test(.timeLimit(.minutes(5))) func containersWithTooLargeAnMTUSendSegmentsThatFit() throws {
      try Self.run(containers: 1) { bed in
        for one in bed.containers {
          try one.namespace.ip("link set \(try #require(one.interface)) mtu 1500")
        }
        try Self.expectCarriedStream(bed.containersOfA[0], bed.containersOfB[0], by: bed.b)
      }
    }

    /// The port is closed, so each attempt is one SYN and one RST.
    @Test(.timeLimit(.minutes(5))) func onlySYNsThatAskForTooMuchPassAWorker() throws {
      try Self.run(containers: 1) { bed in
        let (one, far) = (bed.containersOfA[0], bed.containersOfB[0])
        try Self.waitUntilCarried(one, far, by: bed.a, bed.b)
        for (size, carried) in [(1410, 2), (1411, 1)] {
          try one.namespace.ip("route replace \(far.address) dev ethwe advmss \(size)")
          let before = try bed.a.carried()
          _ = try attempt(one.namespace.command(words("nc -nz -w 10 \(far.address) 9")))
          #expect(try bed.a.carried() - before == carried, "segments of \(size) B")
        }
      }
    }

    /// A GSO packet still marked as encapsulated would be dropped when it needs segmentation.
    @Test(.timeLimit(.minutes(5))) func aContainerCanRouteLargeSegmentsOn() throws {
      try Self.run(containers: 1) { bed in
        let (one, far, behind) = (bed.containersOfA[0], bed.containersOfB[0], try TestContainer(9))
        try bed.a.namespace.run("ethtool -K eth0 tx on tso on gso on")
        behind.address = "10.33.0.2"
        try far.namespace.ip(
          "link add out up type veth peer name in netns \(behind.namespace.name)")
        try far.namespace.ip("address add 10.33.0.1/24 dev out")
        try far.namespace.disableOffloads(of: "out")
        try far.namespace.run("sysctl net.ipv4.ip_forward=1")
        try behind.namespace.ip("address add \(behind.prefix) dev in")
        try behind.namespace.ip("link set dev in up")
        try behind.namespace.ip("route add default via 10.33.0.1")
        try one.namespace.ip("route add \(behind.address) via \(far.address)")
        try Self.expectCarriedStream(one, behind, by: bed.b)
        #expect(try far.namespace.run("cat /sys/class/net/out/statistics/tx_dropped") == "0\n")
        #expect(try behind.count(of: "TcpInCsumErrors") == 0)
      }
    }

    @Test(.timeLimit(.minutes(5))) func nothingGoesToWhereAStationIsNoMore() throws {
      try Self.run(containers: 1) { bed in
        let (one, mac) = (bed.containersOfA[0], "02:00:00:00:00:50")
        let (before, after, heir) = try (TestContainer(50), TestContainer(50), TestContainer(51))
        try bed.a.attach(before, mac: mac)
        try Self.waitUntilCarried(one, before, by: bed.a)
        try bed.a.detach(before)
        try bed.a.attach(heir)
        let carried = try bed.a.carried()
        _ = try attempt(one.namespace.command(words("ping -c 5 -i 0.01 -W 0.2 10.32.0.50")))
        #expect(try bed.a.carried() == carried)
        try bed.b.attach(after, mac: mac)
        try Self.waitUntilCarried(one, after, by: bed.a, bed.b)
      }
    }

    @Test(.timeLimit(.minutes(5))) func eachDatapathTakesOverWhatAKilledDaemonHasLeft() throws {
      try Self.run(containers: 1) { bed in
        let (one, far) = (bed.containersOfA[0], bed.containersOfB[0])
        for datapath in ["automatic", "engine", "automatic"] {
          bed.a.kill()
          try bed.a.namespace.run("ping -n -q -c 3 -i 0.01 -W 10 192.0.2.2")
          try bed.a.choose(datapath: datapath)
          try bed.a.start()
          try one.pingEventually(far)
          try Self.expectCarriedStream(one, far, by: bed.b)
          try Self.expectCarriedStream(far, one, by: bed.b)
          if datapath == "engine" {
            #expect(try !bed.a.namespace.allInterfaces().contains { $0.hasPrefix("weft-near") })
            #expect(try bed.a.namespace.run("tc filter show dev eth0 ingress") == "")
          }
          let egress: String = try bed.a.namespace.run("tc filter show dev eth0 egress")
          #expect(egress.contains("weft_lanes") == (datapath == "automatic"))
          try Testbed.expectBalance(bed.a)
        }
        #expect(bed.a.stop() == 0)
        #expect(try bed.a.namespace.allInterfaces() == ["eth0"])
        #expect(try bed.a.namespace.run("tc filter show dev eth0 ingress") == "")
      }
    }

    @Test(.timeLimit(.minutes(5))) func whatSomebodyTakesAwayComesBack() throws {
      try Self.run(containers: 1) { bed in
        let (one, far) = (bed.containersOfA[0], bed.containersOfB[0])
        let port = try #require(try bed.a.attachments().first).host_interface
        try Self.waitUntilCarried(one, far, by: bed.a)
        let devices = ["weft-gate", "weft-vx4789", "weft-near"]
        for damage in ["eth0", port].map({ "tc qdisc del dev \($0) clsact" })
          + devices.map({ "ip link del \($0)" })
        {
          try bed.a.namespace.run(damage)
          // A ping does not need every device, and so may be carried in the middle of a repair.
          try eventually("all devices exist after \(damage)", within: .seconds(30)) {
            try Set(bed.a.namespace.allInterfaces()).isSuperset(of: devices)
          }
          // Force an ARP request, which exercises the punt path too.
          try one.namespace.ip("neigh flush all")
          try Self.waitUntilCarried(one, far, by: bed.a, after: damage)
        }
      }
    }

    @Test(.timeLimit(.minutes(5))) func limitsHoldForSendersOnTheSameHost() throws {
      try Self.run(containers: 2) { bed in
        let (one, near) = (bed.containersOfA[0], bed.containersOfA[1])
        func limits() throws -> Int {
          try near.namespace.run("tc qdisc").components(separatedBy: "rate 20Mbit").count - 1
        }
        func transmitted(at port: String) throws -> Int {
          let text: String = try bed.a.namespace.run("tc -s qdisc show dev \(port) root")
          return Int(text.split(separator: " ").prefix { $0 != "pkt" }.last ?? "") ?? 0
        }
        let port: String = try #require(try bed.a.attachments().first).host_interface
        try Self.waitUntilCarried(one, near, by: bed.a)
        try bed.a.namespace.run("tc qdisc add dev \(port) root tbf rate 1gbit burst 1m limit 1m")
        _ = try bed.a.order("label \(near.address) weft.bandwidth=20mbit")
        for isRestarted in [false, true] {
          if isRestarted {
            bed.a.kill()
            try bed.a.start()
            try Self.waitUntilCarried(one, near, by: bed.a)
          }
          try eventually("frames pass the qdisc") {
            let before: Int = try transmitted(at: port)
            try one.ping(near, count: 20)
            return try transmitted(at: port) - before >= 20
          }
          #expect(try limits() == 2)
        }
        _ = try bed.a.order("label \(near.address) weft.bandwidth-")
        #expect(try limits() == 0)
        try one.ping(near)
      }
    }

    @Test(.timeLimit(.minutes(5))) func traceSeesFramesThatWereCarried() throws {
      try Self.run(containers: 1) { bed in
        let (one, far) = (bed.containersOfA[0], bed.containersOfB[0])
        try Self.waitUntilCarried(one, far, by: bed.a)
        let trace = try bed.a.startTrace("-n", "20")
        try bed.a.waitUntilTraced()
        try one.ping(far, count: 20)
        #expect(try trace.answer().count { $0.length == 98 } >= 5)
        try Self.waitUntilCarried(one, far, by: bed.a)
      }
    }

    @Test(.timeLimit(.minutes(5))) func meshIsCarriedUntilItsPortIsBlocked() throws {
      try MeshBed.run { bed in
        let (one, far) = try Self.join(bed)
        try Self.expectCarriedStream(one, far, by: bed.hosts[1])
        try bed.dropOnWire(udpPort: 6784)
        try eventually("sleeve takes over", within: .seconds(60)) {
          try bed.hosts.allSatisfy { try $0.status().fast_path?.hosts == [] }
        }
        try one.pingEventually(far)
        let stream = try one.transfer(transferLength, to: far, port: 5001)
        #expect(stream.sent == stream.received)
      }
    }

    /// A foreign tc filter can drop decapsulated frames; the host's firewall cannot.
    @Test(.timeLimit(.minutes(5))) func aWayThatDoesNotDeliverIsLeft() throws {
      try Self.run(containers: 1) { bed in
        let (one, far) = (bed.containersOfA[0], bed.containersOfB[0])
        for chain in ["INPUT", "OUTPUT"] {
          try bed.a.namespace.run("iptables -A \(chain) -p udp --dport 4789 -j DROP")
        }
        try Self.waitUntilCarried(one, far, by: bed.a, bed.b)
        // Use IPv6, because IPv4 pings bypass the decapsulation device.
        for (container, address) in [(one, "fd00::1"), (far, "fd00::2")] {
          try container.namespace.ip("address add \(address)/64 dev ethwe nodad")
          container.address = address
        }
        let filter = words("tc filter add dev weft-vx4789 ingress prio 1 bpf da bytecode")
        try bed.a.namespace.run(filter + ["1,6 0 0 2"])
        try one.pingEventually(far)
        // Since Linux 6.3 IPv6 bypasses it too; `CarriedPathsTests` still covers the device.
        let counts = try bed.a.namespace.run("ip -json -stats link show weft-vx4789")
        let isUsed = !counts.contains(#""rx":{"bytes":0,"#)
        #expect(try bed.a.statusText().contains("does not deliver decapsulated frames") == isUsed)
        guard isUsed else { return }
        try eventually("what was lost is counted") {
          try bed.a.status().port("eth0")?.kernel_drops.rx_dropped ?? 0 > 0
        }
      }
    }

    @Test(.timeLimit(.minutes(5))) func changesBetweenKernelAndWorkersLoseNothing() throws {
      try Self.run(containers: 1) { bed in
        let (one, far) = (bed.containersOfA[0], bed.containersOfB[0])
        try Self.waitUntilCarried(one, far, by: bed.a, bed.b)
        let pings = try one.startPings(far, every: "0.002")
        for _ in 0..<3 {
          try bed.a.reload { $0.replacing("datapath = \"automatic", with: "datapath = \"segments") }
          let carried = try bed.a.carried()
          try one.ping(far)
          #expect(try bed.a.carried() == carried)
          try bed.a.reload { $0.replacing("datapath = \"segments", with: "datapath = \"automatic") }
          try Self.waitUntilCarried(one, far, by: bed.a)
        }
        TestContainer.expectNothingLost(pings, atLeast: 10)
      }
    }

    /// TCP streams survive moves and crashes, and a container that reuses a port receives none of
    /// the previous container's traffic.
    @Test(.timeLimit(.minutes(8))) func streamsGoOnWhereTheirEndsLive() throws {
      try MeshBed.run { bed in
        let (one, far) = try Self.join(bed)
        let third = try bed.addHost(3, peers: [1], datapath: "automatic")
        try third.start()
        let (moving, doomed) = (try bed.attach(3, to: bed.hosts[0]), try bed.attach(4, to: third))
        let leaving = try bed.attach(5, to: bed.hosts[1])
        let ends = [far, moving, doomed, leaving]
        for end in ends { try Self.waitUntilCarried(one, end, by: bed.hosts[0]) }
        let streams = try ends.map { try LastingStream(from: one, to: $0) }
        let mac = try bed.hosts[0].attachments().last?.mac
        try bed.hosts[0].detach(moving)
        let successors = [try bed.attach(6, to: bed.hosts[0])]
        try bed.hosts[1].attach(moving, mac: mac)
        for stream in streams { try stream.expectProgress() }
        try bed.hosts[1].askMesh("attach", "--netns", leaving.namespace.path, "10.32.0.55/24")
        try bed.hosts[1].askMesh("detach", "--netns", leaving.namespace.path, leaving.prefix)
        try bed.hosts[1].detach(leaving)
        let later = try bed.attach(7, to: bed.hosts[1])
        try third.namespace.ip("link set eth0 down")
        third.kill()
        for stream in streams[..<2] { try stream.expectProgress() }
        bed.hosts[0].kill()
        try bed.hosts[0].start()
        for stream in streams[..<2] { try stream.expectProgress() }
        // Unknown unicast is flooded but never reaches IP input; a misdirected fast path frame
        // would.
        for heir in successors + [later] {
          #expect(try heir.count(of: "IpInReceives") == 0)
        }
      }
    }

    private static func run(containers: Int, _ test: (Testbed) throws -> Void) throws {
      try Testbed.run(
        containers: containers,
        configure: { for host in [$0.a, $0.b] { try host.choose(datapath: "automatic") } }, test)
    }

    /// Starts two mesh hosts with a container each.
    private static func join(
      _ bed: MeshBed
    ) throws -> (TestContainer, TestContainer) {
      for number in [1, 2] {
        try bed.addHost(
          number, peers: [3 - number], datapath: "automatic")
      }
      for host in bed.hosts { try host.start() }
      let pair = (try bed.attach(1, to: bed.hosts[0]), try bed.attach(2, to: bed.hosts[1]))
      try pair.0.pingEventually(pair.1)
      return pair
    }

    /// Waits until the fast path of each host forwards both a ping and its reply.
    static func waitUntilCarried(
      _ one: TestContainer, _ other: TestContainer, by hosts: TestHost..., after: String = "start"
    ) throws {
      try eventually("a ping is carried after \(after)", within: .seconds(30)) {
        let before = try hosts.map { try $0.carried() }
        let ping = try attempt(one.namespace.command(words("ping -n -c 1 -W 0.5 \(other.address)")))
        return try ping.status == 0 && zip(hosts, before).allSatisfy { try $0.carried() >= $1 + 2 }
      }
    }

    static func expectCarriedStream(
      _ one: TestContainer, _ other: TestContainer, by host: TestHost,
      sourceLocation: SourceLocation = #_sourceLocation
    ) throws {
      try waitUntilCarried(one, other, by: host)
      let before = try host.carried()
      let stream = try one.transfer(transferLength, to: other, port: 5001)
      #expect(stream.sent == stream.received, sourceLocation: sourceLocation)
      #expect(try host.carried() - before > transferLength / 1500, sourceLocation: sourceLocation)
    }
  }
}

extension TestHost {
  fileprivate func carried() throws -> UInt64 { try #require(try status().fast_path).carried }
}
