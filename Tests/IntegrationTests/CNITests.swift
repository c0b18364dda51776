// SPDX-License-Identifier: Apache-2.0

import Foundation
import Testing

extension RealHosts {
  /// Attaching containers through the CNI plugin.
  @Suite struct CNITests {
    /// Runs the plugin as a runtime does.
    private func call(
      _ command: String, _ container: TestContainer?, at host: TestHost,
      _ more: String = "", type: String = "weft-cni", version: String = "1.1.0",
      arguments: String = "", environment: [String: String] = [:]
    ) throws -> Outcome {
      let configuration =
        #"{"cniVersion":"\#(version)","name":"net","type":"\#(type)","#
        + #""socket":"\#(host.socket)"\#(more)}"#
      let file = try host.writeConfig(configuration, name: "cni.json")
      return try attempt(
        ["sh", "-c", "exec \"$0\" <\(file)", try Programs.weftCNI],
        environment: [
          "CNI_COMMAND": command, "CNI_CONTAINERID": container?.namespace.name ?? "",
          "CNI_NETNS": container?.namespace.path ?? "", "CNI_IFNAME": "eth0",
          "CNI_ARGS": arguments, "CNI_PATH": host.directory.path,
        ].merging(environment) { $1 })
    }

    @Test(.timeLimit(.minutes(5))) func containersAreAddedAndDeleted() throws {
      try MeshBed.run { bed in
        let host = try bed.addHost(1)
        try host.start()
        let (one, other) = (try TestContainer(1), try TestContainer(2))
        defer { for container in [one, other] { container.namespace.delete() } }
        let added = try call("ADD", one, at: host)
        #expect(added.status == 0 && added.output.contains(one.namespace.name), "\(added)")
        // `podman network reload` passes a static address twice.
        let second = try call(
          "ADD", other, at: host,
          arguments: "IgnoreUnknown=1;IP=10.32.7.7,10.32.7.7;K8S_POD_NAME=pod")
        #expect(second.output.contains("10.32.7.7"), "\(second)")
        other.address = "10.32.7.7"
        try one.pingEventually(other)
        #expect(try host.sendQuery(["dns-lookup", "pod"]).output == "10.32.7.7\n")
        #expect(try one.namespace.run("ip route").contains("default via "))
        #expect(try call("CHECK", one, at: host).status == 0)
        let earlier = #","prevResult":\#(added.output)"#
        #expect(try call("CHECK", one, at: host, earlier).status == 0)
        try one.namespace.ip("route del default")
        try eventually("CHECK misses the default route") {
          try call("CHECK", one, at: host, earlier).output.contains("has lost its default route")
        }
        #expect(try call("STATUS", nil, at: host).status == 0)
        // Runtimes repeat DEL, even for unknown containers.
        for _ in 0..<2 { #expect(try call("DEL", one, at: host).status == 0) }
        #expect(try host.attachments().map(\.netns) == [other.namespace.path])
        let gone = try call("CHECK", one, at: host)
        #expect(gone.status == 1 && gone.output.contains("\"code\":101"), "\(gone)")
      }
    }

    /// Does to `eth0` what KubeVirt's bridge binding does. gVisor only takes the address.
    @Test(.timeLimit(.minutes(5))) func aSandboxKeepsTheAddressThatItTakesOffTheInterface() throws {
      try MeshBed.run { bed in
        let host = try bed.addHost(1)
        try host.start()
        let (client, pod, guest) = (
          try TestContainer(1), try TestContainer(2), try TestContainer(3)
        )
        defer { for container in [client, pod, guest] { container.namespace.delete() } }
        let arguments = "IP=10.32.7.7;MAC=02:00:00:00:07:07;K8S_POD_NAMESPACE=x;K8S_POD_NAME=vm"
        try #require(try call("ADD", client, at: host).status == 0)
        let added = try call("ADD", pod, at: host, arguments: arguments)
        try #require(added.status == 0, "\(added)")
        let earlier = #","prevResult":\#(added.output)"#
        func isMissed() throws -> Bool {
          try call("CHECK", pod, at: host, earlier).output.contains("has lost 10.32.7.7")
        }

        try pod.namespace.ip("address flush dev eth0")
        try eventually("CHECK misses the address of a plain container") { try isMissed() }
        let again = try host.sendQuery([
          "attach", "--netns", pod.namespace.path, "--interface", "eth0", "10.32.7.7/12",
        ])
        #expect(try pod.namespace.run("ip address").contains("10.32.7.7"), "\(again)")
        try eventually("the address is back") { try !isMissed() }

        for command in [
          "address flush dev eth0", "link set eth0 down",
          "link set eth0 name eth0-nic address 02:00:00:00:07:08", "link add k6t up type bridge",
          "link set eth0-nic master k6t up",
          "link add tap0 up master k6t type veth peer eth0 netns \(guest.namespace.name)",
        ] { try pod.namespace.ip(command) }
        try guest.namespace.ip("link set eth0 address 02:00:00:00:07:07 up")
        try guest.namespace.ip("address add 10.32.7.7/12 dev eth0")
        try eventually("weftd has seen the change") { try isMissed() }
        guest.address = "10.32.7.7"
        try client.pingEventually(guest)
        let checked = try call("CHECK", pod, at: host, earlier, arguments: arguments)
        #expect(checked.status == 0, "\(checked)")
        #expect(try host.attachments().contains { $0.addresses == ["10.32.7.7/12"] })
        #expect(try call("DEL", pod, at: host, arguments: arguments).status == 0)
        #expect(try host.attachments().map(\.netns) == [client.namespace.path])
      }
    }

    /// Asserts only a minimum duration, so machine load cannot fail the test.
    @Test(.timeLimit(.minutes(5))) func bandwidthIsLimitedInBothDirections() throws {
      try MeshBed.run { bed in
        let host = try bed.addHost(1)
        try host.start()
        let (free, slow) = (try TestContainer(1), try TestContainer(2))
        defer { for container in [free, slow] { container.namespace.delete() } }
        // The format that containerd sends.
        let limits = ["Ingress", "Egress"].map { #""\#($0)Rate":4000000,"\#($0)Burst":4294967295"# }
        let more = #","runtimeConfig":{"bandwidth":{\#(limits.joined(separator: ","))}}"#
        #expect(try call("ADD", free, at: host, arguments: "IP=10.32.7.1").status == 0)
        let added = try call("ADD", slow, at: host, more, arguments: "IP=10.32.7.2")
        #expect(added.status == 0, "\(added)")
        let sink = """
          import socket
          server = socket.create_server(("", 99))
          print("ready", flush=True)
          with server.accept()[0] as one: one.send(b"%d" % len(one.makefile("rb").read()))
          """
        for (from, to, address) in [(free, slow, "10.32.7.2"), (slow, free, "10.32.7.1")] {
          let server = try to.namespace.start(["python3", "-c", sink])
          defer { server.stop() }
          try server.expect("ready", within: .seconds(30))
          let (start, line) = (
            ContinuousClock.now, "head -c 300000 /dev/zero | nc -N \(address) 99"
          )
          #expect(try from.namespace.run(["sh", "-c", line]) == "300000")
          #expect(ContinuousClock.now - start > .milliseconds(500))
        }
      }
    }

    @Test(.timeLimit(.minutes(5))) func othersGiveAddressesAndGetThem() throws {
      try MeshBed.run { bed in
        let host = try bed.addHost(1)
        try host.start()
        let container = try TestContainer(1)
        defer { container.namespace.delete() }
        // Weft as the IPAM plugin of another interface plugin.
        let asked = try call(
          "ADD", container, at: host, #","ipam":{"type":"weft-ipam"}"#, type: "bridge")
        #expect(asked.status == 0 && !asked.output.contains("interfaces"), "\(asked)")
        #expect(try host.call("GET", "/ip").contains("cni \(container.namespace.name) eth0"))
        // Weft as the interface plugin with another IPAM plugin.
        let file = host.directory.appendingPathComponent("fixed")
        let answer = #"{"cniVersion":"1.0.0","ips":[{"address":"10.32.9.9/12"}]}"#
        try Data("#!/bin/sh\ncat >/dev/null\necho '\(answer)'\n".utf8).write(to: file)
        try FileManager.default.setAttributes([.posixPermissions: 0o755], ofItemAtPath: file.path)
        let added = try call("ADD", container, at: host, #","ipam":{"type":"fixed"}"#)
        #expect(added.output.contains("10.32.9.9"), "\(added)")
        let missing = try call("ADD", container, at: host, #","ipam":{"type":"nobody"}"#)
        #expect(missing.status == 1 && missing.output.contains("CNI_PATH"), "\(missing)")
      }
    }

    @Test(.timeLimit(.minutes(5))) func nothingIsLeftBehind() throws {
      try MeshBed.run { bed in
        let host = try bed.addHost(1)
        try host.start()
        let (one, other) = (try TestContainer(1), try TestContainer(2))
        defer { for container in [one, other] { container.namespace.delete() } }
        // Chained after a plugin that created an interface and the default route.
        let earlier = #","prevResult":{"interfaces":[{"name":"x"}],"routes":[{"dst":"0.0.0.0/0"}]}"#
        #expect(try call("ADD", one, at: host, earlier).output.contains(#""interface":2"#))
        #expect(try !one.namespace.run("ip route").contains("default"))
        #expect(try call("ADD", one, at: host).output.contains("attached already"))
        #expect(try call("ADD", other, at: host).status == 0)
        let valid = #"[{"containerID":"\#(one.namespace.name)","ifname":"eth0"}]"#
        #expect(
          try call("GC", nil, at: host, #","cni.dev/valid-attachments":\#(valid)"#).status == 0)
        // A late DEL of an earlier container at the same path.
        #expect(try call("DEL", one, at: host, environment: ["CNI_CONTAINERID": "old"]).status == 0)
        #expect(try host.attachments().map(\.netns) == [one.namespace.path])
        #expect(try call("DEL", one, at: host, environment: ["CNI_NETNS": ""]).status == 0)
        #expect(try host.attachments().isEmpty)
        // A failing IPAM plugin receives DEL, and its error code is propagated.
        let file = host.directory.appendingPathComponent("busy")
        let script = #"echo $CNI_COMMAND >>"$0.log"; echo '{"code":11,"msg":"no"}'; exit 1"#
        try Data("#!/bin/sh\n\(script)\n".utf8).write(to: file)
        try FileManager.default.setAttributes([.posixPermissions: 0o755], ofItemAtPath: file.path)
        let failed = try call("ADD", one, at: host, #","ipam":{"type":"busy"}"#)
        #expect(failed.output.contains(#""code":11"#), "\(failed)")
        #expect(try String(contentsOfFile: file.path + ".log", encoding: .utf8) == "ADD\nDEL\n")
      }
    }

    @Test func whoAsksWronglyIsTold() throws {
      let host = try TestHost(.a)
      for (command, more, version, reason) in [
        ("NEW", "", "1.0.0", "CNI_COMMAND"), ("ADD", "", "1.0.0", "CNI_CONTAINERID"),
        ("STATUS", "{", "1.0.0", "cannot parse the configuration"),
        ("STATUS", "", "1.1.0", "does not answer"),
        ("GC", "", "0.4.0", #""cniVersion":"0.4.0","code":1,"#),
        ("STATUS", String(repeating: " ", count: 1 << 20), "1.1.0", "is longer than"),
        ("STATUS", "", "9", "is not supported"),
      ] {
        let outcome = try call(command, nil, at: host, more, version: version)
        #expect(outcome.status == 1 && outcome.output.contains(reason), "\(command): \(outcome)")
      }
      #expect(try call("VERSION", nil, at: host).output.contains("\"0.3.1\""))
    }
  }
}
