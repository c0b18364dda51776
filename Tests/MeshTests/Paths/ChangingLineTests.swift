// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Inet
@testable import Mesh
import TestSupport
import Testing

/// Lines that change without telling the hosts. Host 1 is public, and 2 and 3 are behind NATs.
@Suite struct ChangingLineTests {
  enum Way: CaseIterable { case session, direct, relay }

  private static let isSoak = ProcessInfo.processInfo.environment["WEFT_SOAK"] == "1"
  private static let again = repeatCommand("ChangingLineTests")
  /// What sleeve adds to an Ethernet frame.
  private static let overhead = 72

  private func world(_ way: Way, _ random: inout SeededGenerator) -> PathWorld {
    let nat: SimulatedNAT.Kind = way == .relay ? .random : .masquerade
    let delay = Duration.milliseconds([2, 10, 40][random.number(below: 3)])
    return PathWorld(
      publicCount: 1, nats: [nat, nat], seed: random.next(),
      lines: { ($0[1, 2].delay, $0[1, 3].delay, $0[2, 3].delay) = (delay, delay, delay) })
  }

  /// The longest packet that the frames of a flow become on any line.
  private func packetLength(_ flow: PathWorld.Flow, in world: PathWorld) -> Int? {
    guard let way = world.way(from: flow.from, to: flow.to), !way.usesTCP,
      let mtu = world.status(at: flow.from, of: flow.to)?.mtu
    else { return nil }
    let keys = world.network.read(flow.from)?.endToEnd[MachineNetwork.name(flow.to)]
    let remote = way.hosts.count > 2 ? keys?.remoteFrameLengthMax : nil
    return min(mtu + 14, remote ?? .max) + Self.overhead
  }

  @Test(arguments: Way.allCases, testSeeds(isSoak ? 20 : 1))
  func framesFitALineWithinTenSecondsOfItsNarrowing(way: Way, seed: UInt64) {
    var random = SeededGenerator(seed: seed)
    var world = world(way, &random)
    let peer: UInt8 = way == .session ? 1 : 3
    let flows: [PathWorld.Flow] = [.init(from: 2, to: peer), .init(from: peer, to: 2)]
    let limits = [1400, [1280, 1280 + random.number(below: 100)][random.number(below: 2)]]
    for (limit, isAtRest) in zip(limits, [false, true].shuffled(using: &random)) {
      world.flows = isAtRest ? [] : flows
      world.run(seconds: 10 + random.number(below: 15))
      #expect(flows.allSatisfy { packetLength($0, in: world) ?? 0 > limit }, "\(Self.again)")
      (world.network.lines[2, 1].mtu, world.network.lines[2, 3].mtu) = (limit, limit)
      world.flows = flows
      let time = world.run(seconds: 10) { world in
        flows.allSatisfy { 1280...limit ~= packetLength($0, in: world) ?? 0 }
      }
      #expect(time != nil, "limit \(limit), at rest: \(isAtRest); repeat with \(Self.again)")
    }
  }

  @Test(arguments: [1, 3] as [UInt8])
  func theReceiverOfLongFramesFindsTheBlackHoleToo(peer: UInt8) {
    var world = PathWorld(publicCount: 1, nats: [.masquerade, .masquerade])
    let back = PathWorld.Flow(from: peer, to: 2, isLong: false)
    (world.flows, world.network.lines[2, peer].mtu) = ([.init(from: 2, to: peer), back], 1400)
    #expect(world.run(seconds: 4) { packetLength(back, in: $0) == 1400 } != nil)
  }

  @Test func framesLostInABlackHoleAreNotTakenForAPolicer() {
    var world = PathWorld(publicCount: 3)
    world.flows = [.init(from: 1, to: 2, framesPerSecond: 500)]
    world.run(seconds: 15)
    (world.network.lines[1, 2].mtu, world.network.lines[1, 2].lostFramePercent) = (1400, 50)
    world.run(seconds: 3)
    world.network.lines[1, 2].lostFramePercent = 0
    world.run(seconds: 30)
    #expect(world.changeCount == 0 && packetLength(world.flows[0], in: world) == 1400)
    world.network.lines[1, 2].lostFramePercent = 10
    #expect(world.run(seconds: 15) { $0.way(from: 1, to: 2)?.usesTCP == true } != nil)
  }

  @Test func aPathThatIsTooNarrowIsNamedAndTakenAgainOnceItHasWidened() {
    var world = PathWorld(publicCount: 1, nats: [.masquerade, .masquerade])
    (world.flows, world.network.lines[2, 3].mtu) = ([.init(from: 2, to: 3)], 1300)
    #expect(world.run(seconds: 40) { $0.way(from: 2, to: 3)?.hosts == [2, 1, 3] } != nil)
    #expect(world.status(at: 2, of: 3)?.advice?.contains("over 1300 bytes") == true)
    world.network.lines[2, 3].mtu = .max
    #expect(world.run(seconds: 25) { $0.way(from: 2, to: 3)?.hosts == [2, 3] } != nil)
  }

  @Test(arguments: Way.allCases, testSeeds(isSoak ? 20 : 1))
  func aPrivateWayIsUsedWhileItExists(way: Way, seed: UInt64) {
    var random = SeededGenerator(seed: seed)
    var world = world(way, &random)
    let sender: UInt8 = way == .session ? 1 : 2
    func isPrivate(_ world: PathWorld) -> Bool {
      world.status(at: sender, of: 3)?.candidates.first { $0.verdict == .chosen }?.kind
        == .udp(PathRoute(remote: MachineNetwork.address(3)))
    }
    world.flows = [.init(from: sender, to: 3), .init(from: 3, to: sender)]
    #expect(world.run(seconds: 1 + random.number(below: 10), until: isPrivate) == nil)
    world.network.internet?.privateWays = [[sender, 3]]
    #expect(world.run(seconds: 12, until: isPrivate) != nil, "\(Self.again)")
    #expect(
      world.run(seconds: 5 + random.number(below: 10)) { !isPrivate($0) } == nil, "\(Self.again)")
    world.network.internet?.privateWays = []
    let time = world.run(seconds: 3) { !isPrivate($0) && $0.way(from: sender, to: 3) != nil }
    #expect(time != nil, "\(Self.again)")
  }
}
