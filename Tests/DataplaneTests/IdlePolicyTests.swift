// SPDX-License-Identifier: Apache-2.0

import Forwarding
import Testing

@testable import Dataplane

struct IdlePolicyTests {
  @Test(arguments: IdleMode.allCases)
  func workIsFollowedByTheNextBreathAtOnce(mode: IdleMode) {
    var policy = IdlePolicy(mode: mode)
    for drawn in [1, 64, 1000] { #expect(policy.step(after: drawn) == .again) }
  }

  @Test(arguments: IdleMode.allCases)
  func pausesGrowUpToTheirLimit(mode: IdleMode) {
    var policy = IdlePolicy(mode: mode)
    for empty in 1...IdlePolicy.emptyPollsMax {
      #expect(policy.step(after: 0) == .pause(min(empty, IdlePolicy.pausesMax)))
    }
  }

  @Test func adaptiveWorkerSleepsAfterItsEmptyBreathsAndThenStartsOver() {
    var policy = IdlePolicy(mode: .adaptive)
    for _ in 0..<3 {
      for _ in 0..<IdlePolicy.emptyPollsMax { #expect(policy.step(after: 0) != .sleep) }
      #expect(policy.step(after: 0) == .sleep)
    }
    #expect(policy.step(after: 0) == .pause(1))
  }

  @Test func workerSleepsSoonerAfterAStreamsPacketAndOnlyThen() {
    var policy = IdlePolicy(mode: .adaptive)
    #expect(policy.step(after: 45, isStream: true) == .again)
    for limit in [IdlePolicy.emptyPollsAfterStreamMax, IdlePolicy.emptyPollsMax] {
      for _ in 0..<limit { #expect(policy.step(after: 0) != .sleep) }
      #expect(policy.step(after: 0) == .sleep)
    }
  }

  @Test func spinningWorkerNeverSleeps() {
    var policy = IdlePolicy(mode: .spin)
    for _ in 0..<(10 * IdlePolicy.emptyPollsMax) { #expect(policy.step(after: 0) != .sleep) }
  }

  @Test func oneFrameStartsTheCountOver() {
    var policy = IdlePolicy(mode: .adaptive)
    for _ in 0..<IdlePolicy.emptyPollsMax { _ = policy.step(after: 0) }
    #expect(policy.step(after: 1) == .again)
    #expect(policy.step(after: 0) == .pause(1))
  }
}
