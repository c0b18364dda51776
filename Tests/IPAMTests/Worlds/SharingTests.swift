// SPDX-License-Identifier: Apache-2.0

import Inet
import TestSupport
import Testing

@testable import IPAM

/// Reserves, and the addresses that a host gives to its peers last.
@Suite struct SharingTests {
  private let subnet = IPv4Prefix.of("10.32.0.0/24")

  private func world(hosts: Int, range: String = "10.32.0.0/16") throws -> World {
    var world = World(
      .init(range: .of(range), start: .seed((0..<hosts).map(World.name))), hosts: hosts,
      seed: testSeed())
    for host in 0..<hosts { try world.start(host) }
    try world.run(for: .seconds(10))
    return world
  }

  /// Lets every host distribute the subnet, which lies in the range of host 0, repeatedly.
  private func distribute(_ world: inout World, creator: Int, hasReserves: Bool = true) throws {
    for host in world.running + world.running {
      let now = world.now
      try world.act(host) {
        $0.distribute(subnet, among: [World.name(creator)], hasReserves: hasReserves, at: now)
      }
      try world.run(for: .seconds(1))
    }
  }

  private func shares(_ world: World) -> [UInt64] {
    let shares = world.hosts[0].allocator?.ring.shares(of: AddressRange(subnet))
    return world.running.map { shares?[World.name($0)] ?? 0 }
  }

  @Test(arguments: [(3, 2, 32), (5, 4, 32), (12, 8, 16)], [0, 1])
  func theCreatorKeepsHalfAndOthersGetReserves(
    size: (hosts: Int, reserves: Int, each: Int), creator: Int
  ) throws {
    var world = try world(hosts: size.hosts)
    try distribute(&world, creator: creator)
    #expect(shares(world)[creator] == 256 - size.reserves * size.each)
    #expect(shares(world).count { $0 == size.each } == size.reserves)
  }

  @Test func aGivenSubnetGoesToItsCreator() throws {
    var world = try world(hosts: 3)
    try distribute(&world, creator: 2, hasReserves: false)
    #expect(shares(world) == [0, 0, 256])
  }

  @Test func prefetchingLeavesTheOtherReservesAlone() throws {
    var world = try world(hosts: 3)
    try distribute(&world, creator: 0)
    for _ in 0..<10 {
      let now = world.now
      try world.act(1) {
        for offset in UInt32(0)..<256 {
          $0.setRank(
            ReuseRank(isReserved: false, sequence: 1),
            of: IPv4Address(bits: subnet.network.bits + offset))
        }
        $0.prefetchSpace(in: subnet, at: now)
      }
      try world.run(for: .seconds(6))
    }
    #expect(shares(world) == [128, 96, 32])
  }

  @Test func aReservedAddressYieldsOnlyWhenAllOthersAreInUse() throws {
    var world = try world(hosts: 3, range: "10.32.0.0/28")
    let reserved = IPv4Address(bits: subnet.network.bits + 5)
    try world.act(0) { $0.setRank(ReuseRank(isReserved: true, sequence: 1), of: reserved) }
    for number in 0..<13 {
      try world.allocate(1, "c\(number)")
      try world.run(for: .seconds(12))
    }
    #expect(world.users.count == 13 && world.users[reserved.bits] == nil)
    try world.allocate(1, "last")
    try world.run(for: .seconds(7))
    #expect(world.users[reserved.bits]?.holder == "last")
  }
}
