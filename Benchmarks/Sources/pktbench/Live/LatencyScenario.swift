// SPDX-License-Identifier: Apache-2.0

import Dataplane
import Forwarding
import Workloads

/// `pktbench latency`: UDP round-trip time between containers on two hosts.
enum LatencyScenario: Scenario {
  static let description = ScenarioDescription(
    name: "latency", abstract: "UDP round-trip time between containers on two hosts.",
    method: """
      Uses the topology of the stream scenario. The second container echoes one datagram at a \
      time. --size is the frame size; 106 carries 64 bytes of payload. "latency" sends back to \
      back, so workers stay awake; "latency.pause" waits 2 ms before each datagram, so adaptive \
      workers sleep.

      The result is a sample's median in microseconds. The ratio is competitor over Weft, so \
      higher is better. Weft's workers are adaptive; "spin" uses busy-polling workers, which run \
      only during their own samples. Client and server each share a core with their host's worker \
      and use SCHED_FIFO, so a spinning worker cannot delay them. LOST counts datagrams not echoed \
      within half a second.
      """,
    sizes: NumericOptionSpec(range: 60...1464, fallback: [106], unit: "bytes"), entries: nil,
    competitors: ["spin", "kernel-vxlan"], defaultCompetitors: ["spin", "kernel-vxlan"], pairs: 5,
    seconds: 2.5, needsRoot: true)

  /// An idle gap, in seconds, long enough for adaptive workers to sleep.
  fileprivate static let pause = 0.002

  static func measure(_ plan: ScenarioPlan, in run: ScenarioRun) throws -> [BenchmarkResult] {
    try LatencyComparison(plan, in: run).measures()
  }
}

/// Compares Weft's round-trip time with each competitor's.
private struct LatencyComparison {
  let plan: ScenarioPlan
  let run: ScenarioRun
  private let cores: BenchmarkCores
  private let mtu = 1450

  init(_ plan: ScenarioPlan, in run: ScenarioRun) throws {
    self.plan = plan
    self.run = run
    cores = try BenchmarkCores.available()
  }

  func measures() throws -> [BenchmarkResult] {
    let ours = try weft("weft", .adaptive)
    defer { ours.close() }
    return try plan.sizes.flatMap { size in
      try ["latency": 0, "latency.pause": LatencyScenario.pause].sorted { $0.key < $1.key }
        .flatMap { name, pause in
          let sample = { (junction: VXLANTestbed) in
            try self.sample(junction, size: size, pause: pause)
          }
          guard !plan.against.isEmpty else {
            return [try pairs(name, size, nil).measure(in: run) { try sample(ours) }]
          }
          return try plan.against.map { competitor in
            let theirs =
              competitor == "spin"
              ? try weft(competitor, .spin) : try VXLANTestbed(kernel: competitor, mtu: mtu)
            defer { theirs.close() }
            return try pairs(name, size, competitor).measure(in: run) {
              try sample(ours)
            } theirs: {
              try sample(theirs)
            }
          }
        }
    }
  }

  private func weft(_ name: String, _ idle: IdleMode) throws -> VXLANTestbed {
    try VXLANTestbed(weft: name, mtu: mtu, cores: [cores.generator, cores.worker], idle: idle)
  }

  private func pairs(_ name: String, _ size: Int, _ competitor: String?) -> PairedBenchmark {
    PairedBenchmark(
      subject: .init(
        name: name, size: size, against: competitor, unit: .microseconds),
      schedule: plan.schedule)
  }

  private func sample(_ junction: VXLANTestbed, size: Int, pause: Double) throws -> Sample {
    try junction.awake {
      let echo = try RoundTripProbe(between: junction.hosts, cores: cores, in: run)
      defer { echo.close() }
      let sample = try echo.sample(
        of: junction.hosts.name, length: size - RoundTripProbe.headersLength, pause: pause,
        seconds: plan.seconds)
      _ = try junction.losses()
      return sample
    }
  }
}
