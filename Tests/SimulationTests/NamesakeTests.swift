// SPDX-License-Identifier: Apache-2.0

import Inet
@testable import Mesh
import TestSupport
import Testing

/// Duplicate peer names: a cloned machine must be distinguished from a restarted one.
@Suite struct NamesakeTests {
  private let test = "NamesakeTests"

  /// Connects hubs 0 and 1, with host 2 attached to hub 0.
  private func chain(_ run: WorldRun) -> World? {
    let world = World(run)
    world.conditions.lossPer10000 = 100
    for _ in 0..<3 { world.add { $0.hasDiscovery = false } }
    world.connect(1, to: [0])
    world.connect(2, to: [0])
    let time = world.pass(atMost: .seconds(30)) { world in
      [0, 1].allSatisfy { world.hosts[$0].machine.forwarding.nextHop(to: World.name(3)) != nil }
    }
    if time == nil { world.fail("there is no chain", in: test) }
    return time == nil ? nil : world
  }

  /// Seeds 14 and 46: retransmissions delay the answer of the first host.
  @Test(arguments: WorldRun.runs(2, known: [14, 46]), [0, 1])
  func whoeverIsThereFirstStaysAndBothAreNamed(run: WorldRun, hub: Int) throws {
    guard let world = chain(run) else { return }
    let name = World.name(3)
    let uid = world.hosts[2].options.uid
    let clone = world.add {
      $0.name = name
      $0.hasDiscovery = false
    }
    world.connect(clone, to: [hub])
    world.pass(.seconds(1))
    let begin = world.losses.count
    // The clone keeps retrying; neither hub may accept it.
    let lost = world.pass(atMost: .seconds(600)) { world in
      [0, 1].contains {
        world.hosts[$0].machine.gossip.topology.peers[name]?.uid != uid
          || world.hosts[$0].machine.forwarding.nextHop(to: name) == nil
      }
    }
    guard world.isSound(in: test) else { return }
    if let lost { world.fail("the first one was lost after \(lost)", in: test) }
    #expect(world.losses[begin...].allSatisfy { $0.host == clone }, "\(run)")
    #expect(world.hosts[clone].dialCount > 4)
    for number in [hub, 2, clone] {
      let problems = world.hosts[number].machine.report(now: world.now).problems
      let problem = try #require(problems.first, "host \(number), \(run)")
      #expect(problems.count == 1)
      for part in ["host2", "host\(clone)", "\(name)", "mesh.name"] {
        #expect(problem.contains(part), "\(problem)")
      }
      #expect(world.hosts[number].warnings == ["two hosts have the same name": 1], "\(run)")
    }
    // The clone can join once the original has stopped.
    world.stop(2)
    let time = world.pass(atMost: .seconds(600)) { !$0.hosts[clone].established.isEmpty }
    #expect(time != nil, "\(run)")
    world.pass(.seconds(5))
    for number in [hub, clone] {
      #expect(world.hosts[number].machine.report(now: world.now).problems == [], "\(run)")
    }
    _ = world.isSound(in: test)
  }

  @Test(arguments: WorldRun.runs(3))
  func machineBackFromAPowerCutReplacesItsDeadConnection(run: WorldRun) {
    guard let world = chain(run) else { return }
    world.pass(.seconds(world.random.number(below: 20)))
    world.darken(2)
    world.pass(.seconds(1))
    world.start(2, connectedTo: [0])
    let time = world.pass(atMost: .seconds(3)) { $0.hosts[2].established == [World.name(1)] }
    guard world.isSound(in: test) else { return }
    guard let time else { return world.fail("it is kept out", in: test) }
    world.figure("back", time)
    world.pass(.seconds(60))
    #expect(world.hosts.allSatisfy { $0.machine.report(now: world.now).problems.isEmpty })
    #expect(world.hosts.allSatisfy { $0.warnings.isEmpty })
  }
}

extension MeshForwardingState {
  fileprivate func nextHop(to name: PeerName) -> PeerName? {
    peers.first { $0.name == name }?.nextHop
  }
}
