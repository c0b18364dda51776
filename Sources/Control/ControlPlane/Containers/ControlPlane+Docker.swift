// SPDX-License-Identifier: Apache-2.0

internal import DNS
internal import HostNetwork
package import Inet
package import Reports

// What Docker asks of a network.
extension ControlPlane {
  /// Makes the interface of an endpoint, for Docker to move it into its container.
  ///
  /// The request's namespace is where that will be; an `mtu` may be less than the overlay's.
  package func join(
    _ endpoint: DockerEndpoint, _ request: AttachRequest, mtu: Int? = nil
  ) throws(ControlPlaneError) {
    if isStopping { throw .stopping }
    defer { settle() }
    let valid: AttachRequest.Validated
    do { valid = try request.validated() } catch { throw .request(error) }
    try dispatcher.join(endpoint, valid, mtu: mtu)
    if let mac = valid.mac, let options = request.resolver { dispatcher.choose(options, for: mac) }
  }

  /// The host's own addresses on the overlay, and the domain of names; nil if none are kept.
  package func nameService() -> (addresses: [IPv4Prefix], domain: String)? {
    dispatcher.options.names.map { (dispatcher.hostPort.exposedAddresses, "\($0.zone.domain)") }
  }

  /// Throws for the first name that no container can have.
  package func checkNames(_ hostnames: [String]) throws(ControlPlaneError) {
    try dispatcher.checkNames(hostnames)
  }

  /// Throws if no container could be put on a VLAN now.
  package func check(_ vlan: VLAN) throws(ControlPlaneError) {
    _ = try dispatcher.vlans.parent(of: vlan)
  }

  /// Whether one of the host's interfaces has an address whose subnet reaches into this one.
  package func hasRoute(into subnet: IPv4Prefix) -> Bool {
    let own = (try? surroundings.host.addresses(of: nil)) ?? []
    return own.contains { $0.contains(subnet.network) || subnet.contains($0.network) }
  }

  /// Deletes the interface of an endpoint.
  package func leave(_ endpoint: DockerEndpoint) throws(ControlPlaneError) {
    defer { settle() }
    try dispatcher.leave(endpoint)
  }
}
