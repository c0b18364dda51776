// SPDX-License-Identifier: Apache-2.0

package import Inet
package import KubernetesAPI
package import Policy

/// The node's cache of Kubernetes objects: a `KubernetesState` indexed for incremental updates.
package struct KubernetesObjectCache: Equatable, Sendable {
  /// Keyed by `namespace/name`.
  package private(set) var pods: ShardedDictionary<String, Workload> = ShardedDictionary()
  /// The labels of each namespace.
  package private(set) var namespaces: ShardedDictionary<String, [String: String]> =
    ShardedDictionary()
  /// Keyed by `namespace/name`.
  package private(set) var policies: ShardedDictionary<String, NetworkPolicy> = ShardedDictionary()
  /// Keyed by `namespace/name`.
  package private(set) var services: ShardedDictionary<String, KubernetesService> =
    ShardedDictionary()
  /// Whether Weft replaces kube-proxy.
  package private(set) var replacesProxy: Bool = false
  /// This host's Node object; nil if weft-kube does not report it.
  package private(set) var node: KubernetesState.Node?

  private var podNames: ShardedDictionary<IPv4Address, String> = ShardedDictionary()
  /// Keyed by cluster IP.
  private var serviceNames: ShardedDictionary<IPv4Address, String> = ShardedDictionary()

  package init() {}

  init(_ state: KubernetesState) { replace(by: state) }

  /// Replaces all objects. Unchanged ones keep sharing storage with earlier copies.
  mutating func replace(by state: KubernetesState) {
    var change = KubernetesDelta()
    change.pods = Self.replacing(pods, by: state.pods.map { ($0.fullName, $0) })
    change.namespaces = Self.replacing(namespaces, by: state.namespaces.map { ($0, $1) })
    change.policies = Self.replacing(policies, by: state.policies.map { ($0.fullName, $0) })
    change.services = Self.replacing(services, by: state.services.map { ($0.name, $0) })
    apply(change)
    (replacesProxy, node) = (state.replacesProxy, state.node)
  }

  mutating func apply(_ change: KubernetesDelta) {
    Self.apply(change.pods, to: &pods, indexedIn: &podNames) { $0.addresses }
    Self.apply(change.services, to: &services, indexedIn: &serviceNames) {
      $0.hasIPv4 ? [$0.clusterIP] : []
    }
    for (name, labels) in change.namespaces { namespaces[name] = labels }
    for (name, policy) in change.policies { policies[name] = policy }
    node = change.node ?? node
  }

  /// Returns a copy with the Services of `other`, for comparisons that ignore Services.
  func withServices(of other: KubernetesObjectCache) -> KubernetesObjectCache {
    var copy: KubernetesObjectCache = self
    (copy.services, copy.serviceNames) = (other.services, other.serviceNames)
    return copy
  }

  /// Returns the pod whose status lists the address.
  package func pod(at address: IPv4Address) -> Workload? { podNames[address].flatMap { pods[$0] } }

  package func hasPod(at address: IPv4Address) -> Bool { podNames[address] != nil }

  /// Returns the addresses that were assigned, reassigned or released since `old`.
  package func podAddresses(changedSince old: KubernetesObjectCache) -> [IPv4Address] {
    podNames.changes(since: old.podNames)
  }

  package func serviceName(at address: IPv4Address) -> String? { serviceNames[address] }

  private static func replacing<Value>(
    _ old: ShardedDictionary<String, Value>, by new: [(String, Value)]
  ) -> [String: Value?] {
    var changes: [String: Value?] = [:]
    for key in Set(old.keys).subtracting(new.map(\.0)) { changes.updateValue(nil, forKey: key) }
    for (key, value) in new where old[key] != value { changes[key] = value }
    return changes
  }

  private static func apply<Value>(
    _ changes: [String: Value?], to catalog: inout ShardedDictionary<String, Value>,
    indexedIn names: inout ShardedDictionary<IPv4Address, String>,
    by addresses: (Value) -> [IPv4Address]
  ) {
    for (name, value) in changes {
      let new: [IPv4Address] = value.map(addresses) ?? []
      // An address may have gone to another object in the same change.
      for address in catalog[name].map(addresses) ?? []
      where names[address] == name && !new.contains(address) {
        names[address] = nil
      }
      for address in new { names[address] = name }
      catalog[name] = value
    }
  }
}
