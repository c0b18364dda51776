// SPDX-License-Identifier: Apache-2.0

internal import HostNetwork
internal import Inet
internal import Policy
internal import Routing

/// What one node does for one Service of Kubernetes, which is what kube-proxy would do.
struct ClusterServicePlan {
  /// What a plan depends on beside the Service and the stations of its endpoints.
  struct Node: Equatable {
    /// Whether Weft serves node ports, and what does not come from pods.
    var replacesProxy: Bool = false
    /// Its label `topology.kubernetes.io/zone`.
    var zone: String?
    /// Those of its interfaces.
    var addresses: Set<IPv4Address> = []
    /// Those of IPv6, if pods have such.
    var ipv6Addresses: Set<IPv6Address> = []
    /// Nil if pods have no addresses of IPv6.
    var prefix: ClusterPrefix?
  }

  /// The timeout of affinity that Kubernetes has by default.
  private static let usualAffinitySeconds: Int = 10_800

  /// For pods.
  private(set) var frontends: [Frontend] = []
  /// For the packet filter.
  private(set) var entrances: [Entrance] = []

  private let service: ClusterService
  private let node: Node

  /// `station` says to whom frames for an endpoint are sent; nil if that is not known.
  init(_ service: ClusterService, on node: Node, station: (IPv4Address) -> MACAddress?) {
    self.service = service
    self.node = node
    for port in service.ports {
      let all: [ClusterService.Endpoint] = port.servers(in: node.zone)
      let inner: [ClusterService.Endpoint] = service.isInternalLocal ? port.localServers : all
      // A program such as NodeLocal DNSCache stands in for a Service by taking its address.
      if !node.addresses.contains(service.clusterIP) {
        addFrontend(at: service.clusterIP, port, to: inner, station)
      }
      for address in service.externalIPs { addFrontend(at: address, port, to: all, station) }
      // Without a pod among its sources, the packet filter refuses them all.
      let clients: [IPv4Prefix] = service.restriction?.sources ?? []
      for address in service.restriction?.addresses ?? [] where !clients.isEmpty {
        addFrontend(at: address, port, to: all, for: clients, station)
      }
      if node.replacesProxy { addEntrances(port, inner: inner, all: all) }
    }
  }

  /// Adds the same for the Service's part in IPv6.
  mutating func addIPv6(_ standIns: inout StandIns, station: (IPv4Address) -> MACAddress?) {
    guard let prefix = node.prefix, let given: ClusterService.IPv6Part = service.ipv6,
      let part = standIns.part(of: service, in: prefix)
    else { return }
    var seen: Node = node
    seen.addresses = node.ipv6Addresses.contains(given.clusterIP) ? [part.clusterIP] : []
    let plan: ClusterServicePlan = ClusterServicePlan(part, on: seen, station: station)
    let hasNode: Bool = given.sources.contains { node.ipv6Addresses.contains(where: $0.contains) }
    func meanings(_ all: [IPv4Address]) -> [IPv4Address: IPv6Address] {
      Dictionary(all.compactMap { one in standIns.addresses[one].map { (one, $0) } }) { $1 }
    }
    for var one in plan.frontends {
      one.ipv6 = meanings([one.address.address] + one.replicas.map(\.address.address))
      frontends.append(one)
    }
    for var one in plan.entrances {
      let targets: [SocketAddress] =
        Array(one.targets.keys) + Array((one.localTargets ?? [:]).keys) + Array(one.keepers)
      one.ipv6 = meanings(targets.map(\.address) + [one.key.address].compactMap(\.self))
      if let address = one.key.address, part.restriction?.addresses.contains(address) == true {
        let own: IPv6Address = standIns.addresses[address] ?? prefix.address(of: address)
        one.sources = []
        one.ipv6Sources = given.sources + (hasNode ? [IPv6Prefix(own, clamping: 128)] : [])
      }
      entrances.append(one)
    }
  }

  private var affinitySeconds: Int? {
    service.hasAffinity
      ? min(max(service.affinitySeconds ?? Self.usualAffinitySeconds, 1), 86_400) : nil
  }

  /// What gets no frontend is left to the packet filter.
  private mutating func addFrontend(
    at address: IPv4Address, _ port: ClusterService.Port, to servers: [ClusterService.Endpoint],
    for clients: [IPv4Prefix] = [], _ station: (IPv4Address) -> MACAddress?
  ) {
    var replicas: [Frontend.Replica] = servers.compactMap { one in
      station(one.address.address).map { Frontend.Replica(one.address, mac: $0) }
    }
    // A frontend without replicas refuses, which is right only if there is no endpoint anywhere.
    guard port.transport != .sctp, !replicas.isEmpty || port.endpoints.isEmpty else { return }
    for one in port.keepers(beside: servers) {
      guard let mac = station(one.address) else { continue }
      replicas.append(Frontend.Replica(one, mac: mac, weight: 0))
    }
    frontends.append(
      Frontend(
        SocketAddress(address, port: port.port), isUDP: port.transport == .udp, choice: .random,
        replicas: replicas, answersARP: false, affinitySeconds: affinitySeconds ?? 0,
        clients: clients))
  }

  private mutating func addEntrances(
    _ port: ClusterService.Port, inner: [ClusterService.Endpoint], all: [ClusterService.Endpoint]
  ) {
    let transport: Entrance.Transport =
      switch port.transport {
      case .tcp: .tcp
      case .udp: .udp
      case .sctp: .sctp
      }
    let own: Entrance.Key = Entrance.Key(service.clusterIP, port: port.port, transport)
    let affinity = affinitySeconds.map { Entrance.Affinity(group: own, seconds: $0) }
    let serving: Set<SocketAddress> = Set(port.keepers(beside: []))
    func entrance(_ key: Entrance.Key, to targets: [SocketAddress: UInt16]) -> Entrance {
      var entrance: Entrance = Entrance(key)
      (entrance.targets, entrance.choice, entrance.affinity) = (targets, .random, affinity)
      (entrance.isSilent, entrance.isOfKubernetes) = (!port.endpoints.isEmpty, true)
      entrance.keepers = serving
      return entrance
    }
    let targets: [SocketAddress: UInt16] = Self.targets(all)
    entrances.append(entrance(own, to: service.isInternalLocal ? Self.targets(inner) : targets))
    let restricted: [IPv4Address] = service.restriction?.addresses ?? []
    let keys: [Entrance.Key] =
      (service.externalIPs + restricted).map { Entrance.Key($0, port: port.port, transport) }
      + [port.nodePort].compactMap { $0.map { Entrance.Key(nil, port: $0, transport) } }
    for key in keys {
      var outer: Entrance = entrance(key, to: targets)
      if service.isExternalLocal { outer.localTargets = Self.targets(port.localServers) }
      if let address = key.address, restricted.contains(address) {
        outer.sources = sources(of: address)
      }
      entrances.append(outer)
    }
  }

  /// A node that has the balancer's address itself asks from that one.
  private func sources(of address: IPv4Address) -> [IPv4Prefix] {
    let ranges: [IPv4Prefix] = service.restriction?.sources ?? []
    let hasNode: Bool = ranges.contains { node.addresses.contains(where: $0.contains) }
    return ranges + (hasNode ? [IPv4Prefix(address, clamping: 32)] : [])
  }

  private static func targets(_ servers: [ClusterService.Endpoint]) -> [SocketAddress: UInt16] {
    Dictionary(servers.map { ($0.address, 1) }) { first, _ in first }
  }
}

extension ClusterService.Port {
  /// The other endpoints, which keep their flows of UDP as long as they serve.
  ///
  /// One that gets no new ones gives way to those that do where a frontend has no room for all.
  fileprivate func keepers(beside servers: [ClusterService.Endpoint]) -> [SocketAddress] {
    guard transport == .udp, endpoints.count > servers.count else { return [] }
    let chosen: Set<SocketAddress> = Set(servers.map(\.address))
    let others: [SocketAddress] = endpoints.map(\.address).filter { !chosen.contains($0) }
    return Array(others.prefix(max(Frontend.replicaCountMax - servers.count, 0)))
  }
}

extension ClusterService {
  /// What it takes of `ServicePlan.entryCountMax`.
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
