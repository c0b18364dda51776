// SPDX-License-Identifier: Apache-2.0

import APICore
import Config
import IPAM
import IPAMAPI
import IPAMComponents
import Inet
import TestSupport
import Testing

@testable import Components
@testable import ControlPlane

/// Address allocation from a small range under random faults.
@Suite struct AddressWorldTests {
  /// Seed 323: five hosts take the same peer over at once, and tie repeatedly.
  @Test(arguments: HostWorldRun.seeds(usually: 1, inSoak: 1000, known: Array(1...8) + [323]))
  func noAddressIsGivenTwiceAndNoneIsLost(run: HostWorldRun) {
    let story = AddressStory(seed: run.seed)
    story.play(steps: 1000)
    story.heal()
    story.world.expectSound("AddressWorldTests", run)
  }
}

private final class AddressStory {
  let world: HostWorld
  /// Acknowledged allocations that have not been released.
  private var given: [IPv4Address: (host: Int, holder: String)] = [:]
  /// Permanently lost hosts.
  private var gone: [PeerName] = []
  /// The hosts that have restarted or joined since the beginning.
  private var started: Set<PeerName> = []
  private var holderCount = 0
  /// The usable addresses in `HostWorld.allocation`.
  private static let addressCount = 126

  init(seed: UInt64) {
    world = HostWorld(seed: seed)
    world.join(3 + Int(seed % 3), isAllocating: true)
  }

  private func chance(_ count: Int) -> Int { world.random.number(below: count) }

  func play(steps: Int) {
    for _ in 0..<steps where world.problem == nil {
      step(world.machines[chance(world.machines.count)])
      world.pass(world.milliseconds(below: chance(4) == 0 ? 400 : 4))
    }
  }

  private func step(_ machine: HostWorld.Machine) {
    guard let daemon = machine.daemon else {
      if chance(10) == 0 { restart(machine) }
      return
    }
    switch chance(400) {
    case 0..<4: world.kill(machine, isDark: chance(2) == 0)
    case 4..<6:
      for one in world.machines { one.side = chance(2) }
      world.cutSides()
    case 6..<10: for one in world.machines { one.side = 0 }
    case 10: replace(machine)
    case 11..<15: for one in world.living where chance(2) == 0 { removeGone(on: one) }
    case 15..<260 where daemon.callers.count < 4: sendQuery(machine)
    default:
      let own = given.filter { $0.value.host == machine.number }.keys.sorted()
      guard let address = own.randomElement(using: &world.random) else { return }
      let owner = Owner(given.removeValue(forKey: address)?.holder ?? "")
      daemon.dispatcher.release(address, of: owner)
      world.settle(machine)
    }
  }

  private func sendQuery(_ machine: HostWorld.Machine) {
    guard let daemon = machine.daemon, daemon.dispatcher.addresses != nil else {
      return world.fail("host \(machine.number) gives out no addresses")
    }
    holderCount += 1
    let owner = (host: machine.number, holder: "h\(holderCount)")
    daemon.order(.defaultSubnet, for: owner.holder) { [unowned self] address in
      guard let other = given.updateValue(owner, forKey: address) else { return }
      world.fail("\(address) is given to \(owner), and \(other) has it")
    }
    world.settle(machine)
  }

  private func restart(_ machine: HostWorld.Machine) {
    world.clock.skews[machine.number] = chance(20_000) - 10_000
    world.start(machine)
    if let name = machine.options.mesh?.name { started.insert(name) }
    for (address, owner) in given where owner.host == machine.number {
      let held = machine.daemon?.dispatcher.addresses?.addresses(of: Owner(owner.holder))
      if held?.map(\.address) != [address] { world.fail("\(owner) has lost \(address)") }
    }
  }

  /// Replaces a host with one that has an empty disk and a new name.
  private func replace(_ machine: HostWorld.Machine) {
    guard world.machines.allSatisfy({ $0.daemon?.dispatcher.addresses?.hasRing == true }),
      let name = machine.options.mesh?.name
    else { return }
    world.kill(machine, isDark: true)
    // Let the last transaction commit or fail.
    world.pass(.milliseconds(10))
    gone.append(name)
    given = given.filter { $0.value.host != machine.number }
    machine.disk = SimulatedDisk()
    machine.options.mesh?.name = PeerName(bits: name.bits + 256)
    machine.options.allocation?.settings.start = .observer
  }

  /// The takeover is rejected until the host notices that the peers are gone.
  ///
  /// As the manual requires, the host must have heard of all remaining hosts. It cannot wait for
  /// one that joined beyond a partition and got space from the lost host.
  private func removeGone(on machine: HostWorld.Machine) {
    guard started.isSubset(of: gone + knownHosts(of: machine)) else { return }
    for name in gone {
      let count = (try? machine.daemon?.dispatcher.takeOver("\(name)")) ?? 0
      if count > 0 { world.log.record("host \(machine.number) takes \(count) over from \(name)") }
    }
    world.settle(machine)
  }

  private func knownHosts(of machine: HostWorld.Machine) -> [PeerName] {
    var options = machine.options
    let rows = (try? machine.disk.open(for: &options))?.addresses.rows ?? [:]
    return rows.values.compactMap { row in
      switch row {
      case .peer(let name, _), .ring(let name, _, _): name
      default: nil
      }
    }
  }

  /// Ends all faults, and expects that a minute later one host can allocate every free address.
  func heal() {
    for machine in world.machines {
      machine.side = 0
      if machine.daemon == nil { restart(machine) }
    }
    world.pass(.seconds(50))
    for machine in world.machines { removeGone(on: machine) }
    world.pass(.seconds(10))
    let reports = world.machines.compactMap { $0.daemon?.dispatcher.allocationReport() }
    if let wrong = reports.first(where: { $0.unreachableCount > 0 || !$0.problems.isEmpty }) {
      return world.fail("\(wrong.unreachableCount) are unreachable: \(wrong.problems)")
    }
    for _ in min(held.count, Self.addressCount)..<Self.addressCount { sendQuery(world.machines[0]) }
    for _ in 0..<60 where held.count < Self.addressCount { world.pass(.seconds(1)) }
    if held.count != Self.addressCount || Set(held).count != held.count {
      world.fail("\(held.count) addresses are held, \(Set(held).count) different ones")
    }
  }

  /// Includes allocations whose response or release was lost in a crash.
  private var held: [IPv4Prefix] {
    world.machines.flatMap { $0.daemon?.dispatcher.addresses?.holders.flatMap(\.addresses) ?? [] }
  }
}
