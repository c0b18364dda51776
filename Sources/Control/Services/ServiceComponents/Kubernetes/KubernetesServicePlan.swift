// SPDX-License-Identifier: Apache-2.0

internal import HostNetwork
internal import Inet
internal import KubernetesAPI
internal import Policy
internal import Routing

/// The frontends that implement one Kubernetes Service on this node, with kube-proxy semantics.
struct KubernetesServicePlan {
  /// The node properties that a plan depends on.
  struct Node: Equatable {
    /// Whether Weft also serves node ports and clients other than pods.
    var replacesProxy: Bool = false
    /// The node's `topology.kubernetes.io/zone` label.
    var zone: String?
    /// The addresses of the node's interfaces.
    var addresses: Set<IPv4Address> = []
    var ipv6Addresses: Set<IPv6Address> = []
    /// The IPv6 prefix of pod addresses, or nil without IPv6.
    var prefix: ContainerIPv6Prefix?
    /// The subnet of the pods.
    var podRange: IPv4Prefix?
    /// See `KubernetesState.Node.weavePods`.
    var weavePods: [String: MACAddress] = [:]
  }

  private static let defaultAffinitySeconds: Int = 10_800

  /// Data plane frontends, used by pods.
  private(set) var frontends: [Frontend] = []
  /// Frontends implemented in nftables.
  private(set) var hostFrontends: [ServiceFrontend] = []

  private let service: KubernetesService
  private let node: Node

  /// `station` returns the destination MAC address for an endpoint, or nil if unknown.
  init(_ service: KubernetesService, on node: Node, station: (IPv4Address) -> MACAddress?) {
    self.service = service
    self.node = node
    for port in service.ports {
      let all: [KubernetesService.Endpoint] = port.servers(in: node.zone)
      let inner: [KubernetesService.Endpoint] = service.isInternalLocal ? port.localServers : all
      // Software such as NodeLocal DNSCache intercepts a Service by assigning its address locally.
      if !node.addresses.contains(service.clusterIP) {
        addFrontend(at: service.clusterIP, port, to: inner, station)
      }
      for address in service.externalIPs { addFrontend(at: address, port, to: all, station) }
      // With no allowed sources, leave it to the firewall to reject all pods.
      let clients: [IPv4Prefix] = service.restriction?.sources ?? []
      for address in service.restriction?.addresses ?? [] where !clients.isEmpty {
        addFrontend(at: address, port, to: all, for: clients, station)
      }
      if node.replacesProxy { addHostFrontends(port, inner: inner, all: all) }
    }
  }

  /// Adds the Service's IPv6 frontends.
  mutating func addIPv6(
    _ placeholders: inout IPv4PlaceholdersForIPv6, station: (IPv4Address) -> MACAddress?
  ) {
    guard let prefix = node.prefix, let given: KubernetesService.IPv6Settings = service.ipv6,
      let part = placeholders.part(of: service, in: prefix)
    else { return }
    var seen: Node = node
    seen.addresses = node.ipv6Addresses.contains(given.clusterIP) ? [part.clusterIP] : []
    seen.podRange = nil
    let plan = KubernetesServicePlan(part, on: seen, station: station)
    let hasNode: Bool = given.sources.contains { node.ipv6Addresses.contains(where: $0.contains) }
    func meanings(_ all: [IPv4Address]) -> [IPv4Address: IPv6Address] {
      Dictionary(all.compactMap { one in placeholders.addresses[one].map { (one, $0) } }) { $1 }
    }
    for var one in plan.frontends {
      one.ipv6 = meanings([one.address.address] + one.replicas.map(\.address.address))
      frontends.append(one)
    }
    for var one in plan.hostFrontends {
      let targets: [SocketAddress] =
        Array(one.targets.keys) + Array((one.localTargets ?? [:]).keys)
        + Array(one.drainingBackends)
      one.ipv6 = meanings(targets.map(\.address) + [one.key.address].compactMap(\.self))
      if let address = one.key.address, part.restriction?.addresses.contains(address) == true {
        let own: IPv6Address = placeholders.addresses[address] ?? prefix.address(of: address)
        one.sources = []
        one.ipv6Sources = given.sources + (hasNode ? [IPv6Prefix(own, clamping: 128)] : [])
      }
      hostFrontends.append(one)
    }
  }

  private var affinitySeconds: Int? {
    service.hasAffinity
      ? min(max(service.affinitySeconds ?? Self.defaultAffinitySeconds, 1), 86_400) : nil
  }

  /// Adds a data plane frontend if possible. Otherwise the traffic falls through to nftables.
  private mutating func addFrontend(
    at address: IPv4Address, _ port: KubernetesService.Port,
    to servers: [KubernetesService.Endpoint],
    for clients: [IPv4Prefix] = [], _ station: (IPv4Address) -> MACAddress?
  ) {
    var replicas: [Frontend.Replica] = servers.compactMap { one in
      station(one.address.address).map { Frontend.Replica(one.address, mac: $0) }
    }
    // An empty frontend rejects connections, which is right only if there is no endpoint anywhere.
    guard port.transport != .sctp, !replicas.isEmpty || port.endpoints.isEmpty else { return }
    for one in port.drainingBackends(beside: servers) {
      guard let mac = station(one.address) else { continue }
      replicas.append(Frontend.Replica(one, mac: mac, weight: 0))
    }
    // Pods send to their own subnet without the gateway.
    let isOnLink: Bool = address == service.clusterIP && node.podRange?.contains(address) == true
    frontends.append(
      Frontend(
        SocketAddress(address, port: port.port), isUDP: port.transport == .udp, choice: .random,
        replicas: replicas, answersARP: isOnLink, affinitySeconds: affinitySeconds ?? 0,
        clients: clients))
  }

  private mutating func addHostFrontends(
    _ port: KubernetesService.Port, inner: [KubernetesService.Endpoint],
    all: [KubernetesService.Endpoint]
  ) {
    let transport: ServiceFrontend.Transport =
      switch port.transport {
      case .tcp: .tcp
      case .udp: .udp
      case .sctp: .sctp
      }
    let own = ServiceFrontend.Key(service.clusterIP, port: port.port, transport)
    let affinity = affinitySeconds.map { ServiceFrontend.Affinity(group: own, seconds: $0) }
    let serving: Set<SocketAddress> = Set(port.drainingBackends(beside: []))
    func entrance(
      _ key: ServiceFrontend.Key, to targets: [SocketAddress: UInt16]
    ) -> ServiceFrontend {
      var entrance = ServiceFrontend(key)
      (entrance.targets, entrance.choice, entrance.affinity) = (targets, .random, affinity)
      (entrance.isSilent, entrance.isOfKubernetes) = (!port.endpoints.isEmpty, true)
      entrance.drainingBackends = serving
      return entrance
    }
    let targets: [SocketAddress: UInt16] = Self.targets(all)
    hostFrontends.append(entrance(own, to: service.isInternalLocal ? Self.targets(inner) : targets))
    let restricted: [IPv4Address] = service.restriction?.addresses ?? []
    let keys: [ServiceFrontend.Key] =
      (service.externalIPs + restricted).map { ServiceFrontend.Key($0, port: port.port, transport) }
      + [port.nodePort].compactMap { $0.map { ServiceFrontend.Key(nil, port: $0, transport) } }
    for key in keys {
      var outer: ServiceFrontend = entrance(key, to: targets)
      if service.isExternalLocal { outer.localTargets = Self.targets(port.localServers) }
      if let address = key.address, restricted.contains(address) {
        outer.sources = sources(of: address)
      }
      hostFrontends.append(outer)
    }
  }

  /// Returns the allowed source ranges. If they include the node, the load balancer address is
  /// added, because a node that owns that address uses it as its source.
  private func sources(of address: IPv4Address) -> [IPv4Prefix] {
    let ranges: [IPv4Prefix] = service.restriction?.sources ?? []
    let hasNode: Bool = ranges.contains { node.addresses.contains(where: $0.contains) }
    return ranges + (hasNode ? [IPv4Prefix(address, clamping: 32)] : [])
  }

  private static func targets(_ servers: [KubernetesService.Endpoint]) -> [SocketAddress: UInt16] {
    Dictionary(servers.map { ($0.address, 1) }) { first, _ in first }
  }
}

extension KubernetesService.Port {
  /// Returns the endpoints that get no new flows but keep their existing UDP flows.
  ///
  /// They are dropped first if the frontend would exceed its replica limit.
  fileprivate func drainingBackends(beside servers: [KubernetesService.Endpoint]) -> [SocketAddress]
  {
    guard transport == .udp, endpoints.count > servers.count else { return [] }
    let chosen: Set<SocketAddress> = Set(servers.map(\.address))
    let others: [SocketAddress] = endpoints.map(\.address).filter { !chosen.contains($0) }
    return Array(others.prefix(max(Frontend.replicaCountMax - servers.count, 0)))
  }
}

extension KubernetesService {
  /// The Service's cost against `ServiceFrontendPlan.entryCountMax`.
  var entryCount: Int {
    Self.entryCount(of: ports, at: 1 + externalIPs.count + (restriction?.addresses.count ?? 0))
      + (ipv6.map {
        Self.entryCount(of: $0.ports, at: 1 + $0.externalIPs.count + $0.restricted.count)
      } ?? 0)
  }

  private static func entryCount(of ports: [Port], at addressCount: Int) -> Int {
    ports.reduce(0) { sum, port in
      sum + (addressCount + (port.nodePort == nil ? 0 : 1)) * (1 + port.endpoints.count)
    }
  }
}
