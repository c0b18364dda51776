// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import DockerProxy

@Suite final class StandbyPolicyTests {
  private var policy = StandbyPolicy()

  private func answer(
    _ call: String, _ seconds: ClosedRange<Int>, _ daemon: StandbyPolicy.Daemon = .absent
  ) -> StandbyPolicy.Answer? {
    policy.answer(
      "/NetworkDriver.\(call)", since: .seconds(seconds.lowerBound),
      at: .seconds(seconds.upperBound), daemon: daemon)
  }

  @Test func aStopWaitsOnlyForADaemonThatIsStarting() {
    #expect(answer("Leave", 0...0) == .acknowledge)
    #expect(answer("Leave", 0...1, .starting) == nil)
    #expect(answer("Leave", 0...1, .listening) == .redirect)
    #expect(answer("Leave", 0...2, .starting) == .acknowledge)
  }

  @Test func aStartWaitsForTheDaemon() {
    #expect(answer("Join", 0...14) == nil)
    #expect(answer("Join", 0...14, .listening) == .redirect)
  }

  @Test func onlyTheFirstCallOfASeriesWaits() {
    #expect(answer("Join", 0...15) == .refuse)
    #expect(answer("Join", 16...16) == .refuse)
    #expect(answer("Join", 17...17, .starting) == nil)
    #expect(answer("Join", 40...40) == nil)
  }
}
