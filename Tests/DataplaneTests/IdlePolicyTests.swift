// SPDX-License-Identifier: Apache-2.0

import Forwarding
import Testing

@testable import Dataplane

struct IdlePolicyTests {
  private var policy = IdlePolicy(mode: .adaptive, hasCPUQuota: false)
  private var (now, frames) = (UInt64(0), UInt64(0))

  /// Returns whether polling pays after each frame, on a 2 GHz clock.
  @discardableResult
  private mutating func receive(
    afterMicroseconds waits: [UInt64], rounds: Int = 1, areData: Bool = true, isStream: Bool = false
  ) -> [Bool] {
    repeatElement(waits, count: rounds).joined().map { wait in
      (now, frames) = (now + wait * 2000, frames + (areData ? 1 : 0))
      policy.record(dataFrameCount: frames, isStream: isStream, from: now, to: now)
      return policy.pollingPays
    }
  }

  private mutating func microsecondsUntilSleep() -> Int? {
    (0..<10_000).first { _ in
      now += 2000
      return policy.step(at: now) == .sleep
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

  @Test mutating func aChosenDelayIsNoWait() {
    for _ in 0..<200 {
      policy.restartWait(at: now + 400_000)
      receive(afterMicroseconds: [210])
    }
    #expect(policy.pollingPays)
  }

  @Test mutating func aQuotaIsNotSpentOnPolling() {
    policy = IdlePolicy(mode: .adaptive, hasCPUQuota: true)
    let verdicts = receive(afterMicroseconds: [1], rounds: 500)
    #expect(!verdicts.contains(true))
  }

  @Test mutating func onlyDataFramesOutsideOfAStreamStartAPoll() {
    let polls = [(true, false), (false, false), (true, true)].map {
      receive(afterMicroseconds: [1], areData: $0, isStream: $1)
      receive(afterMicroseconds: [0], areData: false)
      return microsecondsUntilSleep()
    }
    #expect(polls == [524, 1, 1])
  }

  @Test mutating func pausesGrowUpToTheirLimitAfterEachFrame() {
    for _ in 0..<2 {
      receive(afterMicroseconds: [1])
      let actions = (1...20).map { _ in policy.step(at: now) }
      #expect(actions == (1...20).map { .pause(min($0, 16)) })
    }
  }

  @Test mutating func aSpinningWorkerNeverSleeps() {
    policy = IdlePolicy(mode: .spin, hasCPUQuota: true)
    let time = microsecondsUntilSleep()
    #expect(time == nil && policy.pollingPays)
  }
}
