// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import KubernetesAPI
internal import Logging
internal import Mesh
internal import Policy
internal import ServiceAPI
internal import Store

/// This node's stored copy of the Kubernetes objects.
struct KubernetesMirror {
  /// Nil outside of Kubernetes.
  private(set) var objects: KubernetesObjectCache?
  private var persistence: KubernetesCachePersistence
  private var sync = KubernetesSyncState()
  private let log: ClusterAuditLog

  init(saved: SavedCluster, _ logger: Logger) {
    (objects, persistence, log) = (saved.kubernetes, saved.records, ClusterAuditLog(logger))
  }

  var revision: UInt64? { sync.revision }

  /// Returns false if nothing changed.
  mutating func replace(
    by state: KubernetesState, at now: MeshInstant, _ outbox: inout EventOutbox
  ) -> Bool {
    sync.begin(at: state.revision, now: now)
    return update(&outbox) { $0.replace(by: state) }
  }

  /// Returns false if nothing changed.
  mutating func apply(
    _ delta: KubernetesDelta, length: Int, at now: MeshInstant, _ outbox: inout EventOutbox
  ) -> Bool {
    sync.advance(by: delta, length: length, now: now)
    return update(&outbox) { $0.apply(delta) }
  }

  private mutating func update(
    _ outbox: inout EventOutbox, by change: (inout KubernetesObjectCache) -> Void
  ) -> Bool {
    var new: KubernetesObjectCache = objects ?? KubernetesObjectCache()
    change(&new)
    let changes: [StoreChange] = persistence.changes(for: new)
    if !changes.isEmpty { outbox.save(changes) }
    guard new != objects else { return false }
    log.record(kubernetes: new.policies, after: objects?.policies ?? ShardedDictionary())
    objects = new
    return true
  }

  mutating func storePolicies(
    of files: HostFiles, for containers: LocalContainers, _ outbox: inout EventOutbox
  ) {
    let pods: [String] = files.policies.isEmpty ? [] : containers.members.values.compactMap(\.pod)
    let changes: [StoreChange] = persistence.changes(forFilePolicies: files.policies, pods: pods)
    if !changes.isEmpty { outbox.save(changes) }
  }

  func report(at now: MeshInstant) -> ClusterReport.Kubernetes? {
    guard let objects else { return nil }
    let silence: Duration? = sync.receivedAt?.duration(to: now)
    return ClusterReport.Kubernetes(
      pods: objects.pods.count, policies: objects.policies.count, services: objects.services.count,
      isListed: sync.hasBegun,
      ageSeconds: silence.map { UInt64(clamping: $0.components.seconds) })
  }
}
