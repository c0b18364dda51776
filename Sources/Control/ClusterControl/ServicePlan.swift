// SPDX-License-Identifier: Apache-2.0

internal import ControlEvents
internal import ControlTypes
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
  private(set) var hostFrontends: [ServiceFrontend] = []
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
  /// Whether replicas are to be judged by the clients of published ports.
  private var keepsSource: Bool { view.own.gateway != nil }
  private var taken: (frontends: Set<FrontendKey>, hostFrontends: Set<FrontendKey>) = ([], [])

  /// What only one service can have.
  private struct FrontendKey: Hashable {
    let key: ServiceFrontend.Key
    let isIPv6: Bool
  }

  /// From nothing.
  init(
    _ view: ClusterView, _ services: [BalancedServiceReport], gateway: MACAddress?,
    localAddresses: Set<UnderlayAddress> = []
  ) {
    var foreign = KubernetesPlanCache()
    foreign.track(view, gateway: gateway, localAddresses: localAddresses)
    self.init(view, services, gateway: gateway, foreign: &foreign)
  }

  /// With plans for Kubernetes that have followed the view.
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
      // One that is held may be a pod: that was lost with its rules.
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
    // Weft's own are there in both families.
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
      guard view.prefix != nil else { continue }
      // A machine outside has no address in the prefix.
      var other = Frontend(
        frontend.address, isUDP: port.isUDP, choice: frontend.choice,
        replicas: replicas.filter { prefix.contains($0.address.address) })
      other.ipv6 = [:]
      add(other, of: service.name)
    }
    let local = report.replicas.filter { view.containerEntries[$0.address]?.isLocal == true }
    let hasOutsider = report.replicas.contains { view.containerEntries[$0.address] == nil }
    // The host would not take its own packets back from weft0, to route them to an outsider. And it
    // has to know the replica to know whether that needs source NAT.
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
  /// What it takes of `ServicePlan.entryCountMax`.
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
