// SPDX-License-Identifier: Apache-2.0

internal import HostNetwork
internal import Inet
internal import Replication
internal import Routing
internal import ServiceAPI

/// The frontends that one host needs for all services, updated one service at a time.
struct ServiceFrontendPlan {
  /// The limit across all services, counting each frontend and each replica behind it.
  static let entryCountMax: Int = 1 << 19

  /// The lesser service wins a conflict.
  private enum ServiceID: Hashable, Comparable {
    case weft(String)
    case kubernetes(String)

    var name: String {
      switch self {
      case .weft(let name), .kubernetes(let name): name
      }
    }
  }

  /// Conflict-free frontends, ordered by service.
  private struct FrontendList<Element: PortClaiming> {
    private(set) var elements: [Element] = []
    /// The service of each element.
    private var owners: [ServiceID] = []
    private var taken: Set<PortClaim> = []

    /// Replaces a service's frontends. Returns false if a conflict excluded one of them.
    mutating func set(_ wanted: [Element], of service: ServiceID) -> Bool {
      let start: Int = owners.partitionPoint { $0 < service }
      let range: Range<Int> = start..<owners.partitionPoint { $0 <= service }
      guard !elements[range].elementsEqual(wanted) else { return true }
      taken.subtract(elements[range].flatMap(\.claims))
      var accepted: [Element] = []
      for element in wanted where taken.isDisjoint(with: element.claims) {
        taken.formUnion(element.claims)
        accepted.append(element)
      }
      elements.replaceSubrange(range, with: accepted)
      owners.replaceSubrange(range, with: repeatElement(service, count: accepted.count))
      return accepted.count == wanted.count
    }
  }

  /// Data plane frontends, for containers and for host traffic through weft0.
  var frontends: [Frontend] { dataPlane.elements }
  /// Frontends implemented in nftables.
  var hostFrontends: [ServiceFrontend] { firewall.elements }
  /// The services that need a host address that is missing, with their subnets.
  private(set) var unexposed: [String: IPv4Prefix] = [:]
  /// The services that lost an address or port conflict with a concurrently created service.
  private(set) var conflictLosers: Set<String> = []
  /// The services left inactive to stay within `entryCountMax`, largest first.
  private(set) var omitted: [String] = []
  /// The size of the active services: one entry per frontend, plus one per backend of each.
  private(set) var entryCount: Int = 0
  /// How often a service has been planned, as a measure of cost.
  private(set) var stepCount: Int = 0

  private var dataPlane = FrontendList<Frontend>()
  private var firewall = FrontendList<ServiceFrontend>()
  private var entryCounts: [ServiceID: Int] = [:]
  private var kubernetes = KubernetesPlanCache()
  /// The MAC address of weft0; nil until known.
  private var gateway: MACAddress?

  /// Replans the catalog's services in `names`, and the Kubernetes Services that have changed.
  ///
  /// `gateway` is the MAC address of weft0, the next hop for replicas that are not containers.
  mutating func update(
    _ names: Set<String>, in catalog: ServiceCatalog, gateway: MACAddress?,
    localAddresses: Set<UnderlayAddress> = []
  ) {
    let own: Set<String> = gateway == self.gateway ? names : names.union(catalog.reports.keys)
    self.gateway = gateway
    var changed: [(service: ServiceID, entryCount: Int?)] = own.map {
      (.weft($0), catalog.reports[$0]?.entryCount)
    }
    for name in kubernetes.track(catalog.view, gateway: gateway, localAddresses: localAddresses) {
      changed.append((.kubernetes(name), catalog.view.kubernetes?.services[name]?.entryCount))
    }
    guard !changed.isEmpty else { return }
    for (service, count) in changed {
      entryCount += (count ?? 0) - (entryCounts[service] ?? 0)
      entryCounts[service] = count
    }
    // With a conflict or beyond the limit, a change to one service can affect any other.
    guard conflictLosers.isEmpty, omitted.isEmpty, entryCount <= Self.entryCountMax else {
      return rebuild(catalog)
    }
    for service in changed.map(\.service).sorted() { plan(service, catalog) }
    if !conflictLosers.isEmpty { rebuild(catalog) }
  }

  private mutating func rebuild(_ catalog: ServiceCatalog) {
    (dataPlane, firewall) = (FrontendList(), FrontendList())
    (unexposed, conflictLosers, omitted) = ([:], [], [])
    entryCount = entryCounts.values.reduce(0, +)
    var active = entryCounts.sorted { ($0.value, $0.key.name) < ($1.value, $1.key.name) }
    while entryCount > Self.entryCountMax, let largest = active.popLast() {
      omitted.append(largest.key.name)
      entryCount -= largest.value
    }
    for service in active.map(\.key).sorted() { plan(service, catalog) }
  }

  private mutating func plan(_ service: ServiceID, _ catalog: ServiceCatalog) {
    stepCount += 1
    let wanted: (frontends: [Frontend]?, hostFrontends: [ServiceFrontend]?)
    switch service {
    case .weft(let name):
      let plan: BalancedServicePlan? = catalog.reports[name].map {
        BalancedServicePlan($0, in: catalog.view, gateway: gateway)
      }
      unexposed[name] = plan?.unexposed
      wanted = (plan?.frontends, plan?.hostFrontends)
    case .kubernetes(let name):
      let plan: KubernetesServicePlan? = kubernetes.plan(of: name)
      wanted = (plan?.frontends, plan?.hostFrontends)
    }
    if !dataPlane.set(wanted.frontends ?? [], of: service) { conflictLosers.insert(service.name) }
    if !firewall.set(wanted.hostFrontends ?? [], of: service) {
      conflictLosers.insert(service.name)
    }
  }
}

/// An address and port that only one frontend can have.
private struct PortClaim: Hashable {
  let key: ServiceFrontend.Key
  let isIPv6: Bool
  var scope: PortScope?
}

private protocol PortClaiming: Equatable {
  var claims: [PortClaim] { get }
}

extension Frontend: PortClaiming {
  fileprivate var claims: [PortClaim] {
    let key = ServiceFrontend.Key(address.address, port: address.port, isUDP ? .udp : .tcp)
    return [PortClaim(key: key, isIPv6: ipv6 != nil)]
  }
}

extension ServiceFrontend: PortClaiming {
  /// Non-Kubernetes services occupy the port in both address families.
  fileprivate var claims: [PortClaim] {
    (isOfKubernetes ? [ipv6 != nil] : [false, true]).map {
      PortClaim(key: key, isIPv6: $0, scope: scope)
    }
  }
}
