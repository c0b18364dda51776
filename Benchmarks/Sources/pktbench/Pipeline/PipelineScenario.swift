// SPDX-License-Identifier: Apache-2.0

import Workloads

/// `pktbench pipeline`: one worker between two memory ports.
enum PipelineScenario: Scenario {
  static let description = ScenarioDescription(
    name: "pipeline",
    abstract: "Per-frame cost of one worker, without the kernel.",
    method: """
      METHOD
        One worker serves two in-memory ports. pktbench simulates the kernel: it copies a burst of \
      512 frames into the worker's chunks, puts them on the RX ring, runs the worker loop until \
      all are processed, and drains the TX ring. Only the worker loop is timed. Results include \
      ring and buffer management, but no system calls, copies or drivers. Frame data is in the CPU \
      cache, as after a copy-mode receive.

        The result is nanoseconds per frame. The thread is pinned to the last available core. \
      After one warm-up, --pairs rounds of --seconds are timed. Each round reports its median \
      burst, which excludes preempted bursts; the result is the median of the rounds.

      FULL PATHS, from the RX ring to the TX ring
        pipeline.encapsulate  16 local MAC addresses to addresses behind 64 endpoints
        pipeline.decapsulate  addresses behind 64 endpoints to 16 local ones
        pipeline.local        16 local MAC addresses to addresses on another port

        --entries is the number of far-side MAC addresses, in addition to the 16. Each frame uses \
      a random one and a random flow. --size is the inner frame size. All addresses are known, so \
      there is no flooding or learning.

        --against c-probe alternates the encapsulate path with a minimal C loop: for 4,096 frames \
      in batches of 32, it looks up the destination in a flat table and prepends 50 bytes of \
      headers. It has no rings, buffer management, source check, outer checksum or flow hash. The \
      ratio is c-probe's time over Weft's: 0.20 means that Weft takes 5 times as long.

      SINGLE STAGES
        pipeline.stage.NAME   receive, open, parse, learn, lookup, encapsulate, send

        Each stage processes eight batches before the next starts; the cost of reading the clock \
      is subtracted. Cache locality and inlining differ from a real worker, so the stages do not \
      add up exactly to a full path. open is measured on the decapsulate path, the others on \
      encapsulate. send includes reclaiming chunks and refilling the fill ring.

      VALIDITY
        Frame and chunk accounting is checked after each measurement; any discrepancy is reported \
      as LOST. A run that drops or floods frames fails.
      """,
    sizes: NumericOptionSpec(range: 64...3790, fallback: [64, 512, 1350], unit: "bytes"),
    entries: NumericOptionSpec(range: 16...65_536, fallback: [16, 1024, 65_536], unit: "entries"),
    competitors: [CTableBaseline.name], defaultCompetitors: [], pairs: 5, seconds: 0.1,
    needsRoot: false)

  static func measure(_ plan: ScenarioPlan, in run: ScenarioRun) throws -> [BenchmarkResult] {
    try PinnedThread.onLastCore(run, for: description.name) {
      var measures: [BenchmarkResult] = []
      for size in plan.sizes {
        for entries in plan.entries {
          for way in PipelinePath.allCases {
            let options = WorkerFixture.Options(way: way, size: size, entries: entries)
            let isCompared = way == .encapsulate && !plan.against.isEmpty
            measures.append(try (isCompared ? compared : fullPipeline)(options, plan, run))
          }
          for way in [PipelinePath.decapsulate, .encapsulate] {
            let options = WorkerFixture.Options(way: way, size: size, entries: entries)
            measures += try singleStages(options, plan, run)
          }
        }
      }
      return measures
    }
  }

  /// Compares a full pipeline path with the C baseline.
  private static func compared(
    _ options: WorkerFixture.Options, _ plan: ScenarioPlan, _ run: ScenarioRun
  ) throws -> BenchmarkResult {
    let theirs = try CTableBaseline(LookupWorkload(entries: options.entries, seed: 1))
    var way = try FullPipelineBenchmark(options)
    _ = try way.round(seconds: plan.seconds, in: run)
    _ = try theirs.writeHeaders(seconds: plan.seconds, in: run)
    let pairs = PairedBenchmark(
      subject: .init(
        name: "pipeline.\(options.way)", size: options.size, entries: options.entries,
        against: CTableBaseline.name, unit: .nanosecondsPerFrame),
      schedule: plan.schedule)
    var measure = try pairs.measure(in: run) {
      let perFrame = try way.round(seconds: plan.seconds, in: run)
      return Sample(frames: 1, seconds: perFrame / 1e9)
    } theirs: {
      try theirs.writeHeaders(seconds: plan.seconds, in: run)
    }
    measure.lost = try way.lost()
    return measure
  }

  private static func fullPipeline(
    _ options: WorkerFixture.Options, _ plan: ScenarioPlan, _ run: ScenarioRun
  ) throws -> BenchmarkResult {
    run.report("\(options.way): \(options.size) bytes, \(options.entries) entries")
    var way = try FullPipelineBenchmark(options)
    _ = try way.round(seconds: plan.seconds, in: run)
    var rounds: [Double] = []
    for _ in 0..<plan.pairs {
      rounds.append(try way.round(seconds: plan.seconds, in: run))
    }
    return try measure("pipeline.\(options.way)", options, rounds, lost: try way.lost())
  }

  private static func singleStages(
    _ options: WorkerFixture.Options, _ plan: ScenarioPlan, _ run: ScenarioRun
  ) throws -> [BenchmarkResult] {
    run.report("stages of \(options.way): \(options.size) bytes, \(options.entries) entries")
    var stages = try StageBenchmark(options)
    _ = try stages.round(seconds: plan.seconds, in: run)
    var rounds: [[Double]] = []
    for _ in 0..<plan.pairs {
      rounds.append(try stages.round(seconds: plan.seconds, in: run))
    }
    let lost = stages.lost
    return try PipelineStage.allCases.filter { $0.way == options.way }.map { stage in
      try measure(
        "pipeline.stage.\(stage)", options, rounds.map { $0[stage.index] }, lost: lost)
    }
  }

  private static func measure(
    _ name: String, _ options: WorkerFixture.Options, _ rounds: [Double], lost: Int
  ) throws -> BenchmarkResult {
    guard let spread = SampleStatistics(rounds) else {
      throw ScenarioError(.failed, "\(name): no round was measured")
    }
    var measure = BenchmarkResult(
      name: name, size: options.size, ours: spread.median, unit: "ns/frame", lost: lost)
    measure.entries = options.entries
    measure.range = .init(min: spread.min, max: spread.max, rounds: spread.count)
    measure.rounds = rounds
    return measure
  }
}
