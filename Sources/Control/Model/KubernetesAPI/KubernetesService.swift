// SPDX-License-Identifier: Apache-2.0

package import Inet
package import Policy

/// A Kubernetes Service with its endpoints.
package struct KubernetesService: Codable, Equatable, Sendable {
  package struct Port: Codable, Equatable, Sendable {
    package var transport: PolicyPortProtocol
    /// The port on the cluster IP and the external IPs.
    package var port: UInt16
    /// The port on every node address.
    package var nodePort: UInt16?
    /// The endpoints that are ready, or terminating but still serving.
    package var endpoints: [Endpoint]

    package init(
      transport: PolicyPortProtocol, port: UInt16, nodePort: UInt16? = nil, endpoints: [Endpoint]
    ) {
      self.transport = transport
      self.port = port
      self.nodePort = nodePort
      self.endpoints = endpoints
    }

    /// The backends under traffic policy `Local`: this node's ready endpoints, or else its
    /// terminating ones.
    package var localServers: [Endpoint] {
      let ready = endpoints.filter { $0.isLocal && $0.isReady }
      return ready.isEmpty ? endpoints.filter { $0.isLocal && $0.isTerminating } : ready
    }

    /// Returns the backends under traffic policy `Cluster`. Node or zone hints apply only if all
    /// ready endpoints have them and at least one matches.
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

  /// A Service backend. It may be outside the overlay, like the API server.
  package struct Endpoint: Codable, Equatable, Sendable {
    package var address: SocketAddress
    package var isReady: Bool
    package var isTerminating: Bool
    /// Whether the endpoint is on this node.
    package var isLocal: Bool
    /// Whether the endpoint's node hints include this node; nil without such hints.
    package var isForThisNode: Bool?
    /// The endpoint's zone hints, if any.
    package var zones: [String]?
    /// The address of an IPv6 endpoint, for which `address` supplies only the port.
    package var ipv6: IPv6Address?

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
    /// The load balancer's addresses.
    package var addresses: [IPv4Address]
    /// The client subnets allowed to connect.
    package var sources: [IPv4Prefix]

    package init(of addresses: [IPv4Address], to sources: [IPv4Prefix]) {
      self.addresses = addresses
      self.sources = sources
    }
  }

  /// The IPv6 addresses and endpoints of a Service.
  package struct IPv6Settings: Codable, Equatable, Sendable {
    package var clusterIP: IPv6Address
    /// The Service's ports with their IPv6 endpoints.
    package var ports: [Port]
    package var externalIPs: [IPv6Address] = []
    /// The load balancer addresses that only `sources` may connect to.
    package var restricted: [IPv6Address] = []
    /// The client subnets allowed to connect to `restricted`.
    package var sources: [IPv6Prefix] = []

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
  /// The Service's IPv6 addresses and ports; nil without an IPv6 cluster IP.
  package var ipv6: IPv6Settings?
  /// 0.0.0.0 for an IPv6-only Service, whose `ports` is empty.
  package var clusterIP: IPv4Address
  package var ports: [Port]
  /// The external and load balancer IPs without a source restriction.
  package var externalIPs: [IPv4Address] = []
  /// The addresses restricted by `loadBalancerSourceRanges`, if any.
  package var restriction: SourceRanges?
  /// `sessionAffinity: ClientIP`.
  package var hasAffinity: Bool = false
  /// The session affinity timeout; nil for the default.
  package var affinitySeconds: Int?
  /// The `healthCheckNodePort`, on which load balancers probe for local endpoints.
  package var healthPort: UInt16?
  /// `internalTrafficPolicy: Local`.
  package var isInternalLocal: Bool = false
  /// `externalTrafficPolicy: Local`.
  package var isExternalLocal: Bool = false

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
