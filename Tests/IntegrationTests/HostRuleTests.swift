// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

extension RealHosts {
  /// Coexistence with the host's firewall, conntrack, IPsec policies and other tc programs.
  @Suite struct HostRuleTests {
    @discardableResult
    private func weft(_ host: TestHost, _ line: String) throws -> String {
      let outcome = try host.sendQuery(words(line))
      guard outcome.status == 0 else { throw TestbedError("\(outcome)") }
      return outcome.output.trimmingCharacters(in: .newlines)
    }

    /// Answers each datagram with a name and the client's address.
    private func serve(_ name: String, in namespace: TestNamespace) throws -> RunningProcess {
      let script = """
        import socket, sys
        server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        server.bind(("", 4422))
        print("ready", flush=True)
        while True:
            client = server.recvfrom(9)[1]
            server.sendto(f"{sys.argv[1]} {client[0]}".encode(), client)
        """
      let server = try namespace.start(["python3", "-c", script, name])
      try server.expect("ready")
      return server
    }

    /// Sends a datagram from a fixed source port and returns the reply or the error's name.
    private func answer(_ client: TestNamespace, _ address: String, _ port: Int) throws -> String {
      let script = """
        import socket, sys
        client = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        client.bind(("", 4000))
        client.connect((sys.argv[1], int(sys.argv[2])))
        client.settimeout(10)
        client.send(b"?")
        try: print(client.recv(99).decode(), end="")
        except OSError as error: print(type(error).__name__, end="")
        """
      return try client.run(["python3", "-S", "-c", script, address, "\(port)"])
    }

    @Test(.timeLimit(.minutes(5))) func containersPassAFirewallThatRejectsTheRest() throws {
      try MeshBed.run { bed in
        let (host, outside) = (try bed.addHost(1), try bed.addStranger(3))
        for chain in ["INPUT", "FORWARD"] {
          for rule in ["-m conntrack --ctstate ESTABLISHED -j ACCEPT", "-j REJECT"] {
            try host.namespace.run("iptables-nft -A \(chain) \(rule)")
          }
        }
        try host.namespace.run("iptables-nft -I INPUT -p tcp --dport 6783 -j ACCEPT")
        let others = try host.namespace.run("iptables-nft -S")
        try host.start()
        let own = try weft(host, "expose")
        let inner = try bed.attachByItself(1, to: host, "--name", "a1")
        try inner.namespace.ip("route add default via \(own)")
        try outside.ip("route add \(own) via 192.0.2.1")
        let server = try serve("out", in: outside)
        defer { server.stop() }
        #expect(try answer(inner.namespace, "192.0.2.3", 4422) == "out 192.0.2.1")
        for transport in ["+notcp", "+tcp"] {
          let query = "dig +short \(transport) @\(own) a1.weave.local"
          #expect(try inner.namespace.run(query).contains(inner.address))
        }
        // The port stays closed to external clients.
        #expect(try answer(outside, own, 53) == "ConnectionRefusedError")
        #expect(try host.status().problems == [])

        try host.namespace.run("iptables-legacy -A INPUT -i weft0 -j REJECT")
        try weft(host, "expose net:10.40.0.0/24")
        let problem = try #require(try host.status().problems.first)
        #expect(problem.contains("port 53"))
        try host.namespace.run(["sh", "-c", problem.components(separatedBy: "run: ").last ?? ""])
        #expect(
          try inner.namespace.run("dig +short @\(own) a1.weave.local").contains(inner.address))
        try weft(host, "hide")
        #expect(try host.status().problems == [])
        #expect(try host.namespace.run("iptables-nft -S") == others)
      }
    }

    @Test(.timeLimit(.minutes(5)), arguments: ["SITE", "DOCKER-USER"])
    func anOperatorsOwnChainDecidesFirst(chain: String) throws {
      try MeshBed.run { bed in
        let host = try bed.addHost(1)
        let own = [
          "-A FORWARD -j \(chain)", "-A \(chain) -d 192.0.2.3/32 -j DROP", "-A \(chain) -j DROP",
        ]
        for rule in ["-N \(chain)"] + own { try host.namespace.run("iptables-nft \(rule)") }
        try host.start()
        try weft(host, "expose")
        let rules = try host.namespace.run("iptables-nft -S").split(separator: "\n")
        #expect(rules.filter { $0.hasPrefix("-A") }.prefix(3).map(String.init) == own)
        #expect(try host.status().problems.contains { $0.contains("forwards for containers") })
      }
    }

    @Test(.timeLimit(.minutes(5))) func flowsOfUDPFollowTheRules() throws {
      try MeshBed.run { bed in
        let host = try bed.addHost(1)
        let (three, four) = (try bed.addStranger(3), try bed.addStranger(4))
        try host.start()
        let own = try weft(host, "expose")
        let (one, two) = (try bed.attachByItself(1, to: host), try bed.attachByItself(2, to: host))
        let servers = try [
          ("one", one.namespace), ("two", two.namespace), ("three", three), ("four", four),
        ].map(serve)
        defer { for server in servers { server.stop() } }

        #expect(try answer(three, "192.0.2.1", 2211) == "ConnectionRefusedError")
        try weft(host, "service export shop --udp --port 2211 \(one.address):4422")
        #expect(try answer(three, "192.0.2.1", 2211) == "one \(own)")
        try weft(host, "service bind shop \(two.address):4422")
        #expect(try answer(three, "192.0.2.1", 2211) == "two \(own)")
        try weft(host, "service rm shop")
        #expect(try answer(three, "192.0.2.1", 2211) == "ConnectionRefusedError")

        try weft(host, "service import db --udp --port 3322 192.0.2.3:4422")
        #expect(try answer(one.namespace, own, 3322) == "three 192.0.2.1")
        try weft(host, "service bind db 192.0.2.4:4422")
        #expect(try answer(one.namespace, own, 3322) == "four 192.0.2.1")

        try two.namespace.ip("route add default via \(own)")
        try four.ip("route add 10.32.0.0/12 via 192.0.2.1")
        #expect(try answer(two.namespace, "192.0.2.4", 4422) == "four 192.0.2.1")
        try weft(host, "expose --without-masquerade")
        #expect(try answer(two.namespace, "192.0.2.4", 4422) == "four \(two.address)")
      }
    }

    /// The templates have no SAs, so an optional one passes packets and a required one blocks them.
    @Test(.timeLimit(.minutes(5)), arguments: TestHost.datapaths)
    func policiesOfIPsecAreObeyedAsTheyComeAndGo(datapath: String) throws {
      try Testbed.run(containers: 1, datapath: datapath) { bed in
        let (one, other) = (bed.containersOfA[0], bed.containersOfB[0])
        let (outwards, inwards) = (
          "dst \(bed.a.place.peer) dir out", "src \(bed.a.place.peer) dir in"
        )
        func set(_ policies: [String], isObeyed: Bool) throws {
          try bed.a.namespace.ip("xfrm policy flush")
          try eventually("none holds") { try !bed.a.statusText().contains("IPsec") }
          for policy in policies { try bed.a.namespace.ip("xfrm policy add \(policy)") }
          try eventually("the status says why") {
            try bed.a.statusText().contains("IPsec") == isObeyed
          }
        }
        // Measured at the receiver, so that only one direction matters.
        func passes(from sender: TestContainer, to receiver: TestContainer) throws -> Bool {
          let before = try receiver.count(of: "IcmpInEchos")
          _ = try attempt(sender.namespace.command(words("ping -c 1 -W 0.2 \(receiver.address)")))
          return try receiver.count(of: "IcmpInEchos") > before
        }
        try one.ping(other, count: 1)
        let esp = "tmpl proto esp mode transport"
        try set(["\(outwards) \(esp)"], isObeyed: true)
        #expect(try !passes(from: one, to: other))
        try set(["\(inwards) \(esp)"], isObeyed: true)
        #expect(try !passes(from: other, to: one))
        try set([outwards, inwards].map { "\($0) \(esp) level use" }, isObeyed: true)
        try one.ping(other, count: 1)
        let (sent, received) = try one.transfer(200_000, to: other, port: 5001)
        #expect(sent == received)
        try set(
          [
            "\(outwards) priority 1", "dst 192.0.2.0/24 dir out priority 2 \(esp)",
            "\(inwards) mark 0x20000 mask 0x20000 \(esp)", "proto udp dport 1701 dir in \(esp)",
            "proto tcp dir in \(esp)", "src 198.51.100.0/24 dir in \(esp)",
          ], isObeyed: false)
        try one.ping(other, count: 1)
        #expect(try !bed.a.statusText().contains("IPsec"))
      }
    }

    @Test(.timeLimit(.minutes(5))) func programsThatComeFirstAreNamed() throws {
      // Attaches a pass-through tcx program; prints nonzero if the kernel lacks tcx.
      let tcx = """
        import ctypes, os, socket, struct, sys
        def bpf(command, fields):
            return ctypes.CDLL(None).syscall({"x86_64": 321, "aarch64": 280}[os.uname().machine],
                                             command, ctypes.create_string_buffer(fields, 128), 128)
        code = ctypes.create_string_buffer(bytes.fromhex("b7000000ffffffff" "9500000000000000"))
        license = ctypes.create_string_buffer(b"GPL")
        program = bpf(5, struct.pack("=IIQQIIQII16s", 3, 2, ctypes.addressof(code),
                                     ctypes.addressof(license), 0, 0, 0, 0, 0, b"somebodys"))
        assert program >= 0
        print(bpf(8, struct.pack("=III", socket.if_nametoindex(sys.argv[1]), program, 46)), end="")
        """
      try MeshBed.run(datapath: "automatic") { bed in
        let host = try bed.addHost(1)
        try host.start()
        _ = try bed.attach(1, to: host)
        let pair = try #require(try host.namespace.interfaces().first { $0.count == 13 })
        for interface in ["eth0", pair] {
          for priority in [9, 1] {
            #expect(try host.status().problems == [])
            try host.namespace.run(
              "tc filter add dev \(interface) ingress pref \(priority) u32 match u32 0 0")
          }
          let problem = try #require(try host.status().problems.first)
          #expect(problem.contains("u32 of priority 1 comes before Weft's program at \(interface)"))
          try host.namespace.run(problem.components(separatedBy: "run: ").last ?? "")
        }
        guard try host.namespace.run(["python3", "-c", tcx, pair]) == "0" else {
          return print("this kernel has no tcx: only filters were tried")
        }
        #expect(try host.status().problems.first?.contains("tcx program somebodys") == true)
      }
    }
  }
}
