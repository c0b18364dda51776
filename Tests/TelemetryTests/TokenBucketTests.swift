// SPDX-License-Identifier: Apache-2.0

import Telemetry
import TestSupport
import Testing

@Suite struct TokenBucketTests {
  @Test(arguments: [333, 4000, 1_000_000] as [UInt64], testSeeds())
  func aCallerThatLooksOftenEnoughKeepsTheRate(interval: UInt64, seed: UInt64) {
    var random = SeededGenerator(seed: seed)
    var bucket = TokenBucket(countMax: 32, interval: interval)
    var (now, sent): (UInt64, Int) = (0, 0)
    for _ in 0..<2000 {
      let burst = bucket.count(at: now)
      let isTaken = bucket.take(burst, at: now)
      #expect(isTaken && 0...32 ~= burst, "\(random)")
      sent += burst
      now += UInt64(random.number(below: 31 * Int(interval)))
    }
    #expect(sent + bucket.count(at: now) == 32 + Int(now / interval), "\(random)")
  }

  @Test func aPauseIsNotMadeUpFor() {
    var bucket = TokenBucket(countMax: 32, interval: 1000)
    let results = [33, 28, 5].map { bucket.take($0, at: 1_000_000_000) }
    #expect(results == [false, true, false])
    #expect(bucket.count(at: 1_000_005_000) == 9)
  }

  @Test func aClockThatGoesBackGivesNothing() {
    var bucket = TokenBucket(countMax: 32, interval: 1)
    bucket.take(32, at: 100)
    #expect(bucket.count(at: 50) == 0)
    #expect(bucket.count(at: .max) == 32)
  }
}
