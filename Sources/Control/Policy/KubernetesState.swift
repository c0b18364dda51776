// SPDX-License-Identifier: Apache-2.0

package import Inet

/// The body of `PUT /kubernetes`: all that one node has to know of its cluster.
///
/// Each replaces the one before. Lists are sorted, so equal clusters give equal values.
package struct KubernetesState: Codable, Equatable, Sendable {
  /// What is known of the node itself.
  package struct Node: Codable, Equatable, Sendable {
    /// Its label `topology.kubernetes.io/zone`.
    package var zone: String?
    /// Its internal and external addresses.
    package var addresses: [IPv4Address]
    /// Those of IPv6; nil if it has none.
    package var ipv6Addresses: [IPv6Address]?
    /// Whether it is being deleted, or the cluster's autoscaler is about to do that.
    package var isLeaving: Bool

    /// Describes a node.
    package init(zone: String? = nil, addresses: [IPv4Address] = [], isLeaving: Bool = false) {
      self.zone = zone
      self.addresses = addresses
      self.isLeaving = isLeaving
    }

    private enum CodingKeys: String, CodingKey {
      case zone, addresses
      case ipv6Addresses = "ipv6_addresses"
      case isLeaving = "leaving"
    }
  }

  /// Bytes of the longest body: room for 150,000 pods, which Kubernetes is made for.
  package static let lengthMax: Int = 64 << 20

  /// Pods that have a node, also before they have an address.
  ///
  /// Not those that have ended or are on their host's network. No address comes twice.
  package var pods: [Workload] = []
  /// The labels of each namespace.
  package var namespaces: [String: [String: String]] = [:]
  /// As the API server has checked them.
  package var policies: [NetworkPolicy] = []
  /// Those with a cluster IP.
  package var services: [KubernetesService] = []
  /// Whether Weft serves node ports, external addresses and the host's own connections, too.
  package var replacesProxy: Bool = false
  /// Nil if the sender does not say.
  package var node: Node?
  /// What the next `KubernetesDelta` calls this state; nil if its sender makes none.
  package var revision: UInt64?

  /// An empty cluster.
  package init() {}

  private enum CodingKeys: String, CodingKey {
    case pods, namespaces, policies, services, node, revision
    case replacesProxy = "replaces_proxy"
  }
}
