// SPDX-License-Identifier: Apache-2.0

package import Components
import DNS
import DNSComponents
package import HostAPI
import HostComponents
internal import HostNetwork
package import Inet
import PolicyComponents

// Requests from the Docker network driver.
extension ControlPlane {
  /// Creates an interface for Docker to move into the future namespace that the request names.
  package func join(
    _ endpoint: DockerEndpoint, onVLAN request: AttachRequest
  ) throws(ControlPlaneError) {
    let valid: AttachRequest.Validated
    do { valid = try request.validated() } catch { throw .request(error) }
    try change { dispatcher, _ throws(ControlPlaneError) in
      try dispatcher.join(endpoint, valid, mtu: nil)
    }
  }

  /// Returns the host's overlay addresses and the DNS domain, or nil if DNS is disabled.
  package func nameService() -> (addresses: [IPv4Prefix], domain: String)? {
    dispatcher.options.names.map { (dispatcher.hostAddresses.addresses, "\($0.zone.domain)") }
  }

  /// Throws for the first invalid hostname.
  package func checkNames(_ hostnames: [String]) throws(ControlPlaneError) {
    try dispatcher.checkNames(hostnames)
  }

  /// Throws if containers cannot currently be attached to the VLAN.
  package func check(_ vlan: VLAN) throws(ControlPlaneError) {
    _ = try dispatcher.vlans.parent(of: vlan)
  }

  /// Whether the subnet overlaps that of any host interface address.
  package func hasRoute(into subnet: IPv4Prefix) -> Bool {
    // Without the list, Docker itself reports an overlap.
    let own = (try? dependencies.host.addresses(of: nil)) ?? []
    return own.contains { $0.contains(subnet.network) || subnet.contains($0.network) }
  }

  /// Returns the host's IPv4 addresses without loopback, in the order of its interfaces. Empty if
  /// they cannot be read, so that a label which names the host allows nothing.
  package func hostAddresses() -> [String] {
    ((try? dependencies.host.addresses(of: nil)) ?? []).map { UnderlayAddress($0.address) }
      .filter { !$0.isLoopback }.map(\.description)
  }

  /// Waits until an attachment meets a condition or is gone.
  package func waitForAttachment(
    behind hostEnd: String, until isDone: @escaping @Sendable (AttachmentReport) -> Bool
  ) async throws(ControlPlaneError) {
    try await wait(for: "Docker to move an interface", timeout: nil) {
      $0.containers.port(behind: hostEnd).flatMap($0.containers.report(of:)).map(isDone) ?? true
    }
  }

  /// Deletes the interface of an endpoint.
  package func leave(_ endpoint: DockerEndpoint) throws(ControlPlaneError) {
    guard let port = dispatcher.containers.port(behind: endpoint.hostEnd) else { return }
    _ = try change { dispatcher, _ throws(ControlPlaneError) in
      try dispatcher.detach([], at: port)
    }
  }
}

// Containers whose interfaces Docker moves.
extension Dispatcher {
  /// Creates an endpoint's interface and connects it to the switch, unless it exists.
  ///
  /// If the request names an interface, it is created directly in the container.
  func join(
    _ endpoint: DockerEndpoint, _ request: AttachRequest.Validated, mtu: Int?
  ) throws(ControlPlaneError) {
    guard containers.port(behind: endpoint.hostEnd) == nil else { return }
    if let vlan = request.vlan { return _ = try addInterface(request, to: vlan, for: endpoint) }
    try checkNotRemoved()
    // There is no namespace yet, so use an ID that matches no container.
    try containers.all.check(request, in: .max)
    if let own = request.addresses.first(where: { hostPort.addresses.contains($0.address) }) {
      throw .refused(.addressTaken, "\(own.address) is in use: this host has it itself, on weft0")
    }
    let preparation = try containers.prepare(request, for: endpoint, mtu: mtu)
    let port = try finish(preparation, for: request)
    // Best effort: neighbours that miss the gratuitous ARP resolve the address later.
    if request.interface != nil { try? containers.announce(port) }
  }
}
