// SPDX-License-Identifier: Apache-2.0

import Dataplane
import Forwarding
import Foundation
import HostNetwork
import Inet
import Workloads

/// Two hosts connected by a tunnel, measured with a TCP stream or with fixed-size frames.
final class TunnelTestbed {
  private let tunnelKind: TunnelKind
  private let hosts: TwoHostTopology
  private let weft: [InProcessWeftHost]
  private let routers: [WeaveHost]
  private let routed: [RoutedTunnelHost]
  private let directory = ScenarioRun.newDirectory()
  private let cores: BenchmarkCores
  private let run: ScenarioRun
  /// The containers' MTU.
  private let mtu: Int
  private var frames: FrameSource?

  init(
    _ tunnelKind: TunnelKind, size: Int, wireMTU: Int, cores: BenchmarkCores, in run: ScenarioRun
  ) throws {
    (self.tunnelKind, self.cores, self.run) = (tunnelKind, cores, run)
    let isStream = size >= TunnelComparison.streamSizeMin
    let longest = tunnelKind.frameLengthMax(over: TwoHostTopology.tunnel(wireMTU: wireMTU))
    mtu = isStream ? min(size, longest) - 14 : 1400
    let hosts = try TwoHostTopology(
      tunnelKind.name, mtu: mtu, wireMTU: wireMTU, hasOffloads: tunnelKind.hasOffloads)
    self.hosts = hosts
    if try tunnelKind.transport(isFirst: true) == nil || tunnelKind == .sockets {
      try hosts.addressWires()
    }
    switch tunnelKind {
    case .weave(let isEncrypted): routers = try WeaveHost.pair(on: hosts, isEncrypted: isEncrypted)
    default: routers = []
    }
    switch tunnelKind {
    case .routed(let name):
      routed = try RoutedTunnelHost.pair(name, on: hosts, directory: directory)
    default: routed = []
    }
    // TCP endpoints share cores with the workers. The frame generator gets its own core.
    let workerCores = [isStream ? cores.generator : cores.worker, cores.worker]
    weft = try TunnelTestbed.weft(tunnelKind, hosts, workerCores)
    for host in weft { try host.start() }
    frames = isStream ? nil : try FrameSource(hosts, size: size, core: cores.generator)
    try wakeUp()
    try frames?.findPace()
  }

  private static func weft(
    _ tunnelKind: TunnelKind, _ hosts: TwoHostTopology, _ cores: [Int]
  ) throws -> [InProcessWeftHost] {
    try hosts.sides.enumerated().compactMap { number, side in
      guard let transport = try tunnelKind.transport(isFirst: number == 0) else { return nil }
      let stations = [[TrafficProfile.source], TrafficProfile.destinations]
      return try InProcessWeftHost(
        InProcessWeftHost.Options(
          netns: side.host, near: side.port, far: side.wire, tunnel: side.tunnel,
          nearStations: [side.mac] + stations[number],
          farStations: [hosts.otherMAC(than: side)] + stations[1 - number], core: cores[number],
          idle: .adaptive, transport: transport))
    }
  }

  /// Sends traffic until some arrives, giving the routers time to connect.
  private func wakeUp() throws {
    var problem = "nothing arrives"
    for _ in 0..<60 {
      do {
        if try (frames?.trickle() ?? stream(0.2)).frames > 0 { return }
      } catch {
        // Retry unless interrupted.
        problem = "\(error)"
      }
      try run.check()
      try run.wait(seconds: 0.5)
    }
    throw ScenarioError(.unavailable, "\(tunnelKind.name), at the second host: \(problem)")
  }

  func sample(_ seconds: Double) throws -> Sample {
    let before = try losses()
    let sample = try oneSample(seconds)
    let after = try losses()
    let unit = frames == nil ? "bytes/s" : "frames/s"
    run.report("  \(tunnelKind.measureName): \(figure(sample.rate)) \(unit)\(after.since(before))")
    return sample
  }

  private func oneSample(_ seconds: Double) throws -> Sample {
    guard let frames else { return try stream(seconds) }
    let before = try work()
    var sample = try frames.sample(seconds)
    sample.busySeconds = try busySeconds(since: before)
    return sample
  }

  private func work() throws -> [WorkerLoopCounts] { try weft.map { try $0.work() } }

  /// Returns both workers' combined busy time, or nil for a third-party tunnel.
  private func busySeconds(since earlier: [WorkerLoopCounts]) throws -> Double? {
    guard !weft.isEmpty else { return nil }
    return zip(try work(), earlier).reduce(0) { $0 + $1.0.busySeconds(since: $1.1) }
  }

  private func stream(_ seconds: Double) throws -> Sample {
    let begin = Stopwatch.now + UInt64(min(0.5, seconds / 2) * 1e9)
    let end = begin + UInt64(seconds * 1e9)
    let stream = try TCPTestStream(
      between: hosts, cores: cores, .init(begin: begin, end: end), in: run)
    let spent = Result { try processorTime(from: begin, to: end) }
    let outcome = try stream.outcome()
    var sample = Sample(
      frames: Int(outcome.counted), seconds: seconds, cpuSeconds: try spent.get().machine,
      lost: Int(outcome.sent - outcome.received))
    sample.busySeconds = try spent.get().workers
    sample.forwarded = Int(outcome.counted) / TCPTestStream.segmentLength(mtu: mtu)
    return sample
  }

  /// Waits until `end` and returns the machine's and the workers' CPU time since `begin`.
  private func processorTime(
    from begin: UInt64, to end: UInt64
  ) throws -> (machine: Double?, workers: Double?) {
    try run.wait(until: begin)
    let (processor, turns) = (ProcessorTimes.now(), try work())
    try run.wait(until: end)
    let busy = try busySeconds(since: turns)
    return (processor.flatMap { ProcessorTimes.now()?.since($0).busySeconds }, busy)
  }

  /// Returns the workers' drop counters. Throws if their frame accounting does not balance.
  private func losses() throws -> DropCounts {
    var counts = DropCounts()
    for host in weft {
      _ = try host.dropped()
      let account = FrameAccounting(values: try host.counters())
      for reason in DropReason.allCases where account.dropped(reason) > 0 {
        counts.byReason[reason.identifier, default: 0] += account.dropped(reason)
      }
    }
    return counts
  }

  func close() {
    frames?.close()
    weft.forEach { $0.stop() }
    routers.forEach { $0.end() }
    routed.forEach { $0.end() }
    try? FileManager.default.removeItem(at: directory)
  }
}

/// Worker drop counters by reason.
private struct DropCounts {
  var byReason: [String: UInt64] = [:]

  /// Describes the drops since an earlier snapshot. Empty if there were none.
  func since(_ earlier: DropCounts) -> String {
    let added = byReason.compactMap { reason, count -> String? in
      let new = count &- (earlier.byReason[reason] ?? 0)
      return new > 0 ? "\(reason) \(new)" : nil
    }
    return added.isEmpty ? "" : "; dropped: " + added.sorted().joined(separator: ", ")
  }
}
