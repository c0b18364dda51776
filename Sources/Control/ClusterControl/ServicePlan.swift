// SPDX-License-Identifier: Apache-2.0

internal import ControlEvents
internal import ControlTypes
internal import HostNetwork
internal import Inet
internal import Policy
internal import Reports
internal import Routing

/// The frontends that one host needs for the services in a cluster view.
struct ServicePlan {
  private typealias Weights = [IPv4Address: UInt16]

  /// The limit across all services, counting each frontend and each replica behind it.
  static let entryCountMax: Int = 1 << 19

  /// Data plane frontends, for containers and for host traffic through weft0.
  private(set) var frontends: [Frontend] = []
  /// Frontends implemented in nftables.
  private(set) var hostFrontends: [ServiceFrontend] = []
  /// The sorted addresses of local pods. External traffic to them is not masqueraded.
  private(set) var localPods: [IPv4Address] = []
  /// The services that need a host address that is missing, with their subnets.
  private(set) var unexposed: [String: IPv4Prefix] = [:]
  /// The services that lost an address or port conflict with a concurrently created service.
  private(set) var rivals: Set<String> = []
  /// The services left inactive to stay within `entryCountMax`, largest first.
  private(set) var omitted: [String] = []
  /// The entries used by active services.
  private(set) var entryCount: Int = 0

  private let view: ClusterView
  /// The MAC address of weft0, the next hop for replicas that are not containers.
  private let gateway: MACAddress?
  /// Whether published ports preserve the client address for policy checks.
  private var keepsSource: Bool { view.own.gateway != nil }
  private var taken: (frontends: Set<FrontendKey>, hostFrontends: Set<FrontendKey>) = ([], [])

  /// Identifies a frontend for conflict detection.
  private struct FrontendKey: Hashable {
    let key: ServiceFrontend.Key
    let isIPv6: Bool
  }

  init(
    _ view: ClusterView, _ services: [BalancedServiceReport], gateway: MACAddress?,
    localAddresses: Set<UnderlayAddress> = []
  ) {
    var foreign = KubernetesPlanCache()
    foreign.track(view, gateway: gateway, localAddresses: localAddresses)
    self.init(view, services, gateway: gateway, foreign: &foreign)
  }

  /// `foreign` must already be up to date with `view`.
  init(
    _ view: ClusterView, _ services: [BalancedServiceReport], gateway: MACAddress?,
    foreign: inout KubernetesPlanCache
  ) {
    self.view = view
    self.gateway = gateway
    let sizes: [(Int, String)] =
      services.map { ($0.entryCount, $0.service.name) }
      + foreign.entries.map { ($0.entryCount, $0.name) }
    entryCount = sizes.reduce(0) { $0 + $1.0 }
    if entryCount > Self.entryCountMax {
      for (size, name) in sizes.sorted(by: >) where entryCount > Self.entryCountMax {
        omitted.append(name)
        entryCount -= size
      }
    }
    let left: Set<String> = Set(omitted)
    for report in services where !left.contains(report.service.name) { add(report) }
    localPods = view.ports.filter { port, member in
      // A fail-closed container may be a pod whose identity was lost with its rules.
      if view.held[port]?.contains(.ingress) == true { return true }
      if view.kubernetes != nil, member.pod != nil { return true }
      return member.addresses.contains { view.kubernetes?.hasPod(at: $0) == true }
    }.flatMap(\.value.addresses).sorted()
    for index in foreign.entries.indices {
      let name: String = foreign.entries[index].name
      guard !left.contains(name), let plan = foreign.plan(at: index) else { continue }
      for frontend in plan.frontends { add(frontend, of: name) }
      for entrance in plan.hostFrontends { add(entrance, of: name) }
    }
  }

  private mutating func add(_ frontend: Frontend, of name: String) {
    let (address, port) = (frontend.address.address, frontend.address.port)
    let key = ServiceFrontend.Key(address, port: port, frontend.isUDP ? .udp : .tcp)
    let isFree = taken.frontends.insert(FrontendKey(key: key, isIPv6: frontend.ipv6 != nil))
      .inserted
    if isFree { frontends.append(frontend) } else { rivals.insert(name) }
  }

  private mutating func add(_ entrance: ServiceFrontend, of name: String) {
    // Non-Kubernetes services occupy the port in both address families.
    let families: [Bool] = entrance.isOfKubernetes ? [entrance.ipv6 != nil] : [false, true]
    let isFree: Bool = families.allSatisfy {
      taken.hostFrontends.insert(FrontendKey(key: entrance.key, isIPv6: $0)).inserted
    }
    if isFree { hostFrontends.append(entrance) } else { rivals.insert(name) }
  }

  private func replica(_ address: SocketAddress, weight: UInt16) -> Frontend.Replica? {
    (view.containerEntries[address.address]?.member.mac ?? gateway).map {
      Frontend.Replica(address, mac: $0, weight: weight)
    }
  }

  // MARK: Non-Kubernetes services

  /// Returns the replicas that get new connections: those in the healthiest non-empty state.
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
    // Draining replicas keep their UDP flows.
    let listed = report.replicas.filter { weights[$0.address] != nil || $0.state == .up }
    for port in service.ports {
      let replicas = listed.compactMap {
        replica(SocketAddress($0.address, port: port.target), weight: $0.weight)
      }
      let frontend = Frontend(
        SocketAddress(prefix.address, port: port.port), isUDP: port.isUDP,
        choice: service.balance.choices.engine, replicas: replicas)
      add(frontend, of: service.name)
      guard view.prefix != nil else { continue }
      // External replicas have no address in the cluster's IPv6 prefix.
      var other = Frontend(
        frontend.address, isUDP: port.isUDP, choice: frontend.choice,
        replicas: replicas.filter { prefix.contains($0.address.address) })
      other.ipv6 = [:]
      add(other, of: service.name)
    }
    let local = report.replicas.filter { view.containerEntries[$0.address]?.isLocal == true }
    let hasOutsider = report.replicas.contains { view.containerEntries[$0.address] == nil }
    // Let nftables pick the replica where needed: the host would not accept its own packets back
    // from weft0 to route them to an external replica, and source NAT depends on the replica.
    let direct =
      service.mode == .host ? Self.serving(local) : hasOutsider || keepsSource ? weights : nil
    for published in service.publish {
      guard let port = service.port(behind: published) else { continue }
      var entrance = ServiceFrontend(nil, port: published.port, isUDP: port.isUDP)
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
}

extension BalancedServiceReport {
  /// The service's cost against `ServicePlan.entryCountMax`.
  var entryCount: Int { (service.ports.count + service.publish.count) * (1 + replicas.count) }
}

extension BalancedService.Algorithm {
  fileprivate var choices: (engine: Frontend.Algorithm, kernel: ServiceFrontend.Algorithm) {
    switch self {
    case .roundRobin: (.roundRobin, .roundRobin)
    case .random: (.random, .random)
    case .maglev: (.connectionHash, .connectionHash)
    case .affinity: (.clientHash, .clientHash)
    }
  }
}
