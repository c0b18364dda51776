// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing

@testable import Workloads
@testable import pktbench

@Suite struct ConfidenceTests {
  /// Measures from 5 to 15 pairs of values that repeat.
  private func measure(
    _ ours: [Double], _ theirs: [Double] = [100], unit: BenchmarkResult.Unit = .requestsPerSecond
  ) throws -> BenchmarkResult {
    func sampler(_ values: [Double]) -> () -> Sample {
      var index = -1
      return {
        index += 1
        return Sample(value: values[index % values.count])
      }
    }
    return try PairedBenchmark(
      subject: .init(name: "a", against: "b", unit: unit), schedule: .init(count: 5, limit: 15)
    )
    .measure(in: ScenarioRun(), ours: sampler(ours), theirs: sampler(theirs))
  }

  private func report(_ results: [BenchmarkResult]) -> BenchmarkReport {
    BenchmarkReport(machine: MachineLoadMonitor().report(), measures: results)
  }

  private func table(_ result: BenchmarkResult) throws -> String {
    try MarkdownTableUpdater(path: "page.md").filled(
      "<!-- pktbench: a -->\n<!-- /pktbench -->", from: report([result]))
  }

  @Test(arguments: [(1, 1), (5, 1), (7, 1), (8, 2), (10, 2), (15, 4), (21, 7), (100, 42)])
  func intervalsAreThoseOfTheSignTest(count: Int, rank: Int) {
    let estimate = Estimate(Double(count + 1) / 2, rounds: (1...count).map(Double.init))
    #expect(estimate.low == Double(rank) && estimate.high == Double(count + 1 - rank))
  }

  @Test func onlyANoisyRowIsMeasuredFurther() throws {
    #expect(try measure([200, 204, 196]).ratio?.pairs == 5)
    #expect(try measure([99, 101]).ratio?.pairs == 5)
    let stalled = try measure([50] + Array(repeating: 200, count: 14))
    #expect(stalled.ratio?.pairs == 10 && !stalled.isNoisy && !stalled.isInconclusive)
    let wide = try measure([200], [50, 100, 150])
    #expect(wide.ratio?.pairs == 15 && !wide.isInconclusive)
  }

  @Test(arguments: [(1, 1), (4, 4), (35, 5)])
  func aVerdictNeedsFivePairs(limit: Int, pairs: Int) throws {
    let result = try PairedBenchmark(
      subject: .init(name: "a", against: "b"), schedule: .init(count: 1, limit: limit)
    )
    .measure(in: ScenarioRun(), ours: { Sample(value: 2) }, theirs: { Sample(value: 1) })
    #expect(result.ratio?.pairs == pairs && result.isInconclusive == (pairs < 5))
  }

  @Test func aPreciseTieIsLevelAndNeedsNoMorePairs() throws {
    let tie = report([try measure([99, 101])])
    #expect(ReportPage(tie).html.contains("level in 1 of 1") && !tie.text().contains("--pairs-max"))
  }

  @Test func sidesThatCannotBeToldApartAreInconclusiveInEveryFormat() throws {
    let result = try measure([80, 120, 130])
    let report = report([result])
    #expect(result.ratio?.pairs == 15)
    #expect(try report.json().contains("inconclusive"))
    for text in [report.text(), ReportPage(report).html, try table(result)] {
      #expect(text.contains("1.20 (0.80 to 1.30), inconclusive"))
    }
    #expect(ReportPage(report).html.contains("inconclusive in 1 of 1"))
  }

  @Test(arguments: fixedSeeds, [BenchmarkResult.Unit.requestsPerSecond, .microseconds])
  func thePrintedColumnsGiveThePrintedRatio(seed: UInt64, unit: BenchmarkResult.Unit) throws {
    var random = SeededGenerator(seed: seed)
    func values() -> [Double] { (0..<15).map { _ in .random(in: 10...40, using: &random) } }
    let row = try table(measure(values(), values(), unit: unit)).split(separator: "\n")[3]
    let numbers = row.matches(of: /[0-9.]+/).compactMap { Double($0.0) }
    let quotient = unit.isLessBetter ? numbers[1] / numbers[0] : numbers[0] / numbers[1]
    #expect(abs(quotient - numbers[2]) <= 0.005 + 0.01 * quotient, "\(row)")
  }

  @Test func competitorsInSharedMemoryShareTheRoundsOfWeft() throws {
    var rounds = LoadRounds(competitors: ["steady", "noisy"])
    while try rounds.needsAnother(.init(count: 5, limit: 12), of: .init(name: "a")) {
      let rates: [Int] = [400, 200, rounds.slices.count % 2 == 0 ? 50 : 150]
      rounds.slices.append(
        rates.map { [LoadSample(frames: $0, seconds: 1, waiting: 0, lost: 0, distances: [30])] })
    }
    let results = try rounds.measures(of: .init(name: "a"))
    #expect(rounds.slices.count == 12 && results.map(\.against) == ["steady", "noisy"])
    #expect(results.map(\.ours) == [400, 400] && results.map(\.shownRatio?.value) == [2, 4])
  }

  @Test func givenPairsAreExactUnlessALimitIsGivenToo() throws {
    func limit(_ pairs: Int?, _ most: Int?) -> Int? {
      try? PretendScenario.description.plan(for: .init(pairs: pairs, pairsMax: most)).schedule.limit
    }
    #expect([limit(nil, nil), limit(3, nil), limit(3, 9), limit(nil, 5)] == [15, 3, 9, 5])
    #expect([limit(nil, 4), limit(3, 102), limit(.max, nil)] == [nil, nil, nil])
  }

  @Test func theWaitIsDrawnForEachNetwork() throws {
    var result = try measure([839], [1_009_000], unit: .microseconds)
    #expect(WaitChart([result]) == nil)
    (result.name, result.against) = ("full-network.card.round-trip", "<b>")
    let svg = try #require(WaitChart([result])).svg
    #expect(svg.contains(">839 µs<") && svg.contains(">1.01 s<") && !svg.contains("<b>"))
    #expect(ReportPage(report([result])).html.contains("The streams fill the card"))
    (result.ours, result.theirs) = (-1, 1e308)
    #expect(WaitChart([result]) == nil)
  }
}
