// SPDX-License-Identifier: Apache-2.0

import Inet
import Policy
import Reports

/// All that policies and services are made of, kept current.
struct ClusterMirror {
  private let node: String
  private let replacesProxy: Bool
  private var namespaces: Watch<NamespaceObject>
  private var policies: Watch<NetworkPolicy>
  private var pods: Watch<PodObject>
  private var services: Watch<ServiceObject>
  private var slices: Watch<SliceObject>

  init(_ server: APIServer, _ settings: Settings) throws(KubeError) {
    (node, replacesProxy) = (try settings.nodeName(), try settings.replacesProxy())
    (namespaces, policies, pods) = (Watch(server), Watch(server), Watch(server))
    (services, slices) = (Watch(server), Watch(server))
  }

  /// Grows whenever the state may have changed.
  var changeCount: Int {
    namespaces.changeCount + policies.changeCount + pods.changeCount + services.changeCount
      + slices.changeCount
  }

  /// Takes in what has happened; returns whether more may be there.
  mutating func advance(at now: ContinuousClock.Instant) -> Bool {
    // Policies after pods, and no pods while policies are not watched: a pod must not be known
    // before a policy that was made earlier.
    [
      policies.isWatching ? pods.advance(at: now) : false, policies.advance(at: now),
      namespaces.advance(at: now), services.advance(at: now), slices.advance(at: now),
    ].contains(true)
  }

  /// Nil until everything is listed: a part would open or close what the whole does not.
  func state() -> ClusterState? {
    guard let namespaces = namespaces.objects, let policies = policies.objects,
      let pods = pods.objects, let services = services.objects, let slices = slices.objects
    else { return nil }
    var state = ClusterState()
    state.replacesProxy = replacesProxy
    state.namespaces = namespaces.mapValues { $0.metadata.labels ?? [:] }
    state.policies = policies.sorted { $0.key < $1.key }.map(\.value)
    // Without the labels of its namespace a pod would pass a `NotIn`.
    state.pods = workloads(
      of: pods.values.filter { namespaces[$0.metadata.namespace ?? ""] != nil })
    let owned = Dictionary(grouping: slices.values, by: \.owner)
    state.services = services.sorted { $0.key < $1.key }
      .compactMap { $0.value.service(with: owned[$0.key] ?? [], at: node) }
    return state
  }

  private func workloads(of pods: [PodObject]) -> [Workload] {
    var taken: Set<IPv4Address> = []
    var found: [(key: String, workload: Workload)] = []
    for pod in pods.sorted(by: { $0.claim > $1.claim }) {
      guard var workload = pod.workload else { continue }
      workload.addresses = workload.addresses.filter { taken.insert($0).inserted }
      guard !workload.addresses.isEmpty || pod.spec.nodeName == node else { continue }
      found.append((pod.key, workload))
    }
    return found.sorted { $0.key < $1.key }.map(\.workload)
  }
}
