// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
package import Policy
import Reports

/// What weft-kube tells, and what the daemon knows by it.
extension ControlClient {
  /// Replaces what the daemon knows of its cluster.
  package func set(_ state: ClusterState) throws(ControlClientError) { try tell("PUT", state) }

  /// Changes it; refused with 409 if the daemon has another revision.
  package func apply(_ change: ClusterChange) throws(ControlClientError) {
    try tell("PATCH", change)
  }

  /// Asks for the Services of the cluster.
  package func kubernetesServices() throws(ControlClientError) -> [KubernetesServiceReport] {
    try send("GET", "/kubernetes/services")
  }

  private func tell(_ method: String, _ value: some Encodable) throws(ControlClientError) {
    guard let body = try? JSONForm.compact(value) else {
      throw .broken(path: socketPath, reason: "the request cannot be written")
    }
    _ = try fetch(method, "/kubernetes", "application/json", Array(body))
  }
}
