// SPDX-License-Identifier: Apache-2.0

internal import HostNetwork
internal import IPAM
internal import Inet
internal import Mesh
internal import Policy
internal import Reports
internal import Routing

/// Which addresses and ports stand for replicas.
///
/// Owns the frontends and entrances. They follow from the view of the cluster (`ServicePlan`).
struct Balancer: Part {
  private var view: ClusterView = ClusterView()
  private var services: [BalancedServiceReport] = []
  private var gateway: MACAddress?
  private var localAddresses: Set<UnderlayAddress> = []
  private var plan: ServicePlan = ServicePlan(ClusterView(), [], gateway: nil)
  private var foreign: ClusterServicePlans = ClusterServicePlans()
  private var addresses: [String: IPv4Prefix] = [:]
  /// Subnets in which the host has asked for an address in this minute.
  private var asked: Set<IPv4Prefix> = []

  mutating func hear(_ event: Event, at now: MeshInstant, _ outbox: inout Outbox) {
    switch event {
    case .cluster(let view, let services): (self.view, self.services) = (view, services)
    case .hostStation(let mac): gateway = mac
    case .localAddresses(let addresses): localAddresses = addresses
    case .minute: asked = []
    default: return
    }
    let before = plan
    foreign.follow(view, gateway: gateway, localAddresses: localAddresses)
    plan = ServicePlan(view, services, gateway: gateway, foreign: &foreign)
    if plan.frontends != before.frontends { outbox.tell(.frontends(plan.frontends)) }
    if plan.entrances != before.entrances { outbox.tell(.entrances(plan.entrances)) }
    if plan.localPods != before.localPods { outbox.tell(.localPods(plan.localPods)) }
    for subnet in plan.unexposed.values where asked.insert(subnet).inserted {
      outbox.tell(.exposureWanted(subnet))
    }
    var current: [String: IPv4Prefix] = [:]
    for service in view.services { current[service.name] = service.prefix }
    if current != addresses { outbox.tell(.serviceAddresses(current)) }
    addresses = current
  }
}

// MARK: - Room

extension Balancer {
  /// Throws if a service, in the place of the one of its name, would leave another or itself out.
  func checkEntries(of service: BalancedService) throws(ControlPlaneError) {
    let known: BalancedServiceReport? = services.first { $0.service.name == service.name }
    var alone: ClusterView = view
    alone.services = [service]
    if let known { alone.services[0].address = known.service.address }
    let (wanted, had) = (alone.replicas().first?.entryCount ?? 0, known?.entryCount ?? 0)
    let freed: Int = plan.omitted.contains(service.name) ? 0 : had
    guard wanted > had, plan.entryCount - freed + wanted > ServicePlan.entryCountMax else { return }
    throw .serviceInTheWay(
      "all services together may have \(ServicePlan.entryCountMax) ports and replicas behind them,"
        + " and \(service.name) would add \(wanted - freed) to \(plan.entryCount); give it fewer,"
        + " or remove another one")
  }
}

// MARK: - Reports

extension Balancer {
  /// Weft's own services, by name.
  var reports: [BalancedServiceReport] { services }

  /// How many there are, with those of Kubernetes.
  var count: Int { services.count + (view.kubernetes?.services.count ?? 0) }

  /// What the data plane was told.
  var frontends: [Frontend] { plan.frontends }

  /// What is wrong, and what to do.
  func problems(hasFirewall: Bool) -> [String] {
    let unexposed = plan.unexposed.map {
      "the service \($0) needs an address of this host in \($1); give it one by `weft expose`"
    }
    let rivals = plan.rivals.map {
      "the service \($0) has the address or a published port of another one; remove one of them"
    }
    let closed = "services are not published on this host; set firewall.enabled = true"
    let large: String? = plan.omitted.abridged.map {
      "services are not served on this host, as all together have more than"
        + " \(ServicePlan.entryCountMax) ports and replicas behind them: \($0); remove some"
    }
    return (unexposed + rivals + [large].compactMap(\.self)).sorted()
      + (hasFirewall || plan.entrances.isEmpty ? [] : [closed])
  }
}

extension HolderReport {
  /// Who holds the address of a service, on the host whose part of the range it is in.
  static func service(_ name: String) -> String { AddressAllocator.sharedPrefix + name }
}
