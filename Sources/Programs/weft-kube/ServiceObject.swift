// SPDX-License-Identifier: Apache-2.0

import Inet
import Policy
import Reports

/// What is kept of a Service.
struct ServiceObject: Watched {
  /// Of a Service or of a slice; the API server does not check the numbers of the latter.
  struct Port: Decodable, Equatable {
    let name: String?
    let `protocol`: String?
    let port: Int?
    let nodePort: UInt16?

    var number: UInt16? { port.flatMap { $0 > 0 ? UInt16(exactly: $0) : nil } }
    var transport: PortTransport? { PortTransport(rawValue: self.protocol ?? "TCP") }
  }

  struct Spec: Decodable, Equatable {
    struct Affinity: Decodable, Equatable {
      struct Client: Decodable, Equatable { let timeoutSeconds: Int? }

      let clientIP: Client?
    }

    let clusterIP: String?
    let clusterIPs: [String]?
    let ports: [Port]?
    let externalIPs: [String]?
    let loadBalancerSourceRanges: [String]?
    let healthCheckNodePort: UInt16?
    let sessionAffinity: String?
    let sessionAffinityConfig: Affinity?
    let internalTrafficPolicy: String?
    let externalTrafficPolicy: String?
  }

  struct Status: Decodable, Equatable {
    struct Entrance: Decodable, Equatable {
      let ip: String?
      let ipMode: String?
    }

    struct Balancer: Decodable, Equatable { let ingress: [Entrance]? }

    let loadBalancer: Balancer?
  }

  static let paths: [String] = ["/api/v1/services"]

  let metadata: ObjectMetadata
  let spec: Spec
  let status: Status?

  var key: String { metadata.fullName }

  /// As a node sees it; nil without a cluster IP of IPv4, and if it asks for another proxy.
  func service(with slices: [SliceObject], at node: String) -> ClusterService? {
    let addresses = (spec.clusterIPs ?? [spec.clusterIP ?? ""]).compactMap { IPv4Address($0) }
    guard let address = addresses.first, !metadata.isHeadless,
      metadata.labels?["service.kubernetes.io/service-proxy-name"] == nil
    else { return nil }
    let ports = (spec.ports ?? []).compactMap { port -> ClusterService.Port? in
      guard let number = port.number, let transport = port.transport else { return nil }
      // One that moves between slices is in both for a moment.
      var seen: Set<SocketAddress> = []
      let endpoints = slices.flatMap { $0.endpoints(of: port, at: node) }
        .sorted { $0.rank < $1.rank }.filter { seen.insert($0.address).inserted }
      let nodePort: UInt16? = port.nodePort == 0 ? nil : port.nodePort
      return .init(transport: transport, port: number, nodePort: nodePort, endpoints: endpoints)
    }
    var service = ClusterService(name: key, clusterIP: address, ports: ports)
    let external = Set((spec.externalIPs ?? []).compactMap { IPv4Address($0) })
    let (balancers, sources) = (balancerAddresses, sourceRanges)
    if sources.isEmpty || balancers.isEmpty {
      service.externalIPs = external.union(balancers).sorted()
    } else {
      service.externalIPs = external.subtracting(balancers).sorted()
      service.restriction = .init(of: balancers.sorted(), to: sources)
    }
    service.hasAffinity = spec.sessionAffinity == "ClientIP"
    service.affinitySeconds = spec.sessionAffinityConfig?.clientIP?.timeoutSeconds
    service.healthPort = spec.healthCheckNodePort == 0 ? nil : spec.healthCheckNodePort
    service.isInternalLocal = spec.internalTrafficPolicy == "Local"
    service.isExternalLocal = spec.externalTrafficPolicy == "Local"
    return service
  }

  /// Not those of a balancer that makes connections of its own, which nobody is to pass by.
  private var balancerAddresses: Set<IPv4Address> {
    let entrances = (status?.loadBalancer?.ingress ?? []).filter { $0.ipMode != "Proxy" }
    return Set(entrances.compactMap { IPv4Address($0.ip ?? "") })
  }

  /// Those of IPv4; none if they admit everybody.
  ///
  /// The API server lets blanks around them pass, and numbers that begin with zeros.
  private var sourceRanges: [IPv4Prefix] {
    let ranges: [IPv4Prefix] = (spec.loadBalancerSourceRanges ?? []).compactMap { text in
      let numbers = text.split { !$0.isNumber }.compactMap { UInt8($0) }
      guard !text.contains(":"), numbers.count == 5 else { return nil }
      let bits: UInt32 = numbers.prefix(4).reduce(0) { $0 << 8 | UInt32($1) }
      return IPv4Prefix(IPv4Address(bits: bits), clamping: numbers[4])
    }
    return ranges.contains { $0.length == 0 } ? [] : ranges
  }
}

/// What is kept of an EndpointSlice.
struct SliceObject: Watched {
  struct Conditions: Decodable, Equatable {
    let ready: Bool?
    let serving: Bool?
    let terminating: Bool?
  }

  struct Hints: Decodable, Equatable {
    struct Place: Decodable, Equatable { let name: String? }

    let forZones: [Place]?
    let forNodes: [Place]?
  }

  struct Endpoint: Decodable, Equatable {
    let addresses: [String]?
    let conditions: Conditions?
    let hints: Hints?
    let nodeName: String?
    /// Has the node before Kubernetes 1.21.
    let topology: [String: String]?
  }

  static let paths: [String] = ["v1", "v1beta1"].map {
    "/apis/discovery.k8s.io/\($0)/endpointslices"
  }
  /// Each may have 1,000 endpoints.
  static let pageLength: Int = 40

  let metadata: ObjectMetadata
  let addressType: String?
  let ports: [ServiceObject.Port]?
  let endpoints: [Endpoint]?

  var key: String { metadata.fullName }
  /// The key of its Service.
  var owner: String {
    "\(metadata.namespace ?? "")/\(metadata.labels?["kubernetes.io/service-name"] ?? "")"
  }

  /// Those that can answer for a port of the Service.
  func endpoints(of port: ServiceObject.Port, at node: String) -> [ClusterService.Endpoint] {
    let name = port.name ?? ""
    let own = ports?.first { $0.name ?? "" == name && $0.transport == port.transport }
    guard let number = own?.number, addressType != "FQDN", !metadata.isHeadless else { return [] }
    return (endpoints ?? []).compactMap { one in
      let isReady = one.conditions?.ready ?? true
      let isTerminating = one.conditions?.terminating ?? false
      guard let address = IPv4Address(one.addresses?.first ?? ""),
        isReady || isTerminating && one.conditions?.serving != false
      else { return nil }
      var endpoint = ClusterService.Endpoint(
        SocketAddress(address, port: number), isReady: isReady, isTerminating: isTerminating,
        isLocal: (one.nodeName ?? one.topology?["kubernetes.io/hostname"]) == node)
      let (zones, nodes) = (one.hints?.forZones ?? [], one.hints?.forNodes ?? [])
      if !zones.isEmpty { endpoint.zones = zones.compactMap(\.name) }
      if !nodes.isEmpty { endpoint.isForThisNode = nodes.contains { $0.name == node } }
      return endpoint
    }
  }
}

extension ObjectMetadata {
  /// Whether it has the label by which kube-proxy leaves a Service or a slice out.
  fileprivate var isHeadless: Bool { labels?["service.kubernetes.io/headless"] != nil }
}

extension ClusterService.Endpoint {
  fileprivate var rank: (IPv4Address, UInt16, Int) {
    (address.address, address.port, isReady ? 0 : 1)
  }
}
