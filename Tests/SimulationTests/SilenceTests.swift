// SPDX-License-Identifier: Apache-2.0

import Inet
import Mesh
import TestSupport
import Testing

/// Reporting of unresponsive links before they time out.
@Suite struct SilenceTests {
  /// Each pair is dialled from one end. Discovery would add crossing dials, and their tie-break can
  /// replace a connection that is already established, which counts as a loss.
  private func world(_ count: Int, seed: UInt64 = testSeed()) -> World {
    let world = World(WorldRun(seed: seed, peerCount: count))
    for number in 0..<count {
      world.add { ($0.hasDigests, $0.hasDiscovery) = (true, false) }
      world.connect(number, to: Array(0..<number))
    }
    return world
  }

  @Test(arguments: Set([testSeed(), 3, 6, 1000]).sorted())
  func linkBetweenTwoOthersIsSilentThreeSecondsAfterItWasCut(seed: UInt64) {
    let world = world(5, seed: seed)
    func sendQuery() -> [PeerName: [PeerName]] {
      world.give(.silentLinksWanted, to: 0)
      world.pass(.milliseconds(200))
      return world.hosts[0].machine.report(now: world.now).silentLinks
    }
    world.pass(.seconds(20))
    #expect(world.isFullMesh(world.living) && sendQuery().isEmpty)
    world.conditions.deafForDatagrams = [.init(from: 2, to: 3), .init(from: 3, to: 2)]
    world.pass(.milliseconds(3100))
    #expect(sendQuery() == [World.name(3): [World.name(4)], World.name(4): [World.name(3)]])
    world.conditions.deafForDatagrams = []
    world.pass(.seconds(3))
    #expect(sendQuery().isEmpty && world.losses.isEmpty && world.problem == nil)
  }

  @Test func pendingConnectionIsSilentOnlyWhenTCPIsCutAsWell() {
    let world = world(2)
    func isSilent(_ world: World) -> Bool {
      let lines = world.hosts[1].machine.report(now: world.now).connections
      return lines.contains { $0.state == .pending && $0.isSilent }
    }
    world.conditions.deafForDatagrams = [.init(from: 0, to: 1), .init(from: 1, to: 0)]
    #expect(world.pass(atMost: .seconds(40), until: isSilent) == nil)
    world.divide { $0 }
    #expect(world.pass(atMost: .seconds(4), until: isSilent) != nil)
  }
}
