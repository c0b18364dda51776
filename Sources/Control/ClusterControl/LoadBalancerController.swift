// SPDX-License-Identifier: Apache-2.0

package import ControlEvents
package import ControlTypes
internal import HostNetwork
package import Inet
package import Mesh
internal import Policy
package import Reports
internal import Routing

/// Computes the service frontends for the data plane and the firewall from the cluster view (see
/// `ServicePlan`).
package final class LoadBalancerController: Component {
  private var view = ClusterView()
  private var services: [BalancedServiceReport] = []
  private var gateway: MACAddress?
  private var localAddresses: Set<UnderlayAddress> = []
  private var plan = ServicePlan(ClusterView(), [], gateway: nil)
  private var foreign = KubernetesPlanCache()
  private var addresses: [String: IPv4Prefix] = [:]
  /// Subnets in which a host address was already requested this minute.
  private var asked: Set<IPv4Prefix> = []

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch event {
    case .hostMAC(let mac): gateway = mac
    case .minute: asked = []
    default: return
    }
    updatePlan(&outbox)
  }

  func apply(_ view: ClusterView, _ services: [BalancedServiceReport], _ outbox: inout EventOutbox)
  {
    (self.view, self.services) = (view, services)
    updatePlan(&outbox)
  }

  package func setLocalAddresses(_ addresses: Set<UnderlayAddress>, _ outbox: inout EventOutbox) {
    localAddresses = addresses
    updatePlan(&outbox)
  }

  private func updatePlan(_ outbox: inout EventOutbox) {
    let before = plan
    foreign.track(view, gateway: gateway, localAddresses: localAddresses)
    plan = ServicePlan(view, services, gateway: gateway, foreign: &foreign)
    if plan.frontends != before.frontends { outbox.send(.tables(.frontends(plan.frontends))) }
    if plan.hostFrontends != before.hostFrontends {
      outbox.send(.firewall(.hostFrontends(plan.hostFrontends)))
    }
    if plan.localPods != before.localPods { outbox.send(.firewall(.localPods(plan.localPods))) }
    for subnet in plan.unexposed.values where asked.insert(subnet).inserted {
      outbox.perform(.expose(subnet))
    }
    var current: [String: IPv4Prefix] = [:]
    for service in view.services { current[service.name] = service.prefix }
    if current != addresses { outbox.emit(.serviceAddresses(current)) }
    addresses = current
  }
}

// MARK: - Capacity

extension LoadBalancerController {
  /// Throws if adding or replacing the service would exceed `ServicePlan.entryCountMax`.
  func checkEntries(of service: BalancedService) throws(ControlPlaneError) {
    let known: BalancedServiceReport? = services.first { $0.service.name == service.name }
    var alone: ClusterView = view
    alone.services = [service]
    if let known { alone.services[0].address = known.service.address }
    let (wanted, had) = (alone.replicas().first?.entryCount ?? 0, known?.entryCount ?? 0)
    let freed: Int = plan.omitted.contains(service.name) ? 0 : had
    guard wanted > had, plan.entryCount - freed + wanted > ServicePlan.entryCountMax else { return }
    throw .serviceInTheWay(
      "services are limited to \(ServicePlan.entryCountMax) ports and replicas in total, and "
        + "\(service.name) would add \(wanted - freed) to \(plan.entryCount); reduce its ports or "
        + "replicas, or remove another service")
  }
}

// MARK: - Reports

extension LoadBalancerController {
  /// The non-Kubernetes services, sorted by name.
  package var reports: [BalancedServiceReport] { services }

  /// The number of services, including Kubernetes Services.
  package var count: Int { services.count + (view.kubernetes?.services.count ?? 0) }

  var frontends: [Frontend] { plan.frontends }

  package func problems(hasFirewall: Bool) -> [String] {
    let unexposed = plan.unexposed.map {
      "the service \($0) needs a host address in \($1); add one with `weft expose`"
    }
    let rivals = plan.rivals.map {
      """
      the service \($0) has the same address or published port as another service; remove one of \
      them
      """
    }
    let closed = "services are not published on this host; set firewall.enabled = true"
    let large: String? = plan.omitted.abridged.map {
      "services are inactive on this host because the limit of \(ServicePlan.entryCountMax) ports "
        + "and replicas is exceeded: \($0); remove some"
    }
    return (unexposed + rivals + [large].compactMap(\.self)).sorted()
      + (hasFirewall || plan.hostFrontends.isEmpty ? [] : [closed])
  }
}

// MARK: - Requests

extension LoadBalancerController {
  package func service(called name: String) throws(ControlPlaneError) -> BalancedServiceReport {
    guard let found = reports.first(where: { $0.service.name == name }) else {
      throw .noService(name)
    }
    return found
  }

  /// Throws if the service's address or a published port is taken, or the entry limit is exceeded.
  package func check(_ service: BalancedService) throws(ControlPlaneError) {
    try checkEntries(of: service)
    for other in reports.map(\.service) where other.name != service.name {
      if let address = service.prefix?.address, address == other.prefix?.address {
        throw .serviceInTheWay("the service \(other.name) has \(address); choose another address")
      }
      for one in service.publish where other.publish.contains(where: one.collides) {
        throw .serviceInTheWay(
          "the service \(other.name) has port \(one.port); choose another port")
      }
    }
  }

  /// Throws if an export or import conflicts with the name or port of a load-balanced service.
  package func checkRoom(for service: ServiceRequest) throws(ControlPlaneError) {
    for other in reports.map(\.service) where other.collides(with: service) {
      throw .serviceInTheWay(
        "the cluster-wide service \(other.name) already uses that name or port")
    }
  }

  /// Throws if a container's port binding conflicts with a port published by a service.
  package func checkRoom(for bindings: [PortBinding]) throws(ControlPlaneError) {
    for other in reports.map(\.service) {
      for one in other.publish {
        let taken = PortBinding(
          hostPort: one.port, port: one.port, transport: one.isUDP ? .udp : .tcp)
        guard bindings.contains(where: taken.overlaps) else { continue }
        throw .serviceInTheWay(
          "the service \(other.name) has port \(one.port); choose another port")
      }
    }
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
      throw .serviceInTheWay(
        """
        the service \(known.name) already exists; `weft service update` changes anything but its \
        address
        """)
    }
    return next
  }
}
