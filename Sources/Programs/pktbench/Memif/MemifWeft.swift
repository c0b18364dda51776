// SPDX-License-Identifier: Apache-2.0

import Reports

/// Our side: a whole `weftd` between two memif ports, and with a password its peer.
struct MemifWeft: MemifSide {
  /// What it bears besides forwarding.
  struct Burden: Equatable {
    var isEncrypted: Bool = false
    var hasPolicy: Bool = false
    var silentCount: Int = 0
  }

  let load: LoadProcess
  let host: MemifHost
  private let burden: Burden
  private let bench: MemifBench

  /// Its worker sleeps by itself.
  var spinner: RoomProcess? { nil }

  /// Starts it, and connects all clients.
  init(_ name: String, program: String, _ burden: Burden, on bench: MemifBench) throws {
    let sender: (name: String, end: MemifHost.End) = ("sender", LoadProcess.sender)
    let receiver: (name: String, end: MemifHost.End) = ("receiver", LoadProcess.receiver)
    let silent: [(name: String, end: MemifHost.End)] = (0..<burden.silentCount).map { number in
      let (high, low): (Int, Int) = (10 + number / 90, 10 + number % 90)
      return ("silent-\(number)", ("02:00:00:01:\(high):\(low)", "10.32.\(high).\(low)"))
    }
    var layout: MemifHost.Layout = .init(
      program: program, core: bench.cores.worker, underlay: LoadProcess.nearHost,
      nextHop: LoadProcess.farHost, ports: silent)
    if bench.way != .decap { layout.ports.append(sender) }
    if bench.way != .encap { layout.ports.append(receiver) }
    layout.mesh = burden.isEncrypted ? .encrypted(dials: true) : burden.hasPolicy ? .alone : .absent
    // The peer only shakes hands and opens samples, so it shares the generator's core.
    let far: MemifHost.Layout = .init(
      program: program, core: bench.cores.generator, underlay: LoadProcess.farHost,
      nextHop: LoadProcess.nearHost, ports: [receiver], mesh: .encrypted(dials: false))
    let peer: MemifHost? = burden.isEncrypted ? try MemifHost(far, on: bench) : nil
    let host: MemifHost = try MemifHost(layout, on: bench)
    let sockets: LoadProcess.Sockets = .init(
      entrance: host.socket(bench.way == .decap ? "underlay" : sender.name),
      outlet: host.socket(bench.way == .encap ? "underlay" : receiver.name))
    load = try bench.load(at: sockets, of: name, server: host.process)
    (self.host, self.burden, self.bench) = (host, burden, bench)
    for port in silent { try load.ask("silent \(host.socket(port.name))") }
    if burden.hasPolicy { try host.applyPolicy() }
    guard let peer else { return }
    try load.ask("port 2 \(peer.socket("underlay"))")
    try load.ask("port 3 \(peer.socket(receiver.name))")
    try host.process.wait(until: "reaches its peer by ESP", in: bench.run) {
      try host.hasESP() && peer.hasESP()
    }
  }

  func begin(size: Int, flows: Int) throws -> String? {
    do {
      try load.begin(.init(bench.way, isEncrypted: burden.isEncrypted), size: size, flows: flows)
    } catch let error as ScenarioError where error.status == .failed {
      throw ScenarioError(.failed, "\(error); \(account(try host.status()))")
    }
    return nil
  }

  func verify(flows: Int) throws {
    if burden.hasPolicy {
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
    if let filter = status.filter { parts.append("tracks \(filter.entries)") }
    parts += status.drops.filter { $0.frames > 0 }.map { "\($0.reason) \($0.frames)" }
    return parts.joined(separator: ", ")
  }
}
