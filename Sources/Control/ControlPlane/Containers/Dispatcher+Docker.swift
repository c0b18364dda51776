// SPDX-License-Identifier: Apache-2.0

internal import HostNetwork
internal import Inet
internal import Reports

// Containers whose interfaces Docker moves.
extension Dispatcher {
  /// Makes the interface of an endpoint, which is on the switch already and waits for its
  /// container; nothing happens if it is there.
  ///
  /// If the request names an interface, that is made in the container at once.
  mutating func join(
    _ endpoint: DockerEndpoint, _ request: AttachRequest.Validated, mtu: Int?
  ) throws(ControlPlaneError) {
    guard containers.port(behind: endpoint.hostEnd) == nil else { return }
    if let vlan = request.vlan { return _ = try attach(request, to: vlan, for: endpoint) }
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

  /// Deletes the interface of an endpoint, wherever it is; nothing happens if it is gone.
  mutating func leave(_ endpoint: DockerEndpoint) throws(ControlPlaneError) {
    guard let port = containers.port(behind: endpoint.hostEnd) else { return }
    _ = try detach([], at: port)
  }
}
