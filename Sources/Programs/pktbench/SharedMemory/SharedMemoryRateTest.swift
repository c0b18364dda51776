// SPDX-License-Identifier: Apache-2.0

import Workloads

/// Measures lossless rates and latency under load over shared-memory ports.
struct SharedMemoryRateTest {
  let plan: ScenarioPlan
  let run: ScenarioRun

  /// Measures Weft and an optional competitor after `begin`. The subject's name must start with
  /// `loss`.
  func measures(
    of sides: [any SharedMemorySwitch], _ subject: PairedBenchmark.Parameters
  ) throws -> [BenchmarkResult] {
    let searches = LossSearches(sides: sides.map(searched), plan: plan, run: run)
    let losses: [BenchmarkResult] = try searches.measures(of: subject)
    let rates: [Double] = [losses[0].ours, losses[0].theirs].compactMap(\.self)
    return try losses
      + LatencyHistogram.loads.flatMap { try latencies(of: sides, at: $0, of: rates, subject) }
  }

  private func searched(_ side: any SharedMemorySwitch) -> LossSearches.Side {
    LossSearches.Side(name: side.load.name) {
      let slices: [LoadSample] = try side.awake { try side.load.slices(seconds: plan.seconds / 2) }
      return slices.map(\.rate).max() ?? 0
    } trial: { order in
      try side.awake { try side.load.trial(order) }
    }
  }

  private func latencies(
    of sides: [any SharedMemorySwitch], at load: Int, of rates: [Double],
    _ subject: PairedBenchmark.Parameters
  ) throws -> [BenchmarkResult] {
    run.report("\(subject.title): latency at \(load) %")
    var rounds: [[LatencyHistogram]] = []
    for round in 0..<plan.pairs {
      var found: [LatencyHistogram] = sides.map { _ in LatencyHistogram() }
      for side in round % 2 == 0 ? Array(sides.indices) : sides.indices.reversed() {
        let order: RateSearch.TrialRequest = .init(
          load: rates[side] * Double(load) / 100, seconds: plan.seconds)
        found[side] = try sides[side].awake { try sides[side].load.latencies(order) }
      }
      rounds.append(found)
    }
    return try LatencyHistogram.percentiles.map { name, percentile in
      var own: PairedBenchmark.Parameters = subject
      own.name = "latency" + subject.name.trimmingPrefix("loss") + ".\(load).\(name)"
      own.unit = .microseconds
      let pairs: [PairedBenchmark.Pair] = rounds.map { histograms in
        let samples: [Sample] = histograms.map {
          Sample(value: $0.microseconds(at: percentile) ?? 0)
        }
        return .init(ours: samples[0], theirs: samples[1...].first)
      }
      return try PairedBenchmark.measure(of: own, from: pairs)
    }
  }
}
