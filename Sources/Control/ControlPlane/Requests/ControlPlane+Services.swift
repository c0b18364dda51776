// SPDX-License-Identifier: Apache-2.0

internal import ClusterControl
internal import ControlEvents
internal import Dispatch
internal import HostControl
internal import HostNetwork
internal import Inet
internal import MeshControl
package import Reports

// Ports of the host that lead elsewhere. What is done is on the disk and in the packet filter when
// the answer comes.
extension ControlPlane {
  /// All services, by name.
  package func serviceReports() -> [ServiceReport] { dispatcher.firewall?.services ?? [] }

  /// Has a port lead to a target; the host gets an address on the overlay if it has none.
  package func add(_ request: ServiceRequest) async throws(ControlPlaneError) -> ServiceReport {
    let service = try await resolved(request)
    try requireFirewall().check(service)
    try dispatcher.cluster.balancer.checkRoom(for: service)
    try checkNoProgramHas(port: service.port, isUDP: service.transport == .udp)
    if dispatcher.hostPort.exposedAddresses.isEmpty { _ = try await giveHost(ExposeRequest()) }
    try await changeFirewall { (firewall, outbox) throws(ControlPlaneError) in
      try firewall.check(service)
      firewall.set(service, called: service.name, &outbox)
    }
    try nameImports()
    try await keep {}
    return try working(service.name)
  }

  /// Has new connections of a service go to another target; those that run stay where they are.
  package func bind(
    _ name: String, to target: ServiceTarget
  ) async throws(ControlPlaneError) -> ServiceReport {
    var request = try service(called: name).service
    request.target = target
    let target = try await resolved(request).target
    // It may have been removed while the resolver was asked.
    var service = try service(called: name).service
    service.target = target
    try await changeFirewall { firewall, outbox in firewall.set(service, called: name, &outbox) }
    try await keep {}
    return try working(name)
  }

  /// Closes a service's port; returns what it was.
  package func removeService(_ name: String) async throws(ControlPlaneError) -> ServiceReport {
    let report = try service(called: name)
    try await changeFirewall { firewall, outbox in firewall.set(nil, called: name, &outbox) }
    if report.service.direction == .import, dispatcher.names != nil {
      _ = try await removeNames(NameRequest(hostname: name, container: AddressOwnerReport.host))
    }
    try await keep {}
    return report
  }

  private func service(called name: String) throws(ControlPlaneError) -> ServiceReport {
    guard let firewall = dispatcher.firewall else { throw .noService(name) }
    return try firewall.service(called: name)
  }

  private func working(_ name: String) throws(ControlPlaneError) -> ServiceReport {
    try dispatcher.firewall?.checkWorks(for: name)
    return try service(called: name)
  }

  /// Throws if a rule for a port would take a program's clients away, such as the operator from
  /// sshd.
  func checkNoProgramHas(port: UInt16, isUDP: Bool) throws(ControlPlaneError) {
    guard packetFilter?.isTaken(port: port, isUDP: isUDP) == true else { return }
    throw .serviceInTheWay(
      "another process is using port \(port) on this host (see `ss -lntup`); choose another port")
  }

  /// An import with the address that its target has now; an export follows its target's name.
  private func resolved(_ request: ServiceRequest) async throws(ControlPlaneError) -> ServiceRequest
  {
    let name = request.target.host
    guard IPv4Address(name) == nil else { return request }
    guard request.direction == .import else {
      try dispatcher.checkNames([name])
      return request
    }
    let addresses = await withCheckedContinuation { [host = dependencies.host] continuation in
      DispatchQueue.global().async { continuation.resume(returning: host.addresses(ofName: name)) }
    }
    guard let address = addresses.compactMap(\.ipv4).first(where: \.isUnicast) else {
      throw .request(
        RequestError(
          "\(name) does not resolve to the address of another machine", field: "target",
          accepted: ServiceTarget.accepted))
    }
    var service = request
    service.target.host = "\(address)"
    return service
  }

  /// Lets containers find each import by its name, at the host's addresses.
  func nameImports() throws(ControlPlaneError) {
    let names = dispatcher.firewall?.importNames ?? []
    guard dispatcher.names != nil, !names.isEmpty else { return }
    try change { () throws(ControlPlaneError) in
      for name in names {
        _ = try dispatcher.addNames(NameRequest(hostname: name, container: AddressOwnerReport.host))
      }
    }
  }

  private func requireFirewall() throws(ControlPlaneError) -> FirewallController {
    guard let firewall = dispatcher.firewall else {
      throw .noFirewall(
        "firewall management is disabled; set firewall.enabled = true and restart weftd")
    }
    return firewall
  }

  /// Changes what is wanted of the packet filter; returns when that holds or has failed.
  func changeFirewall(
    _ body: (FirewallController, inout EventOutbox) throws(ControlPlaneError) -> Void
  ) async throws(ControlPlaneError) {
    if isStopping { throw .stopping }
    let firewall: FirewallController = try requireFirewall()
    try dispatcher.run { outbox throws(ControlPlaneError) in try body(firewall, &outbox) }
    if !firewall.isReported { dispatcher.run { firewall.reconcile(&$0) } }
    settle()
    await awaitPacketFilter()
  }

  /// Returns when the packet filter has done what it was told, after 10 s at most.
  func awaitPacketFilter() async {
    for _ in 0..<2000 {
      guard dispatcher.firewall?.isChecking == true, !isStopping,
        (try? await Task.sleep(for: .milliseconds(5))) != nil
      else { return }
    }
  }
}

// The steps of an attach that publishes ports.
//
// Unlike an export it may take a port that a program of the host has: podman holds each of them
// open, so that nobody else does.
extension ControlPlane {
  /// Throws if the ports of a request cannot be published for the container of a namespace.
  func checkPorts(
    of request: AttachRequest, in namespace: ContainerNamespace
  )
    throws(ControlPlaneError)
  {
    guard let bindings = request.ports, !bindings.isEmpty else { return }
    try requireFirewall().check(bindings, for: namespace.networkNamespacePath)
    try dispatcher.cluster.balancer.checkRoom(for: bindings)
  }

  /// Publishes them for a container that was just attached; returns when the rules are written.
  ///
  /// If they cannot be, the status says so and it is tried again.
  func publishPorts(of request: AttachRequest, for report: AttachmentReport) async {
    guard let bindings = request.ports, !bindings.isEmpty,
      let port = dispatcher.containers.port(behind: report.hostInterface)
    else { return }
    let record = PublishedPorts.Record(
      netns: report.netns, bindings: bindings,
      keepsSource: dispatcher.hostPort.exposedAddresses.contains { $0.address == request.gateway })
    try? await changeFirewall { firewall, outbox in firewall.publish(record, at: port, &outbox) }
  }
}
