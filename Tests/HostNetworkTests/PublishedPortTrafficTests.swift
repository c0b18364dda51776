// SPDX-License-Identifier: Apache-2.0

import APICore
import Foundation
import Inet
import Testing

@testable import HostNetwork

/// A host with a container behind `weft0` and a client behind `docker0`.
private struct PublishingHost {
  let host: TestNamespace
  let container: TestNamespace
  let client: TestNamespace
  var rules = FirewallRules()

  init(_ made: [TestNamespace]) throws {
    (host, container, client) = (made[0], made[1], made[2])
    try host.ip("link set lo up")
    try host.execute("sysctl net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1")
    for (link, peer, ipv4, ipv6) in [
      ("weft0", container, "10.32.0.", "fd00:1::a20:"), ("docker0", client, "192.0.2.", "fd00:2::"),
    ] {
      for end in [host, peer] { try end.execute("sysctl net.ipv6.conf.default.accept_dad=0") }
      try host.ip("link add \(link) up type veth peer eth0 netns \(peer.path)")
      try peer.ip("link set eth0 up")
      for (network, length) in [(ipv4, 24), (ipv6, 120)] {
        try host.ip("address add \(network)1/\(length) dev \(link)")
        try peer.ip("address add \(network)2/\(length) dev eth0")
        try peer.ip("route add default via \(network)1")
      }
      try peer.execute("ping -c 1 -w 30 \(ipv6)1")
    }
    rules.exposures = [.init(IPv4Prefix(try address("10.32.0.1"), clamping: 24), masquerades: true)]
    rules.prefix = ContainerIPv6Prefix("fd00:1::/96")
  }

  /// Installs the rules as a newly started daemon does.
  mutating func publish(_ bindings: [PortBinding], keepsSource: Bool = false) throws {
    let (target, own) = (try address("10.32.0.2"), try address("10.32.0.1"))
    rules.publications = bindings.map {
      PublishedPort($0, to: target, from: own, keepsSource: keepsSource)
    }
    for isIPv6 in [false, true] {
      let result = try host.run { [rules] () throws(HostNetworkError) in
        var (reconciler, keeper) = (RuleReconciler(isIPv6: isIPv6), NftablesKeeper())
        return reconciler.enforce(rules.share(ofIPv6: isIPv6), with: &keeper)
      }
      #expect(result == FirewallSyncResult())
    }
  }

  func python(_ body: String) throws -> String {
    let script = """
      import ctypes, os, struct
      from socket import *
      host, container, client = "\(host.path)", "\(container.path)", "\(client.path)"
      def bound(path, kind, port, family=AF_INET6, protocol=0):
        assert ctypes.CDLL(None).setns(os.open(path, os.O_RDONLY), 0) == 0
        one = socket(family, kind, protocol)
        one.bind(("", port)); one.settimeout(2)
        return one
      try:
        \(body.replacing("\n", with: "\n  "))
        print("works", end="")
      except OSError as error: print(type(error).__name__, end="")
      """
    return try shell("python3 -c '\(script)'")
  }

  /// Every call with the same arguments belongs to the same flow.
  func answersUDP(at address: String, _ port: Int, target: Int = 53) throws -> Bool {
    try python(
      """
      server, sender = bound(container, SOCK_DGRAM, \(target)), bound(client, SOCK_DGRAM, 5000)
      sender.sendto(b"x", ("\(address)", \(port)))
      server.sendto(*server.recvfrom(1)); sender.recv(1)
      """) == "works"
  }

  /// The IDs of the host's UDP conntrack entries.
  func flows(port: Int) throws -> String {
    try host.execute("conntrack -L -p udp --dport \(port) -o id 2>&1 | sed -n 's/.*id=//p' | sort")
  }
}

extension KernelTests {
  @Suite struct PublishedPortTrafficTests {
    private static let addresses = ["::ffff:192.0.2.1", "fd00:2::1"]

    @Test(arguments: addresses)
    func newDaemonEndsOnlyTheFlowsOfRemovedPorts(host: String) throws {
      try withNamespaces(3) { made in
        var bed = try PublishingHost(made)
        var service = ServiceFrontend(nil, port: 7003, isUDP: true)
        service.targets[SocketAddress(try address("10.32.0.2"), port: 53)] = 1
        bed.rules.hostFrontends = [service]
        let kept = PortBinding(hostPort: 7000, port: 53, transport: .udp)
        try bed.publish([kept, PortBinding(hostPort: 7001, port: 52, count: 2, transport: .udp)])
        try bed.host.execute(
          """
          nft 'table inet proxy { chain c { type nat hook prerouting priority 0
            udp dport 7004 dnat ip to 10.32.0.2:53; udp dport 7004 dnat ip6 to [fd00:1::a20:2]:53
          }; }'
          """)
        for port in [7000, 7002, 7003, 7004] { #expect(try bed.answersUDP(at: host, port)) }
        let running = try [7000, 7004].map(bed.flows)
        bed.rules.hostFrontends = []
        try bed.publish([kept])
        #expect(try [7000, 7004].map(bed.flows) == running && !running.contains(""))
        for port in [7002, 7003] { #expect(try !bed.answersUDP(at: host, port)) }
      }
    }

    @Test func flowsToTwoIPv6AddressesAreToldApart() throws {
      try withNamespaces(3) { made in
        var bed = try PublishingHost(made)
        try bed.host.ip("address add fd00:2::3/120 dev docker0 nodad")
        let bindings = [UInt16(1), 3].map {
          PortBinding(
            hostIPv6: IPv6Address("fd00:2::\($0)"), hostPort: 53, port: $0, transport: .udp)
        }
        try bed.publish(bindings)
        for last in [1, 3] { #expect(try bed.answersUDP(at: "fd00:2::\(last)", 53, target: last)) }
        let running = try bed.flows(port: 53)
        try bed.publish(bindings)
        #expect(try bed.flows(port: 53) == running && !running.isEmpty)
        try bed.publish([bindings[1]])
        #expect(try !bed.answersUDP(at: "fd00:2::1", 53, target: 1))
      }
    }

    @Test func segmentOutsideTheWindowDoesNotResetAConnection() throws {
      try withNamespaces(3) { made in
        var bed = try PublishingHost(made)
        func exchange() throws -> String {
          try bed.python(
            """
            server = bound(container, SOCK_STREAM, 80, AF_INET); server.listen()
            raw = bound(container, SOCK_RAW, 0, AF_INET, IPPROTO_TCP)
            sender = bound(client, SOCK_STREAM, 0, AF_INET); sender.connect(("192.0.2.1", 80))
            accepted, (peer, port) = server.accept(); accepted.settimeout(2); raw.recv(99)
            ack, sequence = struct.unpack("!II", raw.recv(99)[24:32])
            head = struct.pack("!HHIIHH", 80, port, (sequence + 2**30) % 2**32, ack, 0x5010, 999)
            total = sum(struct.unpack("!12H", inet_aton("10.32.0.2") + inet_aton(peer) + head)) + 26
            raw.sendto(head + struct.pack("!HH", -total % 65535, 0), (peer, 0))
            sender.send(b"x"); accepted.recv(1); sender.close(); accepted.recv(1)
            """)
        }
        try bed.publish([PortBinding(hostPort: 80, port: 80)])
        #expect(try exchange() == "works")
        try bed.host.execute("sysctl net.netfilter.nf_conntrack_tcp_loose=0")
        try bed.publish([PortBinding(hostPort: 80, port: 80)])
        #expect(try exchange() == "ConnectionResetError", "strict conntrack lets resets pass")
      }
    }

    @Test(arguments: addresses)
    func strictConntrackLetsTheClientOfALostReplicaBeReset(host: String) throws {
      try withNamespaces(3) { made in
        var bed = try PublishingHost(made)
        try bed.host.execute("sysctl net.netfilter.nf_conntrack_tcp_loose=0")
        for program in ["iptables-nft", "ip6tables-nft"] {
          try bed.host.execute("\(program) -A INPUT -p tcp -m conntrack --ctstate INVALID -j DROP")
        }
        try bed.publish([PortBinding(hostPort: 8080, port: 80)])
        // The client's socket outlives this script in a child, which reports how the wait ends.
        let report =
          NSTemporaryDirectory() + "weft-reset-\(bed.client.path.split(separator: "/").last ?? "")"
        defer { _ = try? shell("rm -f \(report)") }
        let opened = try bed.python(
          """
          server = bound(container, SOCK_STREAM, 80); server.listen()
          sender = bound(client, SOCK_STREAM, 0); sender.connect(("\(host)", 8080))
          accepted, _ = server.accept(); sender.settimeout(20)
          if os.fork() == 0:
            os.close(1); os.close(2)
            try: sender.recv(1)
            except OSError as error: open("\(report)", "w").write(type(error).__name__)
            os._exit(0)
          """)
        #expect(opened == "works")
        bed.rules.lostBackends = [
          .init(try address("10.32.0.2"), of: try address("10.32.0.2"), hostPorts: [])
        ]
        try bed.publish([PortBinding(hostPort: 8080, port: 80)])
        let result = try shell(
          "timeout 30 sh -c 'until test -s \(report); do sleep 0.1; done; cat \(report)'")
        #expect(result == "ConnectionResetError")
      }
    }

    @Test(arguments: addresses)
    func unansweredSYNLeavesAnUnreachableBackend(host: String) throws {
      try withNamespaces(3) { made in
        var bed = try PublishingHost(made)
        let (silent, alive) = (try address("10.32.0.3"), try address("10.32.0.2"))
        // A failed neighbour lookup would answer the SYN with an ICMP error.
        for target in ["10.32.0.3", "fd00:1::a20:3"] {
          try bed.host.ip("neigh add \(target) lladdr 02:00:00:00:00:99 dev weft0")
        }
        func serve(_ backend: IPv4Address, unreachable: Set<IPv4Address> = []) throws {
          var service = ServiceFrontend(nil, port: 8080, isUDP: false)
          service.targets[SocketAddress(backend, port: 80)] = 1
          service.unreachableBackends = unreachable
          bed.rules.hostFrontends = [service]
          try bed.publish([])
        }
        func connect() throws -> String {
          try bed.python(
            """
            server = bound(container, SOCK_STREAM, 80); server.listen()
            bound(client, SOCK_STREAM, 5000).connect(("\(host)", 8080))
            """)
        }
        func entries() throws -> String {
          try bed.host.execute("conntrack -L -p tcp --dport 8080 2>/dev/null")
        }
        try serve(silent)
        #expect(try connect() == "TimeoutError")
        try serve(alive)
        #expect(try entries().contains("SYN_SENT"), "a backend that drains may still answer")
        try serve(alive, unreachable: [silent])
        #expect(try !entries().contains("SYN_SENT"))
        #expect(try connect() == "works")
        try serve(silent, unreachable: [alive])
        #expect(try entries().contains("ASSURED"), "an answered connection stays")
      }
    }

    @Test(arguments: ["::ffff:127.0.0.1", "::1"])
    func loopbackClientMayHaveAPublishedPortAsItsOwn(loopback: String) throws {
      try withNamespaces(3) { made in
        var bed = try PublishingHost(made)
        try bed.publish([.tcp, .udp].map { PortBinding(hostPort: 40000, port: 80, transport: $0) })
        let result = try bed.python(
          """
          server = bound(host, SOCK_STREAM, 25); server.listen()
          sender = bound(host, SOCK_STREAM, 40000); sender.connect(("\(loopback)", 25))
          accepted, _ = server.accept(); sender.close(); accepted.recv(1)
          """)
        #expect(result == "works")
        // The client's socket is now in TIME-WAIT.
        #expect(try !bed.host.run { Netfilter.isTaken(port: 40000, isUDP: false, isIPv6: true) })
      }
    }

    /// The rule is the one that Docker 28 writes for each container.
    @Test(arguments: zip(addresses, [("iptables", "192.0.2.2"), ("ip6tables", "fd00:2::2")]))
    func repliesPassDockersRawTable(host: String, family: (program: String, client: String)) throws
    {
      try withNamespaces(3) { made in
        var bed = try PublishingHost(made)
        let gateway = host.replacing("::ffff:", with: "")
        let raw = "\(family.program)-nft -t raw"
        try bed.host.execute("\(raw) -A PREROUTING -d \(family.client) ! -i docker0 -j DROP")
        try bed.host.execute("\(raw) -A PREROUTING -i weft0 -d \(gateway) -j DROP")
        let dockers = try bed.host.execute("\(raw) -S")
        let bindings = [PortBinding(hostPort: 53, port: 53, transport: .udp)]
        try bed.publish(bindings, keepsSource: true)
        #expect(try bed.answersUDP(at: host, 53))
        for closed in [family.client, gateway] {
          #expect(throws: (any Error).self) { try bed.container.execute("ping -c1 -W1 \(closed)") }
        }
        let handles = "nft -a list ruleset | grep 'jump WEFT'"
        let written = try bed.host.execute(handles)
        try bed.publish(bindings, keepsSource: true)
        #expect(try bed.host.execute(handles) == written)
        #expect(try bed.host.execute("\(raw) -S | grep -c 'j WEFT-REPLIES'").hasPrefix("1"))
        bed.rules.exposures = []
        try bed.publish([])
        #expect(try bed.host.execute("\(raw) -S") == dockers)
      }
    }

    @Test func refusedReplyExceptionsAreReported() throws {
      try withNamespaces(3) { made in
        var bed = try PublishingHost(made)
        try bed.publish([PortBinding(hostPort: 53, port: 53, transport: .udp)], keepsSource: true)
        try bed.host.execute("iptables-nft -t raw -A PREROUTING -d 192.0.2.2 ! -i docker0 -j DROP")
        // The kernel refuses a jump to a base chain.
        try bed.host.execute(
          "nft 'add chain raw WEFT-REPLIES { type filter hook input priority 0; }'")
        let result = try bed.host.run { [rules = bed.rules] () throws(HostNetworkError) in
          var (reconciler, keeper) = (RuleReconciler(isIPv6: false), NftablesKeeper())
          return reconciler.enforce(rules.share(ofIPv6: false), with: &keeper)
        }
        #expect(result.failure == nil)
        #expect(result.blockers.first?.hasPrefix("cannot update the chain WEFT-REPLIES") == true)
      }
    }
  }
}
