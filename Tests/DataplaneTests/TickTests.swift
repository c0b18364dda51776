// SPDX-License-Identifier: Apache-2.0

import CIntrinsics
import Telemetry
import Testing

@testable import Dataplane

/// Tests scaling of the arm64 timer counter, whose frequency depends on the board.
@Suite struct TickTests {
  @Test(arguments: [1_000_000, 24_000_000, 62_500_000, 1_050_000_000, 2_100_000_000] as [UInt32])
  func bucketGainsATokenEveryOneOrTwoMilliseconds(hertz: UInt32) {
    var (bucket, taken) = (TokenBucket.forReplies, 0)
    for step in 0...UInt64(100) {
      let ticks = cintrinsics_ticks_of(step * UInt64(hertz) / 100, hertz)
      while bucket.take(at: ticks) { taken += 1 }
    }
    #expect(476...1000 ~= taken - 64)
  }

  @Test(arguments: [0, UInt32.max])
  func counterOfNoUsableFrequencyIsTakenAsItIs(hertz: UInt32) {
    #expect(cintrinsics_ticks_of(12_345, hertz) == 12_345)
  }
}
