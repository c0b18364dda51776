// SPDX-License-Identifier: Apache-2.0

import APICore
import Config
import TestSupport
import Testing

@testable import Components
@testable import ControlPlane

@Suite struct NicknameWorldTests {
  @Test func twoHostsOfOneNameAreAProblemWhileBothLive() {
    let world = HostWorld(seed: testSeed())
    func problemCounts() -> [Int?] {
      world.pass(.seconds(20))
      return world.living.map(\.daemon?.dispatcher.nicknameProblems.count)
    }
    world.join(3)
    #expect(problemCounts() == [0, 0, 0])
    world.kill(world.machines[2], isDark: false)
    world.machines[2].options.mesh?.nickname = "Host1"
    world.start(world.machines[2])
    #expect(problemCounts() == [1, 1, 1])
    world.kill(world.machines[1], isDark: false)
    #expect(problemCounts() == [0, 0])
  }
}
