// SPDX-License-Identifier: Apache-2.0

internal import ClusterControl
package import Forwarding
package import Inet
package import Policy
package import Reports

/// What people call the addresses, locations and rules that the data plane records, at one moment.
package struct FlowLabels: Sendable {
  /// Whose an address is.
  package struct AddressOwner: Sendable {
    /// Who it is to policies; nil for a host, and while that is not known.
    package var workload: Workload?
    /// Its first name, or what `weft ps` calls it; a pod as `namespace/name`.
    package var name: String?
    /// The host that it is, or is on; nil if only Kubernetes knows of it.
    package var peer: PeerName?
    /// Whether it is a host's own.
    package var isHost: Bool = false
    /// Whether that host is this one.
    package var isLocal: Bool = false
  }

  let view: ClusterView
  let names: TraceLabels
  let namePort: UInt16?
  /// The peers that have a location.
  let peers: [EndpointIndex: PeerName]
  /// What people call each peer, this host too.
  package let nicknames: [PeerName: String]
  /// What they call this host.
  package let hostName: String

  /// Whether some policy only reports what it would refuse.
  package var hasReportOnlyPolicies: Bool { !view.reportOnlyPolicies.isEmpty }

  /// Whether every address and location means the same in both.
  package func isSame(as other: FlowLabels) -> Bool {
    view == other.view && names.ports == other.names.ports && peers == other.peers
      && nicknames == other.nicknames
  }

  // MARK: Addresses

  /// Nil if no host of Weft, and no pod, has it.
  package func owner(of address: IPv4Address) -> AddressOwner? {
    let pod: String? = names.kubernetes.pod(at: address)
    guard let member = view.containerEntries[address]?.member else {
      if let home = view.homes.first(where: { $0.hostRecord.addresses.contains(address) }) {
        return AddressOwner(peer: home.peer, isHost: true, isLocal: home.isLocal)
      }
      // A container whose labels are not known yet is in no roster.
      guard let port = view.ports.first(where: { $0.value.addresses.contains(address) }) else {
        return pod.map { AddressOwner(workload: view.workload(at: address), name: $0) }
      }
      let name: String? = port.value.names.first ?? label(of: port.key)
      return AddressOwner(name: name, peer: view.homes.first?.peer, isLocal: true)
    }
    let home: ClusterView.HostEntry? = view.homes.first {
      $0.hostRecord.members.contains { $0.mac == member.mac && $0.addresses == member.addresses }
    }
    let port: PortIndex? = view.ports.first { $0.value.mac == member.mac }?.key
    return AddressOwner(
      workload: view.workload(at: address),
      name: pod ?? member.names.first ?? port.flatMap(label), peer: home?.peer,
      isLocal: home?.isLocal == true)
  }

  /// The addresses of the container's interface that has one, with their subnets; none if these
  /// are not known.
  package func subnets(at address: IPv4Address) -> [IPv4Prefix] {
    guard let member: ContainerRecord = view.containerEntries[address]?.member else { return [] }
    return zip(member.addresses, member.lengths ?? []).map { IPv4Prefix($0, clamping: $1) }
  }

  /// The service of Weft or Kubernetes that has an address.
  package func service(at address: IPv4Address) -> String? {
    view.services.first { $0.prefix?.address == address }?.name
      ?? view.kubernetes?.serviceName(at: address)
  }

  /// What somebody means by an address, a name, a pod or a container of this host.
  package func addresses(called text: String) -> [IPv4Address] {
    if let address = IPv4Address(text) { return [address] }
    let name: String = view.short(text)
    let named: [Workload] = view.workloads.filter {
      $0.names.contains(name) || $0.fullName == name
    }
    guard named.isEmpty else { return named.flatMap(\.addresses).sorted() }
    return view.ports.filter { label(of: $0.key) == text }.flatMap(\.value.addresses).sorted()
  }

  // MARK: Locations and rules

  /// The name of a rule that refuses, by its number.
  package func rule(_ number: UInt16) -> String? { names.rules[number] }

  /// What `weft ps` calls the container behind a port; nil if there is none.
  package func label(of port: PortIndex) -> String? {
    guard let named = names.ports[port], named.kind == .container else { return nil }
    return named.pod ?? named.netns.map { ContainerNamespace.label($0) }
  }

  /// The same for IPv6.
  package func service(at address: IPv6Address) -> String? {
    if let own: IPv4Address = view.prefix?.embedded(in: address) { return service(at: own) }
    return view.kubernetes?.services.first { $0.ipv6?.clusterIP == address }?.name
  }

  /// The address of IPv4 of who has one of IPv6; 0.0.0.0 outside of the cluster's prefix.
  package func embedded(in address: IPv6Address) -> IPv4Address {
    view.prefix?.embedded(in: address) ?? IPv4Address(bits: 0)
  }

  /// The other host that is at a location; nil for a port.
  package func host(at location: Location) -> String? {
    guard location.isEndpoint else { return nil }
    if let peer = peers[location.endpoint] { return nicknames[peer] ?? "\(peer)" }
    return names.endpoints[location.endpoint].map { "\($0.address)" }
  }

  /// A short name and a longer description of a location.
  package func title(of location: Location) -> (name: String, description: String) {
    let container: String? =
      location.isEndpoint
      ? nil : view.ports[location.port]?.names.first ?? label(of: location.port)
    let name: String? = host(at: location) ?? container ?? names.ports[location.port]?.interface
    return (name ?? names.text(location), names.text(location))
  }

  /// The ports that somebody means by an interface, or by a container's name, address or pod.
  package func locations(ofPort text: String) throws(RequestError) -> [Location] {
    let (name, address): (String, IPv4Address?) = (view.short(text), IPv4Address(text))
    let named: [PortIndex] = names.ports.keys.filter { port in
      label(of: port) == text
        || view.ports[port].map { one in
          one.names.contains(name) || one.addresses.contains { $0 == address }
        } == true
    }
    let ports: [PortIndex] = named.isEmpty ? [try names.port(named: text)] : named
    guard !ports.contains(where: { names.ports[$0]?.kind == .underlay }) else {
      throw RequestError(
        "cannot capture on the underlay, because captures have no outer headers", field: "ports",
        accepted: "a peer instead, or use tcpdump")
    }
    return ports.sorted { $0.number < $1.number }.map { Location($0) }
  }

  /// The hosts that somebody means by a peer's name or nickname, or an endpoint's address.
  package func locations(ofPeer text: String) throws(RequestError) -> [Location] {
    let found: [Location] =
      peers.filter { nicknames[$0.value] == text || $0.value == PeerName(text) }
      .map { Location(peer: $0.key) }
      + names.endpoints.filter { $0.value.address == UnderlayAddress(text) }.map {
        Location($0.key)
      }
    guard found.isEmpty else { return found.sorted { $0.bits < $1.bits } }
    let all: [String] =
      peers.values.map { nicknames[$0] ?? "\($0)" } + names.endpoints.values.map { "\($0.address)" }
    throw RequestError(
      "there is no peer '\(text)'", field: "peers",
      accepted: all.sorted().abridged.map { "one of \($0)" } ?? "none, as this host has no peers")
  }
}

/// Says what the policies of a `FlowLabels` make of connections.
package struct FlowPolicyEvaluator {
  private var evaluator: PolicyEvaluator

  /// Of those in force, and if it `hasReportOnly` as if those were applied, too.
  package init(_ flowLabels: FlowLabels, hasReportOnly: Bool) {
    var view: ClusterView = flowLabels.view
    if hasReportOnly {
      let replaced: Set<String> = Set(view.reportOnlyPolicies.map(\.fullName))
      view.policies.removeAll { replaced.contains($0.fullName) }
      view.policies += view.reportOnlyPolicies
    }
    evaluator = PolicyEvaluator(view, namePort: flowLabels.namePort)
  }

  /// What the filters at both ends say.
  package mutating func verdict(
    from client: IPv4Address, to server: SocketAddress, transport: UInt8,
    ipv6: (client: IPv6Address?, server: IPv6Address?)
  ) -> PolicyVerdict {
    evaluator.answer(from: client, to: server, transport: transport, typed: ipv6).verdict
  }
}
