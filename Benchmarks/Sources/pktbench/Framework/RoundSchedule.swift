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
  /// Present if the scenario is started anew for each round.
  var starts: StartSeries?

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

  /// Takes rounds while `isNeeded`, but only one in each of the `starts`. Returns all rounds so
  /// far. `take` gets their number.
  func rounds<Round: Sendable>(
    while isNeeded: ([Round]) throws -> Bool, take: (Int) throws -> Round
  ) throws -> [Round] {
    if let starts { return try starts.rounds(while: isNeeded, take: take) }
    var rounds: [Round] = []
    while try isNeeded(rounds) { rounds.append(try take(rounds.count)) }
    return rounds
  }

  /// Samples each side once per round. `results` gets the samples so far, by side.
  func takeTurns<Side, Value: Sendable>(
    _ sides: [Side], as label: String, in run: ScenarioRun, sample: (Side) throws -> Value,
    results: ([[Value]]) throws -> [BenchmarkResult]
  ) throws -> [BenchmarkResult] {
    func bySide(_ rounds: [[Value]]) -> [[Value]] {
      sides.indices.map { side in rounds.map { $0[side] } }
    }
    let taken: [[Value]] = try rounds { (earlier: [[Value]]) in
      try continues(after: earlier.count) { try results(bySide(earlier)) }
    } take: { done in
      run.report("\(label) \(progress(after: done))")
      return try Self.inTurn(sides, after: done) { side in
        try run.check()
        return try sample(side)
      }
    }
    return try results(bySide(taken))
  }

  /// Maps the sides in reverse order in every other round, so that a drift of the machine favours
  /// no side.
  static func inTurn<Side, Value>(
    _ sides: [Side], after done: Int, _ body: (Side) throws -> Value
  ) rethrows -> [Value] {
    try done % 2 == 0 ? sides.map(body) : sides.reversed().map(body).reversed()
  }

  /// Sets the sides up. They take turns in being the first to start.
  func start<Side, Value>(_ sides: [Side], _ setUp: (Side) throws -> Value) rethrows -> [Value] {
    try Self.inTurn(sides, after: starts?.finishedStarts ?? 0, setUp)
  }

  /// Makes a value that all starts share. `make` gets a run that lasts as long as the value.
  func once<Value: Sendable>(
    in run: ScenarioRun, _ make: (ScenarioRun) throws -> Value
  ) throws -> Value {
    try starts?.once(make) ?? make(run)
  }

  /// Limits a warm-up to `limit` seconds if it precedes every round. Both sides then have the same
  /// age in each pair, and Weft connects sooner than the tunnels for which `seconds` allows.
  func warmUp(_ seconds: Double, ofEachStart limit: Double) -> Double {
    starts == nil ? seconds : min(seconds, limit)
  }
}
