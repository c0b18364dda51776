// SPDX-License-Identifier: Apache-2.0

import ForwardingAPI
import StatusAPI
import Workloads

/// A complete `weftd` with two shared-memory ports, plus a peer daemon if traffic is encrypted.
struct SharedMemoryWeft: SharedMemorySwitch {
  /// Features enabled in addition to plain forwarding.
  struct EnabledFeatures: Equatable {
    var isEncrypted: Bool = false
    var hasPolicy: Bool = false
    var silentCount: Int = 0
    var isOverIPv6: Bool = false
  }

  let load: LoadProcess
  let host: SharedMemoryHost
  private let features: EnabledFeatures
  private let bench: SharedMemoryTestbedConfig

  /// The worker busy-polls only if it has DPDK ports.
  var spinner: LabProcess? { bench.ports.hasDPDK ? host.process : nil }

  /// Starts the daemon and connects all clients. A busy-polling daemon is left suspended.
  init(
    _ name: String, program: String, _ features: EnabledFeatures,
    on bench: SharedMemoryTestbedConfig
  ) throws {
    typealias Port = SharedMemoryHost.Port
    let kind: SharedMemoryPortKind = bench.ports.containers
    let sender = Port(name: "sender", end: LoadProcess.sender, kind: kind)
    let receiver = Port(name: "receiver", end: LoadProcess.receiver, kind: kind)
    let silent: [Port] = (0..<features.silentCount).map { number in
      let (high, low): (Int, Int) = (10 + number / 90, 10 + number % 90)
      return Port(
        name: "silent-\(number)", end: ("02:00:00:01:\(high):\(low)", "10.32.\(high).\(low)"))
    }
    var layout: SharedMemoryHost.Layout = .init(
      program: program, core: bench.cores.worker, underlay: LoadProcess.nearHost,
      underlayKind: bench.ports.underlay, nextHop: LoadProcess.farHost, ports: silent)
    if features.isOverIPv6 {
      (layout.underlay.address, layout.nextHop.address) = LoadProcess.ipv6Hosts
    }
    if bench.way != .decap { layout.ports.append(sender) }
    if bench.way != .encap { layout.ports.append(receiver) }
    layout.mesh =
      features.isEncrypted ? .encrypted(dials: true) : features.hasPolicy ? .alone : .absent
    // The peer is not measured, so it uses memif on the generator's core.
    let farPort: Port = bench.way == .decap ? sender : receiver
    let far: SharedMemoryHost.Layout = .init(
      program: program, core: bench.cores.generator, underlay: LoadProcess.farHost,
      nextHop: LoadProcess.nearHost, ports: [Port(name: farPort.name, end: farPort.end)],
      mesh: .encrypted(dials: false))
    let peer: SharedMemoryHost? = features.isEncrypted ? try SharedMemoryHost(far, on: bench) : nil
    let host = try SharedMemoryHost(layout, on: bench)
    let sockets: LoadProcess.Sockets = .init(
      entrance: host.socket(bench.way == .decap ? "underlay" : sender.name),
      outlet: host.socket(bench.way == .encap ? "underlay" : receiver.name))
    load = try bench.load(at: sockets, of: name, server: host.process)
    (self.host, self.features, self.bench) = (host, features, bench)
    defer { spinner?.pause() }
    for port in silent { try load.query("silent \(host.socket(port.name).path)") }
    if features.hasPolicy { try host.applyPolicy() }
    guard let peer else { return }
    try load.linkPeer(
      underlay: peer.socket("underlay").path, container: peer.socket(farPort.name).path,
      for: bench.way)
    try host.process.wait(until: "reaches its peer by ESP", in: bench.run) {
      try host.hasESP() && peer.hasESP()
    }
  }

  func begin(size: Int, flows: Int) throws -> String? {
    do {
      try load.begin(
        features.isOverIPv6 ? .encapOverIPv6 : .init(bench.way, isEncrypted: features.isEncrypted),
        size: size, flows: flows)
    } catch let error as ScenarioError where error.status == .failed {
      throw ScenarioError(.failed, "\(error); \(account(try host.status()))")
    }
    return nil
  }

  func verify(flows: Int) throws {
    if features.hasPolicy {
      // Entries are counted once a second.
      try host.process.wait(until: "tracks \(flows) connections", or: .failed, in: bench.run) {
        try host.status().filter?.entries ?? 0 >= flows
      }
    }
    let status: StatusReport = try host.status()
    bench.run.report("  \(load.name): \(account(status))")
    try load.prove()
    let claims: [(holds: Bool, otherwise: String)] = [
      (try host.arePortsReady(), "not all ports are isolated and have a client"),
      (status.macs.count >= 2, "it has not learned both ends, so it floods"),
    ]
    if let broken = claims.first(where: { !$0.holds }) {
      throw ScenarioError(.failed, "\(load.name): \(broken.otherwise)")
    }
  }

  private func account(_ status: StatusReport) -> String {
    var parts: [String] = ["weftd received \(status.frames.received), sent \(status.frames.sent)"]
    let copying: Int = status.ports.count { $0.mode == .dpdk && !$0.zeroCopy }
    if copying > 0 { parts.append("copies at \(copying) of DPDK's ports") }
    if let filter = status.filter { parts.append("tracks \(filter.entries)") }
    parts += status.drops.filter { $0.frames > 0 }.map { "\($0.reason) \($0.frames)" }
    return parts.joined(separator: ", ")
  }
}
