// SPDX-License-Identifier: Apache-2.0

import APICore
import Config
import ControlPlaneTestSupport
import IPAM
import IPAMAPI
import IPAMComponents
import Inet
import Mesh
import Presence
import StatusAPI
import TestSupport
import Testing

@testable import Components
@testable import ControlPlane

/// The ways in which both sides of a partition try to create a ring for one outside subnet.
@Suite struct SecondRingWorldTests {
  enum Way: CaseIterable {
    /// The second network has another name, and follows the expiry of the first one's proposal.
    case otherName
    /// The proposer and its witnesses disregard unreachable hosts, as 0.5.0 does.
    case olderHosts
    /// New hosts give one side a majority that the other side does not know of.
    case newVoters
    /// The witnesses have slow disks, and crash right after their consent.
    case crashedWitnesses
  }

  @Test(arguments: Way.allCases, HostWorldRun.seeds(usually: 2, inSoak: 50))
  func aSecondRingIsPreventedOrReported(way: Way, run: HostWorldRun) throws {
    let story = try RingStory(seed: run.seed, hostCount: way == .newVoters ? 2 : 3)
    let world: HostWorld = story.world
    let first = world.machines[way == .newVoters ? 0 : world.random.number(below: 3)]
    let others = world.machines.filter { $0 !== first }.shuffled(using: &world.random)
    for one in others where way == .crashedWitnesses {
      one.daemon?.writer.doneAt = world.now.advanced(by: .seconds(2))
    }
    if way != .newVoters { try #require(try story.obstacle(to: "mail", on: first) == nil) }
    first.side = 1
    world.cutSides()
    if way != .newVoters { try story.commit("mail", on: first) }
    for one in others where way == .crashedWitnesses {
      world.kill(one, isDark: false)
      world.start(one)
    }
    if way == .newVoters { try story.addHosts(2, beside: others[0]) }
    world.pass(.seconds(45) + world.milliseconds(below: 10_000))
    if way == .newVoters {
      try #require(try story.obstacle(to: "mail", on: first) == nil)
      try story.commit("mail", on: first)
      // Rings of the same second have the same ID.
      world.pass(.seconds(run.seed % 2))
    }
    let name: String = way == .otherName ? "post" : "mail"
    let obstacle: String? = try story.obstacle(to: name, on: others[0])
    let isRefused: Bool = obstacle?.contains("host\(first.number) is unreachable") == true
    try #require(way == .otherName || way == .newVoters ? obstacle == nil : isRefused)
    if way != .crashedWitnesses {
      try story.commit(name, on: others[0], isForced: way == .olderHosts)
      try story.expectDuplicatesReported(between: [first, others[0]])
    }
    world.expectSound("SecondRingWorldTests", run)
  }
}

private struct RingStory {
  let world: HostWorld
  private let subnet: IPv4Prefix = read("172.22.1.0/26")

  init(seed: UInt64, hostCount: Int) throws {
    world = HostWorld(seed: seed)
    world.join(hostCount, isAllocating: true)
    world.pass(.seconds(5))
    for machine in world.machines { _ = try allocate(1, in: nil, on: machine) }
  }

  func addHosts(_ count: Int, beside member: HostWorld.Machine) throws {
    for number in world.machines.count..<world.machines.count + count {
      let machine = world.add { options in
        options = member.options
        options.mesh?.name = PeerName(bits: 0x0200_0000_0001 + UInt64(number))
        options.mesh?.nickname = "host\(number)"
        options.mesh?.setPeers(["\(member.address)"])
      }
      world.start(machine)
      world.pass(.seconds(10))
      _ = try allocate(1, in: nil, on: machine)
    }
  }

  /// Returns nil as soon as the hosts agree.
  func obstacle(to name: String, on machine: HostWorld.Machine) throws -> String? {
    var obstacle: String?
    for _ in 0..<100 {
      obstacle = try machine.daemon?.dispatcher.propose(subnet, for: name)
      world.settle(machine)
      guard obstacle != nil else { break }
      world.pass(.milliseconds(40))
    }
    return obstacle
  }

  func commit(_ name: String, on machine: HostWorld.Machine, isForced: Bool = false) throws {
    let networks = try #require(machine.daemon?.dispatcher.networks)
    try machine.daemon?.dispatcher.run { outbox in
      _ = try networks.claim(name, at: subnet, exists: isForced, at: world.now, &outbox)
      networks.setPodmanSubnet(subnet, of: name, at: world.now, &outbox)
      guard isForced, let created = networks.network(named: name)?.created else { return }
      outbox.send(.ringWanted(SubnetRingID(subnet, created: created), isNew: true))
    }
    world.settle(machine)
  }

  private func allocate(
    _ count: Int, in subnet: IPv4Prefix?, on machine: HostWorld.Machine
  ) throws -> Set<IPv4Address> {
    let daemon = try #require(machine.daemon)
    let usual = try #require(machine.options.allocation).settings.defaultSubnet
    var addresses: Set<IPv4Address> = []
    for _ in 0..<count {
      daemon.order(.subnet(subnet ?? usual), for: "h\(world.random.next())") {
        addresses.insert($0)
      }
    }
    world.settle(machine)
    for _ in 0..<30 where addresses.count < count { world.pass(.seconds(1)) }
    try #require(addresses.count == count)
    return addresses
  }

  /// Lets both hosts give out most of the subnet, and ends the partition.
  func expectDuplicatesReported(between hosts: [HostWorld.Machine]) throws {
    let given = try hosts.map { try allocate(32, in: subnet, on: $0) }
    try #require(!given[0].isDisjoint(with: given[1]))
    for machine in world.machines { machine.side = 0 }
    world.pass(.seconds(150))
    let dispatchers: [Dispatcher] = hosts.compactMap(\.daemon?.dispatcher)
    let problems = dispatchers.flatMap { $0.statusReport(startedAt: world.now).codedProblems }
    for address in given[0].intersection(given[1]) {
      #expect(problems.contains { $0.message.contains(" \(address) is ") }, "\(address)")
    }
    #expect(dispatchers.allSatisfy { $0.presence.connected.count == world.machines.count - 1 })
  }
}
