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
    do {
      let number = try daemon.dispatcher.nextAllocationID()
      daemon.controlRequests[number] = container
      try daemon.dispatcher.withAddresses {
        $0.order(number, .defaultSubnet, for: SimulatedHost.path(of: container), at: $1, &$2)
      }
    } catch {
      fail("container \(container) cannot ask host \(machine.number) for an address: \(error)")
    }
    settle(machine)
  }

  /// Performs a control plane effect.
  func run(_ effect: Effect, on machine: Machine, of daemon: Daemon) {
    switch effect {
    case .lookUp, .lookUpTarget, .watchPathMTU, .enforce, .check, .answerChecks: break
    case .allocateHostAddress, .allocateService, .allocateImport, .exchangeARP: break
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
    case .grant(let number, .success(let grant)):
      daemon.callers.removeValue(forKey: number)?(grant.address.address)
      guard let container = daemon.controlRequests.removeValue(forKey: number) else { return }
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

extension Dispatcher {
  /// Returns the number of addresses taken over.
  func takeOver(_ peer: String) throws -> UInt64 {
    try withAddresses { (addresses, now, outbox) throws(ControlPlaneError) in
      try addresses.takeOver(peer, at: now, &outbox).count
    }
  }
}
