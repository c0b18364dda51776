// SPDX-License-Identifier: Apache-2.0

package import Components
package import Store

/// The cluster state loaded from the store at startup.
package struct SavedCluster {
  static let clockName: String = "removals"

  var documents: [String: ReplicatedRecord] = [:]
  /// Keyed by MAC address.
  package var containerIdentities: [String: ContainerIdentity] = [:]
  /// The directions restricted by policy, keyed by MAC address.
  package var restrictions: [String: [FilterDirection]] = [:]
  /// The expiry in Unix seconds of each address allowed by DNS name, keyed by `MAC ADDRESS NAME`.
  package var resolvedNames: [String: Int] = [:]
  var kubernetes: KubernetesObjectCache?
  /// Tracks which Kubernetes objects are in the store.
  var records = KubernetesCachePersistence()
  /// The seconds for which weftd has run with this store (`Tombstones.clock`).
  var clock: Int = 0
  /// The error from reading the store, if any.
  package var failure: String?

  package init() {}

  package init(_ stored: StoredState, from path: String) throws(StoreError) {
    documents = try stored.records(.document, from: path)
      .merging(try stored.records(.reportOnlyPolicy, from: path)) { first, _ in first }
      .merging(try stored.records(.import, from: path)) { first, _ in first }
    containerIdentities = try stored.records(.labels, from: path)
    restrictions = try stored.records(.restriction, from: path)
    (kubernetes, records) = try KubernetesCachePersistence.read(stored, from: path)
    resolvedNames = (try? stored.records(.resolvedName, from: path)) ?? [:]
    let clocks: [String: UInt32] = try stored.records(.clock, from: path)
    clock = Int(clocks[Self.clockName] ?? 0)
  }
}
