// SPDX-License-Identifier: Apache-2.0

import Testing

/// Runs `FaultScenario` with random and regression seeds.
@Suite struct TroubleWorldTests {
  /// Seed 263: a host rejects address space being transferred to it. Seed 661: a fail-closed
  /// container is restricted in the other direction, then the store is lost again. Seed 200228996:
  /// a lost policy returns for a few milliseconds. Seed 327: a host with an outdated ring claims a
  /// service's address. Seed 981: a restarted donor has no neighbour with a ring.
  @Test(
    arguments: HostWorldRun.seeds(
      usually: 4, inSoak: 1000, known: [263, 327, 661, 981, 200_228_996]))
  func policiesHoldAndEveryHostGetsAddresses(run: HostWorldRun) {
    let story = FaultScenario(seed: run.seed)
    for _ in 0..<2 { story.play(steps: 16) }
    story.world.expectSound("TroubleWorldTests", run)
    // Break the reference cycles of pending requests.
    for machine in story.world.machines { machine.daemon = nil }
  }
}
