// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

extension RealHosts {
  /// VLAN attachments. All networks share one subnet, so that any leak between them gets a reply.
  @Suite struct VLANTests {
    @Test(.timeLimit(.minutes(5)), arguments: ["automatic", "engine"])
    func containersLiveBesideAPlainHost(datapath: String) throws {
      try Testbed.runWithKernel(datapath: datapath) { host, _, overlay in
        let plain = try TestContainer(50)
        var relay = try connect(host, to: plain)
        defer { relay.stop() }
        let (one, two) = (
          try attach(11, to: host, "eth1.100"), try attach(12, to: host, "eth1.100")
        )
        let other = try attach(21, to: host, "eth1.200")
        let wire = try Capture("trunk", in: plain.namespace)
        try overlay.0.ping(overlay.1)
        try one.ping(two)
        try plain.namespace.run("ping -c 1 -W 10 -M do -s 1472 \(one.address)")
        try expectStreams(one, plain)
        try expectLease(from: plain, at: host)
        try expectTrace(at: host) { try plain.ping(one) }
        try expectApart([one, other, overlay.0], at: host)
        #expect(try host.namespace.run("bridge fdb show dev eth1").contains(mac(of: two)))
        try two.namespace.ip("link set vlan100 address 02:00:00:00:01:12")
        try two.pingUntilAnswered(plain)
        try eventually("the old address has left the card") {
          try !host.namespace.run("bridge fdb show dev eth1").contains("02:00:00:00:00:12")
        }

        host.kill()
        #expect(try !host.namespace.run("bridge fdb show dev eth1").contains(mac(of: one)))
        try host.start()
        try one.pingUntilAnswered(plain)
        wire.stop()
        let senders = try [one, other, overlay.0].map { try mac(of: $0) }
        let tags = try wire.frames(
          senders.map { "eth.src == \($0)" }.joined(separator: " || "),
          fields: ["eth.src", "vlan.id"])
        #expect(Set(tags) == ["\(senders[0])\t100", "\(senders[1])\t200"])
        #expect(try plain.count(of: "TcpInCsumErrors") == 0)
        #expect(
          try other.namespace.run("cat /sys/class/net/vlan200/statistics/rx_packets") == "0\n")

        try host.namespace.ip("link del eth1")
        try eventually("the status says so") {
          try host.status().problems.contains("VLAN 100: there is no interface eth1")
        }
        try two.pingUntilAnswered(one)
        relay.stop()
        relay = try connect(host, to: plain)
        try plain.pingUntilAnswered(one)
        try expectAddress(of: two, passesTo: one, at: host)
        try one.pingUntilAnswered(plain)
        try host.detach(other)
        #expect(try host.status().port("eth1.200") == nil)
      }
    }

    /// Covers unsegmented GSO packets on the underlay and a host with several workers.
    @Test(.timeLimit(.minutes(5))) func underlayCarriesAVLANBesideTheOverlay() throws {
      let configure = { (bed: Testbed) throws in
        for host in [bed.a, bed.b] {
          try host.choose(datapath: "automatic")
          try host.namespace.run("ethtool -K eth0 tx on tso on gso on")
        }
        let cores = Set([0, bed.b.place.core]).sorted()
        try bed.a.writeConfig(bed.a.config().replacing("cores = [0]", with: "cores = \(cores)"))
      }
      try Testbed.run(containers: 1, configure: configure) { bed in
        // The overlay has the same two addresses.
        let (one, two) = (try attach(1, to: bed.a, "eth0.7"), try attach(101, to: bed.b, "eth0.7"))
        try expectStreams(one, two)
        try bed.containersOfA[0].ping(bed.containersOfB[0])
        #expect(try bed.a.status().problems == [])
        for (line, answer) in [
          ("--vlan 4095 --parent eth0", "1 to 4094"), ("--vlan 7", "no usable parent"),
          ("--vlan 7 --parent eth9", "no interface eth9"), ("--parent lo.7", "not Ethernet"),
          ("--parent weft0.7", "Weft's own"), ("--parent eth0.7 net:default", "DHCP"),
          ("--parent eth0.7 --interface x \(one.prefix)", "is in use"),
        ] {
          let outcome = try bed.a.sendQuery(
            ["attach", "--netns", one.namespace.path] + words(line))
          #expect(outcome.status != 0 && "\(outcome)".contains(answer), "\(outcome)")
        }
        bed.a.kill()
        try bed.b.namespace.run("ping -c 1 -W 10 \(bed.a.place.address)")
      }
    }

    /// Adds `eth1` to the host, with `plain` on its VLAN 100 while the returned process runs.
    private func connect(_ host: TestHost, to plain: TestContainer) throws -> RunningProcess {
      try host.namespace.ip("link add eth1 up type veth peer trunk netns \(plain.namespace.name)")
      try host.namespace.disableOffloads(of: "eth1")
      try plain.namespace.ip("link set trunk up")
      let script = try #require(Bundle.module.path(forResource: "vlan_host", ofType: "py"))
      let relay = try plain.namespace.start(["python3", script, "trunk", "100", plain.prefix])
      try relay.expect("ready")
      return relay
    }

    private func attach(
      _ number: Int, to host: TestHost, _ vlan: String, hasAddress: Bool = true
    ) throws -> TestContainer {
      let (container, parts) = (try TestContainer(number), vlan.split(separator: "."))
      let outcome = try host.sendQuery(
        words("attach --netns \(container.namespace.path) --parent \(parts[0]) --vlan \(parts[1])")
          + (number == 12 ? ["--mac", "02:00:00:00:00:12"] : [])
          + (hasAddress ? [container.prefix] : []))
      try #require(outcome.status == 0, "\(outcome)")
      container.interface = "vlan\(parts[1])"
      return container
    }

    private func mac(of container: TestContainer) throws -> String {
      let file = "/sys/class/net/\(container.interface ?? "")/address"
      return String(try container.namespace.run("cat \(file)").dropLast())
    }

    private func expectStreams(_ one: TestContainer, _ other: TestContainer) throws {
      for (sender, receiver) in [(one, other), (other, one)] {
        let (sent, received) = try sender.transfer(500_000, to: receiver, port: 5001)
        #expect(sent == received)
      }
    }

    private func expectLease(from plain: TestContainer, at host: TestHost) throws {
      let settings = try host.writeConfig(
        "interface vlan100\nstart 10.32.0.77\nend 10.32.0.77\nlease_file /dev/null\n",
        name: "udhcpd.conf")
      let server = try plain.namespace.start(words("busybox udhcpd -f -a 1 \(settings)"))
      defer { server.stop() }
      let client = try attach(77, to: host, "eth1.100", hasAddress: false)
      #expect(try client.namespace.addresses(of: "vlan100") == [])
      let asking = words("busybox udhcpc -fnq -i vlan100 -t 30 -T 1 -s /bin/true")
      #expect("\(try attempt(client.namespace.command(asking)))".contains("lease of 10.32.0.77"))
      try host.attach(client)
      _ = try host.sendQuery(words("detach --netns \(client.namespace.path) --interface vlan100"))
      #expect(try client.namespace.interfaces() == ["ethwe"])
    }

    /// Expects a duplicate MAC address to be reported, and accepted once its owner detaches.
    private func expectAddress(
      of holder: TestContainer, passesTo heir: TestContainer, at host: TestHost
    ) throws {
      let address = try mac(of: holder)
      try heir.namespace.ip("link set vlan100 address \(address)")
      try eventually("the status names the address") {
        try host.status().problems.contains { $0.contains(address) }
      }
      try host.detach(holder)
      #expect(try !host.status().problems.contains { $0.contains(address) })
      #expect("\(try host.sendQuery(["ps"]))".contains(address))
    }

    private func expectTrace(at host: TestHost, of traffic: () throws -> Void) throws {
      let trace = try host.startAsking(["trace", "-n", "1", "--port", "eth1.100"])
      try host.weftd?.expect("info trace")
      try traffic()
      try trace.expect("tag of VLAN 100 taken off")
      #expect(try host.status().port("eth1.100")?.kind == "uplink")
    }

    /// Expects no traffic between the containers, even with static neighbour entries or forged VLAN
    /// tags.
    private func expectApart(_ all: [TestContainer], at host: TestHost) throws {
      let before = try all.map { try $0.count(of: "IcmpInEchos") }
      var senders: [RunningProcess] = []
      for sender in all {
        for receiver in all where receiver !== sender {
          let entry = "\(receiver.address) lladdr \(try mac(of: receiver))"
          try sender.namespace.ip("neighbour replace \(entry) dev \(sender.interface ?? "")")
          senders.append(
            try sender.namespace.start(words("ping -c 3 -i 0.1 -W 0.5 \(receiver.address)")))
        }
        let source = try mac(of: sender).replacing(":", with: "")
        let tagged = "ffffffffffff\(source)810000c888b5" + String(repeating: "00", count: 46)
        senders.append(try sender.start("emit", sender.interface ?? "", tagged))
      }
      for sender in senders { _ = sender.wait(.seconds(30)) }
      try eventually("both VLANs refuse tags") { try host.status().dropped("nestedTag") == 20 }
      #expect(try all.map { try $0.count(of: "IcmpInEchos") } == before)
    }
  }
}
