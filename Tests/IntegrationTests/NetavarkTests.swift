// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

extension RealHosts {
  /// The netavark plugin. `Tests/Clients/podman` tests podman itself.
  @Suite struct NetavarkTests {
    /// Port mappings: TCP on all addresses, TCP on loopback, and a UDP range with an offset.
    private static let ports = """
      {"host_ip":"","host_port":8080,"container_port":80,"protocol":"tcp","range":1},
      {"host_ip":"127.0.0.1","host_port":8081,"container_port":80,"protocol":"tcp","range":1},
      {"host_ip":"","host_port":5000,"container_port":79,"protocol":"udp","range":2}
      """

    /// Runs the plugin for the interface `ethN` on the network 10.40.N.0/24.
    private func call(
      _ command: String, _ container: TestContainer, on number: Int, at host: TestHost,
      subnet: String = "", own: String = ""
    ) throws -> Outcome {
      let input = """
        {"container_id":"c0ffee","container_name":"web","port_mappings":[\(Self.ports)],
         "network":{"dns_enabled":true,"options":{"socket":"\(host.socket)"},
                    "subnets":[{"subnet":"10.40.\(number).0/24"\(subnet)}]},
         "network_options":{"interface_name":"eth\(number)"\(own)}}
        """
      let file = try host.writeConfig(input, name: "netavark.json")
      return try attempt(
        ["sh", "-c", "exec \"$@\" <\(file)", "-", try Programs.weft, command]
          + [container.namespace.path])
    }

    /// Starts a server on TCP and UDP port 80 that replies with the client's address.
    private func serve(in container: TestContainer) throws -> RunningProcess {
      let script = """
        import select, socket
        tcp, udp = socket.create_server(("", 80)), socket.socket(type=socket.SOCK_DGRAM)
        udp.bind(("", 80))
        print("ready", flush=True)
        while True:
            if udp in select.select([tcp, udp], [], [])[0]:
                client = udp.recvfrom(64)[1]
                udp.sendto(client[0].encode(), client)
            else:
                connection, client = tcp.accept()
                connection.sendall(client[0].encode())
                connection.close()
        """
      let server = try container.namespace.start(["python3", "-c", script])
      try server.expect("ready")
      return server
    }

    /// Returns the server's reply or the error's name. UDP uses a fixed source port.
    private func answer(_ client: TestNamespace, _ target: String) throws -> String {
      let script = """
        import socket, sys
        kind, host, port = sys.argv[1:]
        s = socket.socket(type=socket.SOCK_DGRAM if kind == "udp" else socket.SOCK_STREAM)
        if kind == "udp": s.bind(("", 4000))
        s.settimeout(2)
        try:
            s.connect((host, int(port)))
            if kind == "udp": s.send(b"?")
            print(s.recv(64).decode(), end="")
        except OSError as error: print(type(error).__name__, end="")
        """
      return try client.run(["python3", "-c", script] + words(target))
    }

    private func expect(_ text: String, _ client: TestNamespace, _ target: String) throws {
      try eventually("\(target) answers '\(text)'", within: .seconds(30)) {
        try answer(client, target) == text
      }
    }

    @Test(.timeLimit(.minutes(5))) func publishedPortsFollowTheirContainer() throws {
      try MeshBed.run { bed in
        let (host, stranger) = (try bed.addHost(1), try bed.addStranger(3))
        try host.start()
        let (web, rival) = (try TestContainer(1), try TestContainer(2))
        defer { for container in [web, rival] { container.namespace.delete() } }
        let server = try serve(in: web)
        defer { server.stop() }
        let refused = "ConnectionRefusedError"

        let first = try call(
          "setup", web, on: 0, at: host,
          own: #","aliases":["shop"],"static_ips":["10.40.0.7","10.40.0.7"]"#)
        #expect(first.output.contains(#""ipnet":"10.40.0.7/24""#), "\(first)")
        #expect(try host.sendQuery(["dns-lookup", "shop"]).output == "10.40.0.7\n")
        try expect("192.0.2.3", stranger, "tcp 192.0.2.1 8080")
        try expect("192.0.2.3", stranger, "udp 192.0.2.1 5001")
        try expect(refused, stranger, "tcp 192.0.2.1 8081")
        try expect(refused, host.namespace, "tcp 192.0.2.1 8081")
        for target in ["tcp 127.0.0.1 8080", "tcp 127.0.0.1 8081", "udp 127.0.0.1 5001"] {
          try expect("10.40.0.1", host.namespace, target)
        }
        try expect("10.40.0.1", web.namespace, "tcp 192.0.2.1 8080")

        let taken = try call("setup", rival, on: 0, at: host)
        #expect(taken.status == 1 && taken.output.contains("has published 8080:80/tcp"), "\(taken)")
        #expect(try host.sendQuery(words("service export x --port 8080 web:1")).status == 1)

        let second = try call(
          "setup", web, on: 1, at: host,
          subnet: #","lease_range":{"start_ip":"10.40.1.129","end_ip":"10.40.1.255"}"#)
        #expect(second.output.contains(#""gateway":"10.40.1.129","ipnet":"10.40.1.130/24""#))
        host.kill()
        try host.namespace.run("nft flush ruleset")
        try host.start()
        try expect("10.40.0.1", host.namespace, "tcp 127.0.0.1 8080")

        // Published ports, the UDP flow and the default route move to the other network.
        try expect("192.0.2.3", stranger, "udp 192.0.2.1 5001")
        for _ in 0..<2 { #expect(try call("teardown", web, on: 0, at: host).status == 0) }
        try expect("10.40.1.129", host.namespace, "tcp 127.0.0.1 8080")
        try expect("192.0.2.3", stranger, "udp 192.0.2.1 5001")
        #expect(try call("teardown", web, on: 1, at: host).status == 0)
        try expect(refused, stranger, "tcp 192.0.2.1 8080")
        #expect(try !host.call("GET", "/ip").contains(web.namespace.name))
        #expect(try call("setup", rival, on: 0, at: host).status == 0)
      }
    }
  }
}
