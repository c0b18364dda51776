// SPDX-License-Identifier: Apache-2.0

package import Inet
package import Policy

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
  package func isForeignPod(_ one: ContainerEntry) -> Bool {
    kubernetes == nil && one.hostRecord.isNode == true && one.member.pod != nil
  }

  /// Falls back to the address for containers attached by an older version.
  private func pod(of member: ContainerRecord) -> Workload? {
    if let name = member.pod { return kubernetes?.pods[name] }
    return member.addresses.first.flatMap { kubernetes?.pod(at: $0) }
  }
}
