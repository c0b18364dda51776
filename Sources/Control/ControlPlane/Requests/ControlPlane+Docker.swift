// SPDX-License-Identifier: Apache-2.0

internal import ControlEvents
internal import DNS
internal import HostControl
internal import HostNetwork
package import Inet
internal import MeshControl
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
    if let mac = valid.mac, let options = request.resolver {
      dispatcher.run { dispatcher.names?.choose(options, for: mac, &$0) }
    }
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
    let own = (try? dependencies.host.addresses(of: nil)) ?? []
    return own.contains { $0.contains(subnet.network) || subnet.contains($0.network) }
  }

  /// Deletes the interface of an endpoint.
  package func leave(_ endpoint: DockerEndpoint) throws(ControlPlaneError) {
    defer { settle() }
    guard let port = dispatcher.containers.port(behind: endpoint.hostEnd) else { return }
    _ = try dispatcher.detach([], at: port)
  }
}

// Containers whose interfaces Docker moves.
extension Dispatcher {
  /// Makes the interface of an endpoint, which is on the switch already and waits for its
  /// container; nothing happens if it is there.
  ///
  /// If the request names an interface, that is made in the container at once.
  func join(
    _ endpoint: DockerEndpoint, _ request: AttachRequest.Validated, mtu: Int?
  ) throws(ControlPlaneError) {
    guard containers.port(behind: endpoint.hostEnd) == nil else { return }
    if let vlan = request.vlan { return _ = try addInterface(request, to: vlan, for: endpoint) }
    // It is in no namespace yet, so that all others are others.
    try containers.all.check(request, in: .max)
    if let own = request.addresses.first(where: { hostPort.addresses.contains($0.address) }) {
      throw .alreadyAttached("\(own.address) is in use: this host has it itself, on weft0")
    }
    let preparation = try containers.prepare(request, for: endpoint, mtu: mtu)
    let port = try finish(preparation, for: request)
    // Who is not told asks in time.
    if request.interface != nil { try? containers.announce(port) }
  }
}
