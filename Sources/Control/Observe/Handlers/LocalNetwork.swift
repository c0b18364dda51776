// SPDX-License-Identifier: Apache-2.0

internal import ServiceComponents
package import Claims
internal import Components
internal import Config
package import HostAPI
internal import HostComponents
internal import HostNetwork
package import Inet
internal import PolicyComponents
internal import Replication

/// What this host knows about a connection beyond the cluster view: routes, sockets and NAT.
///
/// The queries enter network namespaces, so they run off the control plane's queue.
package struct LocalNetwork: Sendable {
  /// How an IP stack sends to an address.
  package enum Route: Equatable, Sendable {
    /// The network namespace's routes cannot be inspected.
    case unknown
    case missing
    /// The address belongs to the network namespace itself.
    case local
    case overlay(source: UnderlayAddress)
    /// Through an interface that is not Weft's.
    case other(interface: String, source: UnderlayAddress)
  }

  /// Whether the cluster view lists all containers, which it cannot for a VTEP or Weave Net router.
  package let knowsAllContainers: Bool
  package let overlayMTU: Int
  /// All hosts of the cluster, including disconnected ones.
  package let hosts: [PeerReference]
  fileprivate let attachments: [(report: AttachmentReport, stack: NetworkStack?)]
  fileprivate let rules: FirewallRules
  /// The local containers that also have a non-Weft interface.
  fileprivate let multihomed: [HostEndFirewall.Container]
  /// The names of the runtimes' networks, by bridge interface.
  fileprivate let networkNames: [String: String]
  fileprivate let conflicts: [ClaimConflict]
  /// Why what this host's files declare under a name is not in effect.
  package let unappliedDeclarations: [String: [String]]

  /// Returns the conflicts that a service has lost.
  package func conflicts(ofService name: String) -> [ClaimConflict] {
    conflicts.filter { $0.loser.owner == ClaimOwner(service: name) }
  }

  /// Returns the conflicts about a port of this host.
  package func conflicts(atPort port: UInt16, transport: String) -> [ClaimConflict] {
    conflicts.filter {
      guard case .hostPorts(let ports) = $0.loser.resource else { return false }
      return ports.range.contains(port) && ports.transport.rawValue == transport
    }
  }

  /// Returns all interfaces of the local container that has an address.
  package func interfaces(ofContainerAt address: IPv4Address) -> [AttachmentReport] {
    let netns: String? = attachment(at: address)?.report.netns
    return attachments.map(\.report).filter { $0.netns == netns }
  }

  /// Returns the attached address of the local container that also has `address`, as on a bridge.
  package func container(withSecondary address: UnderlayAddress) -> IPv4Address? {
    guard !address.isLoopback else { return nil }
    return attachments.first { (try? $0.stack?.route(to: address))?.interface == "lo" }?
      .report.addresses.first?.address
  }

  /// Whether a local container has the address on a secondary interface.
  package func isSecondary(_ address: UnderlayAddress) -> Bool {
    multihomed.contains { $0.secondaryAddresses.contains(address) }
  }

  /// Returns the address of `server` on a bridge where it meets `client`, if the two containers
  /// share no subnet. Docker's DNS server then answers with that address.
  package func bridgeAddress(of server: IPv4Address, for client: IPv4Address) -> UnderlayAddress? {
    let subnets: [IPv4Prefix] = interfaces(ofContainerAt: client).flatMap(\.addresses)
    let own: [IPv4Prefix] = interfaces(ofContainerAt: server).flatMap(\.addresses)
    guard interfaces(ofContainerAt: client).contains(where: \.isDockerEndpoint),
      !own.contains(where: { one in subnets.contains { $0.contains(one.address) } })
    else { return nil }
    return sharedEnds(of: server, with: client).flatMap(\.addresses).first { !$0.isIPv6 }
  }

  /// Whether isolation drops the packets between `source`, an address of `client`, and the address
  /// `destination` on a secondary interface of `server`.
  package func isolates(
    _ client: IPv4Address, at source: UnderlayAddress, from server: IPv4Address,
    at destination: UnderlayAddress
  ) -> Bool {
    multihomed(at: server)?.firewall.blockedSources.contains(source) == true
      || multihomed(at: client)?.firewall.blockedSources.contains(destination) == true
  }

  /// Returns the bridge network that `client` has joined, and on which `server` has `address`.
  package func sharedNetwork(
    of server: IPv4Address, at address: UnderlayAddress, with client: IPv4Address
  ) -> String? {
    sharedEnds(of: server, with: client).first { $0.addresses.contains(address) }?.bridge
      .map { networkNames[$0] ?? $0 }
  }

  private func sharedEnds(of server: IPv4Address, with client: IPv4Address) -> [HostEnd] {
    let bridges: [String] = multihomed(at: client)?.hostEnds.compactMap(\.sharedBridge) ?? []
    return multihomed(at: server)?.hostEnds.filter { $0.bridge.map(bridges.contains) == true } ?? []
  }

  private func multihomed(at address: IPv4Address) -> HostEndFirewall.Container? {
    multihomed.first { $0.overlayAddresses.contains(UnderlayAddress(address)) }
  }

  /// Looks up a route in a local container or, if `container` is nil, on the host.
  package func route(from container: IPv4Address?, to address: UnderlayAddress) -> Route {
    guard let stack: NetworkStack = stack(of: container) else { return .unknown }
    let found: SocketRoute?
    do { found = try stack.route(to: address) } catch { return .unknown }
    guard let found else { return .missing }
    guard found.interface != "lo" else { return .local }
    let own: [String] =
      container.map { interfaces(ofContainerAt: $0).map(\.interface) } ?? ["weft0"]
    return own.contains(found.interface)
      ? .overlay(source: found.sourceAddress)
      : .other(interface: found.interface, source: found.sourceAddress)
  }

  /// Returns the host's routes to other networks that overlap a subnet, the most specific first.
  package func routes(
    overlapping subnet: IPv4Prefix
  ) -> [(destination: IPv4Prefix, interface: String)] {
    ((try? NetworkStack.host.routes()) ?? []).filter { destination, interface in
      // Shorter prefixes are the default route, or a VPN's replacement for that route.
      interface != "weft0" && destination.length >= 8
        && (destination.contains(subnet.network) || subnet.contains(destination.network))
    }.sorted { $0.destination.length > $1.destination.length }
  }

  /// Returns the addresses at which a local container or the host listens, or nil if unknown.
  package func listenAddresses(
    of container: IPv4Address?, port: UInt16, transport: UInt8
  ) -> [UnderlayAddress]? {
    guard transport == 6 || transport == 17 else { return nil }
    return try? stack(of: container)?.listenAddresses(port: port, transport: transport)
  }

  /// Whether the host's firewall chooses the replica for the host's connections to a service.
  package func balances(_ service: IPv4Address) -> Bool {
    translates(.host, to: service)
  }

  /// Whether the host's firewall chooses the replica for clients that route through the host.
  package func forwards(_ service: IPv4Address) -> Bool { translates(.routed, to: service) }

  package func forwardsDockerBridges(to service: IPv4Address) -> Bool {
    translates(.dockerBridges, to: service)
  }

  private func translates(_ clients: ServiceFrontend.Clients, to service: IPv4Address) -> Bool {
    rules.hostFrontends.contains { $0.key.address == service && $0.clients.contains(clients) }
  }

  /// Returns the server's subnet, if the host has an address there that is no gateway.
  package func unroutedSubnet(of server: IPv4Address) -> IPv4Prefix? {
    guard let own = rules.exposure(to: server), !own.isGateway else { return nil }
    return own.prefix.subnet
  }

  /// Returns the subnet of a client on the overlay to which the host's own ports are closed.
  package func closedSubnet(of client: IPv4Address) -> IPv4Prefix? {
    rules.access.refuses(client) ? rules.exposure(to: client)?.prefix.subnet : nil
  }

  /// Whether the policies of a replica see the external clients that this host forwards.
  package func keepsSource(for replica: IPv4Address) -> Bool {
    rules.servers?.all.contains(replica) == true
  }

  /// Whether a container's replies to a routed client return through this host without a route.
  package func hasReturnPath(from server: IPv4Address) -> Bool {
    keepsSource(for: server) && rules.exposure(to: server)?.masquerades == true
  }

  package func isExposed(at address: IPv4Address) -> Bool {
    rules.exposures.contains { $0.prefix.address == address }
  }

  /// Returns the name of the Docker bridge that leads to an address.
  package func dockerBridge(of address: UnderlayAddress) -> String? {
    guard case .other(let name, _) = route(from: nil, to: address) else { return nil }
    return FirewallRules.isDockerBridge(name) ? name : nil
  }

  /// Returns where a port of `docker run -p` leads: the container's overlay address and port, and
  /// the address of its secondary interface.
  package func dockerTarget(
    ofPort port: UInt16, at address: UnderlayAddress, transport: UInt8
  ) -> (container: SocketAddress, address: UnderlayAddress)? {
    for container in multihomed {
      let ports: [UInt16] = container.bindings.compactMap {
        $0.target(ofPort: port, at: address, transport: transport)
      }
      guard let target = ports.first, let overlay = container.overlayAddresses.first?.ipv4,
        let secondary = container.secondaryAddresses.first(where: { !$0.isIPv6 })
      else { continue }
      return (SocketAddress(overlay, port: target), secondary)
    }
    return nil
  }

  /// Whether the host's firewall drops what is routed between two addresses of the overlay.
  package func separates(_ ends: IPv4Address...) -> Bool {
    ends.allSatisfy { end in rules.unrouted.contains { $0.contains(end) } }
  }

  /// Returns the source address with which a connection that this host routes from outside reaches
  /// a container, or nil if the host has no address in the container's subnet.
  package func source(routing client: IPv4Address, to server: IPv4Address) -> IPv4Address? {
    let isKept: Bool = rules.localPods.contains(server) || keepsSource(for: server)
    return rules.exposure(to: server).map { $0.masquerades && !isKept ? $0.prefix.address : client }
  }

  /// Returns the targets of a port of this host, or nil if the port is not forwarded. `source` is
  /// the host address that replaces the client's, if any.
  package func forwarding(
    ofPort port: UInt16, at address: IPv4Address?, transport: String, from client: IPv4Address
  ) -> [(target: SocketAddress, source: IPv4Address?)]? {
    guard let found = rules.targets(ofPort: port, at: address, transport: transport) else {
      return nil
    }
    return sources(towards: found.targets, of: client, isKept: found.keepsSource)
  }

  /// Like `forwarding`, for a private port. `targets` is nil if the client's packets do not arrive
  /// on the port's interface, judging by the route back to `sender`.
  package func privateForwarding(
    ofPort port: UInt16, at address: UnderlayAddress, transport: String, from client: IPv4Address,
    at sender: UnderlayAddress
  ) -> (interface: String, targets: [(target: SocketAddress, source: IPv4Address?)]?)? {
    guard let found = rules.privatePort(port, at: address, transport: transport) else { return nil }
    let isOpen: Bool =
      switch route(from: nil, to: sender) {
      case .local: true
      case .overlay: found.interface == "weft0"
      case .other(let interface, _): found.interface == interface
      case .unknown, .missing: false
      }
    let targets = sources(towards: found.targets, of: client, isKept: false)
    return (found.interface, isOpen ? targets : nil)
  }

  private func sources(
    towards targets: [SocketAddress], of client: IPv4Address, isKept: Bool
  ) -> [(target: SocketAddress, source: IPv4Address?)] {
    targets.map { target in
      let own: IPv4Prefix? = rules.exposure(to: target.address)?.prefix
      let isOtherSubnet: Bool = separates(client) && own?.contains(client) != true
      let backends: Set<IPv4Address>? = isOtherSubnet ? rules.servers?.local : rules.servers?.all
      let keepsSource: Bool =
        backends?.contains(target.address) == true || isKept && !separates(client)
      return (target, keepsSource ? nil : (own ?? rules.exposures.first?.prefix)?.address)
    }
  }

  private func attachment(
    at address: IPv4Address
  ) -> (report: AttachmentReport, stack: NetworkStack?)? {
    attachments.first { $0.report.addresses.contains { $0.address == address } }
  }

  private func stack(of container: IPv4Address?) -> NetworkStack? {
    guard let container else { return .host }
    return attachment(at: container)?.stack
  }
}

extension ControlPlane {
  package func localNetwork() -> LocalNetwork {
    LocalNetwork(
      knowsAllContainers: dispatcher.cluster.replicator.hasAllHostRecords
        && dispatcher.options.config.vteps.isEmpty,
      overlayMTU: dispatcher.underlay.overlayMTU, hosts: clusterHosts().all,
      attachments: dispatcher.containers.all.byPort.compactMap { port, attachment in
        dispatcher.attachmentReport(of: port).map {
          ($0, NetworkStack.behind(attachment.interface))
        }
      }, rules: dispatcher.firewall?.currentRules ?? FirewallRules(),
      multihomed: dispatcher.secondaryInterfaces.multihomedContainers,
      networkNames: dispatcher.secondaryInterfaces.networkNames,
      conflicts: dispatcher.cluster.claimPlan.conflicts.filter { !$0.isWithinGroup },
      unappliedDeclarations: dispatcher.declarations.unappliedByName)
  }
}
