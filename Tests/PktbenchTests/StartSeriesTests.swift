// SPDX-License-Identifier: Apache-2.0

import Foundation
import Synchronization
import TestSupport
import Testing

@testable import Workloads
@testable import pktbench

@Suite struct StartSeriesTests {
  /// Two builds whose rates vary by 2 % between starts, and by 3 % between samples.
  private struct SimulatedBuilds {
    var random: SeededGenerator
    var gain: Double = 1

    /// The sum of 12 uniform values is nearly normal.
    private mutating func factor(deviation: Double) -> Double {
      exp(deviation * (0..<12).reduce(-6) { sum, _ in sum + .random(in: 0..<1, using: &random) })
    }

    private mutating func start(
      _ schedule: RoundSchedule, in run: ScenarioRun
    ) throws -> [BenchmarkResult] {
      let rates = schedule.start([gain, 1]) { $0 * factor(deviation: 0.02) }
      return try schedule.takeTurns(rates, as: "a", in: run) {
        Sample(value: $0 * factor(deviation: 0.03))
      } results: {
        try PairedBenchmark.measures(of: .init(name: "a"), against: ["b"], from: $0)
      }
    }

    /// The share of 2,000 runs that call one build better.
    mutating func verdicts(count: Int, limit: Int, startsAnew: Bool) throws -> Double {
      let verdicts = try (0..<2000).count { _ in
        let run = ScenarioRun()
        let starts = startsAnew ? StartSeries(in: run) : nil
        let schedule = RoundSchedule(count: count, limit: limit, starts: starts)
        let results =
          try starts?.measure { try start(schedule, in: $0) } ?? start(schedule, in: run)
        return !results[0].isInconclusive
      }
      return Double(verdicts) / 2000
    }
  }

  /// The sign test has a level of 6.25 % with 5 pairs and of 9.6 % with 18. The third case is the
  /// default, whose level is 1.6, 5.7 and 7.8 % after its three sets. The bounds are over four
  /// standard errors wide, so that any seed passes.
  @Test(arguments: [(5, 5, 0.035...0.09), (18, 18, 0.065...0.13), (7, 21, 0.04...0.1)])
  func equalBuildsGetAVerdictAtTheNominalRate(
    count: Int, limit: Int, nominal: ClosedRange<Double>
  ) throws {
    var builds = SimulatedBuilds(random: SeededGenerator(seed: testSeed(1)))
    let anew = try builds.verdicts(count: count, limit: limit, startsAnew: true)
    let once = try builds.verdicts(count: count, limit: limit, startsAnew: false)
    print("false verdicts with \(count) to \(limit) pairs: \(anew), but \(once) with one start")
    #expect(nominal.contains(anew))
    #expect(once > 0.16)
  }

  @Test func aGainOfATenthIsFound() throws {
    var builds = SimulatedBuilds(random: SeededGenerator(seed: testSeed(1)), gain: 1.1)
    #expect(try builds.verdicts(count: 7, limit: 21, startsAnew: true) > 0.9)
  }

  @Test func eachStartTakesOneRoundOfEachUnsettledMeasurement() throws {
    let run = ScenarioRun()
    let starts = StartSeries(in: run)
    let schedule = RoundSchedule(count: 1, limit: 1, starts: starts)
    let events = Mutex("")
    let note: @Sendable (String) -> Void = { text in events.withLock { $0 += text } }
    var rounds: [[Int]] = []
    _ = try starts.measure { start in
      let shared = try schedule.once(in: start) { whole in
        note("once ")
        whole.atEnd { note("end") }
        return 10
      }
      start.atEnd { note(". ") }
      let sides = schedule.start(["A", "B"]) { side in
        note(side)
        return side
      }
      #expect(sides == ["A", "B"])
      rounds = try [1, 3].map { count in
        try schedule.rounds {
          $0.count < count
        } take: { done in
          note("\(count)")
          return shared * count + done
        }
      }
      return []
    }
    run.cleanUps.run()
    #expect(events.withLock { $0 } == "once AB13. BA3. AB3. end")
    #expect(rounds == [[10], [30, 31, 32]])
  }

  @Test func aScenarioThatChangesItsMeasurementsFails() {
    let starts = StartSeries(in: ScenarioRun())
    #expect(throws: ScenarioError.self) {
      try starts.measure { _ in
        if starts.finishedStarts > 0 { _ = try starts.once { _ in "another" } }
        _ = try starts.rounds(while: { $0.count < 2 }, take: { $0 })
        return []
      }
    }
  }

  @Test(arguments: [("other-build", [1, 2, 3]), ("kernel-vxlan", [1, 1, 1])])
  func onlyAnotherBuildGetsAStartForEachRound(competitor: String, expected: [Double]) throws {
    enum NumberedStarts: Scenario {
      static let description = ApplicationScenario.description

      static func measure(_ plan: ScenarioPlan, in run: ScenarioRun) throws -> [BenchmarkResult] {
        let number = Double(plan.starts?.finishedStarts ?? 0) + 1
        let benchmark = PairedBenchmark(subject: .init(name: "a"), schedule: plan.schedule)
        return [try benchmark.measure(in: run) { Sample(value: number) }]
      }
    }
    let plan = try NumberedStarts.description.plan(for: .init(against: [competitor], pairs: 3))
    #expect(try NumberedStarts.results(of: plan, in: ScenarioRun()).map(\.rounds) == [expected])
  }
}
