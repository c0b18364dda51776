// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import CLaboratory
import ForwardingAPI
import Foundation
import HostNetwork
import Inet
import StatusAPI
import Workloads

/// Two hosts: one with a client, the other with a stream receiver and 16 service replicas in two
/// namespaces.
final class ServiceTestbed {
  static let service = IPv4Address(bits: 0x0A20_0064)
  static let streamService = IPv4Address(bits: 0x0A20_0063)
  /// The service address for iptables DNAT, routed through the client's host.
  static let translated = IPv4Address(bits: 0x0A60_0001)

  private static let gateway: String = "10.32.0.254"
  private static let replicas: [IPv4Address] = (11...26).map { IPv4Address(bits: 0x0A20_0000 + $0) }
  private static let replicaPort: UInt16 = 8080

  private let installation: EndToEndTestbed
  private var servers: [(netns: LabNamespace, listener: Int32)] = []
  private let seconds: Double
  private let directory: String
  private let run: ScenarioRun

  private var first: TwoHostTopology.Side { installation.hosts.sides[0] }
  private var daemon: LabDaemon { installation.daemons[0] }

  /// Connects the hosts with Weft or with a kernel bridge and VXLAN. Each sample lasts `seconds`.
  init(isWeft: Bool, seconds: Double, in run: ScenarioRun) throws {
    installation = try EndToEndTestbed(
      isWeft ? "weft" : "kernel-vxlan", isWeft ? .weftd([.init(), .init()]) : .kernel,
      StreamTestCase(path: .overlay, competitor: nil, setting: StreamSetting(isIsolated: true)),
      in: run)
    (self.seconds, self.run, directory) = (seconds, run, try run.makeDirectory())
    for (number, share) in [Self.replicas.prefix(8), Self.replicas.suffix(8)].enumerated() {
      let netns = try LabNamespace("server")
      if isWeft {
        try installation.daemons[1].command(
          ["attach", "--isolation", "--netns", netns.path] + share.map { "\($0)/12" })
      } else {
        try installation.hosts.sides[1].host.run(
          "ip link add server\(number) mtu 1450 up master bridge0 type veth"
            + " peer name eth0 mtu 1450 netns \(netns.path)")
        for address in share { try netns.run("ip address add \(address)/24 dev eth0") }
        try netns.run("ip link set eth0 up")
      }
      servers.append(
        (netns, try netns.visit { claboratory_listen(0, false, Self.replicaPort, false) }))
    }
    if isWeft {
      try daemon.command(["expose", "\(Self.gateway)/12"])
    } else {
      try first.host.run("ip address add \(Self.gateway)/24 dev bridge0")
      try first.host.configure { (_) throws(HostNetworkError) in
        _ = try Sysctl("net/ipv4/ip_forward").set("1")
        // Replies are bridged and need reverse NAT.
        _ = try Sysctl("net/bridge/bridge-nf-call-iptables").set("1")
      }
    }
    try first.container.run("ip route add \(Self.translated) via \(Self.gateway)")
    // Warm up: learn MAC addresses and select an overlay.
    _ = try stream(to: nil)
  }

  func makeService() throws {
    try daemon.command(
      ["service", "create", "web", "--address", "\(Self.service)/12"]
        + ["--port", "80:\(Self.replicaPort)"] + Self.replicas.flatMap { ["--replica", "\($0)"] })
  }

  func makeStreamService() throws {
    let course: TCPTestStream.Parameters = try installation.courses(count: 1)[0]
    try daemon.command([
      "service", "create", "stream", "--address", "\(Self.streamService)/12",
      "--port", "\(course.port)", "--replica", "\(course.to.address)",
    ])
  }

  /// Installs kube-proxy-style DNAT rules, with the measured service in the middle. 0 clears them.
  func setDNAT(serviceCount: Int) throws {
    let others: [IPv4Address] = (0..<UInt32(max(0, serviceCount - 1))).map {
      IPv4Address(bits: 0x0A61_0000 + $0)
    }
    var addresses: [IPv4Address] = others
    if serviceCount > 0 { addresses.insert(Self.translated, at: others.count / 2) }
    let choices: [String] = Self.replicas.enumerated().map { index, replica in
      "-A SERVICE -p tcp -m statistic --mode random --probability"
        + " \(1 / Double(Self.replicas.count - index)) -j DNAT --to \(replica):\(Self.replicaPort)"
    }
    let lines: [String] =
      ["*nat", ":SERVICE -"]
      + addresses.map { "-A PREROUTING -d \($0) -p tcp --dport 80 -j SERVICE" }
      + (serviceCount > 0 ? choices : []) + ["COMMIT", ""]
    try Data(lines.joined(separator: "\n").utf8).write(to: URL(filePath: directory + "/rules"))
    try first.host.output(of: ["iptables-restore", directory + "/rules"])
  }

  /// Measures the rate of short TCP connections to port 80 of `address`.
  func connections(to address: IPv4Address) throws -> Sample {
    let end: UInt64 = Stopwatch.now + UInt64(seconds * 1e9)
    let serving: [PinnedTask<Int32>] = servers.map { netns, listener in
      PinnedTask(in: netns, core: nil) { claboratory_serve_connections(listener, end) }
    }
    let count: Int64 = try first.container.visit {
      claboratory_make_connections(address.bits, 80, end)
    }
    for server in serving where try server.wait() != 0 {
      throw ScenarioError(.failed, "connections: a replica cannot listen")
    }
    return Sample(frames: Int(count), seconds: seconds)
  }

  /// Measures one TCP stream through a service address, or directly if `address` is nil.
  func stream(to address: IPv4Address?) throws -> Sample {
    var course: TCPTestStream.Parameters = try installation.courses(count: 1)[0]
    course.published = address
    let begin: UInt64 = Stopwatch.now + UInt64(min(0.5, seconds / 2) * 1e9)
    let outcome: TCPTestStream.Outcome = try TCPTestStream(
      course, .init(begin: begin, end: begin + UInt64(seconds * 1e9)), in: run
    ).outcome()
    return Sample(
      frames: Int(outcome.counted), seconds: seconds, lost: Int(outcome.sent - outcome.received))
  }

  /// Measures a direct stream under a policy that tracks all connections in both directions.
  func streamUnderPolicy() throws -> Sample {
    let policy: String = """
      {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "all"},
       "spec": {"podSelector": {}, "ingress": [{"from": [{"podSelector": {}}]}],
                "egress": [{"to": [{"podSelector": {}}]}]}}
      """
    try Data(policy.utf8).write(to: URL(filePath: directory + "/policy"))
    try daemon.command(["policy", "apply", directory + "/policy"])
    let sample: Sample = try stream(to: nil)
    // The count is up to a second old.
    try daemon.process.wait(until: "tracks the stream", or: .failed, seconds: 10, in: run) {
      try daemon.api.call(API.status).filter?.entries ?? 0 > 0
    }
    try daemon.command(["policy", "rm", "all"])
    return sample
  }

  func close() {
    for server in servers { Glibc.close(server.listener) }
    installation.close()
  }
}
