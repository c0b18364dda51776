// SPDX-License-Identifier: Apache-2.0

package import Inet

/// A Service of Kubernetes with its endpoints.
package struct KubernetesService: Codable, Equatable, Sendable {
  /// One of its ports.
  package struct Port: Codable, Equatable, Sendable {
    /// What it is a port of.
    package var transport: PortTransport
    /// At the cluster IP and the external addresses.
    package var port: UInt16
    /// At every address of each node.
    package var nodePort: UInt16?
    /// Those that are ready, or are terminating and still serve.
    package var endpoints: [Endpoint]

    /// Describes a port.
    package init(
      transport: PortTransport, port: UInt16, nodePort: UInt16? = nil, endpoints: [Endpoint]
    ) {
      self.transport = transport
      self.port = port
      self.nodePort = nodePort
      self.endpoints = endpoints
    }

    /// Who gets new connections under the policy `Local`: this node's ready endpoints, and without
    /// any its terminating ones.
    package var localServers: [Endpoint] {
      let ready = endpoints.filter { $0.isLocal && $0.isReady }
      return ready.isEmpty ? endpoints.filter { $0.isLocal && $0.isTerminating } : ready
    }

    /// The same under the policy `Cluster`, at a node in a zone.
    ///
    /// Hints of a kind count if all ready endpoints have some, and one is for this node.
    package func servers(in zone: String?) -> [Endpoint] {
      let ready = endpoints.filter(\.isReady)
      let byNode: [Bool] = ready.compactMap(\.isForThisNode)
      let byZone: [Bool] = ready.compactMap { $0.zones?.contains { $0 == zone } }
      for hints in [byNode, byZone] where hints.count == ready.count && hints.contains(true) {
        return zip(ready, hints).filter(\.1).map(\.0)
      }
      return ready.isEmpty ? endpoints.filter(\.isTerminating) : ready
    }

    private enum CodingKeys: String, CodingKey {
      case transport, port, endpoints
      case nodePort = "node_port"
    }
  }

  /// One who answers; it may be outside of the overlay, as the API server is.
  package struct Endpoint: Codable, Equatable, Sendable {
    /// Where it listens.
    package var address: SocketAddress
    /// Whether it wants new connections.
    package var isReady: Bool
    /// Whether it is about to end.
    package var isTerminating: Bool
    /// Whether it is on this node.
    package var isLocal: Bool
    /// Whether its hints name this node; nil if they name no node.
    package var isForThisNode: Bool?
    /// The zones that its hints name; nil if they name none.
    package var zones: [String]?
    /// In an `IPv6Settings`, where it listens; `address` has only the port then.
    package var ipv6: IPv6Address?

    /// Describes an endpoint.
    package init(
      _ address: SocketAddress, isReady: Bool = true, isTerminating: Bool = false,
      isLocal: Bool = false
    ) {
      self.address = address
      self.isReady = isReady
      self.isTerminating = isTerminating
      self.isLocal = isLocal
    }

    private enum CodingKeys: String, CodingKey {
      case address, zones, ipv6
      case isForThisNode = "for_this_node"
      case isReady = "ready"
      case isTerminating = "terminating"
      case isLocal = "local"
    }
  }

  /// `loadBalancerSourceRanges`.
  package struct SourceRanges: Codable, Equatable, Sendable {
    /// Those of the load balancer.
    package var addresses: [IPv4Address]
    /// Who may connect there.
    package var sources: [IPv4Prefix]

    /// Pairs them.
    package init(of addresses: [IPv4Address], to sources: [IPv4Prefix]) {
      self.addresses = addresses
      self.sources = sources
    }
  }

  /// What is different for IPv6.
  package struct IPv6Settings: Codable, Equatable, Sendable {
    /// What pods connect to.
    package var clusterIP: IPv6Address
    /// Its ports, with the endpoints of this family.
    package var ports: [Port]
    /// As those of the Service.
    package var externalIPs: [IPv6Address] = []
    /// The addresses that are for `sources` only.
    package var restricted: [IPv6Address] = []
    /// Who may connect there.
    package var sources: [IPv6Prefix] = []

    /// A plain one.
    package init(clusterIP: IPv6Address, ports: [Port]) {
      self.clusterIP = clusterIP
      self.ports = ports
    }

    private enum CodingKeys: String, CodingKey {
      case ports, restricted, sources
      case clusterIP = "cluster_ip"
      case externalIPs = "external_ips"
    }
  }

  /// `namespace/name`.
  package var name: String
  /// Nil if it has no cluster IP of IPv6.
  package var ipv6: IPv6Settings?
  /// What pods connect to; 0.0.0.0, and it has no ports, if it is there in IPv6 only.
  package var clusterIP: IPv4Address
  /// Its ports.
  package var ports: [Port]
  /// Its external IPs, and those of its load balancer, that are for everybody.
  package var externalIPs: [IPv4Address] = []
  /// Its addresses that are for some clients only; nil if none is.
  package var restriction: SourceRanges?
  /// `sessionAffinity: ClientIP`.
  package var hasAffinity: Bool = false
  /// Its timeout; nil: the usual one.
  package var affinitySeconds: Int?
  /// Where its load balancer asks each node whether that has endpoints; nil if it does not.
  package var healthPort: UInt16?
  /// `internalTrafficPolicy: Local`: the cluster IP leads to this node's endpoints only.
  package var isInternalLocal: Bool = false
  /// `externalTrafficPolicy: Local`: the same for what comes from outside.
  package var isExternalLocal: Bool = false

  /// A plain service.
  package init(name: String, clusterIP: IPv4Address, ports: [Port]) {
    self.name = name
    self.clusterIP = clusterIP
    self.ports = ports
  }

  private enum CodingKeys: String, CodingKey {
    case name, ports, restriction, ipv6
    case affinitySeconds = "affinity_seconds"
    case healthPort = "health_port"
    case clusterIP = "cluster_ip"
    case externalIPs = "external_ips"
    case hasAffinity = "affinity"
    case isInternalLocal = "internal_local"
    case isExternalLocal = "external_local"
  }
}
