// SPDX-License-Identifier: Apache-2.0

import TOML
import Workloads

/// `pktbench idle`: the CPU usage of an idle worker and an idle daemon.
enum IdleScenario: Scenario {
  static let description = ScenarioDescription(
    name: "idle", abstract: "CPU usage of an idle worker and an idle daemon.",
    method: """
      Both results are CPU time over --seconds, as a percentage of one core.

      "idle" is one adaptive worker thread with two ports, as in the encap scenario, after one \
      initial burst of frames of --size.

      "idle.daemon" is a whole weftd process with \(containerCount) idle containers (ENTRIES), \
      connected to one peer. It is skipped unless weftd and weft are next to pktbench.
      """,
    sizes: NumericOptionSpec(range: 60...1500, fallback: [64], unit: "bytes"), entries: nil,
    competitors: [], defaultCompetitors: [], pairs: 3, seconds: 3, needsRoot: true)

  static let containerCount = 32

  static func measure(_ plan: ScenarioPlan, in run: ScenarioRun) throws -> [BenchmarkResult] {
    let cores = try BenchmarkCores.available()
    let measures = try plan.sizes.map { try worker(size: $0, plan, cores, run) }
    let missing = DaemonPair.programs.filter { DaemonPair.program($0) == nil }
    guard missing.isEmpty else {
      // Print this even with --quiet.
      ScenarioRunner.logError(
        "idle.daemon is NOT measured: beside pktbench there is no \(listed(missing, "and")); "
          + "build all products (swift build -c release) and start it from there")
      return measures
    }
    return measures + [try daemon(plan, cores, run)]
  }

  /// Measures an idle worker thread with two ports.
  private static func worker(
    size: Int, _ plan: ScenarioPlan, _ cores: BenchmarkCores, _ run: ScenarioRun
  ) throws -> BenchmarkResult {
    let bench = try ForwardingTestbed(
      "weft", flows: TrafficProfile(size: size, way: .encap), generatorCore: cores.generator)
    let ours = try WeftSwitch(bench: bench, core: cores.worker)
    defer { ours.close() }
    try bench.prove()
    // Let in-flight frames drain.
    try run.wait(seconds: 0.1)
    var measure = try shares("idle", plan, run) {
      let before = try workerSeconds()
      try run.wait(seconds: plan.seconds)
      return try workerSeconds() - before
    }
    measure.size = size
    return measure
  }

  /// Measures a complete daemon with idle containers.
  private static func daemon(
    _ plan: ScenarioPlan, _ cores: BenchmarkCores, _ run: ScenarioRun
  ) throws -> BenchmarkResult {
    run.report("idle.daemon: two weftd with \(containerCount) containers are set up")
    let daemons = try DaemonPair(containers: containerCount, cores: cores, in: run)
    defer { daemons.end() }
    var measure = try share(of: daemons.process, named: "idle.daemon", plan, run)
    measure.entries = containerCount
    return measure
  }

  /// Measures a daemon's total CPU usage as a percentage of one core.
  static func share(
    of daemon: LabProcess, named name: String, _ plan: ScenarioPlan, _ run: ScenarioRun
  ) throws -> BenchmarkResult {
    // Let startup work finish.
    try run.wait(seconds: min(2, plan.seconds))
    return try shares(name, plan, run) {
      let process = "\(daemon.identifier)"
      let before = ThreadTimes(ofProcess: process)
      try run.wait(seconds: plan.seconds)
      let after = ThreadTimes(ofProcess: process)
      guard !before.entries.isEmpty, !after.entries.isEmpty else {
        throw ScenarioError(.failed, "\(name): weftd exited; last output: \(daemon.lastLines)")
      }
      return after.seconds(since: before)
    }
  }

  /// Measures CPU usage over several rounds. `sample` returns the CPU seconds used in one round.
  private static func shares(
    _ name: String, _ plan: ScenarioPlan, _ run: ScenarioRun, _ sample: () throws -> Double
  ) throws -> BenchmarkResult {
    let shares = try (1...plan.pairs).map { round in
      run.report("\(name): round \(round) of \(plan.pairs)")
      let started = Stopwatch.now
      let seconds = try sample()
      return seconds / (Double(Stopwatch.now - started) / 1e9) * 100
    }
    guard let spread = SampleStatistics(shares) else {
      throw ScenarioError(.failed, "\(name): there is no figure")
    }
    var measure = BenchmarkResult(
      name: name, size: nil, ours: spread.median, unit: "% of a core", lost: 0)
    measure.isLessBetter = true
    measure.range = .init(min: spread.min, max: spread.max, rounds: spread.count)
    return measure
  }

  private static func workerSeconds() throws(ScenarioError) -> Double {
    let seconds = ThreadTimes.own().seconds(named: "weft-worker-")
    guard let seconds else {
      throw ScenarioError(
        .unavailable, "idle: the kernel does not report per-thread CPU time (schedstat)")
    }
    return seconds
  }
}
