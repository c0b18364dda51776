// SPDX-License-Identifier: Apache-2.0

internal import Inet
internal import Policy

/// Caches the load-balancing plan of each Kubernetes Service until its inputs change.
struct KubernetesPlanCache {
  struct Entry {
    /// `namespace/name`.
    let name: String
    /// The Service's cost against `ServicePlan.entryCountMax`.
    let entryCount: Int
    /// Computed lazily.
    fileprivate var plan: KubernetesServicePlan?
  }

  /// Sorted by name.
  private(set) var entries: [Entry] = []

  private var objects = KubernetesObjects()
  private var containerEntries: ShardedDictionary<IPv4Address, ClusterView.ContainerEntry> =
    ShardedDictionary()
  private var node = KubernetesServicePlan.Node()
  private var gateway: MACAddress?
  private var placeholders = PlaceholderAddresses()
  /// The names of the Services that have an endpoint at an address.
  private var users: [IPv4Address: [String]] = [:]

  /// Invalidates the plans affected by a new view. `gateway` is the MAC address of weft0, the next
  /// hop for endpoints that are not containers.
  mutating func track(
    _ view: ClusterView, gateway: MACAddress?, localAddresses: Set<UnderlayAddress>
  ) {
    let new: KubernetesObjects = view.kubernetes ?? KubernetesObjects()
    let others: [IPv6Address] =
      view.prefix == nil ? [] : localAddresses.filter(\.isIPv6).map(\.mapped)
    let node = KubernetesServicePlan.Node(
      replacesProxy: new.replacesProxy, zone: new.node?.zone,
      addresses: Set(localAddresses.compactMap(\.ipv4)), ipv6Addresses: Set(others),
      prefix: view.prefix)
    if node != self.node || gateway != self.gateway
      || placeholders.addresses.count > PlaceholderAddresses.countMax
    {
      self = KubernetesPlanCache()
    }
    let old: KubernetesObjects = objects
    var names: Set<String> = Set(new.services.changes(since: old.services))
    for name in names { record(name, old.services[name], new.services[name], in: view.prefix) }
    if !users.isEmpty {
      let moved: [IPv4Address] = view.containerEntries.changes(since: containerEntries).filter {
        view.containerEntries[$0]?.member.mac != containerEntries[$0]?.member.mac
      }
      for address in moved + new.podAddresses(changedSince: old) {
        names.formUnion(users[address] ?? [])
      }
    }
    (objects, containerEntries, self.node, self.gateway) = (
      new, view.containerEntries, node, gateway
    )
    for name in names.sorted() { renew(name) }
  }

  /// Returns an entry's plan, computed on demand so that Services over the limit cost nothing.
  mutating func plan(at index: Int) -> KubernetesServicePlan? {
    if let plan = entries[index].plan { return plan }
    guard let service = objects.services[entries[index].name] else { return nil }
    // A pod's host may not announce it, for example if it runs an older version.
    let station: (IPv4Address) -> MACAddress? = { [containerEntries, objects, gateway] in
      containerEntries[$0]?.member.mac ?? (objects.hasPod(at: $0) ? nil : gateway)
    }
    var plan = KubernetesServicePlan(service, on: node, station: station)
    plan.addIPv6(&placeholders, station: station)
    entries[index].plan = plan
    return plan
  }

  private mutating func record(
    _ name: String, _ old: KubernetesService?, _ new: KubernetesService?, in prefix: ClusterPrefix?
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

  private mutating func renew(_ name: String) {
    var (low, high): (Int, Int) = (0, entries.count)
    while low < high {
      let middle: Int = (low + high) / 2
      if entries[middle].name < name { low = middle + 1 } else { high = middle }
    }
    let exists: Bool = low < entries.count && entries[low].name == name
    let new: [Entry] =
      objects.services[name].map { [Entry(name: name, entryCount: $0.entryCount)] } ?? []
    entries.replaceSubrange(low..<low + (exists ? 1 : 0), with: new)
  }
}

extension KubernetesService {
  fileprivate func endpointAddresses(in prefix: ClusterPrefix?) -> Set<IPv4Address> {
    let others: [IPv6Address] = ipv6?.ports.flatMap(\.endpoints).compactMap(\.ipv6) ?? []
    return Set(ports.flatMap { $0.endpoints.map(\.address.address) })
      .union(others.compactMap { prefix?.embedded(in: $0) })
  }
}
