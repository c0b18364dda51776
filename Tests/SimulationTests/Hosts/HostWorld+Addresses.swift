// SPDX-License-Identifier: Apache-2.0

import IPAM
import Inet
import Reports
import Store
import TestSupport

@testable import ControlPlane

/// What a host has on its disk.
struct PlayedDisk {
  private var ring: [String: [UInt8]] = [:]
  private var held: [IPv4Address: Store.HeldAddress] = [:]
  private var targets = StoredTargets(configured: [], wanted: [])
  private var names: Set<StoredName> = []

  /// What a daemon finds there when it starts.
  var contents: ControlPlane.Saved {
    get throws {
      var state = StoredState()
      state.ring = ring
      state.held = Array(held.values)
      state.targets = targets
      state.names = names.sorted { ($0.hostname, $0.container) < ($1.hostname, $1.container) }
      return try ControlPlane.Saved(state, from: "disk")
    }
  }

  /// One transaction.
  mutating func write(_ changes: [StoreChange]) {
    for change in changes {
      switch change {
      case .ring(let key, let row): ring[key] = row
      case .held(let address, let holder):
        held[address.address] = Store.HeldAddress(address, holder: holder)
      case .released(let address): held[address] = nil
      case .targets(let targets): self.targets = targets
      case .named(let name): names.insert(name)
      case .unnamed(let name): names.remove(name)
      case .rule, .noRule, .record: break
      }
    }
  }
}

/// Hosts give out addresses: none twice at the same time.
extension HostWorld {
  /// A range in which containers are not many, so that hosts have to ask each other.
  static func allocation(hosts: Int) -> ControlPlane.AllocationOptions? {
    IPv4Prefix("10.32.0.0/25").map {
      ControlPlane.AllocationOptions(
        settings: .init(range: $0, start: .consensus(peerCount: hosts)))
    }
  }

  /// Has a host look for an address for a container, which may take a while.
  func findAddress(for container: Int, on machine: Machine, of daemon: Daemon) {
    containers[container].isExpected = true
    do {
      let number = try daemon.dispatcher.numberForAddress()
      daemon.orders[number] = container
      try daemon.dispatcher.order(number, .defaultSubnet, for: PlayedHost.path(of: container))
    } catch {
      fail("container \(container) cannot ask host \(machine.number) for an address: \(error)")
    }
    settle(machine)
  }

  /// Does what a control plane wants done beside it.
  func run(_ effect: Dispatcher.Effect, on machine: Machine, of daemon: Daemon) {
    switch effect {
    case .lookUp, .hearRouters, .enforce, .check, .expose: break
    case .save(let changes, let isAwaited):
      after(.microseconds(random.number(below: 3000))) { world in
        // Whoever dies in the middle of a transaction cannot know whether it came to the disk.
        guard machine.daemon === daemon || world.random.number(below: 2) == 0 else { return }
        // But it is decided by the time that a successor has the store's lock.
        guard machine.daemon === daemon || machine.daemon == nil else { return }
        machine.disk.write(changes)
        if machine.daemon === daemon, isAwaited { world.tell(.saved(problem: nil), to: machine) }
      }
    case .grant(let number, .success(let grant)):
      daemon.callers.removeValue(forKey: number)?(grant.address.address)
      guard let container = daemon.orders.removeValue(forKey: number) else { return }
      containers[container].isExpected = false
      containers[container].address = grant.address.address
      if let twin = containers.first(where: {
        $0.number != container && $0.host != nil && $0.address == grant.address.address
      }) {
        return fail(
          "\(grant.address) is given to container \(container), and \(twin.number) has it")
      }
      attach(container, with: grant.address, isAllocated: true, to: machine, of: daemon)
    case .grant(let number, .failure(let error)): fail("request \(number) has no address: \(error)")
    }
  }
}
