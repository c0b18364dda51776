// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import DNS
internal import Forwarding
internal import Inet
internal import Policy
internal import Routing
internal import Store

/// This host's containers, with their names and labels.
struct LocalContainers {
  private var permittedSources: [PortIndex: IsolationRules.PermittedSourceAddresses] = [:]
  private var containerIdentities: [PortIndex: ContainerIdentity] = [:]
  private var outages: [PortIndex: PortOutage] = [:]
  /// The persisted identities, keyed by MAC address.
  private var stored: [String: ContainerIdentity]
  private var names: [IPv4Address: Set<StoredDNSRecord>] = [:]
  /// Whether all attachments from the previous run have been restored.
  private(set) var isComplete: Bool = false
  /// The record of each container, by data plane port.
  private(set) var members: [PortIndex: ContainerRecord] = [:]
  /// The containers whose labels or declaration are known, sorted by MAC address.
  private(set) var identifiedMembers: [ContainerRecord] = []
  /// The containers whose labels declare a service or a policy.
  private(set) var labelledMembers: [PortIndex: ContainerRecord] = [:]
  /// The addresses that may now belong to another host.
  var lostAddresses: Set<IPv4Address> = []
  /// The DNS domain suffix, which records omit.
  private let suffix: String

  init(containerIdentities: [String: ContainerIdentity], names: [StoredDNSRecord], suffix: String) {
    self.suffix = suffix
    stored = containerIdentities
    for name in names { self.names[name.address, default: []].insert(name) }
  }

  var announcedMembers: [ContainerRecord] {
    guard !lostAddresses.isEmpty else { return identifiedMembers }
    return identifiedMembers.filter { lostAddresses.isDisjoint(with: $0.addresses) }
  }

  /// Records the container at a port, or its removal if nil. Returns false if nothing changed.
  ///
  /// With `isGuarded`, a new container is persisted as unidentified, so it fails closed after a
  /// crash.
  mutating func record(
    _ identity: IsolationRules.PermittedSourceAddresses?, at port: PortIndex, isGuarded: Bool,
    _ outbox: inout EventOutbox
  ) -> Bool {
    guard permittedSources[port] != identity else { return false }
    defer { updateMember(at: port) }
    if identity == nil {
      set(nil, at: port, &outbox)
      outages[port] = nil
    }
    permittedSources[port] = identity
    guard let identity, containerIdentities[port] == nil else { return true }
    containerIdentities[port] =
      isComplete ? ContainerIdentity() : stored["\(identity.mac)"] ?? .plain
    if let bandwidth: Bandwidth = containerIdentities[port]?.bandwidth {
      outbox.send(.containers(.limit(port, bandwidth)))
    }
    if isGuarded { set(containerIdentities[port], at: port, &outbox) }
    return true
  }

  mutating func setOutage(_ outage: PortOutage?, at port: PortIndex) {
    outages[port] = outage
    updateMember(at: port)
  }

  /// Records the addition or removal of a local DNS name.
  mutating func record(_ entry: GossipedDNSRecord) {
    let name = StoredDNSRecord(
      hostname: entry.hostname, container: entry.container, address: entry.address)
    var known = names[entry.address] ?? []
    if entry.isLive { known.insert(name) } else { known.remove(name) }
    names[entry.address] = known.isEmpty ? nil : known
    let ports: [PortIndex] = members.compactMap { $1.addresses.contains(entry.address) ? $0 : nil }
    for port in ports { updateMember(at: port) }
  }

  /// Sets the labels and pod name, and keeps the declaration. Returns false if nothing changed.
  mutating func setIdentity(
    _ new: ContainerIdentity, at port: PortIndex, _ outbox: inout EventOutbox
  ) -> Bool {
    var new: ContainerIdentity = new
    new.declaration = new.declaration ?? containerIdentities[port]?.declaration
    guard new != containerIdentity(at: port) else { return false }
    set(new, at: port, &outbox)
    return true
  }

  /// Returns false if nothing changed.
  mutating func declare(
    _ declaration: ContainerDeclaration?, at port: PortIndex, _ outbox: inout EventOutbox
  ) -> Bool {
    guard var new = containerIdentities[port], new.declaration != declaration else { return false }
    new.declaration = declaration
    set(new, at: port, &outbox)
    return true
  }

  mutating func set(
    _ containerIdentity: ContainerIdentity?, at port: PortIndex, _ outbox: inout EventOutbox
  ) {
    guard let identity = permittedSources[port] else { return }
    if containerIdentities[port]?.bandwidth != containerIdentity?.bandwidth {
      outbox.send(.containers(.limit(port, containerIdentity?.bandwidth)))
    }
    containerIdentities[port] = containerIdentity
    updateMember(at: port)
    store(containerIdentity == .plain ? nil : containerIdentity, as: "\(identity.mac)", &outbox)
  }

  /// Ends restoration and deletes the records of containers that exited while weftd was down.
  mutating func complete(_ outbox: inout EventOutbox) {
    isComplete = true
    guard !stored.isEmpty else { return }
    let present = Set(permittedSources.values.map { "\($0.mac)" })
    for key in stored.keys where !present.contains(key) { store(nil, as: key, &outbox) }
  }

  /// Identifies unknown containers as pods by their addresses.
  ///
  /// Not for new containers: the API server may still list their address under an earlier pod.
  mutating func recognise(
    _ ports: some Sequence<PortIndex>, among objects: KubernetesObjectCache,
    _ outbox: inout EventOutbox
  ) {
    for port in ports where containerIdentity(at: port).labels == nil {
      guard let address = permittedSources[port]?.addresses.first?.address,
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

  var unknownLabelProblems: [Problem] {
    let problems: [String] = members.values.compactMap { member in
      let name: String? = member.declaration?.names.last ?? member.addresses.first?.description
      return member.declaration?.unknownKeysWarning.map { "the container \(name ?? ""): \($0)" }
    }
    return Set(problems).sorted().prefix(8).coded(.labelUnknown)
  }

  private mutating func updateMember(at port: PortIndex) {
    let (old, new): (ContainerRecord?, ContainerRecord?) = (members[port], member(at: port))
    guard old != new else { return }
    members[port] = new
    labelledMembers[port] = new?.declaration?.hasLabels == true ? new : nil
    if let old, let index: Int = position(of: old) { identifiedMembers.remove(at: index) }
    guard let new, new.labels != nil || new.declaration != nil else { return }
    let index: Int = identifiedMembers.partitionPoint { $0.mac.bits < new.mac.bits }
    identifiedMembers.insert(new, at: index)
  }

  /// Returns the index in `identifiedMembers`, where several containers may share a MAC address.
  private func position(of member: ContainerRecord) -> Int? {
    let start: Int = identifiedMembers.partitionPoint { $0.mac.bits < member.mac.bits }
    return identifiedMembers[start...].prefix { $0.mac == member.mac }.firstIndex { $0 === member }
  }

  /// Returns the value of `ContainerRecord.names` for a container with these addresses.
  func shortNames(at addresses: [IPv4Address]) -> [String] {
    let hostnames: [String] = addresses.flatMap { names[$0] ?? [] }.map(\.hostname)
    return MemberNames.puttingLast(
      in: Set(hostnames.map { ClusterView.short($0, suffix: suffix) }).sorted())
  }

  private func member(at port: PortIndex) -> ContainerRecord? {
    guard let identity = permittedSources[port] else { return nil }
    let addresses: [IPv4Address] = identity.addresses.map(\.address)

    return ContainerRecord(
      mac: identity.mac, addresses: addresses,
      names: shortNames(at: addresses),
      labels: containerIdentities[port]?.labels, pod: containerIdentities[port]?.pod,
      lengths: identity.addresses.map(\.length),
      declaration: containerIdentities[port]?.declaration, outage: outages[port])
  }
}

extension ContainerIdentity {
  /// A label from `weft attach` or `weft label` overrides the runtime's.
  fileprivate var bandwidth: Bandwidth? {
    (labels?[Bandwidth.labelKey] ?? declaration?.labels?[Bandwidth.labelKey])
      .flatMap(Bandwidth.init(label:))
  }
}
