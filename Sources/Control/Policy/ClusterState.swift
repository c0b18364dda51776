// SPDX-License-Identifier: Apache-2.0

package import Inet

/// The body of `PUT /kubernetes`: all that one node has to know of its cluster.
///
/// Each replaces the one before. Lists are sorted, so equal clusters give equal values.
package struct ClusterState: Codable, Equatable, Sendable {
  /// What is known of the node itself.
  package struct Node: Codable, Equatable, Sendable {
    /// Its label `topology.kubernetes.io/zone`.
    package var zone: String?
    /// Its internal and external addresses.
    package var addresses: [IPv4Address]
    /// Whether it is being deleted, or the cluster's autoscaler is about to do that.
    package var isLeaving: Bool

    /// Describes a node.
    package init(zone: String? = nil, addresses: [IPv4Address] = [], isLeaving: Bool = false) {
      self.zone = zone
      self.addresses = addresses
      self.isLeaving = isLeaving
    }

    private enum CodingKeys: String, CodingKey {
      case zone, addresses
      case isLeaving = "leaving"
    }
  }

  /// Bytes of the longest body: room for 150,000 pods, which Kubernetes is made for.
  package static let lengthMax: Int = 64 << 20

  /// Pods that have a node, also before they have an address.
  ///
  /// Not those that have ended or are on their host's network. No address comes twice.
  package var pods: [Workload] = []
  /// The labels of each namespace.
  package var namespaces: [String: [String: String]] = [:]
  /// As the API server has checked them.
  package var policies: [NetworkPolicy] = []
  /// Those with a cluster IP of IPv4.
  package var services: [ClusterService] = []
  /// Whether Weft serves node ports, external addresses and the host's own connections, too.
  package var replacesProxy: Bool = false
  /// Nil if the sender does not say.
  package var node: Node?
  /// What the next `ClusterChange` calls this state; nil if its sender makes none.
  package var revision: UInt64?

  /// An empty cluster.
  package init() {}

  private enum CodingKeys: String, CodingKey {
    case pods, namespaces, policies, services, node, revision
    case replacesProxy = "replaces_proxy"
  }
}

/// A Service of Kubernetes with its endpoints.
package struct ClusterService: Codable, Equatable, Sendable {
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

    /// Who gets new connections: the ready ones, and without any the terminating ones.
    package func serving(onlyLocal: Bool) -> [Endpoint] {
      let near = endpoints.filter { $0.isLocal || !onlyLocal }
      let ready = near.filter(\.isReady)
      return ready.isEmpty ? near.filter(\.isTerminating) : ready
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
      case address
      case isReady = "ready"
      case isTerminating = "terminating"
      case isLocal = "local"
    }
  }

  /// `namespace/name`.
  package var name: String
  /// What pods connect to.
  package var clusterIP: IPv4Address
  /// Its ports.
  package var ports: [Port]
  /// Its external IPs, and those of its load balancer.
  package var externalIPs: [IPv4Address] = []
  /// `sessionAffinity: ClientIP`.
  package var hasAffinity: Bool = false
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
    case name, ports
    case clusterIP = "cluster_ip"
    case externalIPs = "external_ips"
    case hasAffinity = "affinity"
    case isInternalLocal = "internal_local"
    case isExternalLocal = "external_local"
  }
}
