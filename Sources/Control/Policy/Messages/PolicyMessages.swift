// SPDX-License-Identifier: Apache-2.0

package import Forwarding
package import Policy

package indirect enum FailClosedRequest {
  /// Whether a policy change could not be written to the store.
  case policiesUnsaved(Bool)
  /// Policies again restrict these fail-closed ports in the given directions.
  case rulesKnown([PortIndex: Set<FilterDirection>])
  /// The directions of each port that `weft.allow` or `weft.egress` restricts, but no policy.
  case restrictedByLabelsOnly([PortIndex: Set<FilterDirection>])
  /// Whether this host's policies may be stale or incomplete. Answered by `ReplicatorRequest.held`.
  case policiesInDoubt(Bool)
}

/// A container's labels and pod name, as matched by policies. The field names are persisted.
package struct ContainerIdentity: Codable, Equatable {
  /// Nil until the labels are known.
  package var labels: [String: String]?
  /// The Kubernetes pod, as `namespace/name`.
  package var pod: String?
  /// The names and `weft.*` labels from Docker or podman, if any. May be known before `labels`.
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
