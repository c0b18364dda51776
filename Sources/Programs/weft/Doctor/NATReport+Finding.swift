// SPDX-License-Identifier: Apache-2.0

import HostAPI
import MeshAPI

extension NATReport {
  /// The line of `weft doctor`. No kind of NAT needs attention unless a path is relayed.
  func finding(hasRelayedPath: Bool) -> HostCheckResult {
    let kind: String =
      switch mapping {
      case .untranslated: "no NAT"
      case .portPreserving: "behind a NAT that preserves ports"
      case .endpointIndependent: "behind a NAT with endpoint-independent mapping"
      case .endpointDependent: "behind a NAT that chooses another port for each peer"
      case .undetermined: "behind a NAT that changes ports, possibly for each peer"
      }
    let text: String = "\(kind): a peer sees this host at \(address)"
    guard hasRelayedPath, mapping == .endpointDependent || mapping == .undetermined else {
      return HostCheckResult(.nat, .ok, text)
    }
    return HostCheckResult(
      .nat, .note, text,
      advice: "if traffic stays relayed, forward the mesh port (TCP and UDP) to this host")
  }
}
