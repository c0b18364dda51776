// SPDX-License-Identifier: Apache-2.0

package import Forwarding
package import Policy

package indirect enum FailClosedRequest {
  /// Whether a policy change could not be written to the store.
  case policiesUnsaved(Bool)
  /// Policies again restrict these fail-closed ports in the given directions.
  case rulesKnown([PortIndex: Set<FilterDirection>])
  /// The directions of each port that the container's labels restrict, and no policy may.
  case restrictedByLabelsOnly([PortIndex: Set<FilterDirection>])
  /// Whether unknown policies may be in force. Answered by `ReplicatorRequest.held`.
  case policiesInDoubt(Bool)
}

/// A container's labels and pod name, as matched by policies. The field names are persisted.
package struct ContainerIdentity: Codable, Equatable {
  /// Nil until the labels are known.
  package var labels: [String: String]?
  /// The Kubernetes pod, as `namespace/name`.
  package var pod: String?
  /// Set by `ReplicatorRequest.declared`, possibly before the labels are known.
  package var declaration: ContainerDeclaration?

  package init(labels: [String: String]? = nil, pod: String? = nil) {
    self.labels = labels
    self.pod = pod
  }

  /// A container known to have no labels. This default is not persisted.
  package static let plain = ContainerIdentity(labels: [:])
}

/// The raw values are persisted.
package enum FilterDirection: String, Codable, CaseIterable {
  case ingress, egress
}
