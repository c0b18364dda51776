// SPDX-License-Identifier: Apache-2.0

internal import Reports
internal import Forwarding
internal import HostNetwork
internal import Inet
internal import Mesh

// Requests that take several steps. Each step ends with a published snapshot before the next one
// begins.
extension Dispatcher {
  /// Gives a container an interface on the overlay, or another address on the one it has.
  ///
  /// When this returns the container can send and be reached. If it throws, nothing has changed.
  /// Of the addresses those that were `allocated` may be there already. With `isRetry` somebody has
  /// answered for one of them a moment ago.
  mutating func attach(
    _ request: AttachRequest.Validated, allocated: [IPv4Prefix] = [], isRetry: Bool
  ) throws(ControlPlaneError) -> AttachmentReport {
    var valid = request
    let namespace: UInt64
    do {
      namespace = try surroundings.host.containerNamespace(
        at: valid.namespace.networkNamespacePath)
    } catch {
      throw .host(error)
    }
    pass(.look(containers.all.ports(concernedBy: valid, in: namespace)))
    try checkAllocated(allocated, for: valid, in: namespace)
    try containers.all.check(valid, in: namespace)
    let known = containers.all.port(in: namespace, interface: valid.interface)
    if let known, let wanted = valid.isIsolated,
      wanted != containers.all[known]?.interface.record.isIsolated,
      wanted != isolation.isIsolated(known)
    {
      throw .alreadyAttached("the container is attached with another isolation; detach it first")
    }
    if !allocated.isEmpty { valid.isIsolated = valid.isIsolated ?? true }
    let present = known.flatMap { containers.report(of: $0)?.addresses } ?? []
    valid.addresses.removeAll { allocated.contains($0) && present.contains($0) }
    if let known, valid.addresses.isEmpty { return try attached(known) }
    let addresses = valid.addresses.map(\.address)
    if let own = addresses.first(where: hostPort.addresses.contains) {
      throw .alreadyAttached(
        "\(own) is in use: this host has it itself, on weft0; give another address")
    }
    var outbox = Outbox()
    if let port = known {
      try containers.all.check(valid.addresses, areNewAt: port)
      try checkAnswers(to: ask(addresses), except: containers.report(of: port)?.mac)
      try containers.add(valid.addresses, at: port, &outbox)
      pass(&outbox)
      // Only now may it speak for them; who is not told asks in time.
      try? containers.announce(port)
      return try attached(port)
    }
    let question = ask(addresses)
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
  mutating func finish(
    _ preparation: ContainerMaker.Preparation, for request: AttachRequest.Validated
  ) throws(ControlPlaneError) -> PortIndex {
    let occupant = Isolation.Occupant(
      mac: preparation.mac, addresses: request.addresses, isIsolated: request.isIsolated)
    if let vlan = request.vlan {
      pass(.onVLAN(preparation.port, VLANMember(vlan: vlan, mac: preparation.mac)))
    } else {
      pass(.occupant(preparation.port, occupant))
    }
    var outbox = Outbox()
    defer { pass(&outbox) }
    do throws(ControlPlaneError) { return try containers.finish(preparation, &outbox) } catch {
      outbox.tell(.occupant(preparation.port, nil))
      throw error
    }
  }

  /// Throws if an address was found for a container that this host itself uses: another one will
  /// do.
  private func checkAllocated(
    _ prefixes: [IPv4Prefix], for request: AttachRequest.Validated, in namespace: UInt64
  ) throws(ControlPlaneError) {
    let others = containers.all.values.filter { !$0.matches(namespace, request.interface) }
    for address in prefixes.map(\.address) {
      let holder = others.first { $0.has(address) }
      let isOwn = hostPort.addresses.contains(address)
      guard let mac = holder?.interface.record.mac ?? (isOwn ? hostPort.mac : nil) else { continue }
      throw .addressTaken(
        AddressClaim(address: address, mac: mac),
        "\(address) is in use: \(holder?.place ?? "weft0 of this host") has it")
    }
  }

  func attached(_ port: PortIndex) throws(ControlPlaneError) -> AttachmentReport {
    guard let report = attachmentReport(of: port) else {
      throw .notAttached("the container, which went away meanwhile,")
    }
    return report
  }

  /// Takes addresses from a container, and its interface with the last of them.
  ///
  /// No addresses means all. Returns what was taken.
  mutating func detach(
    _ request: DetachRequest
  ) throws(ControlPlaneError) -> [AttachmentReport] {
    let valid: DetachRequest.Validated
    do { valid = try request.validated() } catch { throw .request(error) }
    let path = valid.namespace.networkNamespacePath
    let ports = containers.all.ports(
      in: try? surroundings.host.containerNamespace(at: path), path: path
    ).filter { port in
      valid.interface == nil || containers.report(of: port)?.interface == valid.interface
    }
    guard !ports.isEmpty else { throw .notAttached("\(valid.namespace)") }
    var taken: [AttachmentReport] = []
    let usual = request.subnets.isEmpty ? nil : allocationReport()?.defaultSubnet
    for port in ports {
      let meant = (containers.report(of: port)?.addresses ?? []).filter { held in
        request.subnets.contains { $0.means(held, defaultSubnet: usual) }
      }
      if !request.subnets.isEmpty, meant.isEmpty, valid.addresses.isEmpty { continue }
      var outbox = Outbox()
      let report = try containers.detach(valid.addresses + meant, at: port, &outbox)
      pass(&outbox)
      try containers.confirmDetached(port)
      if let report { taken.append(report) }
    }
    guard !taken.isEmpty else {
      throw .notAttached(request.arguments.map(\.description).joined(separator: " "))
    }
    return taken
  }

  // MARK: Addresses that somebody else has

  mutating func ask(_ addresses: [IPv4Address]) -> HostPort.Question {
    hostPort.ask(
      addresses, isAnybodyThere: !endpoints.isEmpty || peers.map { !$0.isAlone } ?? false)
  }

  /// Throws if somebody other than `mac` answers for an address.
  mutating func checkAnswers(
    to question: HostPort.Question, except mac: MACAddress?
  ) throws(ControlPlaneError) {
    guard let claim = hostPort.answer(to: question, except: mac) else { return }
    // It may have been heard for the first time just now.
    pass(.workersReported)
    throw .addressTaken(
      claim,
      "\(claim.address) is in use: \(claim.mac) answers for it, \(place(of: claim.mac));"
        + " give another address, or detach it there")
  }

  // MARK: Peers

  /// Is connected to these peers from now on, as well as to those before or, with `isReplacing`,
  /// instead of them.
  mutating func connect(_ targets: [String], isReplacing: Bool) throws(ControlPlaneError) {
    guard peers != nil else { throw .noMesh }
    var outbox = Outbox()
    let now = surroundings.clock()
    peers?.connect(targets, isReplacing: isReplacing, at: now, &outbox)
    pass(&outbox)
  }

  /// Dials these peers no more; what is connected stays so.
  mutating func forget(_ targets: [String]) throws(ControlPlaneError) {
    guard peers != nil else { throw .noMesh }
    var outbox = Outbox()
    let now = surroundings.clock()
    peers?.forget(targets, at: now, &outbox)
    pass(&outbox)
  }
}
