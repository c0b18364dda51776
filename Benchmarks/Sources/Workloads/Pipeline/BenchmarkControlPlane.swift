// SPDX-License-Identifier: Apache-2.0

import Forwarding
import Inet
import Routing
import Synchronization

/// Thread-safe access to a pipeline benchmark's forwarding model, in place of the control plane.
package final class BenchmarkControlPlane: Sendable {
  private let model: Mutex<ForwardingModel>

  init(_ model: consuming sending ForwardingModel) { self.model = Mutex(model) }

  func withModel<Result>(
    _ body: (inout ForwardingModel) throws -> sending Result
  ) rethrows -> sending Result {
    try model.withLock { try body(&$0) }
  }

  /// The generation of the published snapshot.
  var generation: UInt64 { withModel { $0.generation } }

  /// Moves remote MAC address `number` to another endpoint. Returns false if publishing fails.
  func move(_ number: Int, round: Int) -> Bool {
    withModel { model in
      let endpoint = EndpointIndex(UInt16((number + round) % PipelineTopology.endpointCount))
      model.learn(
        MACLearnEvent(mac: PipelineTopology.farMAC(number).bits, location: Location(endpoint)),
        nowSeconds: 0)
      return model.commit()
    }
  }
}
