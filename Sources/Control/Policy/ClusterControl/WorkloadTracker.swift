// SPDX-License-Identifier: Apache-2.0

package import Inet
package import Policy
internal import PolicyRules

/// Incrementally maintains the index of containers and pods that policies select from.
struct WorkloadTracker {
  var workloadIndex = WorkloadIndex()

  private var view = ClusterView()
  /// The addresses that hosts report for each pod, keyed by `namespace/name`.
  private var places: [String: [IPv4Address]] = [:]

  /// Reindexes the addresses affected by changes since the last view.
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
        let rest: [IPv4Address] = places[before]?.filter { $0 != address } ?? []
        places[before] = rest.isEmpty ? nil : rest
      }
      if let now { places[now, default: []].append(address) }
    }
    if let objects = new.kubernetes {
      let earlier: KubernetesObjectCache = old.kubernetes ?? KubernetesObjectCache()
      for name in objects.namespaces.changes(since: earlier.namespaces) {
        workloadIndex.set(labels: objects.namespaces[name], of: name)
      }
      for name in objects.pods.changes(since: earlier.pods) {
        changed += places[name] ?? []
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

extension ClusterView {
  /// The containers and pods of all hosts, without duplicate addresses.
  package var workloads: [Workload] {
    Set(containerEntries.keys + (kubernetes?.pods.flatMap(\.addresses) ?? [])).compactMap {
      address in
      workload(at: address).flatMap { $0.addresses.first == address ? $0 : nil }
    }
  }

  /// Returns the workload that owns an address, or nil if unknown.
  package func workload(at address: IPv4Address) -> Workload? {
    // Hosts learn of address assignments before the API server does.
    guard let one = containerEntries[address] else {
      guard var pod = kubernetes?.pod(at: address) else { return nil }
      if pod.addresses.count > 1 { pod.addresses.removeAll { containerEntries[$0] != nil } }
      return pod
    }
    guard !isForeignPod(one), var found = workload(of: one.member) else { return nil }
    if found.addresses.count > 1 {
      found.addresses.removeAll { containerEntries[$0]?.member != one.member }
    }
    return found
  }

  /// Returns a container's policy identity, or nil if not yet known.
  package func workload(of member: ContainerRecord) -> Workload? {
    guard let labels = member.labels else { return nil }
    if var pod = pod(of: member) {
      pod.addresses = member.addresses
      return pod
    }
    guard member.pod == nil || kubernetes == nil else { return nil }
    return Workload(
      names: member.names + member.names.map { $0 + suffix }, labels: labels,
      addresses: member.addresses)
  }

  /// Whether the entry is a pod seen from a non-Kubernetes host. Its labels are unknown there, so
  /// it would wrongly match `NotIn`.
  func isForeignPod(_ one: ContainerEntry) -> Bool {
    kubernetes == nil && one.home.isNode == true && one.member.pod != nil
  }

  /// Falls back to the address for containers attached by an older version.
  private func pod(of member: ContainerRecord) -> Workload? {
    if let name = member.pod { return kubernetes?.pods[name] }
    return member.addresses.first.flatMap { kubernetes?.pod(at: $0) }
  }
}
