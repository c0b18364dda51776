// SPDX-License-Identifier: Apache-2.0

import Inet
import TestSupport
import Testing

@testable import IPAM

/// Model-checks small rings: every interleaving of a few operations and their messages.
@Suite struct EnumerationTests {
  /// Operations that run in order, interleaved arbitrarily with message deliveries.
  private typealias Script = [(inout World) throws -> Void]

  /// Visits every reachable state and returns the state count and the terminal states.
  ///
  /// With `hasOrder`, delivery between each pair of hosts is FIFO, as between neighbours.
  private func explore(
    _ world: World, hasOrder: Bool = false, _ script: Script
  ) throws -> (count: Int, ends: [World]) {
    var seen: Set<[String]> = []
    var ends: [World] = []
    var stack = [(world: world, step: 0)]
    while let (world, step) = stack.popLast() {
      guard seen.count < 50_000 else { throw Broken(description: "there is no end of states") }
      guard seen.insert(world.digest + ["\(step)"]).inserted else { continue }
      if step < script.count {
        var next = world
        try script[step](&next)
        stack.append((next, step + 1))
      }
      var links: Set<[Int]> = []
      for (index, packet) in world.packets.enumerated()
      where links.insert([packet.from, packet.to]).inserted || !hasOrder {
        var next = world
        try next.deliver(index)
        stack.append((next, step))
      }
      if step == script.count, world.packets.isEmpty { ends.append(world) }
    }
    return (seen.count, ends)
  }

  /// Returns a cluster whose hosts have divided `range` and exchanged state.
  private func hosts(_ count: Int, range: String = "10.32.0.0/29") throws -> World {
    var world = World(
      .init(range: .of(range), start: .seed((0..<count).map(World.name))), hosts: count,
      seed: testSeed())
    world.hasRelays = false
    for host in 0..<count { try world.start(host) }
    try world.run(for: .seconds(20))
    #expect(world.running.allSatisfy { world.hosts[$0].allocator?.hasRing == true })
    return world
  }

  @Test func twoHostsShareEightAddressesInEveryOrder() throws {
    let (count, ends) = try explore(
      hosts(2),
      [
        { for number in 0..<4 { try $0.allocate(0, "a\(number)") } },
        { try $0.allocate(1, "b0") },
        { world in
          guard let used = world.users.first(where: { $0.value.holder == "b0" }) else { return }
          try world.release(used.key)
        },
        { try $0.allocate(1, "b1") },
      ])
    #expect(count > 30, "\(count) states")
    #expect(!ends.isEmpty)
    #expect(ends.allSatisfy { $0.users.values.contains { $0.holder == "a3" } }, "space is donated")
  }

  @Test func aHostThatCrashesAnywhereGivesNothingTwice() throws {
    for steps in 0..<5 {
      let (count, ends) = try explore(
        hosts(2),
        [
          { try $0.allocate(1, "b0") },
          { world in
            world.crashesAfter = steps
            for number in 0..<4 { try world.allocate(0, "a\(number)") }
          },
          { world in
            world.crashesAfter = nil
            if world.hosts[1].allocator == nil { try world.start(1) }
            if world.hosts[0].allocator == nil { try world.start(0) }
          },
          { try $0.allocate(1, "b1") },
        ])
      #expect(count > 10, "\(count) states")
      #expect(!ends.isEmpty)
    }
  }

  @Test func twoHostsThatTakeOverAThirdInEveryOrderDivideNothingTwice() throws {
    var world = try hosts(3)
    let lost = world.hosts[0].name
    try world.lose(0)
    world.packets = []
    let (count, ends) = try explore(
      world, hasOrder: true,
      [
        { world in try world.act(1) { try $0.takeOver(lost, at: .seconds(20)) } },
        { world in try world.act(2) { try $0.takeOver(lost, at: .seconds(20)) } },
        { for number in 0..<3 { try $0.allocate(1, "b\(number)") } },
        { try $0.allocate(2, "c") },
      ])
    #expect(count > 30, "\(count) states")
    #expect(!ends.isEmpty)
    for end in ends {
      let owners = end.running.compactMap { end.hosts[$0].allocator?.ring.owners }
      #expect(owners.allSatisfy { !$0.contains(lost) })
    }
  }

  @Test func aClaimAndAnAllocationInEveryOrderNeverMeet() throws {
    let (_, ends) = try explore(
      hosts(2),
      [
        { try $0.claim(1, "b0", .of("10.32.0.1/29")) },
        { try $0.allocate(0, "a0") },
        { try $0.claim(0, "a1", .of("10.32.0.5/29")) },
        { try $0.allocate(1, "b1") },
      ])
    #expect(!ends.isEmpty)
    for end in ends { #expect(end.users.count + end.failures.count == 4) }
  }
}

extension World {
  /// A fingerprint of the simulation state, used to skip visited states.
  fileprivate var digest: [String] {
    var digest = hosts.map { host in
      guard let allocator = host.allocator else { return "down \(host.disk.held.count)" }
      let held = allocator.held.map { "\($0.prefix.address.bits & 0xFF)\($0.holder)" }
      let frees = allocator.ring.entries.map(\.free)
      let requests = allocator.requests.all.map { "\($0.number) \($0.reason)" }
      return "\(allocator.summary) \(held) \(frees) \(requests)"
    }
    digest += packets.map { "\($0.from) \($0.to) \($0.way) \($0.payload.hashValue)" }.sorted()
    return digest
  }
}
