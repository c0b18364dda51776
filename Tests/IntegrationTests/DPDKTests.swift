// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

/// A vhost-user guest simulated by `vhost_guest.py`, with a network namespace as its IP stack.
private final class PlayedGuest {
  let stack: TestContainer
  private let socket: String
  private(set) var driver: RunningProcess?

  init(_ number: Int, on host: TestHost) throws {
    stack = try TestContainer(number)
    socket = host.directory.appendingPathComponent("vm\(number).sock").path
    let mac = "02:00:00:00:00:1\(number)"
    section = """

      [[port]]
      name = "vm\(number)"
      dpdk = "net_vhost\(number),iface=\(socket)"
      address = "\(stack.prefix)"
      mac = "\(mac)"
      isolated = true

      """
    try stack.namespace.ip("tuntap add tap0 mode tap vnet_hdr")
    try stack.namespace.ip("link set tap0 address \(mac) mtu 1400 up")
    try stack.namespace.ip("address add \(stack.prefix) dev tap0")
  }

  deinit { driver?.stop(with: SIGKILL) }

  /// The guest's `[[port]]` configuration section.
  let section: String

  func boot(_ kind: String = "offloads") throws {
    driver?.stop(with: SIGKILL)
    let script = try #require(Bundle.module.url(forResource: "vhost_guest", withExtension: "py"))
    driver = try stack.namespace.start([
      "python3", script.path, socket, "tap0", kind,
    ])
    try driver?.expect("ready", within: .seconds(30))
  }

  /// Stops the guest and returns its counts of GSO packets sent and received, and of bad checksums.
  func shutDown() throws -> (sent: Int, received: Int, wrong: Int) {
    let driver = try #require(self.driver)
    self.driver = nil
    driver.stop()
    let counts = driver.output.split(whereSeparator: \.isWhitespace).compactMap { Int($0) }
    try #require(counts.count == 3, "\(driver.output) \(driver.errors)")
    return (counts[0], counts[1], counts[2])
  }
}

extension TestContainer {
  fileprivate func expectStreams(with other: TestContainer, of length: Int = 2_000_000) throws {
    try pingEventually(other)
    for (from, to) in [(self, other), (other, self)] {
      let copied = try from.transfer(length, to: to, port: 5001)
      #expect(copied.sent == copied.received)
    }
  }
}

extension TestHost {
  /// Writes `config`, which must name the interface `wire0`, with a DPDK device as the underlay.
  fileprivate func useDPDK(_ device: String, in config: String, more: String = "") throws {
    try writeConfig(
      config.replacing(
        "mode = \"automatic\"",
        with: "mode = \"dpdk\"\ndpdk = \"\(device)\"\naddress = \"\(place.address)/24\"\n\(more)"))
  }

  fileprivate func hasLoadedDPDK() throws -> Bool {
    let pid = try #require(weftd?.id)
    return try IntegrationTests.run("cat /proc/\(pid)/maps").contains("librte_")
  }
}

extension RealHosts {
  /// DPDK virtual devices on the default datapath. `Tests/VirtualMachine` covers NICs.
  @Suite struct DPDKTests {
    private static let keep = "\n[attachments]\non_stop = \"keep\"\n"

    @Test(.timeLimit(.minutes(5))) func guestsHaveGSOBothWaysAndComeAndGo() throws {
      try MeshBed.run(datapath: "automatic") { bed in
        let (a, b) = (try bed.addHost(1), try bed.addHost(2, peers: [1]))
        let (guest, other) = (try PlayedGuest(3, on: a), try PlayedGuest(4, on: a))
        try a.writeConfig(bed.meshConfig(a, 1, overlayMTU: 1400) + Self.keep)
        for host in bed.hosts { try host.start() }
        #expect(try !a.hasLoadedDPDK())
        try a.reload { $0 + guest.section + other.section }
        try eventually("both ports are there") { try a.attachments().count == 2 }
        #expect(try a.hasLoadedDPDK() && a.order("ps").contains("dpdk (no link)"))
        let (near, far) = (try bed.attach(1, to: a), try bed.attach(2, to: b))
        try a.waitUntilConnected(2)
        #expect(try b.order("dns-lookup vm3") == guest.stack.address)

        // Frames from a remote host arrive segmented and are coalesced.
        for container in [near, far] {
          try guest.boot()
          try guest.stack.expectStreams(with: container)
          let counts = try guest.shutDown()
          #expect(counts.sent > 0 && counts.received > 0 && counts.wrong == 0, "\(counts)")
        }
        try guest.boot()
        try other.boot("plain")
        try guest.stack.expectStreams(with: other.stack)

        // Delivery resumes after the guest's ring was full, even if the guest sends nothing.
        try near.pingEventually(other.stack)
        try other.stack.namespace.run(
          "sysctl -qw net.ipv4.icmp_echo_ignore_all=1 net.ipv6.conf.all.disable_ipv6=1")
        try other.stack.namespace.ip("link set tap0 arp off")
        try near.namespace.ip(
          "neighbour replace \(other.stack.address) lladdr 02:00:00:00:00:14 dev ethwe")
        let echoes = words("ping -n -q -c 100 -i 0.002 -W 0.1 \(other.stack.address)")
        other.driver?.send(SIGSTOP)
        _ = try attempt(near.namespace.command(echoes))
        #expect(try a.status().dropped("transmitRingFull") > 0)
        let heard = try other.stack.count(of: "IcmpInEchos")
        other.driver?.send(SIGCONT)
        try eventually("more than its ring held has come") {
          _ = try attempt(near.namespace.command(echoes))
          return try other.stack.count(of: "IcmpInEchos") > heard + 64
        }
        #expect(try other.shutDown() == (0, 0, 0))

        guest.driver?.send(SIGUSR1)
        try eventually("the long packet is counted") {
          try a.status().dropped("piecesMissing") == 1
        }
        try guest.stack.namespace.ip("link set tap0 address 02:00:00:00:0b:ad")
        _ = try guest.stack.reaches(near, packetOf: 100)
        #expect(try a.status().dropped("macSpoofed") > 0)
        try guest.stack.namespace.ip("link set tap0 address 02:00:00:00:00:13")

        // The guest stalls and then dies while receiving traffic.
        let ping = try near.startPings(far, every: "0.01")
        guest.driver?.send(SIGSTOP)
        let flood = "ping -n -q -b -c 200 -i 0.002 -W 0.1 \(TestContainer.broadcast)"
        _ = try attempt(near.namespace.command(words(flood)))
        guest.driver?.stop(with: SIGKILL)
        try eventually("its link is down") { try !a.order("ps").contains("dpdk\n") }
        TestContainer.expectNothingLost(ping, atLeast: 10)
        try eventually("all chunks are back") {
          try a.status().workers.allSatisfy { $0.frames_total - $0.frames_free < 1024 }
        }

        // A restart replaces the stale socket and keeps the same port.
        let before = try a.attachments().map(\.host_interface)
        a.kill()
        try a.start()
        try guest.boot()
        try far.pingEventually(guest.stack)
        #expect(try Set(a.attachments().map(\.host_interface)) == Set(before))
        try a.reload { $0.replacing(guest.section, with: "") }
        try eventually("the port is gone") { try a.attachments().count == 2 }
      }
    }

    @Test(.timeLimit(.minutes(5))) func aGuestThatStallsOrEndsIsNoReplicaOnAnyHost() throws {
      try MeshBed.run(datapath: "automatic") { bed in
        let (a, b) = (try bed.addHost(1), try bed.addHost(2, peers: [1]))
        let guest = try PlayedGuest(3, on: a)
        try a.writeConfig(bed.meshConfig(a, 1, overlayMTU: 1400) + Self.keep + guest.section)
        for host in bed.hosts { try host.start() }
        try a.waitUntilConnected(2)
        let client = try bed.attach(2, to: b)
        try b.order("service create web --port 80 --replica vm3 --address 10.32.9.1/12")
        func expectReplica(_ state: String) throws {
          try eventually("the replica is \(state)", within: .seconds(30)) {
            try b.order("service ls").contains("\(guest.stack.address) \(state)")
          }
        }
        func diagnosis(of server: String) throws -> String {
          try b.sendQuery(["why", client.address, server, "80"]).output
        }
        try expectReplica("failing, awaited")
        try guest.boot("plain")
        try expectReplica("up")
        try client.pingEventually(guest.stack)

        guest.driver?.send(SIGSTOP)
        let echoes = words("ping -n -q -c 100 -i 0.002 -W 0.1 \(guest.stack.address)")
        try eventually("the stall is a problem", within: .seconds(30)) {
          _ = try attempt(client.namespace.command(echoes))
          return try a.status().problems.contains { $0.hasPrefix("vm3 takes no frames") }
        }
        try expectReplica("failing, stalled")
        #expect(try diagnosis(of: "web").contains("the replica vm3 takes no frames"))
        // Only Weft's own probes reach the guest now.
        guest.driver?.send(SIGCONT)
        try expectReplica("up")

        guest.driver?.stop(with: SIGKILL)
        try expectReplica("failing, disconnected")
        #expect(try diagnosis(of: "vm3").contains("vm3 has no client"))
        _ = try attempt(client.namespace.command(echoes))
        let status = try a.order("status -v")
        #expect(status.contains("disconnected: vm3") && status.contains(/linkDown .*\(vm3\)/))
        try eventually("the name has ended") {
          try !b.sendQuery(["dns-lookup", "vm3"]).output.contains(guest.stack.address)
        }
      }
    }

    @Test(.timeLimit(.minutes(5))) func aPortThatClosesAsQEMUHangsUpDoesNotConnectAgain() throws {
      try MeshBed.run(datapath: "automatic") { bed in
        let host = try bed.addHost(1)
        try host.start()
        let socket = host.directory.appendingPathComponent("vm.sock").path
        let port = """

          [[port]]
          name = "vm"
          dpdk = "net_vhost0,iface=\(socket),client=1"
          address = "10.32.0.5/12"

          """
        // The server hangs up within a message.
        let server = """
          import os, socket, struct, sys, time
          server = socket.socket(socket.AF_UNIX)
          server.bind(sys.argv[1])
          server.listen()
          print("listening", flush=True)
          link = server.accept()[0]
          link.send(struct.pack("III", 2, 1, 8))
          print("connected", flush=True)
          time.sleep(0.3)
          os.unlink(sys.argv[1])
          """
        func listen() throws -> RunningProcess {
          let qemu = try host.namespace.start(["python3", "-c", server, socket])
          try qemu.expect("listening", within: .seconds(30))
          return qemu
        }
        for _ in 0..<8 {
          let qemu = try listen()
          try host.reload { $0 + port }
          try qemu.expect("connected", within: .seconds(30))
          try host.reload { $0.replacing(port, with: "") }
          try eventually("both are gone") { try !qemu.isRunning && host.attachments().isEmpty }
        }
        // A client tries to connect at least once a second.
        let qemu = try listen()
        defer { qemu.stop() }
        Thread.sleep(forTimeInterval: 1.5)
        #expect(!qemu.output.contains("connected"))
        #expect(host.stop() == 0)
      }
    }

    @Test(.timeLimit(.minutes(5))) func errorsOfDPDKReachTheLogAtABoundedRate() throws {
      try MeshBed.run(datapath: "automatic") { bed in
        let a = try bed.addHost(1)
        let guest = try PlayedGuest(3, on: a)
        try a.writeConfig(bed.meshConfig(a, 1, overlayMTU: 1400) + guest.section)
        try a.start()
        // VHOST_USER_SET_FEATURES with features that were not offered.
        let script = """
          import contextlib, socket, struct, sys
          for _ in range(60):
            with socket.socket(socket.AF_UNIX) as line, contextlib.suppress(ConnectionError):
              line.connect(sys.argv[1])
              line.settimeout(10)
              line.send(struct.pack("IIIq", 2, 1, 8, -1))
              line.recv(1)
          """
        let socket = a.directory.appendingPathComponent("vm3.sock").path
        // The port refuses a connection until it has ended the previous one.
        try eventually("the quota is used up") {
          _ = try attempt(["python3", "-c", script, socket])
          return a.weftd?.errors.contains("too many messages") == true
        }
        let lines = try #require(a.weftd).errors.split(separator: "\n")
        #expect(lines.contains { $0.contains("warning DPDK") && $0.contains("features") })
        // The quota may have been renewed once.
        #expect(lines.count { $0.contains("warning DPDK") } <= 42)
        try guest.boot()
        try bed.attach(1, to: a).pingEventually(guest.stack)
      }
    }

    @Test(.timeLimit(.minutes(5))) func anUnderlayThatCopiesCarriesESPAndSleeve() throws {
      try MeshBed.run(datapath: "automatic") { bed in
        let (a, b) = (try bed.addHost(1), try bed.addHost(2, password: "one for both"))
        try a.namespace.ip("address flush dev eth0")
        try a.namespace.run(
          "sysctl -qw net.ipv4.conf.eth0.arp_ignore=8 net.ipv4.conf.eth0.rp_filter=1")
        let secret = "password_file = \"\(try a.writePassword("one for both"))\""
        try a.useDPDK(
          "net_af_packet0,iface=eth0",
          in: bed.meshConfig(a, 1, peers: [2], interface: "wire0", mesh: secret) + Self.keep)
        for host in bed.hosts { try host.start() }
        try a.waitUntilConnected(2)
        let (one, two) = (try bed.attach(1, to: a), try bed.attach(2, to: b))
        try one.expectStreams(with: two)
        let status = try a.status()
        #expect(status.underlay.method == "dpdk" && status.underlay.state == "up")
        #expect(status.port("wire0")?.reason.contains("copies") == true)
        #expect(status.port("wire0")?.sent_frames ?? 0 > 1400)
        try bed.dropESPOnWire()
        a.kill()
        try a.start()
        try one.expectStreams(with: two, of: 200_000)
        #expect(try a.order("status connections").contains("sleeve"))
        #expect(try a.stop() == 0 && !a.namespace.interfaces().contains("wire0"))
      }
    }

    @Test(.timeLimit(.minutes(5))) func twoHostsShareACableOfVhostUserWithJumboFrames() throws {
      try MeshBed.run(datapath: "automatic") { bed in
        let (a, b) = (try bed.addHost(1), try bed.addHost(2))
        let socket = a.directory.appendingPathComponent("wire.sock").path
        let devices = ["net_vhost0,iface=\(socket)", "net_virtio_user0,path=\(socket)"]
        for (number, host) in bed.hosts.enumerated() {
          try host.namespace.ip("link delete eth0")
          try host.useDPDK(
            devices[number], in: bed.meshConfig(host, number + 1, peers: [1], interface: "wire0"),
            more: "mtu = 9000")
          try host.start()
          if host === a { #expect(try a.status().problems.contains { $0.contains("is down") }) }
        }
        try a.waitUntilConnected(2)
        let (one, two) = (try bed.attach(1, to: a), try bed.attach(2, to: b))
        try one.expectStreams(with: two)
        // Boundary lengths at which a frame needs a different offset in its chunk, or another
        // chunk.
        for length in [2560, 2561, 2820, 3520, 3776, 3777, 8950] {
          #expect(try one.reaches(two, packetOf: length), "\(length)")
        }
        #expect(try a.statusText().contains("zero-copy"))
      }
    }

    @Test(.timeLimit(.minutes(5))) func whatCannotBeOpenedIsToldInASentence() throws {
      try MeshBed.run(datapath: "automatic") { bed in
        let host = try bed.addHost(1)
        let config = bed.meshConfig(host, 1, interface: "wire0")
        let (interfaces, none) = (try host.namespace.interfaces(), [String: String]())
        let huge = "[dpdk]\nhuge_pages = true\nmemory = 65536\n"
        let cases = [
          ("net_null0", "", ["WEFT_DPDK_LIBRARY": "/none"], "the package weft-dpdk"),
          ("net_null0", huge, none, "raise vm.nr_hugepages"),
          ("net_nothing0", "", none, "DPDK cannot open net_nothing0"),
          ("net_af_packet0,iface=none", "", none, "check its arguments"),
          ("net_vhost0,iface=/proc/none/a.sock", "", none, "the socket's folder"),
          ("net_vhost0,iface=\(host.configFile)", "", none, "is not a socket"),
        ]
        for (device, more, environment, words) in cases {
          try host.useDPDK(device, in: config + "\n" + more)
          let outcome = try attempt(
            host.weftdCommand("--config", host.configFile), environment: environment)
          #expect(
            (1..<128).contains(outcome.status) && outcome.errors.contains(words), "\(outcome)")
          #expect(try host.namespace.interfaces() == interfaces)
        }
      }
    }
  }
}
