// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Node

@Suite struct WatchdogTests {
  /// Whether the part counts as stuck at each sample of its steps and seconds of processor time.
  private func verdicts(_ samples: [(UInt64, Double)], isRunnable: Bool) -> [Bool] {
    var detector = StallDetector()
    return samples.map { steps, seconds in
      let sample = StallDetector.Sample(steps: steps, runTime: UInt64(seconds * 1e9)) { isRunnable }
      return !detector.stuckParts(among: ["part": sample]).isEmpty
    }
  }

  @Test func aBlockedPartIsStuckUntilItsNextStep() {
    #expect(verdicts([(1, 0), (1, 0), (2, 0)], isRunnable: false) == [false, true, false])
  }

  @Test func anEndlessLoopIsStuck() {
    let found = verdicts([(1, 90), (1, 93), (1, 96), (1, 96)], isRunnable: true)
    #expect(found == [false, false, true, true])
  }

  @Test func loadAloneIsNeverStuck() {
    let busy = verdicts((0..<99).map { ($0, Double($0) * 6) }, isRunnable: true)
    let starved = verdicts((0..<99).map { _ in (1, 7) }, isRunnable: true)
    let swapping = verdicts((0..<99).map { (1, Double($0) / 1000) }, isRunnable: false)
    #expect(!(busy + starved + swapping).contains(true))
  }

  @Test func aJobThatHasEndedLeavesNoProcessorTimeBehind() {
    #expect(!verdicts([(1, 90), (1, 0), (1, 0)], isRunnable: true).contains(true))
  }

  @Test func aWorkerThatHasStoppedIsForgotten() {
    var detector = StallDetector()
    let asleep = ["worker": StallDetector.Sample(steps: 1) { false }]
    let found = [asleep, [:], asleep].flatMap { detector.stuckParts(among: $0) }
    #expect(found.isEmpty)
  }

  @Test func thePeriodComesFromTheUnit() throws {
    func period(_ text: String, of name: String = "WEFT_WATCHDOG_SECONDS") throws -> Int? {
      try Watchdog.period(in: ["NOTIFY_SOCKET": "@manager", name: text])
    }
    #expect(try period("30") == 30_000_000)
    #expect(try period("0") == nil)
    #expect(try period("9000000", of: "WATCHDOG_USEC") == 9_000_000)
    #expect(try Watchdog.period(in: ["WEFT_WATCHDOG_SECONDS": "30"]) == nil)
    for text in ["30s", "-1", "5", "9223372036854775807"] {
      #expect(throws: DaemonError.self) { try period(text) }
    }
  }
}
