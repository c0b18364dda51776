// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Policy
internal import PolicyRules
internal import Replication

/// Incrementally maintains the index of containers and pods that policies select from.
struct WorkloadTracker {
  var workloadIndex = WorkloadIndex()

  private var view = ClusterView()
  /// The addresses that hosts report for each pod, keyed by `namespace/name`.
  private var addressesByPod: [String: [IPv4Address]] = [:]

  /// Updates the index for the container addresses that changed since the previous `ClusterView`.
  mutating func track(_ new: ClusterView) {
    // These settings affect every workload, so start over.
    if new.suffix != view.suffix || (new.kubernetes == nil) != (view.kubernetes == nil) {
      self = WorkloadTracker()
    }
    let old: ClusterView = view
    view = new
    var changed: [IPv4Address] = new.containerEntries.changes(since: old.containerEntries)
    for address in changed {
      let (before, now) = (
        old.containerEntries[address]?.member.pod, new.containerEntries[address]?.member.pod
      )
      guard before != now else { continue }
      if let before {
        let rest: [IPv4Address] = addressesByPod[before]?.filter { $0 != address } ?? []
        addressesByPod[before] = rest.isEmpty ? nil : rest
      }
      if let now { addressesByPod[now, default: []].append(address) }
    }
    if let objects = new.kubernetes {
      let earlier: KubernetesObjectCache = old.kubernetes ?? KubernetesObjectCache()
      for name in objects.namespaces.changes(since: earlier.namespaces) {
        workloadIndex.set(labels: objects.namespaces[name], of: name)
      }
      for name in objects.pods.changes(since: earlier.pods) {
        changed += addressesByPod[name] ?? []
        changed += [earlier, objects].flatMap { $0.pods[name]?.addresses ?? [] }
      }
    }
    // Selectors match whole workloads, so reindex all of their addresses.
    var all: Set<IPv4Address> = Set(changed)
    for address in all {
      all.formUnion(old.containerEntries[address]?.member.addresses ?? [])
      all.formUnion(new.containerEntries[address]?.member.addresses ?? [])
      all.formUnion(new.kubernetes?.pod(at: address)?.addresses ?? [])
    }
    workloadIndex.set(all.map { ($0, new.workload(at: $0)) })
  }
}
