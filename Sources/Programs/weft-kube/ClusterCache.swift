// SPDX-License-Identifier: Apache-2.0

import APICore
import Inet
import KubernetesAPI
import Policy

/// A watched cache of the Kubernetes objects that policies and services depend on, with change
/// tracking.
struct ClusterCache {
  /// The keys of objects that may have changed since the last update to weftd.
  private struct DirtyKeys {
    var pods: Set<String> = []
    var namespaces: Set<String> = []
    var policies: Set<String> = []
    var services: Set<String> = []
    /// Whether this node's own Node object changed.
    var hasNode: Bool = false
  }

  private let node: String
  /// The namespace of Weft's pods.
  private let namespace: String
  private let replacesKubeProxy: Bool
  private var nodeWatch: ResourceWatcher<ClusterNode>
  private var namespaces: ResourceWatcher<NamespaceObject>
  private var policies: ResourceWatcher<NetworkPolicy>
  private var pods: ResourceWatcher<PodObject>
  private var services: ResourceWatcher<ServiceObject>
  private var slices: ResourceWatcher<EndpointSliceObject>
  /// Pod keys by the IP address in their status.
  private var claims: [IPv4Address: [String]] = [:]
  /// EndpointSlice keys by Service key.
  private var owned: [String: [String]] = [:]
  private var pending = DirtyKeys()
  /// See `KubernetesState.Node.weavePods`.
  private var weavePods: [String: MACAddress] = [:]
  /// The UIDs of Weft's pods on this node, by key.
  private(set) var ownPods: [String: String] = [:]
  /// The problems of this node that only weft-kube can see, for weftd's status.
  var problems: [Problem] = [] { didSet { if problems != oldValue { pending.hasNode = true } } }

  init(_ server: KubernetesClient, _ settings: Settings) throws(KubeError) {
    (node, replacesKubeProxy) = (try settings.nodeName(), try settings.replacesProxy())
    namespace = settings.namespace
    (namespaces, policies, pods) = (
      ResourceWatcher(server), ResourceWatcher(server), ResourceWatcher(server)
    )
    (services, slices, nodeWatch) = (
      ResourceWatcher(server), ResourceWatcher(server), ResourceWatcher(server)
    )
  }

  /// Keyed by name; nil until the initial list completes.
  var nodes: [String: ClusterNode]? { nodeWatch.objects }

  /// Whether all initial lists are complete. Partial state would allow or deny the wrong traffic.
  var isListed: Bool {
    nodes != nil && namespaces.objects != nil && policies.objects != nil && pods.objects != nil
      && services.objects != nil && slices.objects != nil
  }

  /// Whether all watches are open.
  var isWatching: Bool {
    nodeWatch.isWatching && namespaces.isWatching && policies.isWatching && pods.isWatching
      && services.isWatching && slices.isWatching
  }

  /// Whether there are pending changes for `takeChange`.
  var hasChanged: Bool {
    !pending.pods.isEmpty || !pending.namespaces.isEmpty || !pending.policies.isEmpty
      || !pending.services.isEmpty || pending.hasNode
  }

  /// The open watch requests to poll before calling `advance`.
  var transfers: [any HTTPTransfer] {
    [
      policies.isWatching ? pods.transfer : nil, policies.transfer, namespaces.transfer,
      services.transfer, slices.transfer, nodeWatch.transfer,
    ].compactMap(\.self)
  }

  /// Processes pending watch events. Returns whether more may be ready.
  mutating func advance(at now: ContinuousClock.Instant) -> Bool {
    let (wasWatching, own) = (policies.isWatching, nodes?[node]?.facts)
    // Read policies after pods, and pause pods while the policy watch is down, so that a pod is
    // never seen before an older policy.
    let progress: [Bool] = [
      wasWatching ? pods.advance(at: now) : false, policies.advance(at: now),
      namespaces.advance(at: now), services.advance(at: now), slices.advance(at: now),
      nodeWatch.advance(at: now), policies.isWatching && !wasWatching,
    ]
    recordPods()
    recordServices()
    pending.policies.formUnion(policies.takeChanges().keys)
    if !nodeWatch.takeChanges().isEmpty {
      let others: [String: MACAddress] = (nodes ?? [:]).values.compactMap(\.weave?.pods)
        .reduce(into: [:]) { $0.merge($1) { $0.bits > $1.bits ? $0 : $1 } }
      if nodes?[node]?.facts != own || others != weavePods { pending.hasNode = true }
      weavePods = others
    }
    return progress.contains(true)
  }

  /// Returns the full state; nil until the initial lists are complete.
  func state() -> KubernetesState? {
    guard isListed else { return nil }
    var state = KubernetesState()
    (state.replacesProxy, state.node) = (replacesKubeProxy, ownNode)
    state.namespaces = namespaces.objects?.mapValues { $0.metadata.labels ?? [:] } ?? [:]
    state.policies = policies.objects?.sorted { $0.key < $1.key }.map(\.value) ?? []
    state.pods = pods.objects?.keys.sorted().compactMap(workload) ?? []
    state.services = services.objects?.keys.sorted().compactMap(service) ?? []
    return state
  }

  /// Returns and clears the pending changes.
  mutating func takeChange() -> KubernetesDelta {
    func values<Value>(_ keys: Set<String>, _ value: (String) -> Value?) -> [String: Value?] {
      Dictionary(uniqueKeysWithValues: keys.map { ($0, value($0)) })
    }
    var change = KubernetesDelta()
    change.pods = values(pending.pods, workload)
    change.services = values(pending.services, service)
    change.policies = values(pending.policies) { policies.objects?[$0] }
    change.namespaces = values(pending.namespaces) { name in
      namespaces.objects?[name].map { $0.metadata.labels ?? [:] }
    }
    if pending.hasNode { change.node = ownNode }
    forgetChanges()
    return change
  }

  /// Discards the pending changes, for use when the full state is sent next.
  mutating func forgetChanges() { pending = DirtyKeys() }

  private var ownNode: KubernetesState.Node? {
    var facts: KubernetesState.Node? = nodes?[node]?.facts
    facts?.problems = problems.isEmpty ? nil : problems
    facts?.weavePods = weavePods.isEmpty ? nil : weavePods
    return facts
  }

  // MARK: Pods

  private mutating func recordPods() {
    for (key, old) in pods.takeChanges() {
      let pod: PodObject? = pods.objects?[key]
      ownPods[key] = pod?.isWefts(on: node, in: namespace) == true ? pod?.metadata.uid : nil
      let (before, now) = (old?.workload, pod?.workload)
      for address in before?.addresses ?? [] { Self.remove(key, from: &claims, at: address) }
      for address in now?.addresses ?? [] { claims[address, default: []].append(key) }
      if before != nil || now != nil { pending.pods.insert(key) }
      // Other pods with the same address may gain or lose it.
      for address in (before?.addresses ?? []) + (now?.addresses ?? []) {
        pending.pods.formUnion(claims[address] ?? [])
      }
    }
    let changes: [String: NamespaceObject?] = namespaces.takeChanges()
    pending.namespaces.formUnion(changes.keys)
    let turned = Set(changes.filter { $1 == nil || namespaces.objects?[$0] == nil }.keys)
    guard !turned.isEmpty else { return }
    for (key, pod) in pods.objects ?? [:] where turned.contains(pod.metadata.namespace ?? "") {
      pending.pods.insert(key)
    }
  }

  private func workload(_ key: String) -> Workload? {
    // Without its namespace's labels, a pod would wrongly match a `NotIn` selector.
    guard let pod = pods.objects?[key], pod.spec.nodeName != nil, var workload = pod.workload,
      namespaces.objects?[workload.namespace] != nil
    else { return nil }
    workload.addresses.removeAll { address in
      claims[address]?.contains { other in
        guard other != key, let rival = pods.objects?[other] else { return false }
        return rival.claim == pod.claim ? other > key : rival.claim > pod.claim
      } == true
    }
    return workload
  }

  // MARK: Services

  private mutating func recordServices() {
    pending.services.formUnion(services.takeChanges().keys)
    for (key, old) in slices.takeChanges() {
      let (before, now) = (old?.owner, slices.objects?[key]?.owner)
      if let before { Self.remove(key, from: &owned, at: before) }
      if let now { owned[now, default: []].append(key) }
      pending.services.formUnion([before, now].compactMap(\.self))
    }
  }

  private func service(_ key: String) -> KubernetesService? {
    let own: [EndpointSliceObject] = (owned[key] ?? []).sorted().compactMap { slices.objects?[$0] }
    return services.objects?[key]?.service(with: own, at: node)
  }

  private static func remove<Place>(
    _ key: String, from index: inout [Place: [String]], at place: Place
  ) {
    index[place]?.removeAll { $0 == key }
    if index[place]?.isEmpty == true { index[place] = nil }
  }
}
