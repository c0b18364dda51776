// SPDX-License-Identifier: Apache-2.0

package import APICore
internal import Components
package import Forwarding
internal import ForwardingAPI
package import Inet
internal import KubernetesAPI
package import MeshAPI
package import Policy
internal import PolicyComponents
internal import Replication
internal import ServiceAPI

/// A snapshot of the display names for the addresses, locations and rule IDs in flow records.
package struct FlowDisplayNames: Sendable {
  /// The container, pod or host that owns an overlay address.
  package struct AddressOwner: Sendable {
    /// The policy identity. Nil for a host or an unidentified container.
    package var workload: Workload?
    /// The pod's `namespace/name`, the first DNS name, or the name shown by `weft ps`.
    package var name: String?
    /// The owner's host. Nil if the owner is known only from Kubernetes.
    package var peer: PeerName?
    /// Whether the address belongs to a host itself.
    package var isHost: Bool = false
    /// Whether the owner is on this host.
    package var isLocal: Bool = false
    /// Set if the address is in a block of another, limited host.
    package var limitedHost: LimitedHostReport?
  }

  let view: ClusterView
  let names: TraceDisplayNames
  /// The port of the hosts' DNS servers; nil if DNS is disabled.
  let namePort: UInt16?
  let peers: [EndpointIndex: PeerName]
  package let nicknames: [PeerName: String]
  package let hostName: String
  var resolvedNames: [IPv4Address: ResolvedNameCache] = [:]
  /// A limited host lists only itself.
  package let limitedHosts: [LimitedHostReport]
  let allocationRange: IPv4Prefix?

  package var hasReportOnlyPolicies: Bool { !view.reportOnlyPolicies.isEmpty }

  package func isSame(as other: FlowDisplayNames) -> Bool {
    view == other.view && names.ports == other.names.ports && peers == other.peers
      && nicknames == other.nicknames && resolvedNames == other.resolvedNames
      && limitedHosts == other.limitedHosts
  }

  // MARK: Addresses

  /// Returns nil if the address belongs to no known host, container or pod.
  package func owner(of address: IPv4Address) -> AddressOwner? {
    let pod: String? = names.kubernetes.pod(at: address)
    guard let member = view.containerEntries[address]?.member else {
      if let hostEntry = view.hostEntries.first(where: { $0.hostRecord.addresses.contains(address) }
      ) {
        return AddressOwner(peer: hostEntry.peer, isHost: true, isLocal: hostEntry.isLocal)
      }
      // A container with unknown labels is not in any host record yet.
      guard let port = view.ports.first(where: { $0.value.addresses.contains(address) }) else {
        return pod.map { AddressOwner(workload: view.workload(at: address), name: $0) }
          ?? limitedOwner(of: address)
      }
      let name: String? = port.value.names.first ?? label(of: port.key)
      return AddressOwner(name: name, peer: view.hostEntries.first?.peer, isLocal: true)
    }
    let hostEntry: ClusterView.HostEntry? = view.hostEntries.first {
      $0.hostRecord.members.contains { $0.mac == member.mac && $0.addresses == member.addresses }
    }
    let port: PortIndex? = view.ports.first { $0.value.mac == member.mac }?.key
    // Prefer a replica's own name to the name that it shares with its Compose service.
    let name: String? = member.names.first { $0 != member.labels?["com.docker.compose.service"] }
    return AddressOwner(
      workload: view.workload(at: address),
      name: pod ?? name ?? member.names.first ?? port.flatMap(label), peer: hostEntry?.peer,
      isLocal: hostEntry?.isLocal == true)
  }

  /// Returns an external name that a container has for `server` in its `ExtraHosts` or, if it is
  /// local and under a policy, has resolved.
  package func domain(of server: UnderlayAddress, for client: IPv4Address) -> String? {
    view.extraHosts(of: client)?.name(of: server) ?? resolvedNames[client]?.name(of: server)
  }

  /// Whether a connection leads from a local container to Weft's resolver, as every policy allows.
  package func isResolver(_ server: SocketAddress, of client: IPv4Address) -> Bool {
    guard server.port == namePort, view.kubernetes == nil,
      view.containerEntries[client]?.isLocal == true
    else { return false }
    return OverlayDNS.resolverAddresses.contains(server.address)
      || view.own.addresses.contains(server.address)
  }

  package func isExtraHost(_ name: String, of client: IPv4Address) -> Bool {
    view.extraHosts(of: client)?[name].isEmpty == false
  }

  package func declaration(at address: IPv4Address) -> ContainerDeclaration? {
    view.containerEntries[address]?.member.declaration
  }

  package func outage(at address: IPv4Address) -> PortOutage? {
    view.containerEntries[address]?.member.outage
  }

  /// Returns all prefixes of the container interface that has `address`; empty if unknown.
  package func subnets(at address: IPv4Address) -> [IPv4Prefix] {
    view.containerEntries[address]?.member.prefixes
      ?? grant(of: address).map { [IPv4Prefix(address, clamping: $0.subnet.length)] } ?? []
  }

  /// Returns the name of the Weft or Kubernetes service, or the import, at an address.
  package func service(at address: IPv4Address) -> String? {
    view.services.first { $0.prefix?.address == address }?.name
      ?? view.kubernetes?.serviceName(at: address) ?? view.imports.name(at: address)?.id
  }

  package func importName(at address: IPv4Address) -> String? {
    view.imports.name(at: address)?.name
  }

  /// Returns the addresses that an imported name has in the networks of a client.
  package func importAddresses(called text: String, by client: String) -> [IPv4Address] {
    view.importAddresses(called: text, for: addresses(called: client))
  }

  /// Resolves a user-supplied address, DNS name, pod name or local container name.
  package func addresses(called text: String) -> [IPv4Address] {
    if let address = IPv4Address(text) { return [address] }
    let name: String = view.short(text)
    let named: [Workload] = view.workloads.filter {
      $0.names.contains(name) || $0.fullName == name
    }
    guard named.isEmpty else { return named.flatMap(\.addresses).sorted() }
    return view.ports.filter { label(of: $0.key) == text }.flatMap(\.value.addresses).sorted()
  }

  /// Returns the overlay addresses of the host with a nickname.
  package func addresses(ofHost name: String) -> [IPv4Address] {
    if let host = view.limitedHosts.first(where: { !$0.isLocal && $0.nickname == name }) {
      return view.limitedGateways[host.gateway] ?? []
    }
    return view.hostEntries.filter { ($0.isLocal ? hostName : nicknames[$0.peer]) == name }
      .flatMap(\.hostRecord.addresses)
  }

  /// Returns the Weft service with a name, with or without the domain, or with an address.
  package func balancedService(called text: String, by client: String) -> String? {
    guard let address: IPv4Address = IPv4Address(text) ?? IPv6Address(text).map(embedded) else {
      return view.serviceName(text, for: addresses(called: client))
    }
    return view.services.first { $0.prefix?.address == address }?.name
  }

  /// Appends the DNS domain to a name.
  package func qualified(_ name: String) -> String { name + view.suffix }

  /// Returns an overlay address in one of the two families.
  package func address(_ address: IPv4Address, isIPv6: Bool) -> UnderlayAddress {
    guard isIPv6, let prefix = view.prefix else { return UnderlayAddress(address) }
    return UnderlayAddress(prefix.address(of: address))
  }

  // MARK: Locations and rules

  /// Returns the name of a deny rule.
  package func rule(_ number: UInt16) -> String? { names.rules[number] }

  /// Returns the name that `weft ps` shows for the container at a port.
  package func label(of port: PortIndex) -> String? {
    guard let named = names.ports[port], named.kind == .container else { return nil }
    return named.pod ?? named.netns.map { ContainerNamespace.label($0) }
  }

  package func service(at address: IPv6Address) -> String? {
    if let own: IPv4Address = view.prefix?.embedded(in: address) { return service(at: own) }
    return view.kubernetes?.services.first { $0.ipv6?.clusterIP == address }?.name
  }

  /// Returns the IPv4 address embedded in an IPv6 address, or 0.0.0.0 outside the cluster prefix.
  package func embedded(in address: IPv6Address) -> IPv4Address {
    view.prefix?.embedded(in: address) ?? IPv4Address(bits: 0)
  }

  /// Returns the name of the remote host at a location, or nil for a local port.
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

  /// Resolves an interface name, or a container's name, address or pod, to local ports.
  package func locations(ofPort text: String) throws(RequestValidationError) -> [Location] {
    let (name, address): (String, IPv4Address?) = (view.short(text), IPv4Address(text))
    let named: [PortIndex] = names.ports.keys.filter { port in
      label(of: port) == text
        || view.ports[port].map { one in
          one.names.contains(name) || one.addresses.contains { $0 == address }
        } == true
    }
    let ports: [PortIndex] = named.isEmpty ? [try names.port(named: text)] : named
    guard !ports.contains(where: { names.ports[$0]?.kind == .underlay }) else {
      throw RequestValidationError(
        "cannot capture on the underlay, because captures have no outer headers", field: "ports",
        accepted: "a peer instead, or use tcpdump")
    }
    return ports.sorted { $0.number < $1.number }.map { Location($0) }
  }

  /// Resolves a peer name, nickname or VTEP address to remote hosts.
  package func locations(ofPeer text: String) throws(RequestValidationError) -> [Location] {
    let found: [Location] =
      peers.filter { nicknames[$0.value] == text || $0.value == PeerName(text) }
      .map { Location(peer: $0.key) }
      + names.endpoints.filter { $0.value.address == UnderlayAddress(text) }.map {
        Location($0.key)
      }
    guard found.isEmpty else { return found.sorted { $0.bits < $1.bits } }
    let all: [String] =
      peers.values.map { nicknames[$0] ?? "\($0)" } + names.endpoints.values.map { "\($0.address)" }
    throw RequestValidationError(
      "there is no peer '\(text)'", field: "peers",
      accepted: all.sorted().abridged.map { "one of \($0)" } ?? "none, as this host has no peers")
  }
}

/// Evaluates observed flows against the policies in a `FlowDisplayNames` snapshot.
package struct FlowPolicyEvaluator {
  private var evaluator: ContainerFilterBuilder
  private let flowLabels: FlowDisplayNames

  /// With `hasReportOnly`, report-only policies are treated as enforced.
  package init(_ flowLabels: FlowDisplayNames, hasReportOnly: Bool) {
    self.flowLabels = flowLabels
    var view: ClusterView = flowLabels.view
    if hasReportOnly {
      let replaced: Set<String> = Set(view.reportOnlyPolicies.map(\.fullName))
      view.policies.removeAll { replaced.contains($0.fullName) }
      view.policies += view.reportOnlyPolicies
    }
    evaluator = ContainerFilterBuilder(view, namePort: flowLabels.namePort)
    evaluator.resolvedNames = flowLabels.resolvedNames
  }

  /// Returns the rule that keeps a client from looking up an external name; nil if none does.
  package mutating func rule(refusingQuery name: String, from client: IPv4Address) -> String? {
    evaluator.rule(refusingQuery: name, from: client)
  }

  /// Returns the combined verdict of the client's egress and the server's ingress filter.
  package mutating func verdict(
    from client: IPv4Address, to server: SocketAddress, transport: UInt8,
    ipv6: (client: IPv6Address?, server: IPv6Address?)
  ) -> PolicyVerdict {
    let result: PolicyTestResult = evaluator.answer(
      from: client, to: server, transport: transport, typed: ipv6)
    return flowLabels.applyingGrants(to: result, transport: transport).verdict
  }
}
