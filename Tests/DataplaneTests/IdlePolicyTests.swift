// SPDX-License-Identifier: Apache-2.0

import Forwarding
import Testing

@testable import Dataplane

struct IdlePolicyTests {
  @Test(arguments: IdleMode.allCases)
  func workIsFollowedByTheNextBreathAtOnce(mode: IdleMode) {
    var policy = IdlePolicy(mode: mode)
    for drawn in [1, 64, 1000] { #expect(policy.step(after: drawn, dataFrameCount: 0) == .again) }
  }

  @Test(arguments: IdleMode.allCases)
  func pausesGrowUpToTheirLimit(mode: IdleMode) {
    var policy = IdlePolicy(mode: mode)
    for empty in 1...IdlePolicy.emptyPollsMax {
      #expect(policy.step(after: 0, dataFrameCount: 0) == .pause(min(empty, IdlePolicy.pausesMax)))
    }
  }

  private func pollsUntilSleep(_ policy: inout IdlePolicy, dataFrameCount: UInt64) -> Int? {
    (0..<1000).first { _ in policy.step(after: 0, dataFrameCount: dataFrameCount) == .sleep }
  }

  @Test func workerSpinsOnlyAfterDataFrames() {
    var policy = IdlePolicy(mode: .adaptive)
    for count: UInt64 in 1...2 {
      _ = policy.step(after: 1, dataFrameCount: count)
      #expect(pollsUntilSleep(&policy, dataFrameCount: count) == IdlePolicy.emptyPollsMax)
      #expect(pollsUntilSleep(&policy, dataFrameCount: count) == IdlePolicy.emptyPollsMin)
      #expect(policy.step(after: 1, dataFrameCount: count) == .again)
      #expect(pollsUntilSleep(&policy, dataFrameCount: count) == IdlePolicy.emptyPollsMin)
    }
  }

  @Test func idleWorkerSpinsOncePerHousekeepingInterval() {
    var policy = IdlePolicy(mode: .adaptive)
    let spins = (UInt64(2)...5).map { half in
      policy.recordWakeup(at: half * IdlePolicy.housekeepingInterval / 2)
      return pollsUntilSleep(&policy, dataFrameCount: 0) == IdlePolicy.emptyPollsMax
    }
    #expect(spins == [true, false, true, false])
  }

  @Test func heartbeatDoesNotShortenTheSpinAfterADataFrame() {
    var policy = IdlePolicy(mode: .adaptive)
    for _ in 0..<2 { _ = policy.step(after: 1, dataFrameCount: 1) }
    #expect(pollsUntilSleep(&policy, dataFrameCount: 1) == IdlePolicy.emptyPollsMax)
  }

  @Test func workerSleepsSoonerDuringAStream() {
    var policy = IdlePolicy(mode: .adaptive)
    #expect(policy.step(after: 45, dataFrameCount: 45, isStream: true) == .again)
    #expect(pollsUntilSleep(&policy, dataFrameCount: 45) == IdlePolicy.emptyPollsMin)
  }

  @Test func spinningWorkerNeverSleeps() {
    var policy = IdlePolicy(mode: .spin)
    for _ in 0..<(10 * IdlePolicy.emptyPollsMax) {
      #expect(policy.step(after: 0, dataFrameCount: 0) != .sleep)
    }
  }

  @Test func oneFrameStartsTheCountOver() {
    var policy = IdlePolicy(mode: .adaptive)
    for _ in 0..<IdlePolicy.emptyPollsMax { _ = policy.step(after: 0, dataFrameCount: 0) }
    #expect(policy.step(after: 1, dataFrameCount: 1) == .again)
    #expect(policy.step(after: 0, dataFrameCount: 1) == .pause(1))
  }
}
