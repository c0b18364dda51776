// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import ContainerRuntimeAPI
internal import Inet
internal import Policy
package import Store

/// The reconciler's records in the store, by short container ID.
package struct SavedContainers: Sendable {
  var attachments: [String: ManualAttachment] = [:]
  var declarations: [String: ContainerDeclaration] = [:]
  /// By full container ID.
  var podmanReplicas: [String: PodmanLabelsRequest] = [:]

  package init() {}

  package init(_ stored: StoredState, from path: String) throws(StoreError) {
    attachments = try stored.records(.dockerContainer, from: path)
    declarations = try stored.records(.dockerLabels, from: path)
    podmanReplicas = try stored.records(.podmanReplica, from: path)
  }
}

/// A container's settings from `weft attach` and `weft detach`. The field names are stored.
struct ManualAttachment: Codable, Equatable, Sendable {
  /// The addresses to assign at each start. Empty after a manual detach, overriding `WEAVE_CIDR`.
  var addresses: [IPv4Prefix]
  /// DNS names; nil to derive them from Docker's metadata.
  var names: [String]?
  /// Labels added to the container's Docker labels.
  var labels: [String: String]?
  /// Whether the container is restricted to its own addresses and subnets; nil for the default.
  var isolated: Bool?
  /// Whether multicast is routed through the overlay interface; nil for the default.
  var multicastRoute: Bool?
  /// Extra /etc/hosts entries; see `DockerAttachRequest.hosts`.
  var hosts: [String]?
}

/// A dictionary whose changes go to the store.
struct StoredRecords<Value: Codable & Equatable> {
  private(set) var all: [String: Value]
  let kind: StoreRecordKind
  let host: any ContainerHost

  subscript(key: String) -> Value? {
    get { all[key] }
    set {
      guard all[key] != newValue else { return }
      all[key] = newValue
      host.save(StoreChange(kind, key, newValue))
    }
  }
}
