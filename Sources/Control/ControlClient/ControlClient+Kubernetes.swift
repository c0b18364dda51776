// SPDX-License-Identifier: Apache-2.0

import FoundationEssentials
package import Policy
import Reports

/// What weft-kube tells.
extension ControlClient {
  /// Replaces what the daemon knows of its cluster.
  package func set(_ state: ClusterState) throws(ControlClientError) {
    guard let body = try? JSONForm.compact(state) else {
      throw .broken(path: socketPath, reason: "the request cannot be written")
    }
    _ = try fetch("PUT", "/kubernetes", "application/json", Array(body))
  }
}
