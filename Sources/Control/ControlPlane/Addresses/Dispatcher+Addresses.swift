// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import HostNetwork
internal import IPAM
internal import Inet
internal import Mesh
internal import Reports

// Requests about addresses. Whoever asks for one may have to wait: `Effect.grant` is the answer.
extension Dispatcher {
  /// The number of a request to come; throws if this host gives out no addresses.
  mutating func numberForAddress() throws(ControlPlaneError) -> UInt64 {
    guard let number = addresses?.nextNumber() else {
      throw .noAllocation(options.allocationObstacle)
    }
    return number
  }

  /// Runs something that changes what this host gives out, and what follows from it.
  private mutating func withAddresses<Value>(
    _ body: (inout Addresses, MeshInstant, inout Outbox) throws(ControlPlaneError) -> Value
  ) throws(ControlPlaneError) -> Value {
    guard var addresses = addresses.take() else { throw .noAllocation(options.allocationObstacle) }
    var outbox = Outbox()
    do throws(ControlPlaneError) {
      let value = try body(&addresses, surroundings.clock(), &outbox)
      self.addresses = consume addresses
      pass(&outbox)
      return value
    } catch {
      self.addresses = consume addresses
      throw error
    }
  }

  /// Looks for an address, or claims a certain one.
  mutating func order(
    _ number: UInt64, _ wish: AddressArgument, for holder: String
  ) throws(ControlPlaneError) {
    try withAddresses { (addresses, now, outbox) in
      addresses.order(number, wish, for: holder, at: now, &outbox)
    }
  }

  /// Whether something is being made durable.
  var isSaving: Bool { addresses?.isSaving == true }

  /// Whether a request waits for a peer that can be expected to answer soon.
  func awaitsPeer(_ number: UInt64) -> Bool {
    addresses?.awaitsPeer(number, at: surroundings.clock()) ?? false
  }

  /// Whoever asked wants no address any more; says what the request waited for.
  mutating func cancel(_ number: UInt64) -> String {
    let reason = try? withAddresses { (addresses, now, outbox) in
      addresses.cancel(number, at: now, &outbox)
    }
    return reason.flatMap(\.self) ?? "weftd is stopping"
  }

  /// Takes an address back, or all of a holder's; returns which.
  mutating func release(
    _ address: IPv4Address?, of holder: String, telling number: UInt64? = nil
  ) throws(ControlPlaneError) -> [IPv4Prefix] {
    try withAddresses { (addresses, now, outbox) in
      addresses.release(address, of: holder, telling: number, at: now, &outbox)
    }
  }

  /// Finds out whether containers that have addresses of a request are still there.
  mutating func lookAtHolders(of request: AttachRequest.Validated) {
    let ports = request.addresses.compactMap { containers.all.holder(of: $0.address)?.port }
    if !ports.isEmpty { pass(.look(ports)) }
  }

  /// Keeps an address from being given out that somebody uses who did not ask, for some minutes.
  mutating func setAside(
    _ address: IPv4Prefix, of holder: String, usedBy station: MACAddress
  ) throws(ControlPlaneError) {
    try withAddresses { (addresses, now, outbox) in
      addresses.setAside(address, of: holder, usedBy: station, at: now, &outbox)
    }
  }

  /// Has the range divided among hosts, if it is not.
  mutating func establishRing() throws(ControlPlaneError) {
    try withAddresses { (addresses, now, outbox) in addresses.establish(at: now, &outbox) }
  }

  /// Takes over the addresses of a host that is gone for good.
  mutating func takeOver(_ peer: String) throws(ControlPlaneError) -> TakeoverReport {
    let (name, count) = try withAddresses { (addresses, now, outbox) throws(ControlPlaneError) in
      try addresses.takeOver(peer, at: now, &outbox)
    }
    return TakeoverReport(peer: reference(to: name), count: count)
  }

  /// Detaches all containers from the overlay, and releases what others than the host and services
  /// hold; nothing is done if one of them is a port of the configuration.
  mutating func takeAllAddressesBack() throws(ControlPlaneError) {
    let ports = containers.ports.filter { containers.all[$0]?.vlan == nil }
    for port in ports { try containers.all.checkChangeable(port) }
    for port in ports { _ = try detach([], at: port) }
    for holder in addresses?.holders.map(\.holder) ?? []
    where holder != HolderReport.host && !holder.hasPrefix(HolderReport.service("")) {
      _ = try release(nil, of: holder)
    }
  }

  /// Hands all addresses over to others and gives out no more; nil if nobody is there.
  mutating func leaveRing() throws(ControlPlaneError) -> PeerReference? {
    try containers.checkNoneIsOnOverlay()
    try addresses?.checkOnlyHostHolds()
    if addresses != nil { _ = try hide([]) }
    let heir = try withAddresses { (addresses, now, outbox) throws(ControlPlaneError) in
      try addresses.handOver(at: now, &outbox)
    }
    guard let heir else { return nil }
    return reference(to: heir)
  }

  /// By what the addresses of the interface are kept that a request is about.
  func holder(of request: AttachRequest.Validated) -> String {
    let path = request.namespace.networkNamespacePath
    let namespace = try? surroundings.container(of: request)
    let port = namespace.flatMap { containers.all.port(in: $0, interface: request.interface) }
    if let report = port.flatMap(containers.report(of:)) {
      return addresses?.holder(of: report)
        ?? Tenants.holder(netns: report.netns, interface: report.interface)
    }
    return Tenants.holder(
      netns: path, interface: request.interface ?? AttachSpecification.usualInterfaceName)
  }

  // MARK: The host itself

  /// Gives the host itself addresses on the overlay, unless it has them.
  mutating func expose(_ prefixes: [IPv4Prefix]) throws(ControlPlaneError) {
    let wanted = prefixes.filter { !hostPort.addresses.contains($0.address) }
    try containers.checkNoneHas(wanted)
    if !wanted.isEmpty { try checkAnswers(to: ask(wanted.map(\.address)), except: nil) }
    defer { pass(.hostAddresses(hostPort.exposedAddresses)) }
    // Those that it has already are kept for it from now on.
    try hostPort.expose(prefixes)
  }

  /// Takes addresses from the host itself, all if none is named; returns which.
  mutating func hide(_ prefixes: [IPv4Prefix]) throws(ControlPlaneError) -> [IPv4Prefix] {
    let hidden = try hostPort.hide(prefixes)
    pass(.hostAddresses(hostPort.exposedAddresses))
    for prefix in hidden where addresses != nil {
      _ = try release(prefix.address, of: HolderReport.host)
    }
    return hidden
  }

  // MARK: Reports

  /// How addresses are given out; nil without a mesh, or if the configuration wants none.
  func allocationReport() -> AllocationReport? {
    addresses?.report(at: surroundings.clock()) ?? options.reportWithoutAllocation
  }
}
