// SPDX-License-Identifier: Apache-2.0

import Inet

/// A Service of Kubernetes, as one node knows it.
package struct KubernetesServiceReport: Codable, Equatable, Sendable {
  /// What the API server says.
  package let kubernetes: KubernetesService
  /// The pods among its endpoints, as `namespace/name` by address.
  package let pods: [String: String]

  /// Describes a Service.
  package init(_ service: KubernetesService, pods: [String: String]) {
    kubernetes = service
    self.pods = pods
  }
}

extension KubernetesService {
  /// How many addresses are ready at some port, in the family that has more of them.
  package func readyCount(where counts: (Endpoint) -> Bool = { _ in true }) -> Int {
    func count(_ ports: [Port]) -> Int {
      let ready: [Endpoint] = ports.flatMap(\.endpoints).filter { $0.isReady && counts($0) }
      return Set(ready.map { $0.ipv6?.number ?? UInt128($0.address.address.bits) }).count
    }
    return max(count(ports), count(ipv6?.ports ?? []))
  }

  /// False for one that is there in IPv6 only.
  package var hasIPv4: Bool { clusterIP.bits != 0 }
}

extension KubernetesService.Endpoint {
  /// Its address of either family, without the port.
  package var host: String { ipv6?.description ?? address.address.description }
}
