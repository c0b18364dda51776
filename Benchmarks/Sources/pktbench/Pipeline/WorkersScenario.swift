// SPDX-License-Identifier: Apache-2.0

import Forwarding
import HostNetwork
import Workloads

/// `pktbench workers`: the scaling of workers that share forwarding tables.
enum WorkersScenario: Scenario {
  /// The name of the single-worker baseline.
  static let alone = "one-worker"

  static let description = ScenarioDescription(
    name: "workers",
    abstract: "Scaling of two workers that share tables, compared with one.",
    method: """
      METHOD
        Two workers as in the pipeline scenario, each with its own core, buffers, rings and ports, \
      encapsulate frames from 16 MAC addresses to --entries addresses behind 64 endpoints. They \
      share one snapshot and its activity marks. Both start together and run until both have \
      finished.

        A rate is frames divided by the time in the worker loop, excluding the simulated kernel, \
      summed over the workers. one-worker runs each of the two alone, in turn. Perfect scaling \
      gives a ratio of 2; shared caches, memory or a shared physical core reduce it.

        workers         all bursts, including time lost to preemption
        workers.middle  based on each worker's median burst, which excludes preemption
        workers.curve   as workers, for 1, 2, 4, … workers and for one per available core, up to \
      \(SnapshotMemory.workerCountMax)

        Requires two cores. Frame accounting is checked after the last pair; any discrepancy is \
      reported as LOST.
      """,
    sizes: NumericOptionSpec(range: 64...3790, fallback: [64], unit: "bytes"),
    entries: NumericOptionSpec(range: 16...65_536, fallback: [65_536], unit: "entries"),
    competitors: [alone], defaultCompetitors: [alone], pairs: 9, seconds: 0.3, needsRoot: false)

  static func measure(_ plan: ScenarioPlan, in run: ScenarioRun) throws -> [BenchmarkResult] {
    let cores = try SystemInfo().cores
    guard cores.count >= 2 else {
      throw ScenarioError(
        .unavailable,
        "workers needs two cores, one for each worker, and this process may use \(cores.count); "
          + "run it with more (taskset, cpuset)")
    }
    var measures: [BenchmarkResult] = []
    for size in plan.sizes {
      for entries in plan.entries {
        let options = WorkerFixture.Options(way: .encapsulate, size: size, entries: entries)
        measures += try compare(options, cores: Array(cores.prefix(2)), plan, in: run)
        measures += try curve(options, cores: cores, plan, in: run)
      }
    }
    return measures
  }

  /// Returns the worker counts to measure: powers of two, then the maximum.
  static func counts(coreCount: Int) -> [Int] {
    let most: Int = min(coreCount, SnapshotMemory.workerCountMax)
    return sequence(first: 1) { $0 * 2 }.prefix { $0 < most } + [most]
  }

  private static func curve(
    _ options: WorkerFixture.Options, cores: [Int], _ plan: ScenarioPlan, in run: ScenarioRun
  ) throws -> [BenchmarkResult] {
    var lanes: [BenchmarkWorker] = []
    return try counts(coreCount: cores.count).map { count in
      for index in lanes.count..<count {
        lanes.append(
          try BenchmarkWorker(
            options, sharing: lanes.first?.tables, index: index, core: cores[index]))
      }
      _ = try BenchmarkWorker.measure(lanes, seconds: plan.seconds, in: run)
      var measure: BenchmarkResult = try PairedBenchmark(
        subject: .init(name: "workers.curve", size: options.size, entries: options.entries),
        schedule: plan.schedule
      ).measure(in: run) {
        try BenchmarkWorker.measure(lanes, seconds: plan.seconds, in: run).whole
      }
      measure.workers = count
      measure.lost += try lanes.reduce(0) { $0 + (try $1.lost()) }
      return measure
    }
  }

  private static func compare(
    _ options: WorkerFixture.Options, cores: [Int], _ plan: ScenarioPlan, in run: ScenarioRun
  ) throws -> [BenchmarkResult] {
    let first = try BenchmarkWorker(options, index: 0, core: cores[0])
    let second = try BenchmarkWorker(options, sharing: first.tables, index: 1, core: cores[1])
    let lanes = [first, second]
    var subject = PairedBenchmark.Parameters(
      name: "workers", size: options.size, entries: options.entries, against: plan.against.first)
    let pairs = PairedBenchmark(subject: subject, schedule: plan.schedule)
    // Warm up so that every MAC table entry is already marked as seen.
    _ = try BenchmarkWorker.measure(lanes, seconds: plan.seconds, in: run)
    var middle: (ours: [Sample], theirs: [Sample]) = ([], [])
    func ours() throws -> Sample {
      let samples = try BenchmarkWorker.measure(lanes, seconds: plan.seconds, in: run)
      middle.ours.append(samples.middle)
      return samples.whole
    }
    func theirs() throws -> Sample {
      let lane = lanes[middle.theirs.count % 2]
      let samples = try BenchmarkWorker.measure([lane], seconds: plan.seconds, in: run)
      middle.theirs.append(samples.middle)
      return samples.whole
    }
    var whole = try pairs.measure(in: run, ours: ours, theirs: plan.against.isEmpty ? nil : theirs)
    whole.lost += try first.lost() + second.lost()
    subject.name = "workers.middle"
    let others = plan.against.isEmpty ? middle.ours.map { _ in nil } : middle.theirs.map(\.self)
    let undisturbed = try PairedBenchmark.measure(
      of: subject, from: zip(middle.ours, others).map { .init(ours: $0, theirs: $1) })
    return [whole, undisturbed]
  }
}
