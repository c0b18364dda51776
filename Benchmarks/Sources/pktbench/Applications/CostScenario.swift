// SPDX-License-Identifier: Apache-2.0

import Workloads

/// `pktbench cost`: what a tunnel takes from a host at everyday loads.
enum CostScenario: Scenario {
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
    entries: nil, competitors: ["wireguard-go", "nebula", "other-build"],
    defaultCompetitors: ["wireguard-go"], pairs: 7, seconds: 1, needsRoot: true)

  static func measure(_ plan: ScenarioPlan, in run: ScenarioRun) throws -> [BenchmarkResult] {
    let others: [ApplicationTestbed.Network] = try ApplicationTestbed.competitors(of: plan, in: run)
    let cores: BenchmarkCores = try BenchmarkCores.available()
    let sides: [ApplicationTestbed] = try plan.schedule.start([.weft] + others) {
      try ApplicationTestbed($0, loads: [], cores: HostCores(cores), in: run)
    }
    // Let the tunnels connect, and the daemons finish the work of their start.
    try run.wait(seconds: plan.schedule.warmUp(min(10, max(2, 20 * plan.seconds)), ofEachStart: 3))
    var results: [BenchmarkResult] = []
    for load in FixedLoad.allCases {
      for isShared in load == .idle ? [false] : [false, true] {
        let ends: BenchmarkCores =
          isShared ? cores : .init(generator: cores.worker, worker: cores.worker)
        // An idle daemon works in bursts that are seconds apart.
        let seconds: Double = plan.seconds * (load == .idle ? 4 : 1)
        let name: String = "cost.\(load.rawValue)" + (isShared ? ".shared" : "")
        results += try ApplicationTestbed.compare(sides, as: name, plan, in: run) {
          try sample(load, on: $0.installation, cores: ends, seconds: seconds, in: run)
        }
      }
    }
    results += try ApplicationTestbed.compare(sides, as: "cost.memory", plan, in: run) {
      [("", .mebibytes, try $0.installation.firstTunnel.mebibytes())]
    }
    return try WireGuardGo.addingVersion(to: results)
  }

  private static func sample(
    _ load: FixedLoad, on testbed: EndToEndTestbed, cores: BenchmarkCores, seconds: Double,
    in run: ScenarioRun
  ) throws -> [ApplicationTestbed.Figure] {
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
}
