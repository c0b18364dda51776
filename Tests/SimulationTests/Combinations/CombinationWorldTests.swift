// SPDX-License-Identifier: Apache-2.0

import Testing

@Suite struct CombinationWorldTests {
  @Test(arguments: HostWorldRun.seeds(usually: 1, inSoak: 500, known: [1, 2, 7, 27]))
  func framesAndPolicyTestsAgreeWithTheModel(run: HostWorldRun) throws {
    let scenario = try CombinationScenario(seed: run.seed)
    try scenario.play()
    scenario.world.expectSound("CombinationWorldTests", run)
  }
}
