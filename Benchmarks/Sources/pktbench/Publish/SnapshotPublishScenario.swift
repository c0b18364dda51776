// SPDX-License-Identifier: Apache-2.0

import Workloads

/// `pktbench publish`: the cost of updating forwarding tables while workers read them.
enum SnapshotPublishScenario: Scenario {
  static let description = ScenarioDescription(
    name: "publish",
    abstract: "Cost of publishing forwarding table updates, for the writer and for workers.",
    method: """
      PUBLISHING, against copy
        A published snapshot holds --entries random MAC addresses. Each update moves a random \
      address, publishes the snapshot and reclaims unused pages. A reader on the first core \
      refreshes and looks up addresses continuously; the writer is on the second. copy is the cost \
      without copy-on-write pages: a memcpy of the whole snapshot, including its directories, on \
      the same core.

        The result is nanoseconds per update: the median over --seconds, timed per 64 updates or \
      per copy. The ratio is copy's time over Weft's: 100 means 100 times faster than copying.

      COST TO WORKERS, against quiet
        One worker on the second core encapsulates frames of --size to --entries MAC addresses \
      between two in-memory ports, as in `pipeline`. For each millisecond of worker time, the \
      control plane on the first core moves a random address to another endpoint and publishes the \
      change. In quiet, that thread wakes equally often but does nothing.

        publish.cost is frames per second of worker time, excluding preempted bursts (eight times \
      the median or longer). The ratio is relative to quiet: 0.99 is a cost of 1 %.

        --against copy or quiet runs only that part; none runs both without a baseline.
      """,
    sizes: NumericOptionSpec(range: 64...3790, fallback: [64], unit: "bytes"),
    entries: NumericOptionSpec(range: 16...2_000_000, fallback: [1_000_000], unit: "entries"),
    competitors: [Competitor.copy.rawValue, Competitor.quiet.rawValue],
    defaultCompetitors: [Competitor.copy.rawValue, Competitor.quiet.rawValue], pairs: 7,
    seconds: 0.5, needsRoot: false)

  /// Seconds of worker time between updates in `publish.cost`.
  private static let changePeriod = 0.001

  enum Competitor: String {
    case copy, quiet
  }

  static func measure(_ plan: ScenarioPlan, in run: ScenarioRun) throws -> [BenchmarkResult] {
    let cores = try BenchmarkCores.available()
    return try PinnedThread.onLastCore(run, for: description.name) {
      var measures: [BenchmarkResult] = []
      for entries in plan.entries {
        if plan.against.isEmpty || plan.against.contains(Competitor.copy.rawValue) {
          measures.append(try publishing(entries, plan, run, readerCore: cores.generator))
        }
        guard plan.against.isEmpty || plan.against.contains(Competitor.quiet.rawValue) else {
          continue
        }
        for size in plan.sizes {
          let options = WorkerFixture.Options(way: .encapsulate, size: size, entries: entries)
          measures.append(try cost(options, plan, run, writerCore: cores.generator))
        }
      }
      return measures
    }
  }

  private static func publishing(
    _ entries: Int, _ plan: ScenarioPlan, _ run: ScenarioRun, readerCore: Int
  ) throws -> BenchmarkResult {
    run.report("publish: \(entries) entries")
    var changes = try TableUpdateBenchmark(entries: entries)
    let isCompared = !plan.against.isEmpty
    let copier = isCompared ? try SnapshotCopyBaseline(length: changes.length) : nil
    let reader = changes.startReader(core: readerCore)
    defer { reader.end() }
    let pairs = PairedBenchmark(
      subject: .init(
        name: "publish", size: nil, entries: entries,
        against: isCompared ? Competitor.copy.rawValue : nil, unit: .nanosecondsPerChange),
      schedule: plan.schedule)
    guard let copier else {
      return try pairs.measure(in: run) { try changes.publish(seconds: plan.seconds, in: run) }
    }
    return try pairs.measure(in: run) {
      try changes.publish(seconds: plan.seconds, in: run)
    } theirs: {
      try copier.copy(seconds: plan.seconds, in: run)
    }
  }

  private static func cost(
    _ options: WorkerFixture.Options, _ plan: ScenarioPlan, _ run: ScenarioRun, writerCore: Int
  ) throws -> BenchmarkResult {
    run.report("publish.cost: \(options.size) bytes, \(options.entries) entries")
    var way = try FullPipelineBenchmark(options)
    _ = try way.round(seconds: plan.seconds, in: run)
    let publisher = SnapshotPublisher(
      way.pipeline.control, entries: options.entries, core: writerCore)
    defer { publisher.end() }
    let isCompared = !plan.against.isEmpty
    let pairs = PairedBenchmark(
      subject: .init(
        name: "publish.cost", size: options.size, entries: options.entries,
        against: isCompared ? Competitor.quiet.rawValue : nil),
      schedule: plan.schedule)
    func side(isPublishing: Bool) throws -> Sample {
      var sample = Sample(frames: 0, seconds: 0)
      repeat {
        publisher.request(quietly: !isPublishing)
        _ = try way.round(seconds: changePeriod, in: run)
        let round = way.steadySample()
        sample.frames += round.frames
        sample.seconds += round.seconds
      } while sample.seconds < plan.seconds
      return sample
    }
    var measure = try pairs.measure(
      in: run, ours: { try side(isPublishing: true) },
      theirs: isCompared ? { try side(isPublishing: false) } : nil)
    measure.lost = try way.lost()
    run.report("publish.cost: \(publisher.report)")
    return measure
  }
}
