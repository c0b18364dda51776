// SPDX-License-Identifier: Apache-2.0

import Inet

/// One node's view of a Kubernetes Service.
package struct KubernetesServiceReport: Codable, Equatable, Sendable {
  package let kubernetes: KubernetesService
  /// Maps endpoint addresses to pods, as `namespace/name`.
  package let pods: [String: String]

  package init(_ service: KubernetesService, pods: [String: String]) {
    kubernetes = service
    self.pods = pods
  }
}

extension KubernetesService {
  /// Counts the distinct ready endpoint addresses in the IP family that has more.
  package func readyCount(where counts: (Endpoint) -> Bool = { _ in true }) -> Int {
    func count(_ ports: [Port]) -> Int {
      let ready: [Endpoint] = ports.flatMap(\.endpoints).filter { $0.isReady && counts($0) }
      return Set(ready.map { $0.ipv6?.number ?? UInt128($0.address.address.bits) }).count
    }
    return max(count(ports), count(ipv6?.ports ?? []))
  }

  /// False for an IPv6-only Service.
  package var hasIPv4: Bool { clusterIP.bits != 0 }
}

extension KubernetesService.Endpoint {
  /// The IPv4 or IPv6 address, without the port.
  package var host: String { ipv6?.description ?? address.address.description }
}
