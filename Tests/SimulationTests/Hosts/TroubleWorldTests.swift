// SPDX-License-Identifier: Apache-2.0

import Testing

/// Whole hosts with bad disks and clocks, in partitions and after takeovers (`FaultScenario`).
@Suite struct TroubleWorldTests {
  /// In 263 a host refuses space that is on its way to it; in 661 a container that is held closed
  /// is restricted in its other direction, and the store is lost again.
  @Test(arguments: HostWorldRun.seeds(usually: 4, inSoak: 1000, known: [263, 661]))
  func policiesHoldAndEveryHostGetsAddresses(run: HostWorldRun) {
    let story = FaultScenario(seed: run.seed)
    for _ in 0..<2 { story.play(steps: 16) }
    story.world.expectSound("TroubleWorldTests", run)
    // Requests that still wait refer to their hosts.
    for machine in story.world.machines { machine.daemon = nil }
  }
}
