// SPDX-License-Identifier: Apache-2.0

import DataplaneTestSupport
import Forwarding
import Testing

@testable import Dataplane

@Suite struct FloodLimiterTests {
  private var limiter = FloodLimiter()

  static func provoked() throws -> (MemorySwitch, UInt64) {
    let bridge = try MemorySwitch()
    bridge.worker.output.floodLimiter.follow(overloadPeriod: 1)
    var count: UInt64 = 0
    for _ in 0..<300 where try bridge.pass(frame(from: 1, to: 2), into: port(0)).isEmpty {
      count += 1
    }
    #expect(count > 0 && count < 250)
    return (bridge, count)
  }

  /// Returns how many floods of 30 copies pass.
  private mutating func flood(_ senders: [UInt64], at origin: UInt32) -> Int {
    senders.count { sender in
      let account = limiter.admit(from: sender, at: origin)
      if let account { limiter.charge(account, copies: 30) }
      return account != nil
    }
  }

  @Test mutating func eachPeriodOfAnOverloadRenewsTheAllowance() {
    let passed = [1, 1, 2].map { (period: UInt64) in
      limiter.follow(overloadPeriod: period)
      return flood(Array(repeating: 1, count: 10), at: 1)
    }
    #expect(passed == [9, 0, 9] && limiter.isActive)
    limiter.follow(overloadPeriod: nil)
    #expect(!limiter.isActive)
  }

  @Test mutating func aSenderCannotUseTheShareOfOthers() {
    let passed = [
      flood(Array(repeating: 1, count: 12_000), at: 1), flood([2, 2, 2], at: 1),
      flood(Array(100..<12_100), at: 2), flood([1 << 40], at: 3),
    ]
    #expect(passed[0] < 120 && passed[1] == 3 && passed[2] < 150 && passed[3] == 1, "\(passed)")
  }
}
