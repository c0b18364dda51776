// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import KubernetesAPI
internal import Policy
package import Store

/// Persists `KubernetesObjectCache` as one record per object plus a head record.
///
/// Older versions read the head as the whole `KubernetesState`. It contains no pods, and a deny-all
/// policy for each namespace and direction that any policy covers. After a downgrade those pods
/// therefore fail closed until weft-kube has listed the cluster.
///
/// Outside Kubernetes, the head holds the policies of the host's files. Versions before 0.7.0 do
/// not read those files, and this is the only record whose policies they enforce without gossip.
struct KubernetesCachePersistence {
  fileprivate static let headName: String = "state"
  /// The revision that identifies a head record. Older versions never write it.
  private static let headMark: UInt64 = 1
  /// The revision of a head with the policies of files.
  private static let filesMark: UInt64 = 2

  /// The objects currently in the store, or nil outside Kubernetes.
  private var written: KubernetesObjectCache?
  /// The last written summary record, which has no pods; nil until it is written in this run.
  private var head: KubernetesState?
  private var filePolicies: [NetworkPolicy] = []

  /// Loads the stored Kubernetes objects, if any.
  static func read(
    _ stored: StoredState, from path: String
  ) throws(StoreError) -> (KubernetesObjectCache?, KubernetesCachePersistence) {
    let heads: [String: KubernetesState] = try stored.records(.kubernetes, from: path)
    guard let head = heads[headName] else { return (nil, KubernetesCachePersistence()) }
    guard head.revision != filesMark else {
      var records = KubernetesCachePersistence()
      records.filePolicies = head.policies
      return (nil, records)
    }
    var state: KubernetesState = head
    state.pods = try values(.pod, in: stored, from: path)
    state.namespaces = try stored.records(.namespace, from: path)
    state.policies = try values(.clusterPolicy, in: stored, from: path)
    state.services = try values(.clusterService, in: stored, from: path)
    var records = KubernetesCachePersistence()
    records.written = KubernetesObjectCache(state)
    // Without `headMark`, an older version rewrote the head and the other records are stale.
    return (head.revision == headMark ? records.written : KubernetesObjectCache(head), records)
  }

  /// Returns the store changes needed to persist `new`.
  mutating func changes(for new: KubernetesObjectCache) -> [StoreChange] {
    let old: KubernetesObjectCache = written ?? KubernetesObjectCache()
    var changes: [StoreChange] = Self.changes(.pod, old.pods, new.pods)
    changes += Self.changes(.namespace, old.namespaces, new.namespaces)
    changes += Self.changes(.clusterPolicy, old.policies, new.policies)
    changes += Self.changes(.clusterService, old.services, new.services)
    var next: KubernetesState = head ?? KubernetesState()
    (next.replacesProxy, next.node, next.revision) = (new.replacesProxy, new.node, Self.headMark)
    if head == nil || new.policies != old.policies { next.policies = Self.closing(new.policies) }
    if next != head { changes.append(StoreChange(.kubernetes, Self.headName, next)) }
    (written, head) = (new, next)
    return changes
  }

  /// Returns the store changes that keep the policies of files in force after a downgrade.
  ///
  /// The older version then waits for the labels of `pods`, and blocks them only if their
  /// namespace has a policy.
  mutating func changes(forFilePolicies own: [NetworkPolicy], pods: [String]) -> [StoreChange] {
    let policies: [NetworkPolicy] =
      own + Self.closing(pods: pods).filter { $0.namespace != NetworkPolicy.defaultNamespace }
    guard written == nil, policies != filePolicies else { return [] }
    filePolicies = policies
    var state = KubernetesState()
    (state.policies, state.revision) = (policies, Self.filesMark)
    return [StoreChange(.kubernetes, Self.headName, policies.isEmpty ? nil : state)]
  }

  /// Returns policies that deny everything in the namespaces of pods, given as `namespace/name`.
  fileprivate static func closing(pods: [String]) -> [NetworkPolicy] {
    Set(pods.map { String($0.prefix { $0 != "/" }) }).sorted().flatMap { namespace in
      NetworkPolicy.Direction.allCases.map { NetworkPolicy(closing: $0, in: namespace) }
    }
  }

  private static func values<Value: Decodable>(
    _ kind: StoreRecordKind, in stored: StoredState, from path: String
  ) throws(StoreError) -> [Value] {
    let all: [String: Value] = try stored.records(kind, from: path)
    return Array(all.values)
  }

  private static func changes<Value: Encodable>(
    _ kind: StoreRecordKind, _ old: ShardedDictionary<String, Value>,
    _ new: ShardedDictionary<String, Value>
  ) -> [StoreChange] {
    new.changes(since: old).map { StoreChange(kind, $0, new[$0]) }
  }

  private static func closing(
    _ policies: ShardedDictionary<String, NetworkPolicy>
  ) -> [NetworkPolicy] {
    NetworkPolicy.Direction.allCases.flatMap { direction in
      Set(policies.filter { $0.isolates(direction) }.map(\.namespace)).sorted()
        .map { NetworkPolicy(closing: direction, in: $0) }
    }
  }
}

extension SavedCluster {
  /// Returns a record that blocks these pods until weft-kube has listed the cluster.
  package static func closing(_ pods: [String]) -> StoreChange {
    var state = KubernetesState()
    state.policies = KubernetesCachePersistence.closing(pods: pods)
    return StoreChange(.kubernetes, KubernetesCachePersistence.headName, state)
  }
}
