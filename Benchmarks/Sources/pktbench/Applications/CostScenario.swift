// SPDX-License-Identifier: Apache-2.0

import Workloads

/// `pktbench cost`: what a tunnel takes from a host at everyday loads.
enum CostScenario: Scenario {
  private typealias Figure = (suffix: String, unit: BenchmarkResult.Unit, value: Double)

  static let description = ScenarioDescription(
    name: "cost", abstract: "CPU time, latency and memory at fixed loads, on two hosts with keys.",
    method: """
      METHOD
        Two daemons with host keys and default settings. The figure is the CPU time of the first \
      host's whole tunnel process. Client and server run on the second host's core, so that the \
      measured tunnel has a core to itself. All networks take turns in each round.
        cost.idle                    no traffic
        cost.calls-200, .calls-2000  that many TCP requests of 64 bytes each second
        cost.video                   a TCP stream of 50 Mbit/s, written in pieces of 16 KiB
        .shared                      the client runs on the measured tunnel's core
        .p50, .p99                   the round trip; for the stream, in a second sample with 200 \
      requests a second beside it
        cost.memory                  resident memory and BPF maps after these loads
      """,
    entries: nil, competitors: ["wireguard-go", "nebula"], defaultCompetitors: ["wireguard-go"],
    pairs: 7, seconds: 1, needsRoot: true)

  static func measure(_ plan: ScenarioPlan, in run: ScenarioRun) throws -> [BenchmarkResult] {
    let others: [ApplicationTestbed.Network] = plan.against.compactMap { name in
      do { try RoutedTunnelHost.check(name) } catch {
        run.report("skipping \(name): \(error)")
        return nil
      }
      return ApplicationTestbed.Network(rawValue: name)
    }
    let cores: BenchmarkCores = try BenchmarkCores.available()
    let sides: [ApplicationTestbed] = try ([.weft] + others).map {
      try ApplicationTestbed($0, loads: [], cores: [cores.generator, cores.worker], in: run)
    }
    // Let the tunnels connect, and the daemons finish the work of their start.
    try run.wait(seconds: min(10, max(2, 20 * plan.seconds)))
    var results: [BenchmarkResult] = []
    for load in FixedLoad.allCases {
      for isShared in load == .idle ? [false] : [false, true] {
        let ends: BenchmarkCores =
          isShared ? cores : .init(generator: cores.worker, worker: cores.worker)
        // An idle daemon works in bursts that are seconds apart.
        let seconds: Double = plan.seconds * (load == .idle ? 4 : 1)
        let name: String = "cost.\(load.rawValue)" + (isShared ? ".shared" : "")
        results += try compare(sides, as: name, plan, in: run) {
          try sample(load, on: $0, cores: ends, seconds: seconds, in: run)
        }
      }
    }
    results += try compare(sides, as: "cost.memory", plan, in: run) {
      [("", .mebibytes, try $0.firstTunnel.mebibytes())]
    }
    let version: String? = others.contains(.wireGuard) ? try WireGuardGo.find().version() : nil
    for index in results.indices where results[index].against == "wireguard-go" {
      results[index].theirVersion = version
    }
    return results
  }

  private static func sample(
    _ load: FixedLoad, on testbed: EndToEndTestbed, cores: BenchmarkCores, seconds: Double,
    in run: ScenarioRun
  ) throws -> [Figure] {
    var course: TCPTestStream.Parameters = try testbed.courses(count: 1)[0]
    course.cores = cores
    let tunnel: ProcessUsage = testbed.firstTunnel
    let before: Double = try tunnel.cpuSeconds()
    var times: RoundTripTimes? = try load.run(
      along: course, seconds: seconds, isProbed: false, in: run)
    // A process that has not run at all would have no ratio.
    let percent: Double = max(0.01, try (tunnel.cpuSeconds() - before) / seconds * 100)
    if load == .video {
      times = try load.run(along: course, seconds: seconds, isProbed: true, in: run)
    }
    guard let times else { return [("", .percentOfCore, percent)] }
    guard times.sent == times.nanoseconds.count, let p50 = times.median,
      let p99 = times.within(0.99)
    else {
      throw ScenarioError(.failed, "cost: a request was not answered within 0.5 s")
    }
    return [
      ("", .percentOfCore, percent), (".p50", .microseconds, p50 / 1e3),
      (".p99", .microseconds, p99 / 1e3),
    ]
  }

  /// Samples all sides in turns, and compares the first with each of the others.
  private static func compare(
    _ sides: [ApplicationTestbed], as name: String, _ plan: ScenarioPlan, in run: ScenarioRun,
    sample: (EndToEndTestbed) throws -> [Figure]
  ) throws -> [BenchmarkResult] {
    let samples: [[[Figure]]] = try ApplicationTestbed.takeTurns(sides, as: name, plan, in: run) {
      try sample($0.installation)
    }
    return try samples[0][0].enumerated().flatMap { place, figure in
      try sides.indices.dropFirst(sides.count > 1 ? 1 : 0).map { index in
        try PairedBenchmark.measure(
          of: .init(
            name: name + figure.suffix, against: index > 0 ? sides[index].network.rawValue : nil,
            unit: figure.unit),
          from: zip(samples[0], samples[index]).map {
            .init(
              ours: Sample(value: $0[place].value),
              theirs: index > 0 ? Sample(value: $1[place].value) : nil)
          })
      }
    }
  }
}
