// SPDX-License-Identifier: Apache-2.0

@testable import Mesh
import TestSupport
import Testing

/// Peers that know one or two others become a mesh.
@Suite struct JoinTests {
  @Test(arguments: WorldRun.runs(5))
  func everybodyIsConnectedWithEverybody(run: WorldRun) {
    let test = "JoinTests"
    let world = World(run)
    world.conditions.lossPer10000 = 100
    let last = world.join(within: .seconds(5))
    world.pass(world.now.duration(to: last))
    let numbers = world.living
    let time = world.pass(atMost: .seconds(10)) {
      $0.isFullMesh(numbers) && (run.isMixed || $0.disagreement(among: numbers) == nil)
    }
    guard world.isSound(in: test) else { return }
    guard let time else {
      let missing = numbers.map { numbers.count - 1 - world.hosts[$0].established.count }
      let problem = world.disagreement(among: numbers) ?? "connections are missing"
      return world.fail("no mesh after 10 s: \(problem), missing \(missing)", in: test)
    }
    world.figure("joined", time)
    // Hosts without digests get updates from random neighbours, and the rest in a later round.
    _ = world.pass(atMost: MeshTiming.gossip) { $0.disagreement(among: numbers) == nil }
    guard world.isSound(in: test), let problem = world.disagreement(among: numbers) else { return }
    world.fail("no agreement after a gossip round: \(problem)", in: test)
  }

  @Test func equalSeedsLeadToEqualEvents() {
    func hash(_ seed: UInt64) -> UInt64 {
      let world = World(WorldRun(seed: seed, peerCount: 8))
      world.conditions.lossPer10000 = 300
      world.conditions.duplicatesPer10000 = 100
      world.conditions.latePer10000 = 100
      _ = world.join(within: .seconds(2))
      world.after(.seconds(20)) { $0.darken(3) }
      world.after(.seconds(21)) { $0.stop(4) }
      world.after(.seconds(30)) { $0.start(3, connectedTo: [0]) }
      world.after(.seconds(32)) { $0.divide { $0 % 2 } }
      world.after(.seconds(65)) { $0.heal() }
      world.pass(.seconds(90))
      #expect(world.problem == nil)
      return world.journal.hash
    }
    let first = hash(1)
    // Dictionary order varies by process, so also compare this line across runs.
    print("equal seeds lead to equal events: seed 1 leads to \(first)")
    #expect(hash(1) == first)
    #expect(hash(2) != first)
  }
}

extension World {
  /// Adds all hosts, each dialling one or two earlier hosts at a random time. Returns the last such
  /// time.
  func join(within duration: Duration, shortID: UInt16? = nil) -> MeshInstant {
    for _ in 0..<run.peerCount { add(shortID: shortID) }
    let span = Int(duration / .milliseconds(1))
    let moments = (1..<run.peerCount).map { _ in random.number(below: span) }.sorted()
    for (index, moment) in moments.enumerated() {
      let number = index + 1
      // The last two hosts are never initial peers, so they can be behind NAT.
      let choice = min(number, run.peerCount - 2)
      let known = (0...random.number(below: 2)).map { _ in random.number(below: choice) }
      after(.milliseconds(moment)) { $0.connect(number, to: known) }
    }
    return now.advanced(by: .milliseconds(moments.last ?? 0))
  }

  /// Returns a converged full mesh, or nil on timeout.
  static func meshed(_ run: WorldRun, _ prepare: (World) -> Void = { _ in }) -> World? {
    let world = World(run)
    prepare(world)
    _ = world.join(within: .seconds(2))
    let numbers = world.living
    let time = world.pass(atMost: .seconds(60)) {
      $0.isFullMesh(numbers) && $0.disagreement(among: numbers) == nil
    }
    if time == nil {
      world.fail("there is no mesh after a minute", in: "JoinTests")
      return nil
    }
    return world
  }

  /// Prints a measurement in soak and single-seed runs.
  func figure(_ name: String, _ duration: Duration) {
    guard WorldRun.hasFigures else { return }
    let gossip = hosts.map { Int($0.machine.context.counts.gossipReceived) }.reduce(0, +)
    print(
      "figure: \(name) \(duration / .seconds(1)) s, \(run.testDescription), \(eventCount) events,"
        + " \(gossip) messages of gossip")
  }
}
