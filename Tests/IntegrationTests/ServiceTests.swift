// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

extension RealHosts {
  /// Service export, import and routing between the overlay and external machines.
  @Suite struct ServiceTests {
    /// Starts a TCP server that sends `name` and the client's address, then echoes.
    private func serve(_ name: String, in namespace: TestNamespace) throws -> RunningProcess {
      let script = """
        import socketserver, sys
        class Answer(socketserver.StreamRequestHandler):
            def handle(self):
                self.wfile.write(f"{sys.argv[1]} {self.client_address[0]}\\n".encode())
                for line in self.rfile: self.wfile.write(line)
        socketserver.TCPServer.request_queue_size = 1024
        server = socketserver.ThreadingTCPServer(("", 4422), Answer)
        print("ready", flush=True)
        server.serve_forever()
        """
      let server = try namespace.start(["python3", "-c", script, name])
      try server.expect("ready")
      return server
    }

    private func answer(_ client: TestNamespace, _ target: String) throws -> String {
      try attempt(client.command(words("nc -N -w 3 \(target)"))).output
        .trimmingCharacters(in: .newlines)
    }

    private func expect(_ text: String, _ client: TestNamespace, _ target: String) throws {
      try eventually("\(target) answers '\(text)'", within: .seconds(12)) {
        try answer(client, target) == text
      }
    }

    @discardableResult
    private func weft(_ host: TestHost, _ line: String) throws -> String {
      let outcome = try host.sendQuery(words(line))
      guard outcome.status == 0 else { throw TestbedError("\(outcome)") }
      return outcome.output.trimmingCharacters(in: .newlines)
    }

    @Test(.timeLimit(.minutes(5))) func servicesAreExportedImportedBoundAndRouted() throws {
      try MeshBed.run { bed in
        let (a, b) = (try bed.addHost(1), try bed.addHost(2, peers: [1]))
        for host in bed.hosts { try host.start() }
        try a.waitUntilConnected(2)
        let (three, four) = (try bed.addStranger(3), try bed.addStranger(4))
        let inner = try bed.attachByItself(1, to: a, "--name", "a1")
        let servers = try [("a1", inner.namespace), ("three", three), ("four", four)].map(serve)
        defer { for server in servers { server.stop() } }

        try weft(b, "service export shop --port 2211 a1:4422")
        let ofB = try weft(b, "expose")
        try expect("a1 \(ofB)", three, "192.0.2.2 2211")
        try expect("a1 \(ofB)", b.namespace, "192.0.2.2 2211")
        // Hairpin from the overlay.
        try expect("a1 \(ofB)", inner.namespace, "\(ofB) 2211")

        let client = try bed.attachByItself(2, to: b, "--resolver")
        try weft(a, "service import db --port 3322 192.0.2.3:4422")
        try expect("three 192.0.2.1", client.namespace, "db 3322")
        #expect(try answer(four, "192.0.2.1 3322") == "")
        try weft(b, "service export far --port 4433 db:3322")
        try expect("three 192.0.2.1", four, "192.0.2.2 4433")
        try bindUnderLoad(a, client)

        b.stop()
        #expect(try b.namespace.run("nft list tables") == "")
        try b.start()
        try expect("four 192.0.2.1", three, "192.0.2.2 4433")
        for (line, reason) in [
          ("export shop --port 1 a1:1", "weft service bind"), ("rm none", "no service none"),
          ("export x --port 2211 a1:1", "shop has port"), ("export x a1:6783", "another process"),
        ] {
          #expect(try b.sendQuery(words("service \(line)")).errors.contains(reason))
        }
        try weft(b, "service rm shop")
        #expect(try answer(three, "192.0.2.2 2211") == "")
      }
    }

    /// Rebinds a service under 100 connections/s. All must succeed, and the first must stay open.
    private func bindUnderLoad(_ host: TestHost, _ client: TestContainer) throws {
      let script = """
        import signal, socket, time
        end = []
        signal.signal(signal.SIGINT, lambda *_: end.append(1))
        target = (socket.gethostbyname("db"), 3322)
        def connect(): return socket.create_connection(target, 20).makefile("rwb", 0)
        first, began = connect(), time.monotonic()
        seen = {first.readline().split()[0]}
        print("ready", flush=True)
        for number in range(12000):
            last = bool(end)
            seen.add(connect().readline().split()[0])
            if last: break
            time.sleep(max(0, began + number / 100 - time.monotonic()))
        first.write(b"alive\\n")
        print(b" ".join(sorted(seen) + [first.readline()]).decode())
        """
      let load = try client.namespace.start(["python3", "-c", script])
      try load.expect("ready")
      for turn in 0..<20 {
        try weft(host, "service bind db 192.0.2.\(3 + turn % 2):4422")
        Thread.sleep(forTimeInterval: 0.05)
      }
      #expect(load.stop(with: SIGINT) == 0, "\(load.errors)")
      #expect(load.output.contains("four three alive"))
    }

    @Test(.timeLimit(.minutes(5))) func exposedHostRoutesAndKeepsItsRules() throws {
      try MeshBed.run { bed in
        let (host, outside) = (try bed.addHost(1), try bed.addStranger(3))
        try host.namespace.run("iptables-nft -P FORWARD DROP")
        try host.namespace.run("iptables-nft -A FORWARD -p udp -j DROP")
        let others = try host.namespace.run("iptables-nft -S")
        try host.start()
        let inner = try bed.attachByItself(1, to: host, "net:10.40.0.0/24")
        try weft(host, "expose")
        let own = try weft(host, "expose net:10.40.0.0/24")
        try inner.namespace.ip("route add default via \(own)")
        try outside.ip("route add 10.32.0.0/12 via 192.0.2.1")
        let servers = try [("in", inner.namespace), ("out", outside)].map(serve)
        defer { for server in servers { server.stop() } }
        try expect("in \(own)", outside, "\(inner.address) 4422")
        try expect("out 192.0.2.1", inner.namespace, "192.0.2.3 4422")

        let ours = try host.namespace.run("nft list table ip weft")
        for damage in ["flush table ip weft", "delete table ip weft", ours] {
          try host.namespace.run(["nft", "-f", host.writeConfig(damage + "\n", name: "damage")])
          try eventually("the table is mended", within: .seconds(12)) {
            try attempt(host.namespace.command(words("nft list table ip weft"))).output == ours
          }
          try expect("out 192.0.2.1", inner.namespace, "192.0.2.3 4422")
        }

        try weft(host, "expose --without-masquerade net:10.40.0.0/24")
        host.kill()
        // Nothing passes until the next weftd has written its rules.
        try host.namespace.run("nft insert rule ip weft forwarded drop")
        try host.start()
        try expect("in 192.0.2.3", outside, "\(inner.address) 4422")
        try expect("out \(inner.address)", inner.namespace, "192.0.2.3 4422")

        try followAdvice(host)
        try expect("in 192.0.2.3", outside, "\(inner.address) 4422")
        try weft(host, "hide")
        #expect(try !host.namespace.run("nft list tables").contains("ip weft"))
        #expect(try host.namespace.run("iptables-nft -S") == others)
      }
    }

    /// Checks that the status reports conflicting firewalls and that its suggested commands work
    /// verbatim.
    private func followAdvice(_ host: TestHost) throws {
      try host.namespace.run("iptables-legacy -P FORWARD DROP")
      try host.namespace.run([
        "nft", "table inet own { chain on { type filter hook forward priority 0; policy drop; }; }",
      ])
      try eventually("both are named", within: .seconds(12)) {
        try host.status().problems.count == 2
      }
      for problem in try host.status().problems {
        try host.namespace.run(["sh", "-c", problem.components(separatedBy: "run: ").last ?? ""])
      }
      try eventually("all is well", within: .seconds(12)) { try host.status().problems.isEmpty }
    }

    @Test(.timeLimit(.minutes(5))) func portsServeProgramsAndNoWebPages() throws {
      try MeshBed.run { bed in
        let (host, outside) = (try bed.addHost(1), try bed.addStranger(3))
        try host.writeConfig(
          bed.meshConfig(host, 1, mesh: "[metrics]\naddress = \"192.0.2.1:4422\"")
            .replacing("[api]", with: "[api]\naddress = \"127.0.0.1:6784\""))
        let rival = try serve("rival", in: host.namespace)
        try host.start()
        try eventually("it is told") { try host.statusText().contains("metrics.address") }
        rival.stop()
        try eventually("it is served") { try host.status().problems.isEmpty }
        for (client, request, code) in [
          (host.namespace, "-XPOST 127.0.0.1:6784/ip/c1", "200"),
          (host.namespace, "-XDELETE -HOrigin:http://a.example 127.0.0.1:6784/ip/c1", "403"),
          (host.namespace, "-HHost:a.example:6784 127.0.0.1:6784/ip", "403"),
          (host.namespace, "-HSec-Fetch-Site:cross-site 127.0.0.1:6784/ring", "403"),
          (outside, "-XDELETE 192.0.2.1:4422/ip/c1", "404"),
          (outside, "192.0.2.1:4422/ring", "404"),
          (outside, "-HHost:a.example 192.0.2.1:4422/metrics", "200"),
          (outside, "192.0.2.1:4422/status/ipam", "200"),
          (host.namespace, "-XDELETE 127.0.0.1:6784/ip/c1", "204"),
        ] {
          let curl = "curl -s --noproxy * -m 20 -o /dev/null -w %{http_code} "
          #expect(try client.run(curl + request) == code, "\(request)")
        }
        #expect(try weft(host, "report -f {{.Router.NickName}}") == "host1")
        #expect(try weft(host, "top --seconds 0.1 -n 1").contains("weft0"))
      }
    }
  }
}
