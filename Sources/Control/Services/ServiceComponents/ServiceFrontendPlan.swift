// SPDX-License-Identifier: Apache-2.0

internal import Claims
internal import HostNetwork
internal import Inet
internal import Replication
internal import Routing
internal import ServiceAPI

/// The frontends that one host needs for all services, updated one service at a time.
///
/// `update` computes the frontends that services want, `updateClaims` claims their ports, and
/// `apply` adopts the frontends that no conflict excludes.
struct ServiceFrontendPlan {
  /// The limit across all services, counting each frontend and each replica behind it.
  static let entryCountMax: Int = 1 << 19

  /// What a service wants before conflicts are resolved.
  private struct Demand {
    var frontends: [Frontend] = []
    var hostFrontends: [ServiceFrontend] = []
    /// The claims of the service's definition.
    var claims: [Claim] = []
    var hostAddress: BalancedServicePlan.HostAddressUse?
  }

  /// Conflict-free frontends, ordered by service.
  private struct FrontendList<Element: ClaimingFrontend> {
    private(set) var elements: [Element] = []
    /// The service of each element.
    private var owners: [ClaimOwner] = []

    /// Replaces a service's frontends, and returns those that are neither denied nor repeated.
    mutating func set(_ wanted: [Element], of service: ClaimOwner, in plan: ClaimPlan) -> [Element]
    {
      var excluded: Set<ClaimedResource> = plan.denied[service] ?? []
      let granted: [Element] = wanted.filter {
        $0.resources.allSatisfy { excluded.insert($0).inserted }
      }
      let start: Int = owners.partitionPoint { $0 < service }
      let range: Range<Int> = start..<owners.partitionPoint { $0 <= service }
      guard !elements[range].elementsEqual(granted) else { return granted }
      elements.replaceSubrange(range, with: granted)
      owners.replaceSubrange(range, with: repeatElement(service, count: granted.count))
      return granted
    }
  }

  /// Data plane frontends, for containers and for host traffic through weft0.
  var frontends: [Frontend] { dataPlane.elements }
  /// Frontends implemented in nftables.
  var hostFrontends: [ServiceFrontend] { firewall.elements }
  private(set) var hostAddressClaims: [ClaimOwner: HostAddressClaim] = [:]
  /// The outcome that the frontends follow.
  private(set) var outcome = ClaimPlan()
  /// The services left inactive to stay within `entryCountMax`, largest first.
  private(set) var omitted: [ClaimOwner] = []
  /// The size of the active services: one entry per frontend, plus one per backend of each.
  private(set) var entryCount: Int = 0
  /// How often a service has been planned, as a measure of cost.
  private(set) var stepCount: Int = 0
  /// The services whose demand has changed since `apply`.
  private(set) var pending: Set<ClaimOwner> = []
  private var demands: [ClaimOwner: Demand] = [:]
  private var dataPlane = FrontendList<Frontend>()
  private var firewall = FrontendList<ServiceFrontend>()
  private var entryCounts: [ClaimOwner: Int] = [:]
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
    var changed: [(service: ClaimOwner, entryCount: Int?)] = own.map {
      (ClaimOwner(service: $0), catalog.reports[$0]?.entryCount)
    }
    for name in kubernetes.track(catalog.view, gateway: gateway, localAddresses: localAddresses) {
      let count: Int? = catalog.view.kubernetes?.services[name]?.entryCount
      changed.append((ClaimOwner(.kubernetesService, name), count))
    }
    guard !changed.isEmpty else { return }
    for (service, count) in changed {
      entryCount += (count ?? 0) - (entryCounts[service] ?? 0)
      entryCounts[service] = count
    }
    let omittedBefore: [ClaimOwner] = omitted
    if !omitted.isEmpty || entryCount > Self.entryCountMax { omitLargest() }
    let inactive = Set<ClaimOwner>(omitted)
    let due = inactive.symmetricDifference(omittedBefore).union(changed.map(\.service))
    for service in due.sorted() {
      demands[service] = demand(of: service, isActive: !inactive.contains(service), in: catalog)
    }
    stepCount += due.count
    pending.formUnion(due)
  }

  func updateClaims(in catalog: inout ClaimCatalog) {
    for service in pending {
      let demand: Demand = demands[service] ?? Demand()
      let others: Set<ClaimedResource> = Set(demand.frontends.flatMap(\.resources))
        .union(demand.hostFrontends.flatMap(\.resources)).subtracting(demand.claims.map(\.resource))
      catalog.set(demand.claims + others.map { Claim($0, of: service) }, of: service)
    }
  }

  mutating func apply(_ plan: ClaimPlan) {
    for service in [plan, outcome].flatMap(\.denied.keys)
    where plan.denied[service] != outcome.denied[service] {
      pending.insert(service)
    }
    for service in pending.sorted() {
      let demand: Demand = demands[service] ?? Demand()
      _ = dataPlane.set(demand.frontends, of: service, in: plan)
      let granted: [ServiceFrontend] = firewall.set(demand.hostFrontends, of: service, in: plan)
      hostAddressClaims[service] = demand.hostAddress?.claim(of: service, with: granted)
    }
    (outcome, pending) = (plan, [])
  }

  private mutating func omitLargest() {
    omitted = []
    entryCount = entryCounts.values.reduce(0, +)
    var active = entryCounts.sorted { ($0.value, $0.key.name) < ($1.value, $1.key.name) }
    while entryCount > Self.entryCountMax, let largest = active.popLast() {
      omitted.append(largest.key)
      entryCount -= largest.value
    }
  }

  private mutating func demand(
    of service: ClaimOwner, isActive: Bool, in catalog: ServiceCatalog
  ) -> Demand? {
    if service.kind == .kubernetesService {
      guard isActive, let plan = kubernetes.plan(of: service.name) else { return nil }
      return Demand(frontends: plan.frontends, hostFrontends: plan.hostFrontends)
    }
    guard let report = catalog.reports[service.name] else { return nil }
    let claims: [Claim] =
      catalog.view.labelServices[service.name].map(report.service.claims(declaredBy:))
      ?? report.service.claims
    guard isActive else { return Demand(claims: claims) }
    let plan = BalancedServicePlan(report, in: catalog.view, gateway: gateway)
    return Demand(
      frontends: plan.frontends, hostFrontends: plan.hostFrontends, claims: claims,
      hostAddress: plan.hostAddress)
  }
}
