// SPDX-License-Identifier: Apache-2.0

package import Components
internal import Config
internal import HostAPI
internal import HostComponents
internal import HostNetwork
internal import Inet
package import ServiceAPI
internal import ServiceComponents

// Exported and imported services. Changes are persisted and installed in the firewall before
// returning.
extension ControlPlane {
  package func serviceReports() -> [PortForwardReport] { dispatcher.cluster.portForwards.services }

  /// Forwards a host port to a target. Assigns the host an overlay address if it has none.
  package func add(
    _ request: PortForwardRequest
  ) async throws(ControlPlaneError) -> PortForwardReport {
    try dispatcher.declarations.checkUndeclared(forward: request.name)
    try await perform(.declarable(.forward(request)))
    return try await installed(request.name)
  }

  /// Redirects a service's new connections to another target. Existing connections are unaffected.
  package func bind(
    _ name: String, to target: PortForwardDestination
  ) async throws(ControlPlaneError) -> PortForwardReport {
    try dispatcher.declarations.checkUndeclared(forward: name)
    var service = try service(called: name).service
    service.target = target
    try await perform(.declarable(.forward(service)), exists: true)
    return try await installed(name)
  }

  /// Removes an export or import and returns it.
  package func removeService(_ name: String) async throws(ControlPlaneError) -> PortForwardReport {
    try dispatcher.declarations.checkUndeclared(forward: name)
    let report = try service(called: name)
    try change { dispatcher, _ in dispatcher.intents.remove(report.service) }
    try await waitForFirewall(isUrgent: true)
    try await waitUntilSaved()
    return report
  }

  private func service(called name: String) throws(ControlPlaneError) -> PortForwardReport {
    try dispatcher.cluster.portForwards.service(called: name)
  }

  /// Returns a service once it is in the firewall and in the store.
  private func installed(_ name: String) async throws(ControlPlaneError) -> PortForwardReport {
    try await waitForFirewall(isUrgent: true)
    try await waitUntilSaved()
    try dispatcher.firewall?.checkWorks(for: name)
    return try service(called: name)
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
    _ = try dispatcher.requireFirewall()
    let record = PublishedPorts.Record(
      netns: namespace.networkNamespacePath, bindings: bindings, keepsSource: false)
    try dispatcher.cluster.admit(record.claims)
    try dispatcher.cluster.portForwards.checkLimit(adding: record)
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
      keepsSource: dispatcher.hostAddresses.addresses.contains { $0.address == request.gateway })
    changeUnlessStopping { $0.cluster.portForwards.publish(record, at: port, &$1) }
    try? await waitForFirewall(isUrgent: true)
  }
}

extension Dispatcher {
  /// Throws if a host process, such as sshd, uses the port: a NAT rule would divert its clients.
  func checkUnbound(_ ports: PortRange, isUDP: Bool) throws(ControlPlaneError) {
    guard let port = packetFilter?.takenPort(among: ports.numbers, isUDP: isUDP) else { return }
    throw .refused(
      .portTaken,
      "another process is using port \(port) on this host (see `ss -lntup`); choose another port")
  }
}
