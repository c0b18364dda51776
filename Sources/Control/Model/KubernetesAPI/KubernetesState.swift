// SPDX-License-Identifier: Apache-2.0

package import APICore
package import Inet
package import Policy

/// The body of `PUT /kubernetes`: the full cluster state that one node needs. Lists are sorted, so
/// equal states compare equal.
package struct KubernetesState: Codable, Equatable, Sendable {
  package struct Node: Codable, Equatable, Sendable {
    /// The node's `topology.kubernetes.io/zone` label.
    package var zone: String?
    /// The node's internal and external IPv4 addresses.
    package var addresses: [IPv4Address]
    package var ipv6Addresses: [IPv6Address]?
    /// Whether the node is being deleted or is marked for deletion by the cluster autoscaler.
    package var isLeaving: Bool
    /// What weft-kube has found wrong on the node; nil if nothing is.
    package var problems: [Problem]?
    /// The MAC addresses of the pods that Weave Net still serves, by IPv4 address; nil if none.
    package var weavePods: [String: MACAddress]?

    package init(zone: String? = nil, addresses: [IPv4Address] = [], isLeaving: Bool = false) {
      self.zone = zone
      self.addresses = addresses
      self.isLeaving = isLeaving
    }

    private enum CodingKeys: String, CodingKey {
      case zone, addresses, problems
      case weavePods = "weave_pods"
      case ipv6Addresses = "ipv6_addresses"
      case isLeaving = "leaving"
    }
  }

  /// The maximum body size in bytes, enough for Kubernetes' limit of 150,000 pods.
  package static let lengthMax: Int = 64 << 20

  /// All scheduled pods but finished and host-network ones. Addresses are unique, or still missing.
  package var pods: [Workload] = []
  /// The labels of each namespace.
  package var namespaces: [String: [String: String]] = [:]
  /// The NetworkPolicies, already validated by the API server.
  package var policies: [NetworkPolicy] = []
  /// The Services that have a cluster IP.
  package var services: [KubernetesService] = []
  /// Whether Weft replaces kube-proxy for node ports, external IPs and host connections.
  package var replacesProxy: Bool = false
  /// This host's Node object; nil if weft-kube does not report it.
  package var node: Node?
  /// The base revision for the next `KubernetesDelta`; nil if the sender uses no deltas.
  package var revision: UInt64?

  package init() {}

  private enum CodingKeys: String, CodingKey {
    case pods, namespaces, policies, services, node, revision
    case replacesProxy = "replaces_proxy"
  }
}
