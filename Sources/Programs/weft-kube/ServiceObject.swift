// SPDX-License-Identifier: Apache-2.0

import Inet
import KubernetesAPI
import Policy

/// The fields of a Kubernetes Service that Weft uses.
struct ServiceObject: WatchableResource {
  /// A Service or EndpointSlice port. The API server does not validate slice port numbers.
  struct Port: Decodable, Equatable {
    let name: String?
    let `protocol`: String?
    let port: Int?
    let nodePort: UInt16?

    var number: UInt16? { port.flatMap { $0 > 0 ? UInt16(exactly: $0) : nil } }
    var transport: PolicyPortProtocol? { PolicyPortProtocol(rawValue: self.protocol ?? "TCP") }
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
    struct Ingress: Decodable, Equatable {
      let ip: String?
      let ipMode: String?
    }

    struct Balancer: Decodable, Equatable { let ingress: [Ingress]? }

    let loadBalancer: Balancer?
  }

  static let paths: [String] = ["/api/v1/services"]

  let metadata: ObjectMetadata
  let spec: Spec
  let status: Status?

  var key: String { metadata.fullName }

  /// Builds the Service as seen from `node`. Returns nil if it has no cluster IP or selects another
  /// proxy.
  func service(with slices: [EndpointSliceObject], at node: String) -> KubernetesService? {
    let texts: [String] = spec.clusterIPs ?? [spec.clusterIP ?? ""]
    let address: IPv4Address? = texts.compactMap { IPv4Address($0) }.first
    let other: IPv6Address? = texts.compactMap { IPv6Address($0) }.first
    guard address != nil || other != nil, !metadata.isHeadless,
      metadata.labels?["service.kubernetes.io/service-proxy-name"] == nil
    else { return nil }
    var service = KubernetesService(
      name: key, clusterIP: address ?? IPv4Address(bits: 0),
      ports: address == nil ? [] : ports(with: slices.filter { !$0.isIPv6 }, at: node))
    service.ipv6 = other.map { part(at: $0, ports(with: slices.filter(\.isIPv6), at: node)) }
    let external = Set((spec.externalIPs ?? []).compactMap { IPv4Address($0) })
    let (balancers, sources) = (Set(balancerAddresses.compactMap { IPv4Address($0) }), sourceRanges)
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

  private func ports(
    with slices: [EndpointSliceObject], at node: String
  ) -> [KubernetesService.Port] {
    (spec.ports ?? []).compactMap { port -> KubernetesService.Port? in
      guard let number = port.number, let transport = port.transport else { return nil }
      // Deduplicate: an endpoint moving between slices is briefly in both.
      var seen: Set<[UInt128]> = []
      let endpoints = slices.flatMap { $0.endpoints(of: port, at: node) }
        .sorted { $0.rank < $1.rank }.filter {
          seen.insert([$0.rank.0, UInt128($0.rank.1)]).inserted
        }
      let nodePort: UInt16? = port.nodePort == 0 ? nil : port.nodePort
      return .init(transport: transport, port: number, nodePort: nodePort, endpoints: endpoints)
    }
  }

  private func part(
    at address: IPv6Address, _ ports: [KubernetesService.Port]
  ) -> KubernetesService.IPv6Settings {
    var part = KubernetesService.IPv6Settings(clusterIP: address, ports: ports)
    let external: Set<IPv6Address> = Set((spec.externalIPs ?? []).compactMap { IPv6Address($0) })
    let balancers: Set<IPv6Address> = Set(balancerAddresses.compactMap { IPv6Address($0) })
    let sources: [IPv6Prefix] = (spec.loadBalancerSourceRanges ?? []).compactMap {
      IPv6Prefix($0.filter { !$0.isWhitespace })
    }
    if sources.isEmpty || sources.contains(where: { $0.length == 0 }) {
      part.externalIPs = external.union(balancers).sorted()
    } else {
      part.externalIPs = external.subtracting(balancers).sorted()
      (part.restricted, part.sources) = (balancers.sorted(), sources)
    }
    return part
  }

  /// The load balancer IPs, except those with `ipMode: Proxy`, which must not be bypassed.
  private var balancerAddresses: [String] {
    let entrances = (status?.loadBalancer?.ingress ?? []).filter { $0.ipMode != "Proxy" }
    return entrances.compactMap(\.ip)
  }

  /// The IPv4 source ranges; empty if all sources are allowed. Tolerates whitespace and leading
  /// zeros, as the API server does.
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

/// The fields of a Kubernetes EndpointSlice that Weft uses.
struct EndpointSliceObject: WatchableResource {
  struct Conditions: Decodable, Equatable {
    let ready: Bool?
    let serving: Bool?
    let terminating: Bool?
  }

  struct Hints: Decodable, Equatable {
    struct NamedTarget: Decodable, Equatable { let name: String? }

    let forZones: [NamedTarget]?
    let forNodes: [NamedTarget]?
  }

  struct Endpoint: Decodable, Equatable {
    let addresses: [String]?
    let conditions: Conditions?
    let hints: Hints?
    let nodeName: String?
    /// Holds the node name before Kubernetes 1.21.
    let topology: [String: String]?
  }

  static let paths: [String] = ["v1", "v1beta1"].map {
    "/apis/discovery.k8s.io/\($0)/endpointslices"
  }
  /// Small, because a slice can have 1,000 endpoints.
  static let pageLength: Int = 40

  let metadata: ObjectMetadata
  let addressType: String?
  let ports: [ServiceObject.Port]?
  let endpoints: [Endpoint]?

  var key: String { metadata.fullName }
  var isIPv6: Bool { addressType == "IPv6" }
  /// The key of the owning Service.
  var owner: String {
    "\(metadata.namespace ?? "")/\(metadata.labels?["kubernetes.io/service-name"] ?? "")"
  }

  /// Returns the ready, or terminating but serving, endpoints of a Service port.
  func endpoints(of port: ServiceObject.Port, at node: String) -> [KubernetesService.Endpoint] {
    let name = port.name ?? ""
    let own = ports?.first { $0.name ?? "" == name && $0.transport == port.transport }
    guard let number = own?.number, addressType != "FQDN", !metadata.isHeadless else { return [] }
    return (endpoints ?? []).compactMap { one in
      let isReady = one.conditions?.ready ?? true
      let isTerminating = one.conditions?.terminating ?? false
      let text: String = one.addresses?.first ?? ""
      let ipv6: IPv6Address? = isIPv6 ? IPv6Address(text) : nil
      guard let address = isIPv6 ? ipv6.map({ _ in IPv4Address(bits: 0) }) : IPv4Address(text),
        isReady || isTerminating && one.conditions?.serving != false
      else { return nil }
      var endpoint = KubernetesService.Endpoint(
        SocketAddress(address, port: number), isReady: isReady, isTerminating: isTerminating,
        isLocal: (one.nodeName ?? one.topology?["kubernetes.io/hostname"]) == node)
      endpoint.ipv6 = ipv6
      let (zones, nodes) = (one.hints?.forZones ?? [], one.hints?.forNodes ?? [])
      if !zones.isEmpty { endpoint.zones = zones.compactMap(\.name) }
      if !nodes.isEmpty { endpoint.isForThisNode = nodes.contains { $0.name == node } }
      return endpoint
    }
  }
}

extension ObjectMetadata {
  /// Whether the object has the headless label, which makes kube-proxy ignore it.
  fileprivate var isHeadless: Bool { labels?["service.kubernetes.io/headless"] != nil }
}

extension KubernetesService.Endpoint {
  fileprivate var rank: (UInt128, UInt16, Int) {
    (ipv6?.number ?? UInt128(address.address.bits), address.port, isReady ? 0 : 1)
  }
}
