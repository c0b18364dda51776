// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Forwarding
internal import HostAPI
internal import HostComponents
internal import HostNetwork
internal import IPAMAPI
internal import Inet
internal import MeshComponents
internal import PolicyComponents

// Multi-step container requests. Each step publishes a snapshot before the next begins.
extension Dispatcher {
  /// Attaches a container to the overlay, or adds addresses to its existing interface.
  ///
  /// On return the container has connectivity. If this throws, nothing has changed. Addresses in
  /// `allocated` may already be assigned. `isRetry` means that the last attempt found a conflict.
  func attach(
    _ request: AttachRequest.Validated, allocated: [IPv4Prefix] = [], isRetry: Bool
  ) throws(ControlPlaneError) -> AttachmentReport {
    try checkNotRemoved()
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
    if let known, let missing = containers.report(of: known)?.missingAddresses {
      try add(missing.filter(valid.addresses.contains), at: known)
      valid.addresses.removeAll(where: missing.contains)
    }
    let present = known.flatMap { containers.report(of: $0)?.addresses } ?? []
    valid.addresses.removeAll { allocated.contains($0) && present.contains($0) }
    if let known, valid.addresses.isEmpty { return try attached(known) }
    let addresses = valid.addresses.map(\.address)
    if let own = addresses.first(where: own.contains) {
      throw .refused(
        .addressTaken,
        "\(own) is in use: this host has it itself, on weft0; give another address")
    }
    if let port = known {
      try containers.all.check(valid.addresses, areNewAt: port)
      try checkAnswers(to: sendQuery(addresses), except: containers.report(of: port)?.mac)
      try add(valid.addresses, at: port)
      // Isolation now allows the gratuitous ARP. Best effort: neighbours can resolve the address
      // later.
      try? containers.announce(port)
      return try attached(port)
    }
    // Skip the ARP probe for configured ports: there may be hundreds, and conflicts are reported
    // later.
    let question = valid.isConfigured && allocated.isEmpty ? sendQuery([]) : sendQuery(addresses)
    if isRetry { try checkAnswers(to: question, except: valid.mac) }
    let preparation = try containers.prepare(valid)
    do throws(ControlPlaneError) {
      // Creating the veth pair has used up most of the ARP probe's timeout.
      try checkAnswers(to: question, except: preparation.mac)
    } catch {
      containers.discard(preparation)
      throw error
    }
    let port = try finish(preparation, for: valid)
    do throws(ControlPlaneError) {
      try containers.announce(port)
    } catch {
      run { _ = try? containers.detach([], at: port, &$0) }
      throw error
    }
    return try attached(port)
  }

  /// Connects a prepared interface to the switch, after publishing the rules that restrict it.
  func finish(
    _ preparation: InterfaceFactory.PendingInterface, for request: AttachRequest.Validated
  ) throws(ControlPlaneError) -> PortIndex {
    let attachedContainer = AttachedContainer(
      mac: preparation.mac, addresses: request.addresses, isIsolated: request.isIsolated)
    if let vlan = request.vlan {
      send(.onVLAN(preparation.port, VLANMember(vlan: vlan, mac: preparation.mac)))
    } else {
      send(.event(.attachedContainer(preparation.port, attachedContainer)))
    }
    return try run { outbox throws(ControlPlaneError) in
      do throws(ControlPlaneError) { return try containers.finish(preparation, &outbox) } catch {
        outbox.emit(.attachedContainer(preparation.port, nil))
        throw error
      }
    }
  }

  private func add(_ addresses: [IPv4Prefix], at port: PortIndex) throws(ControlPlaneError) {
    try run { outbox throws(ControlPlaneError) in try containers.add(addresses, at: port, &outbox) }
  }

  func attached(_ port: PortIndex) throws(ControlPlaneError) -> AttachmentReport {
    guard let report = attachmentReport(of: port) else {
      throw .notAttached("the container, which has since disappeared,")
    }
    return report
  }

  /// Removes addresses from a container (all if none is given), and the interface with the last
  /// one. Returns the removed attachments.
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

  /// Removes addresses from the container at a port, or all if empty, and reports those removed.
  func detach(
    _ addresses: [IPv4Prefix], at port: PortIndex
  ) throws(ControlPlaneError) -> AttachmentReport? {
    let report: AttachmentReport? = try run { outbox throws(ControlPlaneError) in
      try containers.detach(addresses, at: port, &outbox)
    }
    try containers.confirmDetached(port)
    return report
  }

  // MARK: Address conflicts

  /// Whether a container that has lost its namespace path holds a requested IP or MAC address.
  func hasDeletedContainer(conflictingWith request: AttachRequest.Validated) -> Bool {
    guard !request.addresses.isEmpty || request.mac != nil,
      let namespace = try? dependencies.container(of: request)
    else { return false }
    let ports: [PortIndex] = containers.all.ports(concernedBy: request, in: namespace)
    let deleted: [PortIndex] = ports.filter { port in
      guard let record = containers.all[port]?.interface.record,
        record.hasNamespace, !record.isAwaited, record.container != namespace
      else { return false }
      return (try? dependencies.host.containerNamespace(at: record.namespacePath))
        != record.container
    }
    if !deleted.isEmpty { send(.containers(.recheck(deleted))) }
    return deleted.contains { containers.all[$0] != nil }
  }

  func sendQuery(_ addresses: [IPv4Address]) -> HostPortController.AddressProbe {
    hostPort.sendQuery(
      addresses,
      hasRemoteHosts: !addresses.isEmpty && (!endpoints.isEmpty || peers?.isAlone == false))
  }

  /// Throws if a MAC address other than `mac` answered the ARP probe.
  func checkAnswers(
    to question: HostPortController.AddressProbe, except mac: MACAddress?
  ) throws(ControlPlaneError) {
    guard let claim = hostPort.answer(to: question, except: mac) else { return }
    // Process learning events first, as the responder's location may only just have been seen.
    send(.event(.workersReported))
    throw .addressTaken(
      claim,
      "\(claim.address) is in use: \(claim.mac) answers for it, \(place(of: claim.mac));"
        + " give another address, or detach it there")
  }
}

extension Dispatcher {
  /// Attaches a container to a VLAN, or adds addresses to its existing interface.
  ///
  /// A Docker endpoint's interface stays on the host for Docker to move. If this throws, nothing
  /// has changed.
  func addInterface(
    _ wanted: AttachRequest.Validated, to vlan: VLAN, for endpoint: DockerEndpoint? = nil
  ) throws(ControlPlaneError) -> AttachmentReport {
    let parent = try vlans.parent(of: vlan)
    var request = wanted
    // Use the parent's primary name, as the request may give an altname.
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
      try containers.all.check(request.addresses, areNewAt: known)
      try add(request.addresses, at: known)
      port = known
    } else {
      if let mac = request.mac, mac == parent.mac || vlans.has(mac, on: request.vlan) {
        throw .refused(.macTaken, "the MAC address \(mac) is in use on \(vlan); give another one")
      }
      let mtu = min(parent.mtu, dependencies.engine.frameLengthMax - 18)
      let preparation = try containers.prepare(request, for: endpoint, mtu: mtu)
      port = try finish(preparation, for: request)
    }
    // Best effort: neighbours that miss the gratuitous ARP resolve the address later.
    if endpoint == nil { try? containers.announce(port) }
    var report = try attached(port)
    report.granted = request.addresses
    return report
  }
}
