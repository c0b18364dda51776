// SPDX-License-Identifier: Apache-2.0

internal import HostNetwork
internal import Inet
internal import Policy
internal import Reports
internal import Routing

/// What one host does for the services of a view.
struct ServicePlan {
  private typealias Weights = [IPv4Address: UInt16]

  /// Entries of all services: one for each address and port, and one for each replica behind it.
  static let entryCountMax: Int = 1 << 19

  /// For containers, and for what the host sends by weft0.
  private(set) var frontends: [Frontend] = []
  /// For the packet filter.
  private(set) var entrances: [Entrance] = []
  /// The addresses of this node's pods, in order; the packet filter hides no outsider from them.
  private(set) var localPods: [IPv4Address] = []
  /// The services for which the host needs an address that it has not, with their subnets.
  private(set) var unexposed: [String: IPv4Prefix] = [:]
  /// The services that have lost an address or port to another one, made at the same time.
  private(set) var rivals: Set<String> = []
  /// The services that there is no room for, the largest first; they are not served here.
  private(set) var omitted: [String] = []
  /// Entries of the others.
  private(set) var entryCount: Int = 0

  private let view: ClusterView
  /// That of weft0, behind which all replicas are that are no containers.
  private let gateway: MACAddress?
  private var taken: Set<String> = []

  init(_ view: ClusterView, _ services: [BalancedServiceReport], gateway: MACAddress?) {
    self.view = view
    self.gateway = gateway
    let foreign: [ClusterService] = view.kubernetes?.services.sorted ?? []
    let sizes: [(Int, String)] =
      services.map { ($0.entryCount, $0.service.name) } + foreign.map { ($0.entryCount, $0.name) }
    entryCount = sizes.reduce(0) { $0 + $1.0 }
    if entryCount > Self.entryCountMax {
      for (size, name) in sizes.sorted(by: >) where entryCount > Self.entryCountMax {
        omitted.append(name)
        entryCount -= size
      }
    }
    let left: Set<String> = Set(omitted)
    for report in services where !left.contains(report.service.name) { add(report) }
    let pods = Set(view.kubernetes?.pods.flatMap(\.addresses) ?? [])
    localPods = view.ports.filter { port, member in
      // One that is held may be a pod: that was lost with its rules.
      if view.held[port]?.contains(.ingress) == true { return true }
      if view.kubernetes != nil, member.pod != nil { return true }
      return member.addresses.contains(where: pods.contains)
    }.flatMap(\.value.addresses).sorted()
    guard let state = view.kubernetes else { return }
    for service in foreign where !left.contains(service.name) {
      for port in service.ports where port.transport != .sctp {
        addFrontends(port, of: service, pods: pods)
        if state.replacesProxy { addEntrances(port, of: service) }
      }
    }
  }

  private mutating func add(_ frontend: Frontend, of name: String) {
    let isFree = taken.insert("\(frontend.address) \(frontend.isUDP)").inserted
    if isFree { frontends.append(frontend) } else { rivals.insert(name) }
  }

  private mutating func add(_ entrance: Entrance, of name: String) {
    let isFree = taken.insert(entrance.key).inserted
    if isFree { entrances.append(entrance) } else { rivals.insert(name) }
  }

  private func replica(_ address: SocketAddress, weight: UInt16) -> Frontend.Replica? {
    (view.inhabitants[address.address]?.member.mac ?? gateway).map {
      Frontend.Replica(address, mac: $0, weight: weight)
    }
  }

  // MARK: Weft's own

  /// Who gets new connections: those in the best state that there is.
  private static func serving(_ replicas: [BalancedServiceReport.Replica]) -> Weights {
    for state in [BalancedServiceReport.State.up, .unchecked, .unreachable] {
      let found = replicas.filter { $0.state == state && $0.weight > 0 }
      if !found.isEmpty { return Weights(found.map { ($0.address, $0.weight) }) { $1 } }
    }
    return [:]
  }

  private mutating func add(_ report: BalancedServiceReport) {
    let service = report.service
    guard let prefix = service.prefix else { return }
    let weights = Self.serving(report.replicas)
    // Those that are being drained keep their flows of UDP.
    let listed = report.replicas.filter { weights[$0.address] != nil || $0.state == .up }
    for port in service.ports {
      let replicas = listed.compactMap {
        replica(SocketAddress($0.address, port: port.target), weight: $0.weight)
      }
      let frontend = Frontend(
        SocketAddress(prefix.address, port: port.port), isUDP: port.isUDP,
        choice: service.balance.choices.engine, replicas: replicas)
      add(frontend, of: service.name)
    }
    let local = report.replicas.filter { view.inhabitants[$0.address]?.isLocal == true }
    let hasOutsider = report.replicas.contains { view.inhabitants[$0.address] == nil }
    // The host would not take its own packets back from weft0, to route them to an outsider.
    let direct = service.mode == .host ? Self.serving(local) : hasOutsider ? weights : nil
    for published in service.publish {
      guard let port = service.port(behind: published) else { continue }
      var entrance = Entrance(nil, port: published.port, isUDP: port.isUDP)
      entrance.choice = service.balance.choices.kernel
      let target = direct == nil ? port.port : port.target
      for (address, weight) in direct ?? [prefix.address: 1] where view.isExposed(to: service) {
        entrance.targets[SocketAddress(address, port: target)] = weight
      }
      add(entrance, of: service.name)
    }
    let publishes = !service.publish.isEmpty && (service.mode == .ingress || !local.isEmpty)
    let checks = service.check != nil && !local.isEmpty
    if publishes || checks || hasOutsider, !view.isExposed(to: service) {
      unexposed[service.name] = IPv4Prefix(prefix.network, clamping: prefix.length)
    }
  }

  // MARK: Those of Kubernetes

  private mutating func addFrontends(
    _ port: ClusterService.Port, of service: ClusterService, pods: Set<IPv4Address>
  ) {
    let hasProxy = view.kubernetes?.replacesProxy == false
    for address in [service.clusterIP] + service.externalIPs {
      let onlyLocal = service.isInternalLocal && address == service.clusterIP
      let serving = port.serving(onlyLocal: onlyLocal).map(\.address)
      let known = serving.filter {
        view.inhabitants[$0.address] != nil || !pods.contains($0.address)
      }
      // Their hosts tell nothing, as those of an earlier version do: the packet filter finds them.
      if known.isEmpty, !serving.isEmpty { continue }
      // A load balancer may do more than to pass connections on.
      if hasProxy, address != service.clusterIP { continue }
      let frontend = Frontend(
        SocketAddress(address, port: port.port), isUDP: port.transport == .udp,
        choice: service.hasAffinity ? .clientHash : .connectionHash,
        replicas: known.compactMap { replica($0, weight: 1) }, answersARP: false)
      add(frontend, of: service.name)
    }
  }

  private mutating func addEntrances(_ port: ClusterService.Port, of service: ClusterService) {
    let isUDP = port.transport == .udp
    var all = ([service.clusterIP] + service.externalIPs).map {
      Entrance($0, port: port.port, isUDP: isUDP)
    }
    if let number = port.nodePort { all.append(Entrance(nil, port: number, isUDP: isUDP)) }
    for var entrance in all {
      let isInternal = entrance.address == service.clusterIP
      let onlyLocal = isInternal ? service.isInternalLocal : service.isExternalLocal
      for one in port.serving(onlyLocal: onlyLocal) { entrance.targets[one.address] = 1 }
      entrance.choice = service.hasAffinity ? .clientHash : .random
      entrance.keepsSource = onlyLocal && !isInternal
      add(entrance, of: service.name)
    }
  }
}

extension BalancedServiceReport {
  /// What it takes of `ServicePlan.entryCountMax`.
  var entryCount: Int { (service.ports.count + service.publish.count) * (1 + replicas.count) }
}

extension ClusterService {
  /// What it takes of `ServicePlan.entryCountMax`.
  fileprivate var entryCount: Int {
    ports.reduce(0) { sum, port in
      sum + (1 + externalIPs.count + (port.nodePort == nil ? 0 : 1)) * (1 + port.endpoints.count)
    }
  }
}

extension BalancedService.Balance {
  fileprivate var choices: (engine: Frontend.Choice, kernel: Entrance.Choice) {
    switch self {
    case .roundRobin: (.roundRobin, .roundRobin)
    case .random: (.random, .random)
    case .maglev: (.connectionHash, .connectionHash)
    case .affinity: (.clientHash, .clientHash)
    }
  }
}
