// SPDX-License-Identifier: Apache-2.0

/// The highest rates that go from a container into VXLAN without loss, and latency below them.
enum LossScenario: Scenario {
  static let description = ScenarioDescription(
    name: "loss", abstract: "The highest rate into VXLAN without loss, and with 0.5 %.",
    method: """
      The bench and both sides are those of the scenario encap, and the generator keeps a pace. \
      "loss" is the highest rate at which at most 0.5 % of its frames do not arrive, and \
      "loss.none" that at which all do (RFC 2544). The latter is left out if a side has none \
      above 1 % of its full rate.

      They are searched to 2 % as MLRsearch does. Trials of a tenth of --seconds narrow the \
      interval, and a rate holds if two of three trials of --seconds meet the goal. RFC 2544 asks \
      for 60 s. The lowest rate that did not hold is tried once more in the end. Both sides are \
      searched at the same time, trial by trial. If the generator is the limit, its rate is the \
      figure. A measure whose rounds differ by more than 10 % from their median is called noisy.

      With --ports memif or dpdk a frame is lost if 768 are under way when it is due, as at a NIC \
      whose ring is full. There "latency.LOAD.PERCENTILE" follows: the way through the switch at \
      10, 50 and 90 % of each side's own rate with 0.5 % lost. No frame is dropped then, and its \
      time counts from when it was due, so that a stall counts for all the frames that it holds up \
      (no coordinated omission). The generator's own stalls count, too.
      """,
    sizes: NumberSetting(range: 60...1500, fallback: [64], unit: "bytes"), entries: nil,
    hasSharedMemory: true,
    competitors: ["kernel-vxlan", "kernel-vxlan-rps"], usualCompetitors: ["kernel-vxlan"],
    pairs: 5, seconds: 1, needsRoot: true)

  static func measure(_ plan: ScenarioPlan, in run: ScenarioRun) throws -> [Measure] {
    if let setting = plan.sharedMemory {
      let pacing: SharedMemoryPacing = SharedMemoryPacing(plan: plan, run: run)
      return try SharedMemoryComparison(.encap, plan, setting, in: run, pacing: pacing).measures()
    }
    return try LiveComparison(.encap, plan, in: run, name: "loss") { forwarders, subject in
      let sides: [LossSearches.Side] = forwarders.map { side(of: $0, plan, run) }
      return try LossSearches(sides: sides, plan: plan, run: run).measures(of: subject)
    }.measures()
  }

  private static func side(
    of forwarder: any Forwarder, _ plan: ScenarioPlan, _ run: ScenarioRun
  ) -> LossSearches.Side {
    func trial(_ load: Load) throws -> (RateSearch.Trial, unaccounted: Int) {
      let sample: Sample = try forwarder.sample(load)
      let trial: RateSearch.Trial = .init(
        sent: sample.offered ?? 0, seconds: sample.seconds, arrived: sample.delivered ?? 0)
      if trial.lostShare > 0, load.seconds == plan.seconds, let drops = sample.drops {
        run.report("  \(forwarder.bench.name) at \(figure(trial.rate)) frames/s: \(drops)")
      }
      return (trial, sample.lost)
    }
    return LossSearches.Side(name: forwarder.bench.name) {
      try trial(Load(seconds: plan.seconds / 2)).0.rate
    } trial: {
      try trial(Load(seconds: $0.seconds, pace: $0.load))
    }
  }
}
