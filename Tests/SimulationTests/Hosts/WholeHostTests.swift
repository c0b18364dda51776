// SPDX-License-Identifier: Apache-2.0

import Config
import Inet
import TestSupport
import Testing

@testable import Components
@testable import ControlPlane

/// End-to-end simulations of the control planes, tables and workers of several hosts.
@Suite struct WholeHostTests {
  /// Creates two hosts with one container each, optionally configured as each other's VTEP.
  private func pair(areConfigured: Bool = true, workerCount: Int = 1) -> HostWorld {
    let world = HostWorld(seed: testSeed(), workerCount: workerCount)
    for other in [1, 0] {
      world.add { options in
        guard areConfigured else { return }
        options.config.vteps = [
          Configuration.VTEP(
            address: .init(HostWorld.address(other)), network: VirtualNetwork(bits: 42), port: 4789)
        ]
      }
    }
    for machine in world.machines { world.start(machine) }
    world.pass(.seconds(2))
    for machine in world.machines {
      world.containers.append(SimulatedContainer(number: machine.number))
      world.attach(machine.number, to: machine)
    }
    world.pass(.seconds(1))
    return world
  }

  @Test(arguments: [1, 2])
  func pingPassesBetweenConfiguredEndpoints(workerCount: Int) {
    let world = pair(workerCount: workerCount)
    world.send(from: 0, to: 1, isAnswerWanted: true, length: 1400)
    world.pass(.seconds(1))
    #expect(world.problem == nil, "\(world.log.text)")
    let frames = world.ledger.close()
    #expect(frames.map(\.from) == [0, 1])
    #expect(frames.map(\.arrivalCount) == [1, 1])
    #expect(world.wire.lostCount == 0)
  }

  // MARK: Scenarios

  /// Runs eight hosts with container churn and host failures. A third of the seeds use encryption,
  /// and half use IPAM.
  private func story(_ run: HostWorldRun, test: String) -> HostWorld {
    let world = HostWorld(seed: run.seed, workerCount: 1 + Int(run.seed % 2))
    world.join(
      8, password: run.seed % 3 == 0 ? "secret" : nil, isAllocating: run.seed / 2 % 2 == 0)
    world.populate(12)
    world.play(rounds: 4)
    world.expectSound(test, run)
    return world
  }

  @Test(arguments: HostWorldRun.all)
  func everybodyIsReachedAndEveryFrameAccountedFor(run: HostWorldRun) {
    _ = story(run, test: "everybodyIsReachedAndEveryFrameAccountedFor")
  }

  /// Failures must be reproducible from the seed.
  @Test(arguments: [testSeed(), testSeed(3)])
  func equalSeedsLeadToEqualEvents(seed: UInt64) {
    let hashes = (0..<2).map { _ in
      story(HostWorldRun(seed: seed), test: "equalSeedsLeadToEqualEvents").hash
    }
    // Dictionary order varies by process, so also compare this line across runs.
    print("equal seeds lead to equal events: hosts of seed \(seed) lead to \(hashes[0])")
    #expect(hashes[0] == hashes[1])
  }

  // MARK: Failure detection

  @Test func containersThatAreNotReachedAreNoticed() {
    let world = pair(areConfigured: false)
    world.rest()
    #expect(world.problem?.contains("container 1 on host 1 0 times") == true)
  }

  @Test func framesThatNobodyCountedAreNoticed() {
    let world = pair()
    world.rest()
    let before = world.wire.lostCount
    world.wire.lossPer10000 = 10_000
    world.send(from: 0, to: 1, isAnswerWanted: true)
    world.pass(.seconds(1))
    world.wire.lostCount = before
    #expect(world.problem == nil)
    world.settleAccounts()
    #expect(world.problem?.contains("1 frames are missing") == true)
  }
}
