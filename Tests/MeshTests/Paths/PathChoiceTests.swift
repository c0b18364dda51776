// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
import Inet
@testable import Mesh
import Sealing
import TestSupport
import Testing

@Suite struct PathChoiceTests {
  private static let isSoak = ProcessInfo.processInfo.environment["WEFT_SOAK"] == "1"
  /// In seconds.
  private static let longRun = isSoak ? 600 : 60

  private static let again = repeatCommand("PathChoiceTests")

  /// Host 1 relays between hosts 2 and 3, which are neighbours or have punched their NATs.
  private func triangle(
    hasNATs: Bool, seed: UInt64 = testSeed(), direct: Duration = .milliseconds(10),
    leg: Duration = .milliseconds(8),
    jitter: Duration = .zero
  ) -> PathWorld {
    var world = PathWorld(
      publicCount: hasNATs ? 1 : 3, nats: hasNATs ? [.masquerade, .masquerade] : [], seed: seed,
      lines: {
        $0[2, 3] = .init(delay: direct, jitter: jitter)
        ($0[1, 2], $0[1, 3]) = (
          .init(delay: leg, jitter: jitter / 2), .init(delay: leg, jitter: jitter / 2)
        )
      })
    world.flows = [.init(from: 2, to: 3), .init(from: 3, to: 2)]
    world.run(seconds: 4)
    #expect(world.way(from: 2, to: 3) == .init(hosts: [2, 3]))
    return world
  }

  private func isRelayed(_ world: PathWorld) -> Bool {
    world.way(from: 2, to: 3) == .init(hosts: [2, 1, 3])
      && world.way(from: 3, to: 2) == .init(hosts: [3, 1, 2])
  }

  @Test(arguments: [false, true], testSeeds(isSoak ? 20 : 1))
  func aLossyPathIsLeftAndTakenAgainOnceItHasHealed(hasNATs: Bool, seed: UInt64) {
    var world = triangle(hasNATs: hasNATs, seed: seed)
    world.network.lines[2, 3].loss = 0.1
    #expect(world.run(seconds: 15, until: isRelayed) != nil)
    world.run(seconds: 45)
    let status = world.status(at: 2, of: 3)
    #expect(world.changeCount == 1 && status?.advice == "the direct path has been losing packets")
    #expect(status?.loss == 0 && status?.roundTrip == .milliseconds(32))
    world.network.lines[2, 3].loss = 0
    #expect(world.run(seconds: 120) { $0.way(from: 2, to: 3) == .init(hosts: [2, 3]) } != nil)
    #expect(world.changeCount == 2)
  }

  @Test(arguments: [false, true])
  func aPathWithHalfTheRoundTripTakesOver(hasNATs: Bool) {
    var world = triangle(hasNATs: hasNATs)
    for end: UInt8 in [2, 3] { world.network.lines[1, end].delay = .microseconds(2500) }
    #expect(world.run(seconds: 15, until: isRelayed) != nil && world.changeCount == 1)
    #expect(world.status(at: 2, of: 3)?.candidates.first?.verdict == .slower)
  }

  @Test(arguments: [false, true], [0.9, 1.1])
  func similarPathsWithJitterDoNotFlap(hasNATs: Bool, ratio: Double) {
    var world = triangle(
      hasNATs: hasNATs, direct: .milliseconds(20), leg: .milliseconds(10) * ratio,
      jitter: .milliseconds(20))
    world.run(seconds: Self.longRun)
    #expect(world.changeCount <= 1)
  }

  @Test(arguments: [false, true], [2, 3] as [UInt8])
  func aFullUplinkIsNoReasonToMove(hasNATs: Bool, host: UInt8) {
    var world = triangle(hasNATs: hasNATs)
    world.flows[0].framesPerSecond = 500
    world.network.lines[2, 3].lostFramePercent = 10
    world.network.lines.queues[host] = .init(
      delayMax: .milliseconds(400), period: .seconds(11), loss: 0.02)
    world.run(seconds: Self.longRun)
    #expect(world.changeCount == 0)
  }

  @Test func theNearestRelayIsChosenAndReplacedWhenItFails() {
    var world = PathWorld(publicCount: 4, nats: [.random, .random]) { lines in
      for end: UInt8 in [5, 6] {
        for (relay, delay) in zip(UInt8(1)..., [75, 60, 40, 2]) {
          lines[relay, end].delay = .milliseconds(delay)
        }
      }
    }
    world.flows = [.init(from: 5, to: 6), .init(from: 6, to: 5)]
    #expect(world.way(from: 5, to: 6)?.hosts == [5, 1, 6])
    #expect(world.run(seconds: 15) { $0.way(from: 5, to: 6)?.hosts == [5, 4, 6] } != nil)
    world.network.stop(4, isSilent: true)
    #expect(world.run(seconds: 3) { $0.way(from: 5, to: 6)?.hosts == [5, 3, 6] } != nil)
  }

  @Test func aHostThatDeclinesToRelayIsNoCandidate() {
    var world = PathWorld(
      publicCount: 2, nats: [.random, .random], lines: { $0[1, 3].delay = .milliseconds(75) },
      options: { $0.relays = $0.nickname != "host2" })
    world.flows = [.init(from: 3, to: 4)]
    world.run(seconds: 30)
    #expect(world.status(at: 3, of: 4)?.candidates.map(\.kind) == [.relay(MachineNetwork.name(1))])
  }

  @Test func aMeshWithAPasswordKeepsItsDirectPaths() {
    var world = PathWorld(
      publicCount: 1, nats: [.masquerade, .masquerade],
      options: { ($0.identity, $0.password) = (nil, .init([1, 2, 3])) })
    world.flows = [.init(from: 2, to: 3)]
    world.network.lines[2, 3].loss = 0.1
    world.run(seconds: 40)
    #expect(world.changeCount == 0 && world.status(at: 2, of: 3)?.loss ?? 0 > 0.02)
  }

  @Test func policedUDPMovesToTCPAndIsTriedEverMoreRarely() {
    var world = PathWorld(publicCount: 2) {
      $0[1, 2] = .init(delay: .milliseconds(10), policedLoss: 0.1)
    }
    world.flows = [.init(from: 1, to: 2, framesPerSecond: 500)]
    #expect(world.run(seconds: 15) { $0.way(from: 1, to: 2)?.usesTCP == true } != nil)
    let onUDP = (0..<Self.longRun).count { _ in
      world.run(seconds: 1)
      return world.way(from: 1, to: 2)?.usesTCP != true
    }
    #expect(world.changeCount <= 7 && onUDP < 60)
    #expect(world.network.hosts[1]?.machine.reachabilityProblems(now: world.network.now) == [])
  }

  @Test func aPolicerThatSparesPingsIsAvoidedUntilTheStreamEnds() {
    var world = PathWorld(publicCount: 3) { $0[1, 2].lostFramePercent = 10 }
    world.flows = [.init(from: 1, to: 2, framesPerSecond: 500)]
    #expect(world.run(seconds: 15) { $0.way(from: 1, to: 2)?.usesTCP == true } != nil)
    world.run(seconds: 45)
    #expect(world.changeCount == 1)
    world.flows[0].framesPerSecond = 5
    #expect(world.run(seconds: 45) { $0.way(from: 1, to: 2) == .init(hosts: [1, 2]) } != nil)
  }

  @Test func aPauseInTheTrafficOnlyInterruptsTheRelay() {
    var world = triangle(hasNATs: false)
    world.network.lines[2, 3].loss = 0.1
    world.run(seconds: 15, until: isRelayed)
    let flows = world.flows
    world.flows = []
    world.run(seconds: 15)
    #expect(world.status(at: 2, of: 3)?.candidates.first?.verdict == .chosen)
    world.flows = flows
    #expect(world.run(seconds: 6, until: isRelayed) != nil)
  }

  @Test func aKeyForcesTCPInBothDirections() {
    let world = PathWorld(publicCount: 2, options: { $0.forcesTCP = $0.nickname == "host2" })
    #expect(world.status(at: 2, of: 1)?.advice == "mesh.force_tcp is set")
    #expect(
      world.status(at: 1, of: 2)?.advice == "that host has mesh.force_tcp set, or finds UDP lossy")
    #expect(
      world.way(from: 1, to: 2)?.usesTCP == true && world.way(from: 2, to: 1)?.usesTCP == true)
  }

  /// Draws lines between public hosts and homes, changes them, and compares with the best path.
  @Test(arguments: testSeeds(isSoak ? 60 : 2))
  func theChosenPathIsCloseToTheBest(seed: UInt64) {
    var random = SeededGenerator(seed: seed)
    let (publics, all): (ClosedRange<UInt8>, ClosedRange<UInt8>) = (1...3, 1...5)
    var world = PathWorld(publicCount: 3, nats: [.masquerade, .portRestricted], seed: seed)
    world.flows = [
      .init(from: 4, to: 5), .init(from: 1, to: 2), .init(from: 3, to: 2), .init(from: 5, to: 3),
    ]
    for _ in 0..<2 {
      for one in all {
        for other in all where one < other {
          world.network.lines[one, other] = .init(
            delay: .milliseconds([2, 5, 20, 80][random.number(below: 4)]),
            jitter: .milliseconds(random.number(below: 4)))
        }
      }
      world.run(seconds: 40)
      for flow in world.flows {
        func delay(_ hosts: [UInt8]) -> Duration {
          zip(hosts, hosts.dropFirst()).reduce(.zero) {
            $0 + world.network.lines[$1.0, $1.1].delay * 2
          }
        }
        let ways =
          [[flow.from, flow.to]]
          + publics.filter { $0 != flow.from && $0 != flow.to }.map { [flow.from, $0, flow.to] }
        let best = ways.map(delay).min() ?? .zero
        let chosen = world.way(from: flow.from, to: flow.to)?.hosts ?? []
        let isBound = world.status(at: flow.from, of: flow.to)?.candidates.contains {
          $0.verdict == .mayLoop
        }
        #expect(
          !chosen.isEmpty && (delay(chosen) <= best * 1.3 + .milliseconds(12) || isBound == true),
          "\(chosen) takes \(delay(chosen)), the best \(best); repeat with \(Self.again)")
      }
    }
  }

  /// Draws delays, and loss or a rate limit on the direct line. The routes then change, which
  /// draws everything again.
  @Test(arguments: testSeeds(isSoak ? 20 : 2))
  func aDrawnImpairmentIsAvoidedByAGoodPath(seed: UInt64) {
    var random = SeededGenerator(seed: seed)
    var world = PathWorld(publicCount: 2, nats: [.masquerade, .masquerade], seed: seed)
    let (from, to): (UInt8, UInt8) = [(3, 4), (4, 3), (3, 2), (1, 2)][random.number(below: 4)]
    world.flows = [(from, to), (to, from)].map { .init(from: $0, to: $1, framesPerSecond: 500) }
    // Relays are common neighbours, and the two homes are not each other's.
    let relays: [UInt8] = from == 1 ? [3, 4] : [1, 2].filter { $0 != to }
    for _ in 0..<2 {
      for (one, other): (UInt8, UInt8) in [(1, 2), (1, 3), (1, 4), (2, 3), (2, 4), (3, 4)] {
        world.network.lines[one, other] = .init(
          delay: .milliseconds([5, 10, 20][random.number(below: 3)]),
          jitter: .milliseconds(random.number(below: 4)))
      }
      let share = Double(10 + random.number(below: 15)) / 100
      let isPoliced = random.number(below: 2) == 0
      world.network.lines[from, to].policedLoss = isPoliced ? share : 0
      world.network.lines[from, to].loss = isPoliced ? 0 : share
      func delay(_ hosts: [UInt8]) -> Duration {
        zip(hosts, hosts.dropFirst()).reduce(.zero) {
          $0 + world.network.lines[$1.0, $1.1].delay * 2
        }
      }
      let best = relays.map { delay([from, $0, to]) }.min() ?? delay([from, to])
      world.run(seconds: 15)
      // A policed path looks clean while it is unused, and so is tried again at times.
      let goodCount = (0..<30).count { _ in
        world.run(seconds: 1)
        guard let way = world.way(from: from, to: to), way != .init(hosts: [from, to]) else {
          return false
        }
        return delay(way.hosts) <= best * 1.3 + .milliseconds(12)
      }
      #expect(goodCount >= 15, "a good path in \(goodCount) of 30 s; repeat with \(Self.again)")
    }
  }
}
