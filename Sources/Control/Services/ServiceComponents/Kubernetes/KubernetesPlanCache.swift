// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import KubernetesAPI
import Replication

/// Caches the load-balancing plan of each Kubernetes Service until its inputs change.
struct KubernetesPlanCache {
  /// By `namespace/name`.
  private var plans: [String: KubernetesServicePlan] = [:]
  private var objects = KubernetesObjectCache()
  private var containerEntries: ShardedDictionary<IPv4Address, ClusterView.ContainerEntry> =
    ShardedDictionary()
  private var node = KubernetesServicePlan.Node()
  /// The MAC address of weft0; nil until known.
  private var gateway: MACAddress?
  private var placeholders = IPv4PlaceholdersForIPv6()
  /// The names of the Services that have an endpoint at an address.
  private var users: [IPv4Address: [String]] = [:]

  /// Invalidates the plans affected by a new view and returns their names. `gateway` is the MAC
  /// address of weft0, the next hop for endpoints that are not containers.
  mutating func track(
    _ view: ClusterView, gateway: MACAddress?, localAddresses: Set<UnderlayAddress>
  ) -> Set<String> {
    var discarded: [String] = []
    let new: KubernetesObjectCache = view.kubernetes ?? KubernetesObjectCache()
    let others: [IPv6Address] =
      view.prefix == nil ? [] : localAddresses.filter(\.isIPv6).map(\.mapped)
    let node = KubernetesServicePlan.Node(
      replacesProxy: new.replacesProxy, zone: new.node?.zone,
      addresses: Set(localAddresses.compactMap(\.ipv4)), ipv6Addresses: Set(others),
      prefix: view.prefix, podRange: view.allocationRange,
      weavePods: new.node?.weavePods ?? [:])
    if node != self.node || gateway != self.gateway
      || placeholders.addresses.count > IPv4PlaceholdersForIPv6.countMax
    {
      discarded = objects.services.keys
      self = KubernetesPlanCache()
    }
    let old: KubernetesObjectCache = objects
    var names: Set<String> = Set(new.services.changes(since: old.services))
    for name in names { record(name, old.services[name], new.services[name], in: view.prefix) }
    if !users.isEmpty {
      let moved: [IPv4Address] = view.containerEntries.changes(since: containerEntries).filter {
        let (new, old) = (view.containerEntries[$0], containerEntries[$0])
        return new?.member.mac != old?.member.mac || new?.availability != old?.availability
          || new?.member.outage != old?.member.outage
      }
      for address in moved + new.podAddresses(changedSince: old) {
        names.formUnion(users[address] ?? [])
      }
    }
    (objects, containerEntries, self.node, self.gateway) = (
      new, view.containerEntries, node, gateway
    )
    for name in names { plans[name] = nil }
    return names.union(discarded)
  }

  /// Returns a Service's plan, computed on demand so that Services over the limit cost nothing.
  mutating func plan(of name: String) -> KubernetesServicePlan? {
    if let plan = plans[name] { return plan }
    guard var service = objects.services[name] else { return nil }
    service.ports = service.ports.map { drainingUnavailable($0) }
    if let ports = service.ipv6?.ports {
      service.ipv6?.ports = ports.map { drainingUnavailable($0) }
    }
    // A pod's host may not announce it, for example if it runs an older version.
    let station: (IPv4Address) -> MACAddress? = { [containerEntries, objects, gateway, node] in
      containerEntries[$0]?.member.mac
        ?? (objects.hasPod(at: $0) ? node.weavePods["\($0)"] : gateway)
    }
    var plan = KubernetesServicePlan(service, on: node, station: station)
    plan.addIPv6(&placeholders, station: station)
    plans[name] = plan
    return plan
  }

  private mutating func record(
    _ name: String, _ old: KubernetesService?, _ new: KubernetesService?,
    in prefix: ContainerIPv6Prefix?
  ) {
    let (before, now) = (
      old?.endpointAddresses(in: prefix) ?? [], new?.endpointAddresses(in: prefix) ?? []
    )
    for address in before.subtracting(now) {
      users[address]?.removeAll { $0 == name }
      if users[address]?.isEmpty == true { users[address] = nil }
    }
    for address in now.subtracting(before) { users[address, default: []].append(name) }
  }

  /// Drains the endpoints on nodes that are not serving, and those whose memif client takes no
  /// frames, if a ready endpoint remains. Kubernetes keeps such pods ready.
  private func drainingUnavailable(_ port: KubernetesService.Port) -> KubernetesService.Port {
    var drained: KubernetesService.Port = port
    for (index, endpoint) in port.endpoints.enumerated() {
      let address: IPv4Address =
        endpoint.ipv6.flatMap { node.prefix?.embedded(in: $0) } ?? endpoint.address.address
      guard let pod = containerEntries[address],
        pod.member.outage != nil || !endpoint.isLocal && pod.availability != .serving
      else { continue }
      drained.endpoints[index].isReady = false
    }
    return drained.endpoints.contains(where: \.isReady) ? drained : port
  }
}

extension KubernetesService {
  fileprivate func endpointAddresses(in prefix: ContainerIPv6Prefix?) -> Set<IPv4Address> {
    let others: [IPv6Address] = ipv6?.ports.flatMap(\.endpoints).compactMap(\.ipv6) ?? []
    return Set(ports.flatMap { $0.endpoints.map(\.address.address) })
      .union(others.compactMap { prefix?.embedded(in: $0) })
  }
}
