// SPDX-License-Identifier: Apache-2.0

import APICore
import IPAMAPI
import IPAMComponents
import Inet
import TestSupport
import Testing

@testable import Components
@testable import ControlPlane

/// A network outside the allocation range that hosts create, use and remove under random faults.
@Suite struct OutsideSubnetWorldTests {
  /// Seed 84: a host without addresses joins the network as a partition begins.
  /// Seeds 206 and 251: the two sides of a partition disagree on which hosts own addresses.
  @Test(arguments: HostWorldRun.seeds(usually: 1, inSoak: 1000, known: [1, 2, 84, 206, 251]))
  func noAddressIsGivenTwice(run: HostWorldRun) throws {
    let story = SubnetStory(seed: run.seed, subnet: try #require(IPv4Prefix("172.22.1.0/26")))
    story.play(steps: 600)
    story.heal()
    story.world.expectSound("OutsideSubnetWorldTests", run)
  }

  @Test func hostsOfANetworkKeepTheirVotesAfterItsRingEnds() throws {
    let story = SubnetStory(seed: testSeed(), subnet: try #require(IPv4Prefix("172.22.1.0/26")))
    story.heal()
    story.world.machines.forEach(story.removeNetwork)
    story.world.pass(.seconds(40))
    let count = story.world.machines.count
    for machine in story.world.machines {
      #expect(machine.daemon?.dispatcher.addresses?.outsideSubnets == [])
      #expect(machine.daemon?.dispatcher.allocationReport()?.shares.count == count)
    }
  }
}

private final class SubnetStory {
  let world: HostWorld
  private let subnet: IPv4Prefix
  /// Acknowledged allocations that have not been released.
  private var given: [IPv4Address: (host: Int, holder: String)] = [:]
  private var holderCount: Int = 0

  init(seed: UInt64, subnet: IPv4Prefix) {
    self.subnet = subnet
    world = HostWorld(seed: seed)
    world.join(3 + Int(seed % 2), isAllocating: true)
  }

  private func chance(_ count: Int) -> Int { world.random.number(below: count) }

  func play(steps: Int) {
    for _ in 0..<steps where world.problem == nil {
      step(world.machines[chance(world.machines.count)])
      world.pass(world.milliseconds(below: chance(4) == 0 ? 800 : 4))
    }
  }

  private func step(_ machine: HostWorld.Machine) {
    guard let daemon = machine.daemon else {
      if chance(5) == 0 { world.start(machine) }
      return
    }
    switch chance(200) {
    case 0..<2: world.kill(machine, isDark: chance(2) == 0)
    case 2:
      for one in world.machines { one.side = chance(2) }
      world.cutSides()
    case 3..<6: for one in world.machines { one.side = 0 }
    case 6..<30 where daemon.callers.isEmpty: removeNetwork(on: machine)
    default: use(machine)
    }
  }

  /// Advances the creation of the network, or else asks for an address.
  private func use(_ machine: HostWorld.Machine) {
    guard let daemon = machine.daemon, let networks = daemon.dispatcher.networks else { return }
    defer { world.settle(machine) }
    let (dispatcher, now) = (daemon.dispatcher, world.now)
    guard networks.podmanNetworks.isEmpty else { return allocate(on: machine, of: daemon) }
    do {
      try dispatcher.withAddresses { $0.establish(at: $1, &$2) }
      try dispatcher.run { (outbox) throws(ControlPlaneError) in
        guard try networks.propose("mail", at: subnet, at: now, &outbox) == nil else { return }
        _ = try networks.claim("mail", at: subnet, at: now, &outbox)
        networks.setPodmanSubnet(subnet, of: "mail", at: now, &outbox)
      }
    } catch {
      world.fail("host \(machine.number) cannot create the network: \(error)")
    }
  }

  private func allocate(on machine: HostWorld.Machine, of daemon: HostWorld.Daemon) {
    guard daemon.callers.count < 2, given.values.count(where: { $0.host == machine.number }) < 8,
      daemon.dispatcher.addresses != nil
    else { return }
    holderCount += 1
    let owner = (host: machine.number, holder: "h\(holderCount)")
    daemon.order(.subnet(subnet), for: owner.holder) { [unowned self] address in
      guard let other = given.updateValue(owner, forKey: address) else { return }
      world.fail("\(address) is given to \(owner), and \(other) has it")
    }
  }

  func removeNetwork(on machine: HostWorld.Machine) {
    guard let dispatcher = machine.daemon?.dispatcher else { return }
    given = given.filter { $0.value.host != machine.number }
    for one in dispatcher.addresses?.holders ?? [] { dispatcher.release(nil, of: one.owner) }
    dispatcher.run { dispatcher.networks?.setPodmanSubnet(nil, of: "mail", at: world.now, &$0) }
    world.settle(machine)
  }

  /// Ends all faults, and expects that every host then gets addresses.
  func heal() {
    for machine in world.machines {
      machine.side = 0
      if machine.daemon == nil { world.start(machine) }
    }
    for _ in 0..<120 where world.problem == nil {
      for machine in world.machines { use(machine) }
      world.pass(.seconds(1))
    }
    if given.count < 8 * world.machines.count {
      world.fail("only \(given.count) addresses are given")
    }
  }
}
