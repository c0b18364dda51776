// SPDX-License-Identifier: Apache-2.0

package import Components
package import KubernetesAPI
internal import Logging
internal import Mesh
internal import Replication

extension ControlPlane {
  /// Activates replication and waits up to 1 s for all host records, so that the first policy does
  /// not deny containers that are not yet known. Weave Net peers never respond.
  func activateReplication() async throws(ControlPlaneError) {
    if isStopping { throw .stopping }
    guard dispatcher.options.mesh != nil else { throw .noMesh }
    guard dispatcher.cluster.replicator.needsWaking else { return }
    changeUnlessStopping { $0.cluster.replicator.wake(.everybody, &$1) }
    try? await wait(for: "the containers of all hosts", timeout: .seconds(1)) {
      $0.cluster.replicator.hasAllHostRecords
    }
    try change { $1.send(.replicator(.viewDue)) }
  }

  /// Replaces the cached Kubernetes state.
  package func set(_ state: KubernetesState) async throws(ControlPlaneError) {
    try await changeAndSave { $1.send(.replicator(.kubernetes(state))) }
  }

  /// Applies a Kubernetes delta of `length` bytes. Returns false on a revision mismatch.
  package func apply(_ change: KubernetesDelta, length: Int) async throws(ControlPlaneError) -> Bool
  {
    guard dispatcher.cluster.replicator.kubernetesRevision == change.revision else { return false }
    try await changeAndSave { $1.send(.replicator(.kubernetesChanged(change, length: length))) }
    return true
  }

  /// Returns the Services sorted by name. The list may be large, so it is built off the actor.
  package nonisolated func kubernetesServices() async -> [KubernetesServiceReport] {
    await kubernetesNames().services
  }

  private func kubernetesNames() -> KubernetesNamesByAddress {
    dispatcher.cluster.replicator.kubernetesNames
  }
}

extension Dispatcher {
  /// Writes replicated records (see `ClusterStateReplicator.write`).
  func write(
    _ kind: ReplicatedRecord.Kind, _ bodies: [String: String], yields: Bool = false,
    expired: Set<String> = []
  ) throws(ControlPlaneError) {
    try run { outbox throws(ControlPlaneError) in
      try cluster.replicator.write(kind, bodies, yields: yields, expired: expired, &outbox)
    }
  }
}
