// SPDX-License-Identifier: Apache-2.0

import Inet
@testable import Mesh
import TestSupport
import Testing

/// Load is not failure.
@Suite struct FullPathTests {
  private static let again = repeatCommand("FullPathTests")

  private func moves(_ world: PathWorld) -> [String] {
    world.network.hosts.values.flatMap(\.notes).map(\.text).sorted().filter {
      ["overlay changed", "path changed", "direct path ended"].contains($0)
    }
  }

  private func fill(_ world: inout PathWorld, from: UInt8, to: UInt8) {
    world.flows = [.init(from: from, to: to, framesPerSecond: 400), .init(from: to, to: from)]
    world.run(seconds: 1)
  }

  @Test(arguments: [1, 3] as [UInt8], [500, 1500])
  func aBloatedUplinkKeepsItsPathAndItsPeer(peer: UInt8, milliseconds: Int) {
    // An idle direct path has not measured the queue, and its keepalives wait only a second.
    let homeCount = peer == 1 && milliseconds > 1000 ? 1 : 2
    var world = PathWorld(publicCount: 1, nats: Array(repeating: .masquerade, count: homeCount))
    let before = moves(world)
    fill(&world, from: 2, to: peer)
    for (share, loss, seconds) in [(4, 0, 1), (2, 0.1, 1), (1, 0.15, 60)] {
      world.network.lines.queues[2] = .init(
        delayMax: .milliseconds(milliseconds / share), period: .seconds(7), loss: loss)
      let silence = world.run(seconds: seconds) {
        $0.network.hosts.values.contains { !$0.machine.silentPeers.isEmpty }
          || $0.status(at: 2, of: peer)?.advice != nil
      }
      #expect(silence == nil, "\(Self.again)")
    }
    (world.network.lines.queues, world.flows[0].framesPerSecond) = ([:], 20)
    world.run(seconds: 20)
    #expect(moves(world) == before, "\(Self.again)")
    #expect(world.changeCount == 0, "\(Self.again)")
  }

  @Test(arguments: [false, true])
  func aDelayUnderLoadMovesNothingToAnEmptyRelayUnlessItOutlastsTheLoad(hasNATs: Bool) {
    var world = PathWorld(
      publicCount: hasNATs ? 1 : 3, nats: hasNATs ? [.masquerade, .masquerade] : [])
    let before = moves(world)
    fill(&world, from: 2, to: 3)
    world.network.lines[2, 3] = .init(delay: .milliseconds(150), loss: 0.1)
    world.run(seconds: 40)
    #expect(moves(world) == before, "\(Self.again)")
    world.flows[0].framesPerSecond = 20
    #expect(world.run(seconds: 20) { $0.way(from: 2, to: 3)?.hosts == [2, 1, 3] } != nil)
  }

  @Test func aRelayStaysWhileItsSecondLegIsFull() throws {
    var world = PathWorld(publicCount: 2, nats: [.random, .random])
    fill(&world, from: 3, to: 4)
    world.run(seconds: 2)
    let relay = try #require(world.way(from: 3, to: 4)?.hosts[1])
    let before = moves(world)
    world.network.lines[relay, 4].delay = .milliseconds(150)
    world.run(seconds: 40)
    #expect(moves(world) == before && world.changeCount == 0)
  }

  @Test(arguments: [false, true])
  func starvedHostsOnALANStayOnUDP(isEncrypted: Bool) {
    var world = PathWorld(
      publicCount: 2, isLAN: true, options: { if !isEncrypted { $0.identity = nil } })
    let before = moves(world)
    world.network.lines[1, 2] = .init(delay: .milliseconds(400), jitter: .seconds(1))
    world.run(seconds: 120)
    #expect(moves(world) == before, "\(Self.again)")
    #expect(world.network.hosts[1]?.machine.sessions.streamOwners == [:])
  }

  /// A heartbeat's interval, its tolerance and two requests take 2.65 s.
  @Test(arguments: [false, true], [0, 700, 1400, 1950])
  func aDeadPathOnALANIsLeftAfterTwoRequests(isFull: Bool, phase: Int) {
    var world = PathWorld(publicCount: 2, isLAN: true)
    if isFull {
      fill(&world, from: 1, to: 2)
      world.network.lines.queues[1] = .init(
        delayMax: .milliseconds(30), period: .seconds(3), loss: 0)
    }
    world.run(seconds: 10)
    world.network.run(for: .milliseconds(phase))
    (world.network.datagramCuts, world.network.lines.queues) = ([[1, 2]], [:])
    world.network.run(for: .milliseconds(2700))
    #expect(world.way(from: 1, to: 2)?.usesTCP == true)
  }

  @Test(arguments: [1, 3] as [UInt8])
  func aBloatedPathThatDiesIsLeft(peer: UInt8) {
    var world = PathWorld(publicCount: 1, nats: [.masquerade, .masquerade])
    fill(&world, from: 2, to: peer)
    world.network.lines.queues[2] = .init(
      delayMax: .milliseconds(500), period: .seconds(7), loss: 0)
    world.run(seconds: 10)
    (world.network.datagramCuts, world.network.lines.queues) = ([[2, peer].sorted()], [:])
    let time = world.run(seconds: 5) {
      $0.way(from: 2, to: peer).map { $0.usesTCP || $0.hosts.count == 3 } == true
    }
    #expect(time != nil)
  }

  @Test func sessionsAndDirectPathsAnnounceECNInSleeve() {
    let world = PathWorld(publicCount: 1, nats: [.masquerade, .masquerade])
    let neighbours = world.network.read(2)?.mergingDirectLinks { _ in true }.neighbours
    #expect(neighbours?.map(\.propagatesSleeveECN) == [true, true])
  }
}
