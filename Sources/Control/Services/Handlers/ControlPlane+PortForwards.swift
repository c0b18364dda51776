// SPDX-License-Identifier: Apache-2.0

package import Components
internal import DNSAPI
internal import HostAPI
internal import HostComponents
internal import HostNetwork
internal import IPAMAPI
internal import Inet
package import ServiceAPI
internal import ServiceComponents

// Exported and imported services. Changes are persisted and installed in the firewall before
// returning.
extension ControlPlane {
  package func serviceReports() -> [PortForwardReport] { dispatcher.firewall?.services ?? [] }

  /// Forwards a host port to a target. Assigns the host an overlay address if it has none.
  package func add(
    _ request: PortForwardRequest
  ) async throws(ControlPlaneError) -> PortForwardReport {
    let service = try await resolved(request)
    try requireFirewall().check(service)
    try dispatcher.cluster.balancer.checkRoom(for: service)
    try dispatcher.cluster.imports.checkRoom(forName: service.name, isLocal: true)
    if service.scope == nil {
      try checkPortUnbound(port: service.port, isUDP: service.transport == .udp)
    }
    if dispatcher.hostPort.exposedAddresses.isEmpty {
      _ = try await assignHostAddresses(.forOwnUse())
    }
    try await changeFirewall { (firewall, outbox) throws(ControlPlaneError) in
      try firewall.check(service)
      firewall.set(service, called: service.name, &outbox)
    }
    try nameImports()
    try await keep {}
    return try working(service.name)
  }

  /// Redirects a service's new connections to another target. Existing connections are unaffected.
  package func bind(
    _ name: String, to target: PortForwardDestination
  ) async throws(ControlPlaneError) -> PortForwardReport {
    var request = try service(called: name).service
    request.target = target
    let target = try await resolved(request).target
    // The service may have been removed during name resolution.
    var service = try service(called: name).service
    service.target = target
    try await changeFirewall { firewall, outbox in firewall.set(service, called: name, &outbox) }
    try await keep {}
    return try working(name)
  }

  /// Removes an export or import and returns it.
  package func removeService(_ name: String) async throws(ControlPlaneError) -> PortForwardReport {
    let report = try service(called: name)
    try await changeFirewall { firewall, outbox in firewall.set(nil, called: name, &outbox) }
    if report.service.direction == .import, dispatcher.names != nil {
      _ = try await removeNames(
        DNSRecordRequest(hostname: name, container: AddressOwnerReport.host))
    }
    try await keep {}
    return report
  }

  private func service(called name: String) throws(ControlPlaneError) -> PortForwardReport {
    guard let firewall = dispatcher.firewall else { throw .noService(name) }
    return try firewall.service(called: name)
  }

  private func working(_ name: String) throws(ControlPlaneError) -> PortForwardReport {
    try dispatcher.firewall?.checkWorks(for: name)
    return try service(called: name)
  }

  /// Throws if a host process, such as sshd, uses the port: a NAT rule would divert its clients.
  func checkPortUnbound(port: UInt16, isUDP: Bool) throws(ControlPlaneError) {
    guard packetFilter?.isTaken(port: port, isUDP: isUDP) == true else { return }
    throw .serviceConflict(
      "another process is using port \(port) on this host (see `ss -lntup`); choose another port")
  }

  /// Resolves an import's target once. An export keeps the name and follows DNS changes.
  private func resolved(
    _ request: PortForwardRequest
  ) async throws(ControlPlaneError) -> PortForwardRequest {
    let name = request.target.host
    guard IPv4Address(name) == nil else { return request }
    guard request.direction == .import else {
      try dispatcher.checkNames([name])
      return request
    }
    var service = request
    service.target.host = "\(try await address(ofMachine: name))"
    return service
  }

  /// Returns the address of an import's target, from the host's resolver if necessary.
  func address(ofMachine name: String) async throws(ControlPlaneError) -> IPv4Address {
    if let address = IPv4Address(name) { return address }
    let addresses = await onThread { [host = dependencies.host] in host.addresses(ofName: name) }
    guard let address = addresses.compactMap(\.ipv4).first(where: \.isUnicast) else {
      throw .request(
        RequestValidationError(
          "\(name) does not resolve to the address of another machine", field: "target",
          accepted: PortForwardDestination.accepted))
    }
    return address
  }

  /// Registers each import's name in DNS with the host's overlay addresses.
  func nameImports() throws(ControlPlaneError) {
    let names = dispatcher.firewall?.importNames ?? []
    guard dispatcher.names != nil, !names.isEmpty else { return }
    try change { () throws(ControlPlaneError) in
      for name in names {
        _ = try dispatcher.addNames(
          DNSRecordRequest(hostname: name, container: AddressOwnerReport.host))
      }
    }
  }
}

// Port publishing during an attach.
//
// Unlike an export, a published port may be bound by a host process: podman binds each one to
// reserve it.
extension ControlPlane {
  /// Throws if the requested ports cannot be published for this container.
  func checkPorts(
    of request: AttachRequest, in namespace: ContainerNamespace
  )
    throws(ControlPlaneError)
  {
    guard let bindings = request.ports, !bindings.isEmpty else { return }
    try requireFirewall().check(bindings, for: namespace.networkNamespacePath)
    try dispatcher.cluster.balancer.checkRoom(for: bindings)
  }

  /// Publishes a newly attached container's ports and waits for the rules.
  ///
  /// Failures are reported in the status and retried.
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
