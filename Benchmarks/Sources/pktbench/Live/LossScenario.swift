// SPDX-License-Identifier: Apache-2.0

import Workloads

/// `pktbench loss`: the highest lossless VXLAN encapsulation rate, and latency under load.
enum LossScenario: Scenario {
  static let description = ScenarioDescription(
    name: "loss", abstract: "Highest VXLAN encapsulation rate with no loss and with 0.5 % loss.",
    method: """
      Uses the encap scenario's setup with a rate-limited generator. "loss" is the highest rate \
      with at most 0.5 % loss, and "loss.none" the highest with none (RFC 2544). The latter is \
      omitted if a side has no lossless rate above 1 % of its maximum.

      Rates are found to within 2 %, as in MLRsearch. Trials of a tenth of --seconds narrow the \
      interval, and a rate passes if two of three trials of --seconds meet the goal (RFC 2544 \
      requires 60 s). The lowest failing rate is retried at the end. Trials of the two sides are \
      interleaved. If the generator is the bottleneck, its rate is the result. A measurement is \
      marked noisy if its median is uncertain by more than 10 %.

      With --ports memif or dpdk, a frame is lost if three quarters of --ring are in flight at its \
      send time, as with a full NIC ring. GAP is the longest time for which the machine takes the \
      switch's core away. If the ring nearly fills in that time, "loss.none" has no ratio.

      Both sides then get the same load: 10, 50 and 90 % of the competitor's rate with 0.5 % loss. \
      "lossless.LOAD" is the share of trials of 10 ms without loss. For "latency.LOAD.PERCENTILE" \
      no frame is dropped, and latency counts from the scheduled send time, which avoids \
      coordinated omission. Generator stalls are included.
      """,
    sizes: NumericOptionSpec(range: 60...1500, fallback: [64], unit: "bytes"), entries: nil,
    hasSharedMemory: true,
    competitors: ["kernel-vxlan", "kernel-vxlan-rps"], defaultCompetitors: ["kernel-vxlan"],
    pairs: 5, seconds: 1, needsRoot: true)

  static func measure(_ plan: ScenarioPlan, in run: ScenarioRun) throws -> [BenchmarkResult] {
    if let setting = plan.sharedMemory {
      let pacing = SharedMemoryRateTest(plan: plan, window: setting.window, run: run)
      return try SharedMemoryComparison(.encap, plan, setting, in: run, pacing: pacing).measures()
    }
    return try LiveComparison(.encap, plan, in: run, name: "loss") { forwarders, subject in
      let sides: [RepeatedRateSearch.Side] = forwarders.map { side(of: $0, plan, run) }
      return try RepeatedRateSearch(sides: sides, plan: plan, run: run).measures(of: subject)
    }.measures()
  }

  private static func side(
    of forwarder: any SwitchUnderTest, _ plan: ScenarioPlan, _ run: ScenarioRun
  ) -> RepeatedRateSearch.Side {
    func trial(_ load: OfferedLoad) throws -> (RateSearch.Trial, unaccounted: Int) {
      let sample: Sample = try forwarder.sample(load)
      let trial: RateSearch.Trial = .init(
        sent: sample.offered ?? 0, seconds: sample.seconds, arrived: sample.delivered ?? 0)
      if trial.lostShare > 0, load.seconds == plan.seconds, let drops = sample.drops {
        run.report("  \(forwarder.bench.name) at \(figure(trial.rate)) frames/s: \(drops)")
      }
      return (trial, sample.lost)
    }
    return RepeatedRateSearch.Side(name: forwarder.bench.name) {
      try trial(OfferedLoad(seconds: plan.seconds / 2)).0.rate
    } trial: {
      try trial(OfferedLoad(seconds: $0.seconds, pace: $0.load))
    }
  }
}
