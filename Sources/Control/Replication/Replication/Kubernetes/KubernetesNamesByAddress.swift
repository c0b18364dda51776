// SPDX-License-Identifier: Apache-2.0

package import Inet
package import KubernetesAPI
import Policy

/// Maps cluster addresses to pod and Service names, as `namespace/name`.
package struct KubernetesNamesByAddress: Sendable {
  private let containerEntries: ShardedDictionary<IPv4Address, ClusterView.ContainerEntry>
  private let objects: KubernetesObjectCache?
  private let prefix: ContainerIPv6Prefix?

  package init(_ view: ClusterView = ClusterView()) {
    (containerEntries, objects, prefix) = (view.containerEntries, view.kubernetes, view.prefix)
  }

  /// The pod at an address; nil outside of Kubernetes.
  package func pod(at address: IPv4Address) -> String? {
    // Hosts learn of address assignments before the API server does.
    objects.flatMap { containerEntries[address]?.member.pod ?? $0.pod(at: address)?.fullName }
  }

  /// Returns a display name for a pod address or a Service's cluster IP.
  package func title(of address: IPv4Address) -> String? {
    pod(at: address) ?? objects?.serviceName(at: address).map { "Service \($0)" }
  }

  package var services: [KubernetesServiceReport] {
    (objects?.services.sorted ?? []).map { service in
      var pods: [String: String] = [:]
      for endpoint in service.ports.flatMap(\.endpoints) {
        pods[endpoint.host] = pod(at: endpoint.address.address)
      }
      for address in service.ipv6?.ports.flatMap(\.endpoints).compactMap(\.ipv6) ?? [] {
        pods["\(address)"] = prefix?.embedded(in: address).flatMap { pod(at: $0) }
      }
      return KubernetesServiceReport(service, pods: pods)
    }
  }
}
