// SPDX-License-Identifier: Apache-2.0

import Inet
import TestSupport
import Testing

@testable import Mesh

@Suite struct EagerDialTests {
  @Test(arguments: [false, true]) func onlyAnEagerTargetHasNoBackoff(isEager: Bool) throws {
    let address = try #require(UnderlaySocketAddress("192.0.2.1:6783"))
    let now = MeshInstant(nanoseconds: 1)
    var (scheduler, random) = (DialScheduler(port: 6783), SeededGenerator(seed: testSeed()))
    let target = ConfiguredDialTarget(text: "seed", addresses: [address], hasPort: false)
    scheduler.connect([target], isReplacing: false, now: now)
    _ = scheduler.plan(DialScheduler.MeshState(), now: now)
    let isListed: Bool = scheduler.isTarget(address, among: [isEager ? "seed" : "other"])
    for _ in 0..<10 {
      scheduler.ended(
        address, problem: "refused", isFinal: false, hasWorked: false, isEager: isListed, now: now,
        random: &random)
    }
    let due = scheduler.plan(DialScheduler.MeshState(), now: now.advanced(by: .seconds(3)))
    #expect(due == (isEager ? [address] : []))
  }
}
