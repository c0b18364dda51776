// SPDX-License-Identifier: Apache-2.0

import Testing

/// Runs `FaultScenario` with random and regression seeds.
@Suite struct TroubleWorldTests {
  /// Seed 263: a host rejects address space being transferred to it. Seed 661: a fail-closed
  /// container is restricted in the other direction, then the store is lost again. Seed 200228996:
  /// a lost policy returns for a few milliseconds.
  @Test(arguments: HostWorldRun.seeds(usually: 4, inSoak: 1000, known: [263, 661, 200_228_996]))
  func policiesHoldAndEveryHostGetsAddresses(run: HostWorldRun) {
    let story = FaultScenario(seed: run.seed)
    for _ in 0..<2 { story.play(steps: 16) }
    story.world.expectSound("TroubleWorldTests", run)
    // Break the reference cycles of pending requests.
    for machine in story.world.machines { machine.daemon = nil }
  }
}
