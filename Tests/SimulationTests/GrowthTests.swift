// SPDX-License-Identifier: Apache-2.0

import DNS
import Foundation
import Inet
@testable import Mesh
import Sealing
import TestSupport
import Testing

/// Scaling costs of a mesh whose hosts have default settings and ten named containers each.
@Suite struct GrowthTests {
  private static let environment = ProcessInfo.processInfo.environment
  private static let hostCount =
    environment["WEFT_GROWTH_HOSTS"].flatMap { Int($0) } ?? (WorldRun.isSoak ? 100 : 12)
  /// The idle measurement time. An hour covers the least frequent probe.
  private static let idleSeconds = environment["WEFT_GROWTH_IDLE"].flatMap { Int($0) } ?? 120

  /// `WEFT_GROWTH_PASSWORD` enables encryption.
  @Test func hostsAgreeAfterAStartASplitAndAHeal() {
    let before = MemoryTests.residentLength
    let world = World.growing(Self.hostCount, password: Self.environment["WEFT_GROWTH_PASSWORD"])
    let (all, count) = (world.living, Self.hostCount)
    guard world.agree([all], after: "the start") else { return }
    let memory = (MemoryTests.residentLength - before) / count
    print("figure: \(count) hosts: a host's mesh and names take \(memory / 1024) KiB")
    let idle = world.idleTraffic(seconds: Self.idleSeconds)
    print(
      "figure: \(count) hosts: an idle host sends \(idle.total) B/s, \(idle.sessions) in sessions")
    // Doubled to include received traffic.
    #expect(2 * idle.total <= max(100_000, 334 * count))

    let halves = [0, 1].map { half in all.filter { $0 % 2 == half } }
    world.divide { $0 % 2 }
    guard world.agree(halves, after: "a split") else { return }
    for number in all { world.name(containers: 10..<11, on: number) }
    world.heal()
    guard world.agree([all], after: "a heal") else { return }
    world.pass(.seconds(5))
    world.addGrowing(password: Self.environment["WEFT_GROWTH_PASSWORD"])
    _ = world.agree([world.living], after: "a join")
  }

  @Test func gossipOfAnIdleHostStaysAndThatOfAJoinGrowsWithTheSquare() throws {
    func cost(_ count: Int) throws -> (idle: Int, join: Int) {
      let world = World.growing(count)
      try #require(world.agree([world.living], after: "the start"))
      let idle = world.idleTraffic(seconds: 120).sessions
      world.addGrowing()
      try #require(world.agree([world.living], after: "a join"))
      return (idle, world.traffic.sessions)
    }
    let (small, large) = (try cost(10), try cost(20))
    #expect(large.idle * 10 <= small.idle * 12, "\(small), \(large)")
    #expect(large.join <= small.join * 5 && large.join < 1_000_000, "\(small), \(large)")
  }

  /// Guarded memory takes four mappings per key, and a process is limited to 65,530.
  @Test func sessionsInClearKeepNoKeys() throws {
    let world = World.growing(3)
    try #require(world.agree([world.living], after: "the start"))
    func holdsKey(_ value: Any) -> Bool {
      value is KeyPair || Mirror(reflecting: value).children.contains { holdsKey($0.value) }
    }
    #expect(
      world.hosts[0].machine.sessions.connections.values.map { holdsKey($0.codec) } == [
        false, false,
      ])
  }

  /// Short heartbeats still pass on such a path.
  @Test func pathThatLosesLongFramesIsLeftAndTakenAgain() throws {
    let world = World.growing(10)
    try #require(world.agree([world.living], after: "the start"))
    func chosen(_ world: World) -> OverlayKind? {
      world.hosts[0].machine.forwarding.neighbours.named(World.name(2))?.chosen
    }
    world.pass(.seconds(30))
    let since = world.now
    #expect(chosen(world) == .fastdp)
    world.conditions.pathMTUs[.init(from: 0, to: 1)] = 1200
    #expect(world.pass(atMost: .seconds(20)) { chosen($0) == .sleeve } != nil)
    #expect(world.pass(atMost: .seconds(60)) { chosen($0) != .sleeve } == nil)
    let sleeve = world.hosts[0].machine.forwarding.neighbours.named(World.name(2))?.sleeve
    #expect(sleeve?.mayFragment == true && sleeve?.datagramLengthMax == 1172)
    world.conditions.pathMTUs = [:]
    #expect(world.pass(atMost: .seconds(5)) { chosen($0) == .fastdp } != nil)
    #expect(world.flapping(since: since).isEmpty && world.problem == nil)
  }

  @Test func namesThatNobodyWasToldOfReachEverybodyWithinTwoRounds() throws {
    let world = World.growing(10)
    try #require(world.agree([world.living], after: "the start"))
    world.pass(.seconds(5))
    _ = try world.hosts[3].names?.add("late.weave.local", IPv4Address(bits: 7), for: "late")
    _ = world.hosts[3].names?.takeGossipPayloads(wallClock: 0)
    #expect(world.disagreementOfNames(among: world.living) != nil)
    world.pass(.seconds(61))
    #expect(world.disagreementOfNames(among: world.living) == nil)
  }
}

extension World {
  /// Starts hosts simultaneously on a low-latency network, with the first two as initial peers.
  fileprivate static func growing(_ count: Int, password: String? = nil) -> World {
    let world = World(WorldRun(seed: testSeed(), peerCount: count))
    world.conditions.delay = .microseconds(200) ... .milliseconds(2)
    for _ in 0..<count { world.addGrowing(password: password) }
    return world
  }

  /// Adds a host and resets the traffic counters.
  fileprivate func addGrowing(password: String? = nil) {
    traffic = Traffic()
    let number = addWithNames {
      $0.password = password.map { Password(Array($0.utf8)) }
      // The default limit would prevent a large full mesh.
      $0.connectionCountMax = max($0.connectionCountMax, run.peerCount)
    }
    name(containers: 0..<10, on: number)
    connect(number, to: [0, 1].filter { $0 < number })
  }

  fileprivate func name(containers: Range<Int>, on number: Int) {
    for container in containers {
      _ = try? hosts[number].names?.add(
        "c\(container)-\(number).weave.local",
        IPv4Address(bits: 0x0A20_0000 + UInt32(number * 16 + container)), for: "c\(container)")
    }
    tellNames(number)
  }

  /// Waits for each partition to converge to a full mesh, and prints the time and traffic.
  fileprivate func agree(_ parts: [[Int]], after event: String) -> Bool {
    func problem(_ world: World) -> String? {
      guard parts.allSatisfy(world.isFullMesh) else { return "connections are missing" }
      return parts.lazy.compactMap {
        world.disagreement(among: $0) ?? world.disagreementOfNames(among: $0)
      }.first
    }
    traffic = Traffic()
    var questions = 0
    let time = pass(atMost: .seconds(300)) { world in
      guard let problem = problem(world) else { return true }
      // Print progress: a simulated second can take minutes.
      if run.peerCount > 100, questions % 4 == 0 {
        let links = hosts.reduce(0) { $0 + $1.established.count } / 2
        print("\(questions / 4) s after \(event), with \(links) connections: \(problem)")
      }
      questions += 1
      return false
    }
    guard isSound(in: "GrowthTests") else { return false }
    guard let time else {
      fail("after \(event): \(problem(self) ?? "too late")", in: "GrowthTests")
      return false
    }
    // Include messages still in flight.
    let sent = traffic.total
    pass(.seconds(2))
    print(
      "figure: \(run.peerCount) hosts agree \(time / .seconds(1)) s after \(event), for"
        + " \(sent / 1000) kB; 2 s later \(traffic.sessions / 1000) kB were in sessions")
    return true
  }

  /// Returns the steady-state bytes sent per host per second.
  fileprivate func idleTraffic(seconds: Int) -> Traffic {
    pass(.seconds(35))
    traffic = Traffic()
    pass(.seconds(seconds))
    let parts = seconds * hosts.count
    return Traffic(sessions: traffic.sessions / parts, datagrams: traffic.datagrams / parts)
  }
}
