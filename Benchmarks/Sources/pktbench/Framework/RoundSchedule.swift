// SPDX-License-Identifier: Apache-2.0

import Workloads

/// Decides how many rounds a measurement takes, and in which order its sides take their turns.
struct RoundSchedule {
  /// The default limit, as a multiple of the default number of rounds.
  static let defaultSetCount: Int = 3

  /// The rounds of one set; at least 1.
  let count: Int
  /// Further sets follow up to this many rounds, while a result is unsettled.
  let limit: Int

  /// Whether another round follows `done` rounds.
  ///
  /// Results are judged only after whole sets: each look is one more chance to stop on luck.
  func continues(after done: Int, results: () throws -> [BenchmarkResult]) rethrows -> Bool {
    guard done < limit else { return false }
    return try done == 0 || done % count != 0 || results().contains { !$0.isSettled }
  }

  /// Describes the round that follows `done` rounds.
  func progress(after done: Int) -> String {
    done < count ? "\(done + 1) of \(count)" : "\(done + 1) of at most \(limit), because of noise"
  }

  /// Samples each side once per round. Every other round is reversed, so that a drift of the
  /// machine favours no side. `results` gets the samples so far, by side.
  func takeTurns<Side, Value>(
    _ sides: [Side], as label: String, in run: ScenarioRun, sample: (Side) throws -> Value,
    results: ([[Value]]) throws -> [BenchmarkResult]
  ) throws -> [BenchmarkResult] {
    var samples: [[Value]] = sides.map { _ in [] }
    while try continues(after: samples[0].count, results: { try results(samples) }) {
      let done: Int = samples[0].count
      run.report("\(label) \(progress(after: done))")
      for index in done % 2 == 0 ? Array(sides.indices) : sides.indices.reversed() {
        try run.check()
        samples[index].append(try sample(sides[index]))
      }
    }
    return try results(samples)
  }
}
