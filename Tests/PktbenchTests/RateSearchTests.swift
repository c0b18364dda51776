// SPDX-License-Identifier: Apache-2.0

import TestSupport
import Testing

@testable import Workloads
@testable import pktbench

/// Simulates a switch that drops load above `capacity`, and 0.1% of frames above the rate `clean`.
private func trial(
  _ order: RateSearch.TrialRequest, capacity: Double, clean: Double = .infinity
)
  -> RateSearch.Trial
{
  let passing = min(order.load, capacity) * (order.load > clean ? 0.999 : 1)
  return .init(
    sent: Int(order.load * order.seconds), seconds: order.seconds,
    arrived: Int(passing * order.seconds))
}

private func search(_ make: (Int, RateSearch.TrialRequest) -> RateSearch.Trial) -> RateSearch {
  var search = RateSearch(loadMax: 10e6, seconds: 1)
  while let order = search.next { search.take(make(search.trialCount, order)) }
  return search
}

private func isJustBelow(_ rate: Double?, _ limit: Double) -> Bool {
  rate.map { $0 <= limit && $0 >= limit * (1 - RateSearch.width) } ?? false
}

@Suite struct RateSearchTests {
  @Test(arguments: [0.3e6, 2e6, 5.5e6, 9.7e6])
  func bothRatesAreFoundToTheWidth(capacity: Double) {
    var seconds = 0.0
    let found = search { _, order in
      seconds += order.seconds
      return trial(order, capacity: capacity, clean: capacity * 0.6)
    }
    #expect(isJustBelow(found.rate(for: .partialDrop), capacity / 0.996))
    #expect(isJustBelow(found.rate(for: .noDrop), capacity * 0.6))
    // Two binary searches with full-length trials would take at least 40 s.
    #expect(seconds < 26)
  }

  @Test(arguments: fixedSeeds)
  func stallsInOneTrialOfSixLeaveTheMiddleOfFiveRight(seed: UInt64) {
    var random = SeededGenerator(seed: seed)
    let rates = (0..<5).map { _ in
      search { _, order in
        let isStalled = Double.random(in: 0..<1, using: &random) < order.seconds / 6
        return trial(order, capacity: isStalled ? order.load * 0.9 : 4e6)
      }.rate(for: .partialDrop) ?? 0
    }
    #expect(isJustBelow(SampleStatistics(rates)?.median, 4e6 / 0.995), "seed \(seed): \(rates)")
  }

  @Test(arguments: 0..<20)
  func aBadSpellDoesNotHideWhatIsAboveIt(first: Int) {
    let found = search { trial($1, capacity: (first..<(first + 3)).contains($0) ? 1e6 : 4e6) }
    #expect(found.rate(for: .partialDrop) ?? 0 > 3.8e6)
  }

  @Test func whatHoldsOnlyInShortTrialsIsNotTheRate() {
    let found = search { trial($1, capacity: $1.seconds < 1 ? 8e6 : 3e6) }
    #expect(isJustBelow(found.rate(for: .noDrop), 3e6))
  }

  @Test func aGeneratorThatFallsBehindGivesItsOwnRate() {
    let found = search { trial(.init(load: min($1.load, 7e6), seconds: $1.seconds), capacity: 9e6) }
    #expect(found.rate(for: .noDrop) == 7e6)
  }

  @Test func whatAlwaysLosesHasNoRate() {
    let some = search { trial($1, capacity: 4e6, clean: 0) }
    #expect(some.rate(for: .noDrop) == nil && some.rate(for: .partialDrop) != nil)
    #expect(
      search { .init(sent: 0, seconds: $1.seconds, arrived: 0) }.rate(for: .partialDrop) == nil)
    #expect(RateSearch.Trial(sent: 10, seconds: 1, arrived: 12).lostShare == 0)
  }

  @Test func sidesTakeTurns() {
    var searches = Array(repeating: RateSearch(loadMax: 10e6, seconds: 1), count: 2)
    var order: [Int] = []
    RateSearch.inTurn(&searches) {
      order.append($0)
      return trial($1, capacity: [2e6, 6e6][$0])
    }
    #expect(order.prefix(4) == [0, 1, 1, 0])
    #expect(isJustBelow(searches[0].rate(for: .noDrop), 2e6))
    #expect(isJustBelow(searches[1].rate(for: .noDrop), 6e6))
  }

  @Test func percentilesAreThoseOfTheNearestRank() {
    var histogram = LatencyHistogram()
    #expect(histogram.microseconds(at: 50) == nil)
    for time in 1...1000 { histogram.add(1, upTo: time * 1000) }
    #expect([50, 99, 99.9].map(histogram.microseconds) == [500, 990, 999])
  }
}
