// SPDX-License-Identifier: Apache-2.0

internal import ControlTypes
internal import Policy
internal import Store

/// How the store has `KubernetesObjects`: a record for each, and a head.
///
/// The head is where earlier versions keep the whole `KubernetesState`, and they can read it. It
/// shows them no pods, and a policy that isolates all in each namespace and direction that some
/// policy is about. So after a downgrade those pods are closed until weft-kube has listed the
/// cluster.
struct KubernetesRecords {
  /// The name of the head.
  private static let headName: String = "state"
  /// The revision of a head, which no earlier version writes.
  private static let headMark: UInt64 = 1

  /// The records of objects that are there; nil without a cluster.
  private var written: KubernetesObjects?
  /// Nil until it is written in this run.
  private var head: KubernetesState?

  /// A store without a cluster.
  init() {}

  /// Reads a store; returns what it knows of a cluster, too.
  static func read(
    _ stored: StoredState, from path: String
  ) throws(StoreError) -> (KubernetesObjects?, KubernetesRecords) {
    let heads: [String: KubernetesState] = try stored.records(.kubernetes, from: path)
    guard let head = heads[headName] else { return (nil, KubernetesRecords()) }
    var state: KubernetesState = head
    state.pods = try values(.pod, in: stored, from: path)
    state.namespaces = try stored.records(.namespace, from: path)
    state.policies = try values(.clusterPolicy, in: stored, from: path)
    state.services = try values(.clusterService, in: stored, from: path)
    var records = KubernetesRecords()
    records.written = KubernetesObjects(state)
    // An earlier version has written since, and left the other records as they were.
    return (head.revision == headMark ? records.written : KubernetesObjects(head), records)
  }

  /// What makes the store have these objects.
  mutating func changes(for new: KubernetesObjects) -> [StoreChange] {
    let old: KubernetesObjects = written ?? KubernetesObjects()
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
