// SPDX-License-Identifier: Apache-2.0

import APICore
import Components
import Config
import IPAMComponents
import Inet
import Mesh
import Replication
import ServiceAPI

@testable import ControlPlane

extension Dispatcher {
  func withAddresses<Value>(
    _ body: (IPAMController, MeshInstant, inout EventOutbox) throws -> Value
  ) throws -> Value {
    try run { try body(requireAddresses(), dependencies.clock(), &$0) }
  }

  /// Asks the allocator itself, so that a removed host's allocator is tested too.
  func order(_ wanted: AddressArgument, for holder: String) -> AddressOrder {
    let order = AddressOrder(wanted, for: Owner(holder), client: .reconciler, timeout: nil)
    run { addresses?.place(order, unless: nil, at: dependencies.clock(), &$0) }
    return order
  }

  /// Writes the record of a new service, whose address the test has chosen or obtained.
  func create(_ service: BalancedService, at prefix: IPv4Prefix) throws(ControlPlaneError) {
    var made: BalancedService = service
    made.address = .address(prefix)
    try check(made)
    try write(.service, [made.name: ReplicatedRecord.body(made.forRecord)])
  }

  /// Does what `weft service update` does.
  func update(_ service: BalancedService) throws(ControlPlaneError) {
    let intent = intents.submit(.service(service), exists: true)
    _ = try (intent.outcome ?? .failure(.pending("the update"))).get()
  }

  /// Returns what the proposal waits for, or nil once it is accepted.
  func propose(_ subnet: IPv4Prefix, for name: String) throws -> String? {
    try run { try networks?.propose(name, at: subnet, at: dependencies.clock(), &$0) }
  }
}

extension Intent.Content {
  static func service(_ service: BalancedService) -> Self {
    .declarable(.service(DeclaredService(definition: service, address: .given(service.address))))
  }
}
