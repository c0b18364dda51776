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
  /// The persisted identities, keyed by MAC address.
  private var stored: [String: ContainerIdentity]
  private var names: [IPv4Address: Set<StoredName>] = [:]
  /// Whether all attachments from the previous run have been restored.
  private(set) var isComplete: Bool = false

  init(containerIdentities: [String: ContainerIdentity], names: [StoredName]) {
    stored = containerIdentities
    for name in names { self.names[name.address, default: []].insert(name) }
  }

  /// Records the container at a port, or its removal if nil. Returns false if nothing changed.
  ///
  /// With `isGuarded`, a new container is persisted as unidentified, so it fails closed after a
  /// crash.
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

  /// Records the addition or removal of a local DNS name.
  mutating func record(_ entry: NameEntry) {
    let name = StoredName(
      hostname: entry.hostname, container: entry.container, address: entry.address)
    var known = names[entry.address] ?? []
    if entry.isLive { known.insert(name) } else { known.remove(name) }
    names[entry.address] = known.isEmpty ? nil : known
  }

  mutating func set(
    _ containerIdentity: ContainerIdentity?, at port: PortIndex, _ outbox: inout EventOutbox
  ) {
    guard let identity = identities[port] else { return }
    containerIdentities[port] = containerIdentity
    store(containerIdentity == .plain ? nil : containerIdentity, as: "\(identity.mac)", &outbox)
  }

  /// Ends restoration and deletes the records of containers that exited while weftd was down.
  mutating func complete(_ outbox: inout EventOutbox) {
    isComplete = true
    guard !stored.isEmpty else { return }
    let present = Set(identities.values.map { "\($0.mac)" })
    for key in stored.keys where !present.contains(key) { store(nil, as: key, &outbox) }
  }

  /// Identifies unknown containers as pods by their addresses.
  ///
  /// Not for new containers: the API server may still list their address under an earlier pod.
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

  func containerIdentity(at port: PortIndex) -> ContainerIdentity {
    containerIdentities[port] ?? ContainerIdentity()
  }

  /// Returns a record for each container, with DNS names normalised by `short`.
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
