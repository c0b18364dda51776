// SPDX-License-Identifier: Apache-2.0

import Synchronization
import Workloads

/// Runs a scenario once for each round, and keeps what the scenario has measured so far.
///
/// Two starts of one daemon differ by a few percent, for example by where their memory lies. All
/// rounds of a start share that error, and an interval over them would leave it out. With a start
/// for each round, the rounds are independent, as `Estimate` assumes.
///
/// Values are matched by the order of the calls, which must be the same in every start.
final class StartSeries: Sendable, Equatable {
  private struct State {
    var finishedStarts: Int = 0
    var values: [any Sendable] = []
    /// The index in `values` of the current start's next call.
    var position: Int = 0
    var needsAnotherStart: Bool = false
  }

  /// Outlasts all starts.
  private let run: ScenarioRun
  private let state: Mutex<State> = Mutex(State())

  init(in run: ScenarioRun) { self.run = run }

  static func == (first: StartSeries, second: StartSeries) -> Bool { first === second }

  var finishedStarts: Int { state.withLock { $0.finishedStarts } }

  /// Calls `scenario` until no measurement needs another round, and cleans up after each call.
  /// Returns the last results, which cover all rounds.
  func measure(_ scenario: (ScenarioRun) throws -> [BenchmarkResult]) throws -> [BenchmarkResult] {
    let start = ScenarioRun(interruption: run.interruption) { [run] in run.report($0) }
    run.atEnd { start.cleanUps.run() }
    while true {
      try run.check()
      defer { start.cleanUps.run() }
      let results: [BenchmarkResult] = try scenario(start)
      guard state.withLock({ $0.needsAnotherStart }) else { return results }
      state.withLock { $0 = State(finishedStarts: $0.finishedStarts + 1, values: $0.values) }
    }
  }

  /// Adds at most one round to a measurement, and returns all of its rounds.
  func rounds<Round: Sendable>(
    while isNeeded: ([Round]) throws -> Bool, take: (Int) throws -> Round
  ) throws -> [Round] {
    try update { (earlier: [Round]?) in
      var rounds: [Round] = earlier ?? []
      guard try isNeeded(rounds) else { return rounds }
      rounds.append(try take(rounds.count))
      if try isNeeded(rounds) { state.withLock { $0.needsAnotherStart = true } }
      return rounds
    }
  }

  /// Returns what `make` returned in the first start.
  func once<Value: Sendable>(_ make: (ScenarioRun) throws -> Value) throws -> Value {
    try update { (earlier: Value?) in try earlier ?? make(run) }
  }

  private func update<Value: Sendable>(_ change: (Value?) throws -> Value) throws -> Value {
    let earlier: (any Sendable)? = state.withLock { $0.values.dropFirst($0.position).first }
    guard finishedStarts == 0 || earlier is Value else {
      throw ScenarioError(.failed, "the scenario's measurements changed between two starts")
    }
    let value: Value = try change(earlier as? Value)
    state.withLock { state in
      if earlier == nil { state.values.append(value) } else { state.values[state.position] = value }
      state.position += 1
    }
    return value
  }
}

extension Scenario {
  /// Runs `measure`; against another build, once for each round.
  static func results(of plan: ScenarioPlan, in run: ScenarioRun) throws -> [BenchmarkResult] {
    guard plan.against.contains(StreamCompetitor.otherBuild.rawValue) else {
      return try measure(plan, in: run)
    }
    let starts = StartSeries(in: run)
    var plan: ScenarioPlan = plan
    plan.starts = starts
    return try starts.measure { try measure(plan, in: $0) }
  }
}
