// SPDX-License-Identifier: Apache-2.0

import Workloads

/// Repeats `RateSearch` for Weft and an optional competitor, and aggregates the results.
struct RepeatedRateSearch {
  /// A switch with its generator.
  struct Side {
    let name: String
    /// Measures the generator's maximum rate in frames per second.
    let loadMax: () throws -> Double
    /// Runs one trial. Also returns the number of frames unaccounted for.
    let trial: (RateSearch.TrialRequest) throws -> (RateSearch.Trial, unaccounted: Int)
  }

  /// A search for each side.
  private struct Round {
    let searches: [RateSearch]
    let unaccounted: Int
  }

  /// Weft, then the competitor if there is one.
  let sides: [Side]
  let plan: ScenarioPlan
  let run: ScenarioRun

  /// Returns a result for each loss goal that all sides met in every round. The zero-loss result is
  /// named `NAME.none`.
  func measures(of subject: PairedBenchmark.Parameters) throws -> [BenchmarkResult] {
    func results(of rounds: [Round]) throws -> [BenchmarkResult] {
      try RateSearch.Goal.allCases.compactMap { goal in
        var measure: BenchmarkResult? = try measure(goal, of: subject, from: rounds.map(\.searches))
        measure?.lost = goal == .partialDrop ? rounds.reduce(0) { $0 + $1.unaccounted } : 0
        return measure
      }
    }
    let rounds: [Round] = try plan.schedule.rounds { (earlier: [Round]) in
      try plan.schedule.continues(after: earlier.count) { try results(of: earlier) }
    } take: { done in
      run.report("\(subject.title): round \(plan.schedule.progress(after: done))")
      return try takeRound()
    }
    return try results(of: rounds)
  }

  private func takeRound() throws -> Round {
    var searches: [RateSearch] = try sides.map {
      RateSearch(loadMax: try $0.loadMax(), seconds: plan.seconds)
    }
    var unaccounted: Int = 0
    try RateSearch.inTurn(&searches) { side, order in
      try run.check()
      let (trial, missing): (RateSearch.Trial, Int) = try sides[side].trial(order)
      unaccounted += abs(missing)
      return trial
    }
    for (side, search) in zip(sides, searches) { report(search, of: side) }
    return Round(searches: searches, unaccounted: unaccounted)
  }

  private func measure(
    _ goal: RateSearch.Goal, of subject: PairedBenchmark.Parameters, from rounds: [[RateSearch]]
  ) throws -> BenchmarkResult? {
    let rates: [[Double]] = rounds.map { $0.compactMap { $0.rate(for: goal) } }
    guard rates.allSatisfy({ $0.count == sides.count }) else {
      guard goal == .partialDrop else { return nil }
      throw ScenarioError(
        .failed,
        "\(subject.title): more than 0.5 % is lost even at a hundredth of the sender's rate: the"
          + " machine is too noisy (see pktbench doctor), or the path of send needs a lower --rate")
    }
    var subject: PairedBenchmark.Parameters = subject
    if goal == .noDrop { subject.name += ".none" }
    return try PairedBenchmark.measure(
      of: subject,
      from: rates.map { .init(ours: Sample(value: $0[0]), theirs: $0[1...].first.map(Sample.init)) }
    )
  }

  private func report(_ search: RateSearch, of side: Side) {
    let rates: [String] = RateSearch.Goal.allCases.map {
      search.rate(for: $0).map { figure($0) + " frames/s" } ?? "no rate"
    }
    run.report(
      "  \(side.name): \(rates[0]) with 0.5 % lost, \(rates[1]) with none;"
        + " \(search.trialCount) trials")
  }
}
