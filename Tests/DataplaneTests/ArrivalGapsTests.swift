// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import Dataplane

struct ArrivalGapsTests {
  private var gaps = ArrivalGaps()
  private var (now, frames) = (UInt64(0), UInt64(0))

  /// Returns the verdicts after each frame, on a 2 GHz clock.
  private mutating func receive(
    afterMicroseconds waits: [UInt64], rounds: Int, areData: Bool = true
  ) -> [Bool] {
    repeatElement(waits, count: rounds).joined().map { wait in
      (now, frames) = (now + wait * 2000, frames + (areData ? 1 : 0))
      gaps.record(dataFrameCount: frames, from: now, to: now)
      return gaps.areShort
    }
  }

  @Test(arguments: [[60, 5000], [60, 420], [0, 0, 30, 0, 2600]] as [[UInt64]])
  mutating func aDictatedRateNeverPolls(waits: [UInt64]) {
    let verdicts = receive(afterMicroseconds: waits, rounds: 500)
    #expect(!verdicts.contains(true))
  }

  @Test mutating func pollingOutlastsAStallButNotTheLoad() {
    let control = receive(afterMicroseconds: [1], rounds: 500, areData: false)
    let loaded = receive(afterMicroseconds: [60, 30], rounds: 100)
    let quiet = receive(afterMicroseconds: [100_000], rounds: 3)
    #expect(control.last == false && loaded.last == true && quiet == [true, false, false])
  }
}
