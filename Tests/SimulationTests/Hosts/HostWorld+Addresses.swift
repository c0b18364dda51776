// SPDX-License-Identifier: Apache-2.0

import APICore
import IPAM
import IPAMComponents
import Inet
import Mesh
import MeshComponents
import TestSupport

@testable import Components
@testable import ControlPlane

/// Address allocation, checked for duplicates.
extension HostWorld {
  /// A range small enough that hosts must request space from each other.
  static func allocation(hosts: Int) -> AllocationOptions? {
    IPv4Prefix("10.32.0.0/25").map {
      AllocationOptions(
        settings: .init(range: $0, start: .consensus(peerCount: hosts)))
    }
  }

  /// Requests an address asynchronously.
  func findAddress(for container: Int, on machine: Machine, of daemon: Daemon) {
    containers[container].isExpected = true
    let order = daemon.dispatcher.order(.defaultSubnet, for: SimulatedHost.path(of: container))
    daemon.controlRequests.append((order, container))
    settle(machine)
  }

  /// Performs a control plane effect.
  func run(_ effect: Effect, on machine: Machine, of daemon: Daemon) {
    switch effect {
    case .lookUp, .lookUpTarget, .watchPathMTU, .enforce, .check, .answerChecks, .exchangeARP: break
    case .changeUnderlayPort(let change):
      change()
      machine.daemon?.dispatcher.send(.underlay(.portChanged))
      settle(machine)
    case .sendOnceSaved(let channel, let payload, let peer):
      save([], areLasting: true, on: machine, of: daemon) { [unowned self] _ in
        send(.peers(.sendGossip(channel, payload, to: .peer(peer))), to: machine)
      }
    case .writeKeyFiles(let write):
      let outcome: KeyFileWrite.Outcome = write.run()
      afterKeyFileAccess(on: machine, of: daemon) { $0.finish(outcome, &$1) }
    case .readKeyFiles(let read):
      let outcome: KeyFileRead.Outcome = read.run()
      afterKeyFileAccess(on: machine, of: daemon) { $0.finish(outcome, &$1) }
    case .save(let changes, let isAwaited):
      save(changes, areLasting: !isAwaited, on: machine, of: daemon) { [unowned self] problem in
        guard isAwaited else { return }
        try? machine.daemon?.dispatcher.withAddresses {
          $0.saveFinished(problem: problem, at: $1, &$2)
        }
        settle(machine)
      }
    }
  }

  /// Passes on the results of the test's orders. A handler may cause further results.
  func deliverGrants(on machine: Machine, of daemon: Daemon) {
    while let index = daemon.callers.firstIndex(where: { $0.order.result != nil }) {
      let (order, then) = daemon.callers.remove(at: index)
      if let prefix: IPv4Prefix = address(of: order) { then(prefix.address) }
    }
    while let index = daemon.controlRequests.firstIndex(where: { $0.order.result != nil }) {
      let (order, container) = daemon.controlRequests.remove(at: index)
      guard let prefix: IPv4Prefix = address(of: order) else { continue }
      containers[container].isExpected = false
      containers[container].address = prefix.address
      if let twin = containers.first(where: {
        $0.number != container && $0.host != nil && $0.address == prefix.address
      }) {
        return fail("\(prefix) is given to container \(container), and \(twin.number) has it")
      }
      attach(container, with: prefix, isAllocated: true, to: machine, of: daemon)
    }
  }

  private func address(of order: AddressOrder) -> IPv4Prefix? {
    do { return try order.result?.get().address } catch {
      fail("\(order.owner) gets no address: \(error)")
      return nil
    }
  }

  static let keyFileDelay: Duration = .milliseconds(3)

  private func afterKeyFileAccess(
    on machine: Machine, of daemon: Daemon,
    _ finish: @escaping (MembershipController, inout EventOutbox) -> Void
  ) {
    after(Self.keyFileDelay) { world in
      guard machine.daemon === daemon, let members = daemon.dispatcher.members else { return }
      daemon.dispatcher.run { finish(members, &$0) }
      world.settle(machine)
    }
  }
}

extension HostWorld.Daemon {
  @discardableResult
  func order(
    _ wanted: AddressArgument, for holder: String, then: @escaping (IPv4Address) -> Void
  ) -> AddressOrder {
    let order: AddressOrder = dispatcher.order(wanted, for: holder)
    callers.append((order, then))
    return order
  }

  /// Returns what the order was waiting for.
  @discardableResult
  func cancel(_ order: AddressOrder) -> String {
    callers.removeAll { $0.order === order }
    dispatcher.withdraw(order)
    return "\(order.result as Any)"
  }
}

extension Dispatcher {
  /// Returns the number of addresses taken over.
  func takeOver(_ peer: String) throws -> UInt64 {
    try withAddresses { (addresses, now, outbox) throws(ControlPlaneError) in
      try addresses.takeOver(peer, at: now, &outbox).count
    }
  }
}
