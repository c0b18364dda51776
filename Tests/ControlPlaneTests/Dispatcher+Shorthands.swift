// SPDX-License-Identifier: Apache-2.0

import Components
import IPAMComponents
import Mesh

@testable import ControlPlane

extension Dispatcher {
  func pass(_ event: Event) { send(.event(event)) }

  func withAddresses<Value>(
    _ body: (IPAMController, MeshInstant, inout EventOutbox) throws -> Value
  ) throws -> Value {
    try run { try body(requireAddresses(), dependencies.clock(), &$0) }
  }
}
