// SPDX-License-Identifier: Apache-2.0

internal import ControlEvents
internal import Forwarding
internal import HostControl
internal import HostNetwork
internal import Inet
internal import Mesh
internal import MeshControl
internal import Reports

// Requests that take several steps. Each step ends with a published snapshot before the next one
// begins.
extension Dispatcher {
  /// Gives a container an interface on the overlay, or another address on the one it has.
  ///
  /// When this returns the container can send and be reached. If it throws, nothing has changed.
  /// Of the addresses those that were `allocated` may be there already. With `isRetry` somebody has
  /// answered for one of them a moment ago.
  func attach(
    _ request: AttachRequest.Validated, allocated: [IPv4Prefix] = [], isRetry: Bool
  ) throws(ControlPlaneError) -> AttachmentReport {
    var valid = request
    let namespace = try dependencies.container(of: valid)
    send(.containers(.recheck(containers.all.ports(concernedBy: valid, in: namespace))))
    let own = hostPort.addresses
    try containers.all.check(
      allocated: allocated, for: valid, in: namespace, host: (own, hostPort.mac))
    try containers.all.check(valid, in: namespace)
    let known = containers.all.port(in: namespace, interface: valid.interface)
    if let known {
      try containers.all.check(valid, fits: known, isIsolated: isolation.isIsolated(known))
    }
    if !allocated.isEmpty { valid.isIsolated = valid.isIsolated ?? true }
    let present = known.flatMap { containers.report(of: $0)?.addresses } ?? []
    valid.addresses.removeAll { allocated.contains($0) && present.contains($0) }
    if let known, valid.addresses.isEmpty { return try attached(known) }
    let addresses = valid.addresses.map(\.address)
    if let own = addresses.first(where: own.contains) {
      throw .alreadyAttached(
        "\(own) is in use: this host has it itself, on weft0; give another address")
    }
    var outbox = EventOutbox()
    if let port = known {
      try containers.all.check(valid.addresses, areNewAt: port)
      try checkAnswers(to: sendQuery(addresses), except: containers.report(of: port)?.mac)
      try containers.add(valid.addresses, at: port, &outbox)
      pass(&outbox)
      // Only now may it speak for them; who is not told asks in time.
      try? containers.announce(port)
      return try attached(port)
    }
    // A file may have hundreds of ports, and a rival of theirs is found and told of later.
    let question = valid.isConfigured && allocated.isEmpty ? sendQuery([]) : sendQuery(addresses)
    if isRetry { try checkAnswers(to: question, except: valid.mac) }
    let preparation = try containers.prepare(valid)
    do throws(ControlPlaneError) {
      // Making the pair took about as long as answers may take.
      try checkAnswers(to: question, except: preparation.mac)
    } catch {
      containers.discard(preparation)
      throw error
    }
    let port = try finish(preparation, for: valid)
    do throws(ControlPlaneError) {
      try containers.announce(port)
    } catch {
      _ = try? containers.detach([], at: port, &outbox)
      pass(&outbox)
      throw error
    }
    return try attached(port)
  }

  /// Brings a prepared container onto the switch; what it may send is published before.
  func finish(
    _ preparation: InterfaceFactory.PendingInterface, for request: AttachRequest.Validated
  ) throws(ControlPlaneError) -> PortIndex {
    let occupant = AttachedContainer(
      mac: preparation.mac, addresses: request.addresses, isIsolated: request.isIsolated)
    if let vlan = request.vlan {
      send(.onVLAN(preparation.port, VLANMember(vlan: vlan, mac: preparation.mac)))
    } else {
      pass(.occupant(preparation.port, occupant))
    }
    var outbox = EventOutbox()
    defer { pass(&outbox) }
    do throws(ControlPlaneError) { return try containers.finish(preparation, &outbox) } catch {
      outbox.emit(.occupant(preparation.port, nil))
      throw error
    }
  }

  func attached(_ port: PortIndex) throws(ControlPlaneError) -> AttachmentReport {
    guard let report = attachmentReport(of: port) else {
      throw .notAttached("the container, which has since disappeared,")
    }
    return report
  }

  /// Takes addresses from a container, and its interface with the last of them.
  ///
  /// No addresses means all. Returns what was taken.
  func detach(
    _ request: DetachRequest
  ) throws(ControlPlaneError) -> [AttachmentReport] {
    let valid: DetachRequest.Validated
    do { valid = try request.validated() } catch { throw .request(error) }
    let path = valid.namespace.networkNamespacePath
    let meant = try containers.all.addresses(
      meantBy: request, in: try? dependencies.host.containerNamespace(at: path),
      at: valid.namespace,
      defaultSubnet: request.subnets.isEmpty ? nil : allocationReport()?.defaultSubnet)
    var taken: [AttachmentReport] = []
    for (port, addresses) in meant {
      if let report = try detach(addresses, at: port) { taken.append(report) }
    }
    guard !taken.isEmpty else {
      throw .notAttached(request.arguments.map(\.description).joined(separator: " "))
    }
    return taken
  }

  /// Takes addresses from the container at a port, all if none is named; returns what was taken.
  func detach(
    _ addresses: [IPv4Prefix], at port: PortIndex
  ) throws(ControlPlaneError) -> AttachmentReport? {
    var outbox = EventOutbox()
    let report = try containers.detach(addresses, at: port, &outbox)
    pass(&outbox)
    try containers.confirmDetached(port)
    return report
  }

  // MARK: Addresses that somebody else has

  func sendQuery(_ addresses: [IPv4Address]) -> HostPortController.AddressProbe {
    hostPort.sendQuery(
      addresses,
      isAnybodyThere: !addresses.isEmpty && (!endpoints.isEmpty || peers?.isAlone == false))
  }

  /// Throws if somebody other than `mac` answers for an address.
  func checkAnswers(
    to question: HostPortController.AddressProbe, except mac: MACAddress?
  ) throws(ControlPlaneError) {
    guard let claim = hostPort.answer(to: question, except: mac) else { return }
    // It may have been heard for the first time just now.
    pass(.workersReported)
    throw .addressTaken(
      claim,
      "\(claim.address) is in use: \(claim.mac) answers for it, \(place(of: claim.mac));"
        + " give another address, or detach it there")
  }
}

extension Dispatcher {
  /// Gives a container an interface on a VLAN, or more addresses on the one it has.
  ///
  /// That of an endpoint waits for Docker to move it. If this throws, nothing has changed.
  func addInterface(
    _ wanted: AttachRequest.Validated, to vlan: VLAN, for endpoint: DockerEndpoint? = nil
  ) throws(ControlPlaneError) -> AttachmentReport {
    let parent = try vlans.parent(of: vlan)
    var request = wanted
    // It may have several names.
    request.vlan?.parent = parent.name
    var namespace = UInt64.max
    if endpoint == nil {
      let path = request.namespace.networkNamespacePath
      do { namespace = try dependencies.host.containerNamespace(at: path) } catch {
        throw .host(error)
      }
    }
    send(.containers(.recheck(containers.all.ports(concernedBy: request, in: namespace))))
    try containers.all.check(request, in: namespace)
    let port: PortIndex
    if let known = containers.all.port(
      in: namespace, interface: request.interface, on: request.vlan)
    {
      try containers.all.check(request, fits: known, isIsolated: false)
      var outbox = EventOutbox()
      try containers.all.check(request.addresses, areNewAt: known)
      try containers.add(request.addresses, at: known, &outbox)
      pass(&outbox)
      port = known
    } else {
      if let mac = request.mac, mac == parent.mac || vlans.has(mac, on: request.vlan) {
        throw .alreadyAttached("the MAC address \(mac) is in use on \(vlan); give another one")
      }
      let mtu = min(parent.mtu, dependencies.engine.frameLengthMax - 18)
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
