// SPDX-License-Identifier: Apache-2.0

import IPAM
import Inet
import Reports
import TestSupport

@testable import ControlPlane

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
    case .lookUp, .hearRouters, .enforce, .check, .answerChecks, .expose: break
    case .save(let changes, let isAwaited):
      save(changes, areLasting: !isAwaited, on: machine, of: daemon) { [unowned self] problem in
        if isAwaited { tell(.saved(problem: problem), to: machine) }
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
