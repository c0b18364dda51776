// SPDX-License-Identifier: Apache-2.0

import Workloads

/// Measures lossless rates and latency under load over shared-memory ports.
struct SharedMemoryRateTest {
  let plan: ScenarioPlan
  /// The number of frames in flight at which further frames are lost.
  let window: Int
  let run: ScenarioRun

  private static let shortTrialSeconds: Double = 0.01

  /// Measures Weft and an optional competitor after `begin`. The subject's name must start with
  /// `loss`.
  func measures(
    of sides: [any SharedMemorySwitch], _ subject: PairedBenchmark.Parameters
  ) throws -> [BenchmarkResult] {
    let searches = RepeatedRateSearch(sides: sides.map(searched), plan: plan, run: run)
    let losses: [BenchmarkResult] = try searches.measures(of: subject)
    let rate: Double = losses[0].theirs ?? losses[0].ours
    let gap: Double = try plan.schedule.once(in: run) { _ in try longestGap() }
    return try Self.annotate(losses, gapSeconds: gap, window: window)
      + LatencyHistogram.loads.flatMap {
        try latencies(of: sides, at: $0, of: rate, subject)
          + [losslessShare(of: sides, at: $0, of: rate, subject)]
      }
  }

  /// Adds the gap to the results for 0.5 % loss and no loss. The latter loses its ratio if the gap
  /// fills half of the window at a rate that one of the sides sustains, since gaps vary.
  static func annotate(
    _ losses: [BenchmarkResult], gapSeconds: Double, window: Int
  ) -> [BenchmarkResult] {
    let fastest: Double = max(losses[0].ours, losses[0].theirs ?? 0)
    var results: [BenchmarkResult] = losses
    for index in results.indices {
      results[index].longestGap = gapSeconds * 1e6
      if index > 0, fastest * gapSeconds > Double(window / 2) { results[index].ratio = nil }
    }
    return results
  }

  /// Reads the clock on the switch's core while the switches are idle. Returns the median of each
  /// round's longest interval between two readings, in seconds.
  private func longestGap() throws -> Double {
    let (core, duration): (Int, UInt64) = (
      try BenchmarkCores.available().worker, UInt64(plan.seconds * 1e9)
    )
    let gaps: [Double] = try (0..<plan.pairs).map { _ in
      try run.check()
      return try PinnedTask(in: LabNamespace("gap"), core: core) {
        var (last, longest): (UInt64, UInt64) = (Stopwatch.now, 0)
        let end: UInt64 = last + duration
        while last < end {
          let now: UInt64 = Stopwatch.now
          (last, longest) = (now, max(longest, now - last))
        }
        return Double(longest) / 1e9
      }.wait()
    }
    return SampleStatistics(gaps)?.median ?? 0
  }

  private func losslessShare(
    of sides: [any SharedMemorySwitch], at load: Int, of rate: Double,
    _ subject: PairedBenchmark.Parameters
  ) throws -> BenchmarkResult {
    let request = RateSearch.TrialRequest(
      load: rate * Double(load) / 100, seconds: Self.shortTrialSeconds)
    typealias Outcome = (RateSearch.Trial, unaccounted: Int)
    let rounds: [[[Outcome]]] = try plan.schedule.rounds {
      $0.count < plan.pairs
    } take: { _ in
      try (0..<10).map { _ in
        try sides.map { side in try side.awake { try side.load.trial(request) } }
      }
    }
    let trials: [[Outcome]] = Array(rounds.joined())
    let shares: [Double] = sides.indices.map { side in
      100 * Double(trials.count { $0[side].0.lostShare == 0 }) / Double(trials.count)
    }
    var result = BenchmarkResult(
      name: "lossless" + subject.name.trimmingPrefix("loss") + ".\(load)", size: subject.size,
      ours: shares[0], unit: "%", lost: trials.joined().reduce(0) { $0 + $1.unaccounted })
    (result.against, result.theirs) = (subject.against, shares.dropFirst().first)
    return result
  }

  private func searched(_ side: any SharedMemorySwitch) -> RepeatedRateSearch.Side {
    RepeatedRateSearch.Side(name: side.load.name) {
      let slices: [LoadSample] = try side.awake { try side.load.slices(seconds: plan.seconds / 2) }
      return slices.map(\.rate).max() ?? 0
    } trial: { order in
      try side.awake { try side.load.trial(order) }
    }
  }

  private func latencies(
    of sides: [any SharedMemorySwitch], at load: Int, of rate: Double,
    _ subject: PairedBenchmark.Parameters
  ) throws -> [BenchmarkResult] {
    let order: RateSearch.TrialRequest = .init(
      load: rate * Double(load) / 100, seconds: plan.seconds)
    let label: String = "\(subject.title): latency at \(load) %, round"
    return try plan.schedule.takeTurns(sides, as: label, in: run) { side in
      try side.awake { try side.load.latencies(order) }
    } results: { (histograms: [[LatencyHistogram]]) in
      try LatencyHistogram.percentiles.flatMap { name, percentile in
        var own: PairedBenchmark.Parameters = subject
        own.name = "latency" + subject.name.trimmingPrefix("loss") + ".\(load).\(name)"
        own.unit = .microseconds
        let samples: [[Sample]] = histograms.map {
          $0.map { Sample(value: $0.microseconds(at: percentile) ?? 0) }
        }
        return try PairedBenchmark.measures(of: own, against: [own.against], from: samples)
      }
    }
  }
}
