// SPDX-License-Identifier: Apache-2.0

internal import ControlEvents
internal import ControlTypes
internal import DNS
internal import Forwarding
internal import Inet
internal import Policy
internal import Reports
internal import Routing
internal import Store

/// This host's containers, with their names and labels.
struct LocalContainers {
  private var identities: [PortIndex: IsolationRules.Identity] = [:]
  private var containerIdentities: [PortIndex: ContainerIdentity] = [:]
  /// What the store has, by hardware address.
  private var stored: [String: ContainerIdentity]
  private var names: [IPv4Address: Set<StoredName>] = [:]
  /// Whether all that a predecessor left has been told.
  private(set) var isComplete: Bool = false

  init(containerIdentities: [String: ContainerIdentity], names: [StoredName]) {
    stored = containerIdentities
    for name in names { self.names[name.address, default: []].insert(name) }
  }

  /// Somebody is behind a port, or with nil nobody; false if that is no news.
  ///
  /// If it `isGuarded`, a newcomer is unknown also after a crash.
  mutating func record(
    _ identity: IsolationRules.Identity?, at port: PortIndex, isGuarded: Bool,
    _ outbox: inout EventOutbox
  ) -> Bool {
    guard identities[port] != identity else { return false }
    if identity == nil { set(nil, at: port, &outbox) }
    identities[port] = identity
    guard let identity, containerIdentities[port] == nil else { return true }
    containerIdentities[port] =
      isComplete ? ContainerIdentity() : stored["\(identity.mac)"] ?? .plain
    if isGuarded { set(containerIdentities[port], at: port, &outbox) }
    return true
  }

  /// A name of this host has come or gone.
  mutating func record(_ entry: NameEntry) {
    let name = StoredName(
      hostname: entry.hostname, container: entry.container, address: entry.address)
    var known = names[entry.address] ?? []
    if entry.isLive { known.insert(name) } else { known.remove(name) }
    names[entry.address] = known.isEmpty ? nil : known
  }

  /// Says who is behind a port.
  mutating func set(
    _ containerIdentity: ContainerIdentity?, at port: PortIndex, _ outbox: inout EventOutbox
  ) {
    guard let identity = identities[port] else { return }
    containerIdentities[port] = containerIdentity
    store(containerIdentity == .plain ? nil : containerIdentity, as: "\(identity.mac)", &outbox)
  }

  /// Forgets those that ended while weftd did not run.
  mutating func complete(_ outbox: inout EventOutbox) {
    isComplete = true
    guard !stored.isEmpty else { return }
    let present = Set(identities.values.map { "\($0.mac)" })
    for key in stored.keys where !present.contains(key) { store(nil, as: key, &outbox) }
  }

  /// Finds out by their addresses which pods those of some ports are that are unknown.
  ///
  /// They are no newcomers, whose address the API server may still show for an earlier pod.
  mutating func recognise(
    _ ports: some Sequence<PortIndex>, among objects: KubernetesObjects, _ outbox: inout EventOutbox
  ) {
    for port in ports where containerIdentity(at: port).labels == nil {
      guard let address = identities[port]?.addresses.first?.address,
        let pod = objects.pod(at: address)
      else { continue }
      set(ContainerIdentity(labels: [:], pod: pod.fullName), at: port, &outbox)
    }
  }

  private mutating func store(
    _ containerIdentity: ContainerIdentity?, as key: String, _ outbox: inout EventOutbox
  ) {
    guard stored[key] != containerIdentity else { return }
    stored[key] = containerIdentity
    outbox.save([StoreChange(.labels, key, containerIdentity)])
  }

  /// Who is behind a port.
  func containerIdentity(at port: PortIndex) -> ContainerIdentity {
    containerIdentities[port] ?? ContainerIdentity()
  }

  /// All of them, with names as `short` makes them.
  func members(_ short: (String) -> String) -> [PortIndex: ContainerRecord] {
    identities.reduce(into: [:]) { members, one in
      let addresses = one.value.addresses.map(\.address)
      let own = Set(addresses.flatMap { names[$0] ?? [] }.map { short($0.hostname) })
      members[one.key] = ContainerRecord(
        mac: one.value.mac, addresses: addresses, names: own.sorted(),
        labels: containerIdentities[one.key]?.labels, pod: containerIdentities[one.key]?.pod,
        lengths: one.value.addresses.map(\.length))
    }
  }
}
