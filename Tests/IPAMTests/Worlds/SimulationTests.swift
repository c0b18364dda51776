// SPDX-License-Identifier: Apache-2.0

import Foundation
import Inet
import TestSupport
import Testing

@testable import IPAM

/// Randomised IPAM simulation with crashes, partitions and message loss.
///
/// `WEFT_WORLD_STEPS` sets the total step count (a million with `WEFT_SOAK=1`).
@Suite struct SimulationTests {
  private static let environment = ProcessInfo.processInfo.environment
  private static let stepCount =
    environment["WEFT_WORLD_STEPS"].flatMap { Int($0) }
    ?? (environment["WEFT_SOAK"] == "1" ? 1_000_000 : 10_000)
  private static let episodeLength = 250

  @Test func noAddressIsGivenTwiceAndNobodyWaitsForever() throws {
    for seed in worldSeeds(max(1, Self.stepCount / Self.episodeLength)) {
      var episode = Episode(seed: seed, isLogging: isSingleWorld)
      do {
        try episode.play(steps: Self.episodeLength)
      } catch {
        Issue.record("\(repeatCommand("IPAMTests.SimulationTests", world: seed)): \(error)")
        for line in episode.world.log.suffix(3000) { print(line) }
      }
    }
  }

  /// A host forgets a donation in a reset, rejoins, and restarts during a second reset.
  @Test(arguments: [159])
  func interruptedResetKeepsUnconfirmedRangesUnused(regressionSeed: UInt64) throws {
    var episode = Episode(seed: regressionSeed, isLogging: false)
    try episode.play(steps: Self.episodeLength)
  }
}

/// One simulation run: random operations and faults, then recovery and final checks.
struct Episode {
  var world: World
  private var holderCount = 0
  private static let range = IPv4Prefix.of("10.32.0.0/26")

  init(seed: UInt64, isLogging: Bool) {
    var random = SeededGenerator(seed: seed)
    let count = 2 + random.number(below: 4)
    world = World(
      .init(range: Self.range, start: .consensus(peerCount: count)), hosts: count,
      seed: random.next())
    world.isLogging = isLogging
    world.lossRate = [0, 20, 200][random.number(below: 3)]
    world.repetitionRate = [0, 100][random.number(below: 2)]
    world.delayMax = [20, 500, 4000][random.number(below: 3)]
  }

  mutating func play(steps: Int) throws {
    for host in world.hosts.indices { try world.start(host) }
    for _ in 0..<steps {
      try step()
      try world.run(for: .milliseconds(world.random.number(below: 1000)))
    }
    try repair()
    try fill()
  }

  private mutating func pick(_ hosts: [Int]) -> Int? {
    hosts.randomElement(using: &world.random)
  }

  private mutating func step() throws {
    guard let host = pick(world.running) else { return try restart() }
    switch world.random.number(below: 100) {
    case 0..<45:
      guard world.users.count + world.callers.count < 50 else { return try releaseOne() }
      holderCount += 1
      try world.allocate(host, "c\(holderCount)")
    case 45..<70: try releaseOne()
    case 70..<75:
      let address = Self.range.network.bits + UInt32(1 + world.random.number(below: 62))
      guard world.users[address] == nil else { return }
      holderCount += 1
      guard let prefix = IPv4Prefix(IPv4Address(bits: address), length: 26) else { return }
      try world.claim(host, "c\(holderCount)", prefix)
    case 75..<78:
      guard let (request, caller) = world.callers.min(by: { $0.key < $1.key }) else { return }
      world.callers[request] = nil
      try world.act(caller.host) { $0.cancel(request: request) }
    case 78..<82: try world.crash(host)
    case 82..<85: world.crashesAfter = world.random.number(below: 4)
    case 85..<92: try restart()
    case 92..<95: try split()
    case 95..<98: try join()
    case 98: try loseOne(host)
    default: try reset(host)
    }
  }

  private mutating func releaseOne() throws {
    let used = world.users.keys.sorted()
    guard let address = used.randomElement(using: &world.random) else { return }
    try world.release(address)
  }

  private mutating func restart() throws {
    let stopped = world.hosts.indices.filter {
      world.hosts[$0].allocator == nil && !world.hosts[$0].isLost
    }
    if let host = pick(stopped) { try world.start(host) }
  }

  private mutating func split() throws {
    for host in world.islands.indices {
      let island = world.random.number(below: 2)
      world.islands[host] = island
    }
    let islands = world.islands
    world.record("split \(islands)")
    try world.connect()
  }

  private mutating func join() throws {
    for host in world.islands.indices { world.islands[host] = 0 }
    world.record("join")
    try world.connect()
  }

  /// Whether another host has the ring on disk.
  ///
  /// The last such host must not be lost or wiped. The rest may all be observers, which would wait
  /// for a ring until an operator starts a non-observer.
  private func isRingKnown(besides host: Int) -> Bool {
    world.hosts.indices.contains {
      $0 != host && !world.hosts[$0].isLost && world.hosts[$0].disk.allocationRange != nil
    }
  }

  /// Destroys a host, runs `rmpeer` on some of the others and adds a replacement.
  private mutating func loseOne(_ host: Int) throws {
    let others = world.hosts.indices.filter { $0 != host && !world.hosts[$0].isLost }
    let hasRing = world.hosts[host].disk.allocationRange != nil
    let remains = isRingKnown(besides: host)
    guard others.count > 1, world.hosts.count < 12, remains || !hasRing else { return }
    try world.lose(host)
    for other in world.running where world.random.number(below: 2) == 0 { remove(host, at: other) }
    for other in world.running { try world.act(other) { _ in } }
    world.addHost()
    world.hosts[world.hosts.count - 1].isLate = remains
    try world.start(world.hosts.count - 1)
  }

  private mutating func remove(_ lost: Int, at host: Int) {
    let (name, now) = (world.hosts[lost].name, world.now)
    world.record("rmpeer \(lost) at \(host)")
    _ = try? world.hosts[host].allocator?.takeOver(name, at: now)
  }

  /// Simulates `weft reset` and a restart under the same peer name.
  private mutating func reset(_ host: Int) throws {
    guard world.running.count > 1 else { return }
    world.crashesAfter = nil
    let now = world.now
    for (request, caller) in world.callers.sorted(by: { $0.key < $1.key }) where caller.host == host
    {
      world.callers[request] = nil
      try world.act(host) { $0.cancel(request: request) }
    }
    for address in world.users.keys.sorted() where world.users[address]?.host == host {
      try world.release(address)
    }
    world.record("reset \(host)")
    try world.act(host) { allocator in allocator.leave(at: now) }
    // The daemon exits once the handover is acknowledged or times out.
    for _ in 0..<10 where world.hosts[host].allocator?.isHandedOver == false {
      try world.run(for: .seconds(1))
    }
    guard let allocator = world.hosts[host].allocator else { return }
    try world.crash(host)
    // Without reachable peers, the handover completes immediately.
    if allocator.isHandedOver, !allocator.hasRing || isRingKnown(besides: host) {
      world.hosts[host].disk = SavedAllocatorState()
      world.hosts[host].isLate = allocator.hasRing
    }
    try world.start(host)
  }

  // MARK: Final checks

  /// Heals the network, restarts crashed hosts, removes lost ones and checks convergence.
  private mutating func repair() throws {
    world.record("mend")
    (world.lossRate, world.repetitionRate, world.crashesAfter) = (0, 0, nil)
    world.delayMax = 200
    try join()
    for host in world.hosts.indices
    where world.hosts[host].allocator == nil && !world.hosts[host].isLost {
      try world.start(host)
    }
    for lost in world.hosts.indices where world.hosts[lost].isLost {
      for host in world.running {
        remove(lost, at: host)
        try world.act(host) { _ in }
      }
    }
    try world.run(for: .seconds(60))
    for host in world.running {
      let report = try #require(world.hosts[host].allocator?.report(at: world.now))
      guard report.waiting.isEmpty, report.conflicts.isEmpty else {
        let waiting = report.waiting.map(\.explanation) + report.conflicts
        throw Broken(description: "host \(host) still waits: \(waiting)")
      }
    }
  }

  /// Checks that a random host can allocate every remaining address.
  private mutating func fill() throws {
    let hostCount = 62
    let host = try #require(pick(world.running))
    while world.users.count < hostCount {
      holderCount += 1
      try world.allocate(host, "c\(holderCount)")
      if world.users.count + world.callers.count >= hostCount { break }
    }
    try world.run(for: .seconds(60))
    guard world.users.count == hostCount, world.callers.isEmpty else {
      let reports = world.running.compactMap { world.hosts[$0].allocator?.report(at: world.now) }
      for (host, report) in zip(world.running, reports) {
        world.log.append(
          "\(host): \(report.entries.map { "\($0.range)=\($0.peer.bits & 0xFF) v\($0.version)" }) "
            + "\(report.waiting.first?.explanation ?? "") \(report.conflicts)")
      }
      throw Broken(description: "\(world.users.count) of \(hostCount) addresses can be given")
    }
  }
}
