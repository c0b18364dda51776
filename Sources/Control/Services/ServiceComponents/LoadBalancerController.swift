// SPDX-License-Identifier: Apache-2.0

package import Claims
package import Components
package import Forwarding
import HostNetwork
package import Inet
package import Mesh
import Policy
package import Replication
package import Routing
package import ServiceAPI

/// Computes the service frontends for the data plane and the firewall from the cluster view (see
/// `ServiceFrontendPlan`).
package final class LoadBalancerController: Component, ClaimSource {
  private var catalog = ServiceCatalog()
  /// The MAC address of weft0; nil until known.
  private var gateway: MACAddress?
  private var localAddresses: Set<UnderlayAddress> = []
  private var plan = ServiceFrontendPlan()
  private var losses = ReplicaLossTracker()
  private var localPods: [IPv4Address] = []
  /// Each service's virtual IP address and prefix length, by service name.
  private var addresses: [String: IPv4Prefix] = [:]
  /// The names of the services that publish a port.
  private var publishing: Set<String> = []

  package init() {}

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    if case .second = event { resetLostConnections(&outbox) }
    guard case .hostMAC(let mac) = event else { return }
    gateway = mac
    updatePlan(&outbox)
  }

  private func resetLostConnections(_ outbox: inout EventOutbox) {
    let before: [LostReplica: FirewallRules.LostBackend] = losses.lost
    losses.tick(catalog.view)
    guard losses.lost != before else { return }
    let new: [LostReplica] = losses.lost.keys.filter { before[$0] == nil }
    if !new.isEmpty { outbox.send(.tables(.replicasLost(new))) }
    outbox.send(.firewall(.lostBackends(Set(losses.lost.values))))
  }

  /// Returns the services that may have changed, with nil for those that were removed.
  package func apply(
    _ view: ClusterView, _ outbox: inout EventOutbox
  ) -> [String: BalancedServiceReport?] {
    let earlier: [String: LabelService] = catalog.view.labelServices
    let names: Set<String> = catalog.track(view)
    updatePlan(of: names, &outbox)
    for id in names {
      guard let service = view.labelServices[id] ?? earlier[id] else { continue }
      let request: DNSControlRequest = .networkService(
        service.name, in: service.subnet, address: view.labelServices[id]?.address.address,
        replicas: catalog.reports[id]?.replicas.map(\.address) ?? [])
      outbox.sendOncePublished(.names(request))
    }
    let pods: [IPv4Address] = view.localPods
    if pods != localPods { outbox.send(.firewall(.localPods(pods))) }
    localPods = pods
    let changes: [String: BalancedServiceReport?] = Dictionary(
      uniqueKeysWithValues: names.map { ($0, catalog.reports[$0]) })
    losses.record(changes)
    let created: [String: [IPv4Address]] = changes.filter { !$0.key.contains("@") }.mapValues {
      $0?.replicas.map(\.address) ?? []
    }
    if !created.isEmpty { outbox.send(.names(.serviceReplicas(created))) }
    publishing.subtract(names)
    publishing.formUnion(names.filter { view.services[$0]?.publish.isEmpty == false })
    let moved: [String: IPv4Prefix?] = changes.mapValues { $0?.service.prefix }
      .filter { addresses[$0] != $1 }
    for (name, prefix) in moved { addresses[name] = prefix }
    if !moved.isEmpty { outbox.emit(.serviceAddressesChanged(moved)) }
    return changes
  }

  package func setLocalAddresses(_ addresses: Set<UnderlayAddress>, _ outbox: inout EventOutbox) {
    localAddresses = addresses
    updatePlan(&outbox)
  }

  private func updatePlan(of names: Set<String> = [], _ outbox: inout EventOutbox) {
    plan.update(names, in: catalog, gateway: gateway, localAddresses: localAddresses)
    if !plan.pending.isEmpty { outbox.send(.claimsChanged) }
  }

  // MARK: Claims

  package func updateClaims(in catalog: inout ClaimCatalog) { plan.updateClaims(in: &catalog) }

  package func apply(_ outcome: ClaimPlan, _ outbox: inout EventOutbox) {
    let before = (frontends: plan.frontends, hostFrontends: plan.hostFrontends)
    plan.apply(outcome)
    if plan.frontends != before.frontends { outbox.send(.tables(.frontends(plan.frontends))) }
    if plan.hostFrontends != before.hostFrontends {
      outbox.send(.firewall(.hostFrontends(plan.hostFrontends)))
    }
  }

  package var hostAddressClaims: [HostAddressClaim] { Array(plan.hostAddressClaims.values) }
}

extension ClusterView {
  /// The sorted addresses of local pods. External traffic to them is not masqueraded.
  fileprivate var localPods: [IPv4Address] {
    guard kubernetes != nil || !held.isEmpty else { return [] }
    return ports.filter { port, member in
      // A fail-closed container may be a pod whose identity was lost with its rules.
      if held[port]?.contains(.ingress) == true { return true }
      if kubernetes != nil, member.pod != nil { return true }
      return member.addresses.contains { kubernetes?.hasPod(at: $0) == true }
    }.flatMap(\.value.addresses).sorted()
  }
}

// MARK: - Capacity

extension LoadBalancerController {
  /// Throws if adding or replacing the service would exceed `ServiceFrontendPlan.entryCountMax`.
  package func checkEntries(of service: BalancedService) throws(ControlPlaneError) {
    let known: BalancedServiceReport? = catalog.reports[service.name]
    var next: BalancedService = service
    if let known { next.address = known.service.address }
    let (wanted, had) = (catalog.preview(next).entryCount, known?.entryCount ?? 0)
    let freed: Int = plan.omitted.contains(ClaimOwner(service: service.name)) ? 0 : had
    guard wanted > had, plan.entryCount - freed + wanted > ServiceFrontendPlan.entryCountMax else {
      return
    }
    throw .refused(
      .limitReached,
      """
      services are limited to \(ServiceFrontendPlan.entryCountMax) ports and replicas in total, \
      and \(service.name) would add \(wanted - freed) to \(plan.entryCount); reduce its ports or \
      replicas, or remove another service
      """)
  }
}

// MARK: - Reports

extension LoadBalancerController {
  /// The non-Kubernetes services, sorted by name.
  package var reports: [BalancedServiceReport] {
    catalog.reports.keys.sorted().compactMap { try? service(called: $0) }
  }

  /// The number of services, including Kubernetes Services.
  package var count: Int { catalog.reports.count + (catalog.view.kubernetes?.services.count ?? 0) }

  package var frontends: [Frontend] { plan.frontends }

  /// See `ClusterView.forwardedPorts`.
  package var forwardedPorts: Set<PortIndex> {
    guard catalog.view.own.gateway != nil else { return [] }
    let published: [BalancedServiceReport] = publishing.compactMap { catalog.reports[$0] }
    return catalog.view.forwardedPorts(replicas: Set(published.flatMap(\.replicas).map(\.address)))
  }

  /// See `ServiceFrontendPlan.stepCount`.
  var stepCount: Int { plan.stepCount }

  private var subnetProblem: String? {
    catalog.misplacedServices.map { "\($0) with --address net:\($1)" }.sorted().abridged.map {
      "services are outside the subnet of the containers that they select; if those containers "
        + "should be the replicas, remove the services and create \($0)"
    }
  }

  package func problems(hasFirewall: Bool) -> [Problem] {
    let unexposed: [String] = plan.hostAddressClaims.compactMap { service, claim in
      guard let subnet = claim.requiredSubnet, !catalog.view.hostPrefixes.reaches(subnet) else {
        return nil
      }
      return "\(service) needs a host address in \(subnet); add one with `weft expose`"
    }
    let closed = Problem(
      .firewallDisabled, "services are not published on this host; set firewall.enabled = true")
    let large: String? = plan.omitted.map(\.name).abridged.map {
      """
      services are inactive on this host because the limit of \(ServiceFrontendPlan.entryCountMax) \
      ports and replicas is exceeded: \($0); remove some
      """
    }
    var found: [Problem] = unexposed.coded(.hostNotExposed) + losses.problems
    found += Problem.present([.serviceLimitReached: large, .serviceOutsideSubnet: subnetProblem])
    return found.sorted()
      + (hasFirewall || plan.hostFrontends.allSatisfy { $0.clients != .all } ? [] : [closed])
  }
}

// MARK: - Requests

extension LoadBalancerController {
  package func service(called name: String) throws(ControlPlaneError) -> BalancedServiceReport {
    guard var found = catalog.reports[name] else { throw .noService(name) }
    // An update starts from this report, and must keep the ports that only this host declines.
    found.service.publish = catalog.view.services[name]?.publish ?? []
    guard let labels = catalog.view.labelServices[name] else { return found }
    found.published = labels.published.map(\.description)
    found.service.publish.removeAll {
      plan.outcome.denies($0.hostPort, to: ClaimOwner(service: name))
    }
    return found
  }

  private var publishers: [BalancedService] {
    publishing.sorted().compactMap { catalog.reports[$0]?.service }
  }

  /// Returns the services with a private port for all hosts, or for one whose name is accepted.
  package func privateServices(at isHost: (String) -> Bool) -> [String] {
    let labelled: [String] = catalog.view.labelServices.filter { _, service in
      service.published.contains { $0.scope != nil && $0.host.map(isHost) != false }
    }.map(\.key)
    let created: [BalancedService] = publishers.filter {
      !$0.privatePorts.isEmpty && catalog.view.labelServices[$0.name] == nil
    }
    return (labelled + created.map(\.name)).sorted()
  }

  /// Returns the subnet for a new service without an address, or nil for the default subnet.
  ///
  /// Throws if the replicas are in several subnets of the allocation `ranges`.
  package func subnet(
    for service: BalancedService, defaultSubnet: IPv4Prefix, ranges: [IPv4Prefix]
  ) throws(ControlPlaneError) -> IPv4Prefix? {
    let subnets: [IPv4Prefix] = catalog.replicaSubnets(of: service).filter { subnet in
      ranges.contains { $0.covers(subnet) } && subnet.length <= 30
    }
    guard !subnets.contains(defaultSubnet) else { return nil }
    guard subnets.count > 1, let list = subnets.map({ "net:\($0)" }).abridged else {
      return subnets.first
    }
    throw .refused(
      .conflict,
      "the replicas of \(service.name) are in several subnets; choose one with --address: \(list)")
  }

  /// Returns the updated definition of an existing service, keeping its address.
  ///
  /// Throws if the address differs or, unless `mayDiffer`, if anything else does.
  package func replacement(
    _ service: BalancedService, mayDiffer: Bool
  ) throws(ControlPlaneError) -> BalancedService {
    let known: BalancedService = try self.service(called: service.name).service
    var next: BalancedService = service
    let fits: Bool = known.prefix.map { service.address.means($0, defaultSubnet: nil) } == true
    if fits || service.address == .defaultSubnet { next.address = known.address }
    guard next.address == known.address, mayDiffer || next == known else {
      throw .refused(
        .nameTaken,
        """
        the service \(known.name) already exists; `weft service update` changes anything but its \
        address
        """)
    }
    return next
  }
}
