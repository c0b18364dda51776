// SPDX-License-Identifier: Apache-2.0

import Inet
@testable import Mesh
import TestSupport
import Testing

@Suite struct IdlePathTests {
  /// The simulated NATs forget a mapping after 20 s.
  @Test(arguments: [SimulatedNAT.Kind.masquerade, .random])
  func anIdleHostSendsLittleAndKeepsItsPaths(kind: SimulatedNAT.Kind) {
    var world = PathWorld(publicCount: 1, nats: [kind, .masquerade])
    world.run(seconds: 30)
    let ways = [1, 3].map { world.way(from: 2, to: $0) }
    world.network.internet?.sentBytes = [:]
    world.run(seconds: 600)
    // 20 MB a day in both directions would be 115 bytes a second in each.
    #expect((world.network.internet?.sentBytes[2] ?? 0) / 600 < 70)
    #expect(ways == [.init(hosts: [2, 1]), .init(hosts: [2, 3])])
    #expect(
      world.network.notes(2, "direct path ended") == []
        && world.network.hosts[2]?.machine.sessions.streamOwners == [:])
    #expect(world.network.report(1).counts.terminations == 0)
  }

  @Test(arguments: [SimulatedNAT.Kind.masquerade, .random])
  func aLimitedRelayCostsAnIdleHostLittleMore(kind: SimulatedNAT.Kind) {
    let counts: [Int] = [[MachineNetwork.name(1)], []].map { (limited: Set<PeerName>) in
      var world = PathWorld(
        publicCount: 1, nats: [kind, kind],
        options: {
          $0.identity?.judge = ListJudge(certified: [1, 2, 3], limitedHosts: limited)
          if limited.contains($0.name) { $0.identity?.isLimited = true }
        })
      world.run(seconds: 120)
      world.network.internet?.sentBytes = [:]
      world.run(seconds: 600)
      #expect(world.way(from: 2, to: 3) != nil)
      return [2, 3].compactMap { world.network.internet?.sentBytes[$0] }.max() ?? 0
    }
    #expect(2 * counts[0] <= 3 * counts[1])
  }

  @Test(arguments: [1, 3] as [UInt8], [0, 5, 11])
  func framesFlowSoonAfterAnIdlePathHasDied(peer: UInt8, phase: Int) {
    var world = PathWorld(publicCount: 1, nats: [.masquerade, .masquerade])
    world.run(seconds: phase)
    world.network.datagramCuts = [[2, peer].sorted()]
    world.flows = [.init(from: 2, to: peer, framesPerSecond: 1)]
    let time = world.run(seconds: 3) { world in
      [world.way(from: 2, to: peer), world.way(from: peer, to: 2)].allSatisfy {
        $0?.usesTCP == true || $0?.hosts.count == 3
      }
    }
    #expect(time != nil)
  }

  @Test(
    arguments: [[.masquerade, .masquerade], [.random, .random]] as [[SimulatedNAT.Kind]],
    [1, 3] as [UInt8])
  func aHostWithoutPowerIsSilentWithinThreeSeconds(nats: [SimulatedNAT.Kind], peer: UInt8) {
    var world = PathWorld(publicCount: 1, nats: nats)
    world.flows = [.init(from: 2, to: peer), .init(from: peer, to: 2)]
    func isSilent(_ world: PathWorld) -> Bool {
      world.network.hosts[2]?.machine.silentPeers.contains(MachineNetwork.name(peer)) == true
    }
    #expect(world.run(seconds: 10, until: isSilent) == nil)
    world.network.stop(peer, isSilent: true)
    #expect(world.run(seconds: 3, until: isSilent) != nil)
  }

  @Test(arguments: [0, 5, 11])
  func neighboursThatLoseEachOtherWhileIdleTakeARelay(phase: Int) {
    var world = PathWorld(publicCount: 3)
    world.run(seconds: phase)
    world.network.setCut(true, 2, 3)
    world.flows = [.init(from: 2, to: 3, framesPerSecond: 1)]
    let time = world.run(seconds: 3) {
      $0.way(from: 2, to: 3)?.hosts == [2, 1, 3] && $0.way(from: 3, to: 2)?.hosts == [3, 1, 2]
    }
    #expect(time != nil)
  }

  @Test(arguments: [1, 3] as [UInt8])
  func aTrickleOfShortFramesPaysForFewProbesAndNoLongOnes(peer: UInt8) {
    var world = PathWorld(
      publicCount: 1, nats: [.masquerade, .masquerade],
      lines: { for (a, b) in [(1, 2), (1, 3), (2, 3)] { $0[UInt8(a), UInt8(b)].delay *= 10 } })
    world.flows = [(2, peer), (peer, 2)].map {
      .init(from: $0, to: $1, framesPerSecond: 1, isLong: false)
    }
    world.run(seconds: 10)
    let before = world.network.lines.longCounts
    world.network.internet?.sentBytes = [:]
    world.run(seconds: 120)
    #expect(world.network.lines.longCounts == before)
    #expect((world.network.internet?.sentBytes[2] ?? 0) / 120 < 250)
    world.network.datagramCuts = [[2, peer].sorted()]
    #expect(world.run(seconds: 3) { $0.way(from: 2, to: peer) != .init(hosts: [2, peer]) } != nil)
  }

  @Test func anIdleHostWithoutPowerIsForgotten() {
    var world = PathWorld(publicCount: 2)
    world.network.stop(2, isSilent: true)
    #expect(world.run(seconds: 21) { $0.network.established(1).isEmpty } != nil)
  }

  @Test func messagesSurviveEncodingAndShortOnesAreRefused() {
    let (name, time) = (MachineNetwork.name(7), MeshInstant(nanoseconds: 5))
    let leg = RelayLeg(flags: [.isUp, .isPromised], frameLengthMax: 1414, queriedAt: time)
    let messages: [PathMessage] = [
      .addresses(PathCandidates(local: [MachineNetwork.address(1)])),
      .seenAt(MachineNetwork.address(2)),
      .ping(9), .pong(.max), .legQuery(name, at: time, isInBurst: true, wantsPromise: false),
      .leg(name, leg),
    ]
    for message in messages {
      #expect(PathMessage(message.bytes) == message)
      #expect(message.bytes.indices.allSatisfy { PathMessage(Array(message.bytes[..<$0])) == nil })
    }
  }
}
