// SPDX-License-Identifier: Apache-2.0

internal import Claims
internal import Components
internal import HostNetwork
internal import Inet
internal import Policy
import Replication
internal import Routing
internal import ServiceAPI

/// The frontends that implement one of Weft's own services on this host.
struct BalancedServicePlan {
  private typealias Weights = [IPv4Address: UInt16]

  /// What the service would use an address of this host for.
  struct HostAddressUse {
    let subnet: IPv4Prefix
    let forPublishedPorts: Bool
    /// For health checks or external replicas.
    let forReplicas: Bool

    /// `granted` are the service's frontends in nftables that no conflict excludes.
    func claim(of service: ClaimOwner, with granted: [ServiceFrontend]) -> HostAddressClaim? {
      let ports: [ServiceFrontend] = granted.filter { forPublishedPorts && $0.key.address == nil }
      guard forReplicas || !ports.isEmpty else { return nil }
      return .take(
        in: subnet, isRestricted: service.kind == .labelService,
        isPrivate: !forReplicas && ports.allSatisfy { $0.scope != nil })
    }
  }

  private(set) var frontends: [Frontend] = []
  /// Frontends implemented in nftables rather than in the data plane.
  private(set) var hostFrontends: [ServiceFrontend] = []
  private(set) var hostAddress: HostAddressUse?

  private let view: ClusterView

  /// `gateway` is the MAC address of weft0, the next hop for replicas that are not containers.
  init(_ report: BalancedServiceReport, in view: ClusterView, gateway: MACAddress?) {
    self.view = view
    guard let prefix = report.service.prefix else { return }
    let weights: Weights = serving(report.replicas, onlyNearest: report.service.prefersNearby)
    addFrontends(report, at: prefix, weights, gateway: gateway)
    addHostFrontends(report, at: prefix, weights)
    addAddressFrontends(report, at: prefix, weights)
  }

  private func availability(of replica: BalancedServiceReport.Replica) -> HostAvailability {
    view.containerEntries[replica.address]?.availability ?? .serving
  }

  /// Whether a replica keeps its UDP flows while its host is without a session.
  private func isDraining(_ replica: BalancedServiceReport.Replica) -> Bool {
    replica.state == .unreachable && availability(of: replica).isDraining
  }

  /// Returns the unreachable replicas that get no new connections, as `weights` has better ones.
  private func unreachable(in report: BalancedServiceReport, weights: Weights) -> Set<IPv4Address> {
    Set(report.replicas.filter { $0.state == .unreachable }.map(\.address))
      .subtracting(weights.keys)
  }

  /// Returns the replicas that get new connections: those most likely to answer.
  private func serving(
    _ replicas: [BalancedServiceReport.Replica],
    in states: [BalancedServiceReport.State] = [.up, .unchecked, .unreachable],
    onlyNearest: Bool = false
  ) -> Weights {
    for state in states {
      let found = replicas.filter { $0.state == state && $0.weight > 0 }
      guard let best: HostAvailability = found.map(availability).min() else { continue }
      let chosen = found.filter { availability(of: $0) == best }
      return Weights((onlyNearest ? nearest(chosen) : chosen).map { ($0.address, $0.weight) }) {
        $1
      }
    }
    return [:]
  }

  /// This host's replicas, or else those on the nearest hosts. External replicas come last.
  private func nearest(_ all: [BalancedServiceReport.Replica]) -> [BalancedServiceReport.Replica] {
    let local = all.filter { view.containerEntries[$0.address]?.isLocal == true }
    guard local.isEmpty else { return local }
    let distances: [PeerName: PeerDistance] = view.distances
    func distance(of replica: BalancedServiceReport.Replica) -> PeerDistance {
      view.containerEntries[replica.address].flatMap { distances[$0.peer] } ?? .unknown
    }
    let least: PeerDistance? = all.map(distance).min()
    return all.filter { distance(of: $0) == least }
  }

  private mutating func addFrontends(
    _ report: BalancedServiceReport, at prefix: IPv4Prefix, _ serving: Weights, gateway: MACAddress?
  ) {
    let members: [IPv4Prefix] = view.members(admittedTo: report).map {
      IPv4Prefix($0, clamping: 32)
    }
    let weights: Weights = members.isEmpty ? serving : self.serving(report.replicas, in: [.failing])
    // Replicas that are listed with weight 0 keep their UDP flows.
    let listed = report.replicas.filter {
      weights[$0.address] != nil || $0.state == .up || isDraining($0)
    }
    func add(port: UInt16, target: UInt16, isUDP: Bool, ranges: [ClosedRange<UInt16>] = []) {
      let replicas: [Frontend.Replica] = listed.map(\.address).compactMap { address in
        (view.containerEntries[address]?.member.mac ?? gateway).map {
          Frontend.Replica(
            SocketAddress(address, port: target), mac: $0, weight: weights[address] ?? 0)
        }
      }
      for isIPv6 in [false, true] where !isIPv6 || view.prefix != nil {
        // External replicas have no address in the cluster's IPv6 prefix.
        var frontend = Frontend(
          SocketAddress(prefix.address, port: port), isUDP: isUDP,
          choice: report.service.balance.choices.engine,
          replicas: isIPv6 ? replicas.filter { prefix.contains($0.address.address) } : replicas,
          clients: members)
        (frontend.ipv6, frontend.portRanges) = (isIPv6 ? [:] : nil, ranges)
        frontends.append(frontend)
      }
    }
    for port in report.service.ports where !port.isRange {
      add(port: port.port, target: port.target, isUDP: port.isUDP)
    }
    for isUDP in [false, true] {
      // Without the label, the name would lead to all ports of the containers.
      let ranges: [ClosedRange<UInt16>] =
        view.labelServices[report.service.name] != nil
        ? [0...UInt16.max]
        : report.service.ports.filter { $0.isRange && $0.isUDP == isUDP }.map(\.ports.numbers)
      if !ranges.isEmpty { add(port: 0, target: 0, isUDP: isUDP, ranges: ranges) }
    }
  }

  /// Balances connections to the service's address in nftables where the switch cannot:
  ///
  /// - the host's own if a replica is external, because the kernel drops its own packets when the
  ///   switch returns them for routing;
  /// - routed ones with `firewall.keep_source`, because source NAT depends on the replica.
  private mutating func addAddressFrontends(
    _ report: BalancedServiceReport, at prefix: IPv4Prefix, _ weights: Weights
  ) {
    var clients: ServiceFrontend.Clients = view.own.gateway == nil ? [] : .routed
    if weights.keys.contains(where: { view.containerEntries[$0] == nil }) { clients.insert(.host) }
    guard !clients.isEmpty, view.isExposed(to: report.service) else { return }
    let drainingBackends = report.replicas.filter { $0.state == .up || isDraining($0) }
    for port in report.service.ports {
      var frontend = ServiceFrontend(
        prefix.address, port: port.port, count: port.count, isUDP: port.isUDP)
      (frontend.clients, frontend.choice) = (clients, report.service.balance.choices.kernel)
      for (address, weight) in weights {
        frontend.targets[SocketAddress(address, port: port.target)] = weight
      }
      if port.isUDP {
        frontend.drainingBackends = Set(
          drainingBackends.map { SocketAddress($0.address, port: port.target) })
      } else {
        frontend.unreachableBackends = unreachable(in: report, weights: weights)
      }
      hostFrontends.append(frontend)
    }
  }

  private mutating func addHostFrontends(
    _ report: BalancedServiceReport, at prefix: IPv4Prefix, _ weights: Weights
  ) {
    let service: BalancedService = report.service
    let keepsSource: Bool = view.own.gateway != nil
    let local = report.replicas.filter { view.containerEntries[$0.address]?.isLocal == true }
    let hasOutsider = report.replicas.contains { view.containerEntries[$0.address] == nil }
    // Let nftables pick the replica where needed: the host would not accept its own packets back
    // from weft0 to route them to an external replica, source NAT depends on the replica, and
    // the affinity of ranges needs the real client.
    let direct =
      service.mode == .host
      ? serving(local) : hasOutsider || keepsSource || service.hasRanges ? weights : nil
    for published in service.publish {
      guard let port = service.port(behind: published) else { continue }
      var entrance = ServiceFrontend(
        nil, port: published.port, count: published.count, isUDP: port.isUDP)
      entrance.choice = service.balance.choices.kernel
      entrance.scope = published.scope
      entrance.isScopeExpected =
        published.scope != nil
        && view.labelServices[service.name]?.published.contains {
          $0.host != nil && $0.mapping == published.rawValue
        } == true
      let target = direct == nil ? published.target : port.target(of: published.target)
      for (address, weight) in direct ?? [prefix.address: 1] where view.isExposed(to: service) {
        entrance.targets[SocketAddress(address, port: target)] = weight
      }
      if direct != nil, service.mode == .ingress {
        if port.isUDP {
          let draining = report.replicas.filter { isDraining($0) }
          entrance.drainingBackends = Set(draining.map { SocketAddress($0.address, port: target) })
        } else {
          entrance.unreachableBackends = unreachable(in: report, weights: weights)
        }
      }
      hostFrontends.append(entrance)
    }
    hostAddress = HostAddressUse(
      subnet: prefix.subnet, forPublishedPorts: service.mode == .ingress || !local.isEmpty,
      forReplicas: hasOutsider || service.check != nil && !local.isEmpty)
  }
}

extension BalancedServiceReport {
  /// The service's cost against `ServiceFrontendPlan.entryCountMax`.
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
