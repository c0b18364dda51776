// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import HostNetwork
internal import Inet
internal import Reports

extension Dispatcher {
  /// Gives a container an interface on a VLAN, or more addresses on the one it has.
  ///
  /// That of an endpoint waits for Docker to move it. If this throws, nothing has changed.
  mutating func attach(
    _ wanted: AttachRequest.Validated, to vlan: VLAN, for endpoint: DockerEndpoint? = nil
  ) throws(ControlPlaneError) -> AttachmentReport {
    let parent = try vlans.parent(of: vlan)
    var request = wanted
    // It may have several names.
    request.vlan?.parent = parent.name
    var namespace = UInt64.max
    if endpoint == nil {
      let path = request.namespace.networkNamespacePath
      do { namespace = try surroundings.host.containerNamespace(at: path) } catch {
        throw .host(error)
      }
    }
    pass(.look(containers.all.ports(concernedBy: request, in: namespace)))
    try containers.all.check(request, in: namespace)
    let port: PortIndex
    if let known = containers.all.port(
      in: namespace, interface: request.interface, on: request.vlan)
    {
      try containers.all.check(request, fits: known, isIsolated: false)
      var outbox = Outbox()
      try containers.all.check(request.addresses, areNewAt: known)
      try containers.add(request.addresses, at: known, &outbox)
      pass(&outbox)
      port = known
    } else {
      if let mac = request.mac, mac == parent.mac || vlans.has(mac, on: request.vlan) {
        throw .alreadyAttached("the MAC address \(mac) is in use on \(vlan); give another one")
      }
      let mtu = min(parent.mtu, surroundings.engine.frameLengthMax - 18)
      let preparation = try containers.prepare(request, for: endpoint, mtu: mtu)
      port = try finish(preparation, for: request)
    }
    // Who is not told asks in time.
    if endpoint == nil { try? containers.announce(port) }
    var report = try attached(port)
    report.granted = request.addresses
    return report
  }
}
