// SPDX-License-Identifier: Apache-2.0

internal import HostNetwork
internal import Inet
internal import Reports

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
    try dispatcher.withFirewall { (firewall, _) throws(ControlPlaneError) in
      try firewall.check(bindings, for: namespace.networkNamespacePath)
    }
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
