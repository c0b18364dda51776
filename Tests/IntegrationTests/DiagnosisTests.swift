// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

extension RealHosts {
  /// Compares `weft why` with real connections.
  @Suite struct DiagnosisTests {
    private typealias Client = (name: String, namespace: TestNamespace)
    private typealias Target = (name: String, address: String, port: Int)

    /// Connects to all targets at once, and prints whether each one answers.
    private static let prober = """
      import concurrent.futures as f, socket, sys
      def probe(target):
          address, port, timeout = target.split(":")
          try:
              with socket.create_connection((address, port), float(timeout)) as one:
                  return one.send(b"?\\n") and bool(one.recv(99))
          except OSError: return False
      print(*f.ThreadPoolExecutor(64).map(probe, sys.argv[1:]), "done")
      """

    @Test(.timeLimit(.minutes(5)), arguments: [false, true])
    func verdictsAgreeWithConnections(keepsSource: Bool) throws {
      try MeshBed.run { bed in
        let (talk, outside) = (TestServers(), try bed.addStranger(3))
        defer { withExtendedLifetime(talk) {} }
        let settings = """
          [firewall]
          keep_source = \(keepsSource)
          [ipam]
          default_subnet = "10.32.0.0/16"
          """
        let a = try bed.addHost(1, mesh: settings)
        let b = try bed.addHost(2, peers: [1], mesh: settings)
        // The host routes for a secondary interface, as it does for Docker's bridge.
        try a.namespace.run("sysctl -q -w net.ipv4.ip_forward=1")
        for host in [a, b] { try host.start() }
        try a.waitUntilConnected(2)
        let (clients, targets) = try populate(bed, outside: outside, talk)
        // The setting affects only forwarded ports.
        try compare(clients, targets.filter { !keepsSource || $0.port > 8000 }, on: a)
        let published = try a.sendQuery(words("why 192.0.2.3 front 8001"))
        #expect(published.status == 2)
        #expect(published.output.contains("`weft why CLIENT HOST-ADDRESS 8001`"))
        #expect(published.output.contains("`weft why CLIENT front 80`"))
      }
    }

    /// Without a policy or service, the host stops before it has announced its containers.
    @Test(.timeLimit(.minutes(5))) func containerOfAStoppedHostIsAProblem() throws {
      try MeshBed.run { bed in
        let (a, b) = (try bed.addHost(1), try bed.addHost(2, peers: [1]))
        for host in [a, b] { try host.start() }
        try a.waitUntilConnected(2)
        _ = try bed.attachByItself(1, to: a, "--name", "client")
        let server = try bed.attachByItself(2, to: b, "--name", "server")
        try eventually("the name resolves") {
          try a.sendQuery(words("dns-lookup server")).output.contains(server.address)
        }
        b.stop()
        let verdict = try a.sendQuery(words("why client server 80"))
        #expect(verdict.status == 2, "\(verdict.output)\(verdict.errors)")
      }
    }

    private func populate(
      _ bed: MeshBed, outside: TestNamespace, _ talk: TestServers
    ) throws -> ([Client], [Target]) {
      let (a, b) = (bed.hosts[0], bed.hosts[1])
      let gateway = try a.order("expose")
      var (clients, targets): ([Client], [Target]) = ([], [])
      func container(
        _ name: String, _ host: TestHost, _ subnet: String = "default"
      ) throws -> TestNamespace {
        let one = try bed.attachByItself(
          targets.count + 1, to: host, "--name", name, "net:\(subnet)")
        try talk.serve(name, in: one.namespace)
        targets.append((name, one.address, 80))
        if host === a { clients.append((name, one.namespace)) }
        return one.namespace
      }
      _ = (try container("plain", a), try container("open", b), try container("guarded", b))
      _ = try container("apart", a, "10.40.0.0/24")
      try container("routed", a).ip("route add default via \(gateway)")
      let bridged = try container("bridged", a)
      try a.namespace.ip("link add side type veth peer name side netns \(bridged.name)")
      for (namespace, number) in [(a.namespace, 1), (bridged, 2)] {
        try namespace.ip("address add 198.51.100.\(number)/24 dev side")
        try namespace.ip("link set side up")
      }
      try bridged.ip("route add default via 198.51.100.1")
      try outside.ip("route add default via 192.0.2.1")
      try talk.serve("outside", in: outside)
      try talk.serve("host", in: a.namespace)
      try a.apply(
        policy: "guarded",
        "podSelector: {matchNames: [guarded]}, ingress: [{from: [{ipBlock: {cidr: 192.0.2.3/32}},"
          + " {podSelector: {matchNames: [routed]}}]}]")
      for (name, options) in [
        ("front", "guarded --publish 8001:80"), ("drained", "open@0 --publish 8002:80"),
        ("partly", "open --replica guarded@0"), ("far", "192.0.2.3"), ("inner", "apart"),
      ] {
        try a.order("service create \(name) --port 80 --replica \(options)")
        targets.append((name, try a.order("dns-lookup \(name)"), 80))
      }
      #expect(targets.last?.address.hasPrefix("10.40.0.") == true, "the subnet of its replica")
      try a.order("service export out --port 8003 open:80")
      try a.order("service import in --port 8004 192.0.2.3:80")
      try TestServers.expect("open", outside, "tcp 192.0.2.1 8003")
      try TestServers.expectRefusal(by: b, clients[0].namespace, "tcp \(targets[2].address) 80")
      targets += [("plain", targets[0].address, 82), ("host1", gateway, 80), ("in", gateway, 8004)]
      targets += ["192.0.2.3", "10.32.9.9", "198.51.100.2"].map { ($0, $0, 80) }
      targets += [80, 8001, 8002, 8003, 8005].map { ("192.0.2.1", "192.0.2.1", $0) }
      return (clients + [("host1", a.namespace), ("192.0.2.3", outside)], targets)
    }

    /// Asks first, so that no verdict comes from a recorded connection.
    private func compare(_ clients: [Client], _ targets: [Target], on host: TestHost) throws {
      let verdicts = try clients.map { client in
        try targets.map { try host.sendQuery(["why", client.name, $0.name, "\($0.port)"]) }
      }
      let probes = try zip(clients, verdicts).map { client, verdicts in
        let all = zip(targets, verdicts).map {
          "\($0.address):\($0.port):\($1.status == 0 ? 8 : 1)"
        }
        return try client.namespace.start(["python3", "-Sc", Self.prober] + all)
      }
      defer { for probe in probes { probe.stop(with: SIGKILL) } }
      for (row, client) in clients.enumerated() {
        try probes[row].expect("done", within: .seconds(30))
        let answers = words(probes[row].output)
        for (column, target) in targets.enumerated() {
          let verdict = verdicts[row][column]
          let status = verdict.status
          #expect(
            status == (answers[column] == "True" ? 0 : 2),
            "\(client.name) to \(target):\n\(verdict.output)\(verdict.errors)")
        }
      }
    }
  }
}
