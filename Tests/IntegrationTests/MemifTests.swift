// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

/// A memif port in the JSON output of `weft attach` and `weft ps`.
private struct MemifPortJSON: Decodable {
  struct Memif: Decodable {
    let socket, vdev: String
    let connected: Bool
  }

  let host_interface, netns, mac: String
  let addresses: [String]
  let labels: [String: String]?
  let memif: Memif?

  var address: String { addresses.first.map { String($0.prefix { $0 != "/" }) } ?? "" }
}

extension TestHost {
  fileprivate func ports() throws -> [MemifPortJSON] {
    try JSONDecoder().decode([MemifPortJSON].self, from: Data(order("ps --json").utf8))
  }

  fileprivate func attachPort(_ line: String) throws -> MemifPortJSON {
    try JSONDecoder().decode(MemifPortJSON.self, from: Data(order("attach --json \(line)").utf8))
  }

  fileprivate func waitForClients(_ count: Int) throws {
    try eventually("\(count) clients of memif are connected") {
      try ports().count { $0.memif?.connected == true } == count
    }
  }

  fileprivate func file(_ name: String) -> String { directory.appendingPathComponent(name).path }

  /// Starts testpmd on a memif port. It bridges to `interface` if given, and otherwise answers ARP
  /// and pings for any address.
  fileprivate func startDPDK(
    _ vdev: String, in namespace: TestNamespace, bridgedTo interface: String? = nil
  ) throws -> RunningProcess {
    let cores = "(0-\(ProcessInfo.processInfo.activeProcessorCount - 1))"
    let other = interface.map { "--vdev=net_af_packet,iface=\($0)" } ?? ""
    let line =
      "nice dpdk-testpmd --no-pci --no-huge -m 128 --no-shconf --no-telemetry"
      + " --lcores (0,1)@\(cores) --vdev=\(vdev) \(other) -- --total-num-mbufs=8192 --no-mlockall"
      + " --stats-period=60 --disable-link-check --no-flush-rx"
      + " --forward-mode=\(interface == nil ? "icmpecho" : "io")"
    return try RunningProcess(
      namespace.command(words(line)), environment: ["RUNTIME_DIRECTORY": directory.path])
  }
}

extension TestContainer {
  /// Creates a veth pair: `inner` has the port's addresses, and DPDK bridges `outer`.
  fileprivate func makeStack(for port: MemifPortJSON) throws {
    address = port.address
    try namespace.ip("link add inner address \(port.mac) mtu 1450 type veth peer name outer")
    try namespace.run("sysctl -qw net.ipv6.conf.outer.disable_ipv6=1")
    try namespace.ip("address add \(port.addresses[0]) dev inner")
    try namespace.disableOffloads(of: "inner")
    for line in ["outer arp off up", "inner up"] { try namespace.ip("link set \(line)") }
  }

  fileprivate func isUnanswered(by other: TestContainer) throws -> Bool {
    try attempt(namespace.command(words("ping -n -q -c 3 -i 0.05 -W 0.3 \(other.address)"))).status
      != 0
  }
}

extension RealHosts {
  /// memif ports with DPDK's client, on the default datapath.
  @Suite struct MemifTests {
    private static let keep = "\n[attachments]\non_stop = \"keep\"\n"

    @Test(.timeLimit(.minutes(5))) func dpdkAndAContainerOfAnotherHostPingEachOther() throws {
      try MeshBed.run(datapath: "automatic") { bed in
        let (a, b) = (try bed.addHost(1), try bed.addHost(2, peers: [1]))
        for host in bed.hosts { try host.start() }
        try a.waitUntilConnected(2)
        let web = try bed.attachByItself(1, to: b, "--label", "app=web")
        let near = try bed.attachByItself(2, to: a)
        let user = try TestContainer(3)
        let port = try a.attachPort("--netns \(user.namespace.path) --memif --name fw --label a=b")
        let vdev = try #require(port.memif?.vdev)
        #expect(vdev == "net_memif,mac=\(port.mac)")
        #expect(try user.namespace.addresses(of: "memif0") == port.addresses)
        try user.makeStack(for: port)
        var client = try a.startDPDK(vdev, in: user.namespace, bridgedTo: "outer")
        try a.waitForClients(1)
        for other in [web, near] {
          try user.pingEventually(other)
          try other.ping(user)
        }
        #expect(try web.reaches(user, packetOf: 1450))
        let copied = try web.transfer(200_000, to: user, port: 5001)
        #expect(copied.sent == copied.received)
        #expect(try b.order("dns-lookup fw") == port.address)
        #expect(try a.status().port(port.host_interface)?.mode == "memif")

        // The port is isolated because its address was allocated automatically.
        try user.namespace.ip("link set inner address 02:00:00:00:0b:ad")
        try a.expectDrop("macSpoofed") { try user.isUnanswered(by: web) }
        try user.namespace.ip("link set inner address \(port.mac)")
        try a.apply(
          policy: "fw",
          "podSelector: {matchLabels: {a: b}}, ingress: [{from: [{podSelector: {matchLabels:"
            + " {app: web}}}]}]")
        try web.pingEventually(user)
        try a.expectDrop("policyRefused") { try near.isUnanswered(by: user) }

        // Kill and restart the client, then weftd, which must keep its state.
        for isDaemon in [false, true] {
          client.stop(with: SIGKILL)
          try a.waitForClients(0)
          if isDaemon {
            a.kill()
            try a.start()
          }
          client = try a.startDPDK(vdev, in: user.namespace, bridgedTo: "outer")
          try a.waitForClients(1)
          try web.pingEventually(user)
        }
        try a.expectDrop("policyRefused") { try near.isUnanswered(by: user) }
        #expect(try a.order("dns-lookup fw") == port.address)

        // Our socket must not keep the container's namespace alive.
        client.stop(with: SIGKILL)
        user.namespace.delete()
        try eventually("the container is forgotten") { try a.ports().count == 1 }
        #expect(try !a.namespace.interfaces().contains(port.host_interface))
      }
    }

    @Test(.timeLimit(.minutes(5))) func aPathGetsItsSocketUnlessItIsSomebodyElses() throws {
      try MeshBed.run(datapath: "automatic") { bed in
        let host = try bed.addHost(1)
        try host.start()
        let container = try bed.attach(1, to: host)
        let before = try host.namespace.interfaces()
        for (path, reason) in [
          (host.configFile, "is not a socket"), (host.socket, "already in use"),
        ] {
          let outcome = try host.sendQuery(["attach", "--memif-socket", path, "10.32.0.9/24"])
          #expect(outcome.status == 1 && outcome.errors.contains(reason), "\(outcome)")
        }
        #expect(try host.namespace.interfaces() == before)
        let (path, user) = (host.file("m/a.sock"), try TestContainer(5))
        let port = try host.attachPort(
          "--memif-socket \(path) --mac 02:00:00:00:00:05 --isolation \(user.prefix)")
        try FileManager.default.removeItem(atPath: path)
        try eventually("the socket is made again") { FileManager.default.fileExists(atPath: path) }
        let client = try host.startDPDK(try #require(port.memif?.vdev), in: user.namespace)
        try host.waitForClients(1)
        try container.pingEventually(user)
        let ping = try container.startPings(user, every: "0.02")
        #expect(try host.order("trace --port \(path) --count 2").contains(port.mac))
        ping.stop()
        #expect(try host.order("detach --memif-socket \(path)") == user.address)
        #expect(
          try !FileManager.default.fileExists(atPath: path) && container.isUnanswered(by: user))
        #expect(try host.namespace.interfaces() == before)
        client.stop(with: SIGKILL)
      }
    }

    @Test(.timeLimit(.minutes(5))) func portsFollowTheFile() throws {
      try MeshBed.run(datapath: "automatic") { bed in
        let host = try bed.addHost(1)
        let (one, late) = (try TestContainer(1), try TestContainer(2))
        late.namespace.delete()
        defer { _ = try? attempt(["ip", "netns", "del", late.namespace.name]) }
        let sections = [
          "netns = \"\(one.namespace.name)\"\naddress = \"\(one.prefix)\"",
          "netns = \"\(late.namespace.name)\"\naddress = \"\(late.prefix)\"",
          "name = \"fw\"\nmemif = \"\(host.file("fw.sock"))\"\nlabels = { app = \"fw\" }",
        ].map { "[[port]]\n\($0)\n" }
        let base = bed.meshConfig(host, 1) + Self.keep
        try host.writeConfig(base + sections.joined())
        try host.start()
        #expect(try host.ports().first?.addresses == [one.prefix])
        #expect(try host.status().problems.contains { $0.contains(late.namespace.name) })
        try IntegrationTests.run("ip netns add \(late.namespace.name)")
        try eventually("all ports are there") { try host.ports().count == 3 }
        try one.pingEventually(late)
        #expect(try !host.status().problems.contains { $0.contains("[[port]]") })
        #expect(
          try host.sendQuery(["detach", "--netns", one.namespace.path]).errors.contains("[[port]]"))
        let port = try #require(host.ports().first { $0.memif != nil })

        try host.reload { $0.replacing("\"fw\"", with: "\"nat\"") }
        let changed = try host.ports().first { $0.host_interface == port.host_interface }
        #expect(
          try changed?.labels == ["app": "nat"] && host.order("dns-lookup nat") == port.address)
        #expect(try host.sendQuery(["dns-lookup", "fw"]).output == "")

        // Remove one section while weftd is stopped, and another while it runs.
        let kept = try host.ports().filter { $0.netns != late.namespace.path }.map(\.host_interface)
        host.stop()
        try host.writeConfig(base + sections[0] + sections[2])
        try host.start()
        #expect(try Set(host.ports().map(\.host_interface)) == Set(kept))
        try host.reload { _ in base + sections[0] }
        #expect(try host.ports().count == 1)
        #expect(!FileManager.default.fileExists(atPath: host.file("fw.sock")))
      }
    }

    @Test(.timeLimit(.minutes(5))) func theUnderlayMayBeAMemifPort() throws {
      try MeshBed.run(datapath: "automatic") { bed in
        let (a, b) = (try bed.addHost(1), try bed.addHost(2))
        // DPDK connects host a to the underlay from a separate namespace.
        let card = try bed.addStranger(9)
        try card.ip("address flush dev eth0")
        try a.namespace.ip("link delete eth0")
        let socket = a.file("wire.sock")
        try a.writeConfig(
          bed.meshConfig(a, 1, peers: [2], interface: "wire0").replacing(
            "mode = \"automatic\"",
            with: "mode = \"memif\"\nmemif = \"\(socket)\"\naddress = \"192.0.2.1/24\""))
        for host in bed.hosts { try host.start() }
        let alone = try a.status()
        #expect(alone.underlay.method == "memif" && alone.underlay.state == "down")
        #expect(alone.problems.contains { $0.contains(socket) })
        try a.namespace.ip("link delete wire0")
        try eventually("the tap is made again") {
          try a.status().losses.underlay == 1 && a.status().port("wire0") != nil
        }
        let client = try a.startDPDK(
          "net_memif,socket=\(socket),socket-abstract=no", in: card, bridgedTo: "eth0")
        try a.waitUntilConnected(2)
        let (one, two) = (try bed.attach(1, to: a), try bed.attach(2, to: b))
        try one.pingEventually(two)
        #expect(try two.reaches(one, packetOf: 1450))
        let before = try a.status()
        try two.ping(one, count: 50)
        let after = try a.status()
        #expect(after.underlay.state == "up")
        let counts = [before, after].map { $0.port("wire0")?.sent_frames ?? 0 }
        #expect(counts[1] >= counts[0] + 50, "\(counts)")
        try Testbed.expectBalance(a)
        #expect(a.stop() == 0 && !FileManager.default.fileExists(atPath: socket))
        #expect(try !a.namespace.interfaces().contains("wire0"))
        client.stop(with: SIGKILL)
      }
    }

    @Test(.timeLimit(.minutes(5))) func cniGivesOneByAKeyOrByAnAnnotation() throws {
      try MeshBed.run(datapath: "automatic") { bed in
        let host = try bed.addHost(1)
        try host.start()
        let pod = try TestContainer(1)
        func call(_ command: String, _ more: String) throws -> Outcome {
          let file = try host.writeConfig(
            #"{"cniVersion":"1.1.0","name":"net","type":"weft-cni","#
              + #""socket":"\#(host.socket)",\#(more)}"#,
            name: "cni.json")
          return try attempt(
            ["sh", "-c", "exec \"$0\" <\(file)", try Programs.weftCNI],
            environment: [
              "CNI_COMMAND": command, "CNI_CONTAINERID": "pod", "CNI_NETNS": pod.namespace.path,
              "CNI_IFNAME": "net1",
            ])
        }
        func annotated(_ value: String) -> String {
          #""runtimeConfig":{"io.kubernetes.cri.pod-annotations":{"weft.memif":"\#(value)"}}"#
        }
        let choices: [(keys: String, socket: String?)] = [
          (#""memif":true"#, "@/run/memif.sock"), (annotated("@fw"), "@fw"),
          (#""memif":true,"# + annotated("false"), nil),
        ]
        for (keys, socket) in choices {
          let added = try call("ADD", keys)
          #expect(added.status == 0 && added.output.contains("socketPath") == (socket != nil))
          #expect(try host.ports().map(\.memif?.socket) == [socket], "\(added)")
          let listening = try pod.namespace.run("ss -Hxl")
          #expect(socket.map { listening.contains("\($0) ") } ?? listening.isEmpty, "\(listening)")
          #expect(try call("CHECK", keys).status == 0 && call("DEL", keys).status == 0)
        }
        let refused = try call("ADD", annotated(host.file("a.sock")))
        #expect(try refused.output.contains("weft.memif") && host.ports().isEmpty, "\(refused)")
      }
    }
  }
}
