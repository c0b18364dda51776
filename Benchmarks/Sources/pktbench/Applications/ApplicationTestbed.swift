// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import ForwardingAPI
import Foundation
import HostNetwork
import Inet
import StatusAPI
import Workloads

/// Two hosts with cores of their own: clients run on the first, servers on the second. The run's
/// cleanup ends all processes.
final class ApplicationTestbed {
  /// What connects the containers.
  enum Network: String {
    case weft, policy, service, nebula
    case kernel = "kernel-vxlan"
    case wireGuard = "wireguard-go"
    case kernelWireGuard = "kernel-wireguard"
    case otherBuild = "other-build"
  }

  let network: Network
  let installation: EndToEndTestbed
  /// The cores of the client and the server.
  private let cores: [Int]
  private let run: ScenarioRun
  /// The latest rate of each load, from which the next sample's number of requests follows.
  private var rates: [ApplicationLoad: Double] = [:]

  /// Starts the servers of `loads`, and waits until the client's container reaches them.
  init(
    _ network: Network, loads: [ApplicationLoad], cores: HostCores,
    setting: StreamSetting = .init(), in run: ScenarioRun
  ) throws {
    (self.network, self.cores, self.run) = (network, cores.byHost.map { $0[0] }, run)
    let directory: String = try run.makeDirectory()
    let kind: EndToEndTestbed.Kind
    switch network {
    case .kernel: kind = .kernel
    case .wireGuard, .kernelWireGuard, .nebula: kind = .routed(network.rawValue, isConfined: true)
    case .weft, .policy, .service, .otherBuild:
      let token: String = try LabDaemon.makeCluster(in: directory)
      let program: String? = network == .otherBuild ? try DaemonStreamBenchmark.otherProgram() : nil
      kind = .weftd(
        ["client", "server"].map { .init(program: program, tokenFile: token, label: "app=\($0)") })
    }
    installation = try EndToEndTestbed(
      network.rawValue, kind, .init(path: .overlay, competitor: nil, setting: setting),
      cores: cores, in: run)
    for side in installation.hosts.sides {
      try side.container.configure { (_) throws(HostNetworkError) in
        // Sockets in TIME-WAIT would use up the ports, and slow down later rounds.
        _ = try Sysctl("net/ipv4/tcp_max_tw_buckets").set("0")
      }
    }
    if network == .policy { try applyPolicy(in: directory) }
    // Both Redis loads use one server.
    for load in loads where load != .redisFifty { try serve(load, in: directory) }
  }

  /// The address to which clients connect. Each server has its own service.
  private func address(of load: ApplicationLoad) -> IPv4Address {
    guard network == .service else { return installation.hosts.sides[1].address }
    return load == .nginx ? ServiceTestbed.service : ServiceTestbed.streamService
  }

  private func applyPolicy(in directory: String) throws {
    let policy: String = """
      {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "apps"},
       "spec": {"podSelector": {"matchLabels": {"app": "server"}},
                "ingress": [{"from": [{"podSelector": {"matchLabels": {"app": "client"}}}]}]}}
      """
    try Data(policy.utf8).write(to: URL(filePath: directory + "/policy"))
    try installation.daemons[1].command(["policy", "apply", directory + "/policy"])
  }

  private func serve(_ load: ApplicationLoad, in directory: String) throws {
    let sides: [TwoHostTopology.Side] = installation.hosts.sides
    let server = try LabProcess(
      load.server, ["taskset", "-c", "\(cores[1])"] + load.serverCommand(in: directory),
      in: sides[1].container)
    run.atEnd { server.end() }
    let address: IPv4Address = address(of: load)
    if network == .service {
      try installation.daemons[0].command([
        "service", "create", load.server, "--address", "\(address)/12",
        "--port", "\(load.port)", "--replica", "\(sides[1].address)",
      ])
    }
    let probe: [String] = ["timeout", "0.3", "bash", "-c", ": </dev/tcp/\(address)/\(load.port)"]
    try server.wait(until: "answers over \(network.rawValue)", seconds: 5, in: run) {
      guard (try? sides[0].container.output(of: probe)) != nil else { return false }
      guard network == .policy else { return true }
      // A policy that is in force tracks the probe's connections.
      return try installation.daemons[1].api.call(API.status).filter?.entries ?? 0 > 0
    }
  }

  /// Runs the client for about `seconds`. The CPU time leaves out that of the `busy` processes.
  func sample(
    _ load: ApplicationLoad, seconds: Double, busy: [LabProcess]
  ) throws -> [ApplicationScenario.Figure: Sample] {
    try run.check()
    let requests: Int = max(200, Int(rates[load, default: 0] * seconds))
    let before: Double = try cpuSeconds(without: busy)
    let output: String = try installation.hosts.sides[0].container.output(
      of: ["taskset", "-c", "\(cores[0])"]
        + load.clientCommand(to: address(of: load), seconds: seconds, requests: requests))
    // /proc/stat counts in steps of 10 ms.
    let spent: Double = max(0.01, try cpuSeconds(without: busy) - before)
    let outcome: ApplicationLoad.Outcome = try load.outcome(of: output, requests: requests)
    rates[load] = outcome.requestsPerSecond
    let count = Double(outcome.requests)
    return [
      .rate: Sample(
        frames: outcome.requests, seconds: count / outcome.requestsPerSecond, cpuSeconds: spent),
      .p99: Sample(value: outcome.p99Microseconds), .cpu: Sample(value: spent * 1e6 / count),
    ]
  }

  private func cpuSeconds(without busy: [LabProcess]) throws -> Double {
    let all: [Double] = cores.compactMap { ProcessorTimes.now(core: $0)?.busySeconds }
    guard all.count == cores.count else {
      throw ScenarioError(.unavailable, "/proc/stat lacks the times of the cores \(cores)")
    }
    return busy.flatMap { ThreadTimes(ofProcess: "\($0.identifier)").entries }
      .reduce(all.reduce(0, +)) { $0 - $1.seconds }
  }
}
