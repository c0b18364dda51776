// SPDX-License-Identifier: Apache-2.0

internal import ControlEvents
internal import Dispatch
internal import Forwarding
internal import HostControl
internal import HostNetwork
internal import IPAM
package import Inet
internal import Mesh
internal import MeshControl
package import Reports

// Addresses for whoever asks: a request that has to wait for another host waits here, and holds up
// nobody.
extension ControlPlane {
  /// The answers to requests for addresses, by number.
  typealias AllocationWaiters = [UInt64: CheckedContinuation<
    Result<AddressGrant, ControlPlaneError>, Never
  >]

  /// How long a container that was given a certain address waits until its owner agrees.
  private static let claimTimeout = Duration.seconds(2)
  /// How many allocated addresses may turn out to be in use before a request fails.
  private static let asideCountMax = 64
  /// How many may wait for an address: each has a connection to the API, which has room for some
  /// more.
  private static let waitingCountMax = 200

  /// Waits for an address; nil stands for endless patience.
  ///
  /// A claim waits only while its owner can be expected to answer.
  private func obtain(
    _ wish: AddressArgument, for holder: String, timeout: Duration?
  ) async throws(ControlPlaneError) -> AddressGrant {
    if isStopping { throw .stopping }
    try IPAMController.check(holder: holder)
    guard waiting.count < Self.waitingCountMax else {
      throw .addressAwaited("\(waiting.count) other requests are already waiting")
    }
    return try await answer(to: try dispatcher.numberForAddress()) { number in
      begin(number, wish, for: holder, timeout: timeout)
    }
  }

  /// Waits for the answer to a request that `body` makes.
  private func answer(
    to number: UInt64, _ body: (UInt64) -> Void
  ) async throws(ControlPlaneError) -> AddressGrant {
    let result = await withTaskCancellationHandler {
      await withCheckedContinuation { continuation in
        waiting[number] = continuation
        body(number)
      }
    } onCancel: {
      enqueue { $0.giveUp(number) }
    }
    return try result.get()
  }

  private func begin(
    _ number: UInt64, _ wish: AddressArgument, for holder: String, timeout: Duration?
  ) {
    do throws(ControlPlaneError) {
      try dispatcher.withAddresses { $0.order(number, wish, for: holder, at: $1, &$2) }
    } catch {
      waiting.removeValue(forKey: number)?.resume(returning: .failure(error))
    }
    settle()
    guard waiting[number] != nil, let timeout else { return }
    if case .address = wish, let addresses = dispatcher.addresses,
      !addresses.awaitsPeer(number, at: dependencies.clock()), !addresses.isSaving
    {
      return giveUp(number)
    }
    let nanoseconds = Int(timeout.nanoseconds)
    executor.queue.asyncAfter(deadline: .now() + .nanoseconds(nanoseconds)) {
      self.assumeIsolated { $0.giveUp(number) }
    }
  }

  private func giveUp(_ number: UInt64) {
    guard let continuation = waiting.removeValue(forKey: number) else { return }
    let reason = dispatcher.cancel(number)
    settle()
    continuation.resume(returning: .failure(.addressAwaited(reason)))
  }

  /// Claims addresses and gets others; if one of them cannot be had it is none.
  private func obtain(
    _ addresses: [IPv4Prefix], _ subnets: [IPv4Prefix?], for holder: String, timeout: Duration
  ) async throws(ControlPlaneError) -> [AddressGrant] {
    var grants: [AddressGrant] = []
    do throws(ControlPlaneError) {
      for prefix in addresses {
        grants.append(try await claim(prefix, for: holder))
      }
      for subnet in subnets {
        let wish = subnet.map { AddressArgument.subnet($0) } ?? .defaultSubnet
        grants.append(try await obtain(wish, for: holder, timeout: timeout))
      }
      return grants
    } catch {
      giveBack(grants, of: holder)
      throw error
    }
  }

  /// Claims an address that somebody typed.
  ///
  /// If its owner cannot be asked now, or keeps it for somebody who may have gone, it is used all
  /// the same, as without allocation: whoever uses it answers for it. The part `IPAMController`
  /// claims it again for as long as a container has it, and the status says so.
  private func claim(
    _ prefix: IPv4Prefix, for holder: String
  ) async throws(ControlPlaneError) -> AddressGrant {
    let typed = AddressGrant(address: prefix, isNew: false)
    guard dispatcher.addresses?.hasRing == true else { return typed }
    do throws(ControlPlaneError) {
      return try await obtain(.address(prefix), for: holder, timeout: Self.claimTimeout)
    } catch {
      guard IPAMController.isUsable(despite: error) else { throw error }
      return typed
    }
  }

  private func giveBack(_ grants: [AddressGrant], of holder: String) {
    for grant in grants where grant.isNew {
      _ = try? dispatcher.release(grant.address.address, of: holder)
    }
    settle()
  }

  // MARK: The host

  /// Gives the host itself addresses on the overlay, and a name for them if there is one; returns
  /// them, also those that it had.
  package func expose(_ request: ExposeRequest) async throws(ControlPlaneError) -> [IPv4Prefix] {
    let exposed: [IPv4Prefix] = try await giveHost(request)
    return try await keep { exposed }
  }

  /// The same as a step of a request, which waits for the disk later.
  func giveHost(_ request: ExposeRequest) async throws(ControlPlaneError) -> [IPv4Prefix] {
    let (arguments, hostname) = (request.addresses, request.hostname)
    let wanted: (addresses: [IPv4Prefix], subnets: [IPv4Prefix?])
    do { wanted = try AddressList.sorted(arguments) } catch { throw .request(error) }
    if let hostname { try dispatcher.checkNames([hostname]) }
    let exposed = try await use(
      wanted.addresses, wanted.subnets, for: AddressOwnerReport.host,
      timeout: .seconds(AttachRequest.defaultWaitSeconds)
    ) { (addresses, found) throws(ControlPlaneError) in
      defer { self.settle() }
      try self.dispatcher.expose(addresses)
      return AddressList.arranged(wanted.addresses, found, as: arguments)
    }
    if let isOn = request.masquerade, dispatcher.firewall != nil {
      try await changeFirewall { firewall, outbox in
        firewall.setMasquerade(isOn, of: exposed, &outbox)
      }
    }
    await awaitPacketFilter()
    try nameImports()
    guard let hostname else { return exposed }
    let name = NameRequest(
      hostname: hostname, container: AddressOwnerReport.host, addresses: exposed.map(\.address))
    _ = try change { () throws(ControlPlaneError) in try dispatcher.addNames(name) }
    return exposed
  }

  /// Gets addresses and does something with them; `body` is also told which of them were found and
  /// not typed.
  ///
  /// If one of these turns out to be somebody's, others are tried. If it fails all go back.
  func use<Value: Sendable>(
    _ addresses: [IPv4Prefix], _ subnets: [IPv4Prefix?], for holder: String, timeout: Duration,
    _ body: ([IPv4Prefix], [IPv4Prefix]) async throws(ControlPlaneError) -> Value
  ) async throws(ControlPlaneError) -> Value {
    for trial in 0... {
      let grants = try await obtain(addresses, subnets, for: holder, timeout: timeout)
      let all = grants.map(\.address)
      let found = Array(all.dropFirst(addresses.count))
      do throws(ControlPlaneError) {
        return try await body(all, found)
      } catch {
        giveBack(grants, of: holder)
        guard case .addressTaken(let claim, _) = error, trial < Self.asideCountMax,
          let taken = found.first(where: { $0.address == claim.address })
        else { throw error }
        try dispatcher.withAddresses {
          $0.setAside(taken, of: holder, usedBy: claim.mac, at: $1, &$2)
        }
        settle()
      }
    }
    throw .stopping
  }

  /// Takes addresses from the host itself, all if none is named; returns which.
  package func hide(_ addresses: [IPv4Prefix]) async throws(ControlPlaneError) -> [IPv4Prefix] {
    let hidden = Result { () throws(ControlPlaneError) in try dispatcher.hide(addresses) }
    settle()
    await awaitPacketFilter()
    return try hidden.get()
  }

  /// The host itself as if it were a container; nil while weft0 is missing.
  package func hostAttachment() -> AttachmentReport? { dispatcher.hostPort.attachment }

  // MARK: Others

  /// Gives a holder an address of a subnet, of the default one if that is nil; the one that it has
  /// there, if it has one.
  ///
  /// Waits for as long as it takes; a task that is cancelled leaves nothing.
  package func allocate(
    _ subnet: IPv4Prefix?, for holder: String
  ) async throws(ControlPlaneError) -> IPv4Prefix {
    let wish = subnet.map { AddressArgument.subnet($0) } ?? .defaultSubnet
    return try await finish(obtain(wish, for: holder, timeout: nil), for: holder)
  }

  /// Has an address be a holder's, who may use it already; outside of the range it is only noted.
  package func claim(
    _ address: IPv4Prefix, holder: String
  ) async throws(ControlPlaneError) {
    let wish = AddressArgument.address(address)
    _ = try await finish(obtain(wish, for: holder, timeout: nil), for: holder)
  }

  /// If whoever asked has gone meanwhile, the address goes back.
  private func finish(
    _ grant: AddressGrant, for holder: String
  ) throws(ControlPlaneError) -> IPv4Prefix {
    guard Task.isCancelled else { return grant.address }
    giveBack([grant], of: AddressOwnerReport.holder(holder, of: grant.address))
    throw .addressAwaited("the client disconnected")
  }

  /// Takes an address back, or all of a holder's; returns which, once that is durable.
  package func release(
    _ address: IPv4Address?, of holder: String
  ) async throws(ControlPlaneError) -> [IPv4Prefix] {
    var released: [IPv4Prefix] = []
    let number = try dispatcher.numberForAddress()
    guard dispatcher.addresses?.isHeld(address, by: holder) == true else { return [] }
    storeState.waiters.insert(number)
    defer { storeState.waiters.remove(number) }
    _ = try await answer(to: number) { number in
      released = (try? dispatcher.release(address, of: holder, telling: number)) ?? []
      settle()
    }
    return released
  }

  /// Returns once the range is divided among hosts.
  package func prime() async throws(ControlPlaneError) {
    try dispatcher.withAddresses { $0.establish(at: $1, &$2) }
    settle()
    while dispatcher.addresses?.hasRing == false {
      guard !isStopping else { throw .stopping }
      guard (try? await Task.sleep(for: .milliseconds(50))) != nil else {
        throw .addressAwaited("the client disconnected")
      }
    }
  }

  /// Hands all addresses of this host over to others and gives out no more; returns to whom once
  /// all know, or after some seconds.
  ///
  /// Nil if there is nobody. If it `isForced`, containers are detached first.
  package func leaveRing(isForced: Bool) async throws(ControlPlaneError) -> PeerReference? {
    let heir = try change { () throws(ControlPlaneError) in
      if isForced { try dispatcher.takeAllAddressesBack() }
      return try dispatcher.leaveRing()
    }
    for _ in 0..<100 where dispatcher.addresses?.isHandedOver == false {
      guard (try? await Task.sleep(for: .milliseconds(50))) != nil else { break }
    }
    return heir
  }

  /// Takes over the addresses of a host that is gone for good, by its name or nickname.
  package func takeOver(_ peer: String) throws(ControlPlaneError) -> TakeoverReport {
    defer { settle() }
    let (name, count) = try dispatcher.withAddresses {
      (addresses, now, outbox) throws(ControlPlaneError) in
      try addresses.takeOver(peer, at: now, &outbox)
    }
    return TakeoverReport(peer: dispatcher.reference(to: name), count: count)
  }

  /// How addresses are given out; nil without a mesh, or if the configuration wants none.
  package func allocationReport() -> AllocationReport? { dispatcher.allocationReport() }

  /// What one holder has.
  package func addresses(of holder: String) -> [IPv4Prefix] {
    dispatcher.addresses?.addresses(of: holder) ?? []
  }

  /// Who has which addresses on this host.
  package func holderReports() -> [AddressOwnerReport] { dispatcher.addresses?.holders ?? [] }
}

// Requests about addresses. Whoever asks for one may have to wait: `Effect.grant` is the answer.
extension Dispatcher {
  /// The number of a request to come; throws if this host gives out no addresses.
  func numberForAddress() throws(ControlPlaneError) -> UInt64 {
    guard let number = addresses?.nextNumber() else {
      throw .noAllocation(options.allocationBlocker)
    }
    return number
  }

  /// Like `run`, but throws if this host allocates no addresses.
  func withAddresses<Value>(
    _ body: (IPAMController, MeshInstant, inout EventOutbox) throws(ControlPlaneError) -> Value
  ) throws(ControlPlaneError) -> Value {
    guard let addresses else { throw .noAllocation(options.allocationBlocker) }
    return try run { outbox throws(ControlPlaneError) in
      try body(addresses, dependencies.clock(), &outbox)
    }
  }

  /// Whoever asked wants no address any more; says what the request waited for.
  func cancel(_ number: UInt64) -> String {
    let reason = try? withAddresses { (addresses, now, outbox) in
      addresses.cancel(number, at: now, &outbox)
    }
    return reason.flatMap(\.self) ?? "weftd is stopping"
  }

  /// Takes an address back, or all of a holder's; returns which.
  func release(
    _ address: IPv4Address?, of holder: String, telling number: UInt64? = nil
  ) throws(ControlPlaneError) -> [IPv4Prefix] {
    try withAddresses { (addresses, now, outbox) in
      addresses.release(address, of: holder, telling: number, at: now, &outbox)
    }
  }

  /// Finds out whether containers that have addresses of a request are still there.
  func checkHolders(of request: AttachRequest.Validated) {
    let ports = request.addresses.compactMap { containers.all.holder(of: $0.address)?.port }
    if !ports.isEmpty { send(.containers(.recheck(ports))) }
  }

  /// Detaches all containers from the overlay, and releases what others than the host and services
  /// hold; nothing is done if one of them is a port of the configuration.
  func takeAllAddressesBack() throws(ControlPlaneError) {
    let ports = containers.ports.filter { containers.all[$0]?.vlan == nil }
    for port in ports { try containers.all.checkChangeable(port) }
    for port in ports { _ = try detach([], at: port) }
    for holder in addresses?.holders.map(\.holder) ?? []
    where holder != AddressOwnerReport.host && !holder.hasPrefix(AddressOwnerReport.service("")) {
      _ = try release(nil, of: holder)
    }
  }

  /// Hands all addresses over to others and gives out no more; nil if nobody is there.
  func leaveRing() throws(ControlPlaneError) -> PeerReference? {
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
    let namespace = try? dependencies.container(of: request)
    let port = namespace.flatMap { containers.all.port(in: $0, interface: request.interface) }
    if let report = port.flatMap(containers.report(of:)) {
      return addresses?.holder(of: report)
        ?? AddressLeases.holder(netns: report.netns, interface: report.interface)
    }
    return AddressLeases.holder(
      netns: path, interface: request.interface ?? AttachSpecification.defaultInterfaceName)
  }

  // MARK: The host itself

  /// Gives the host itself addresses on the overlay, unless it has them.
  func expose(_ prefixes: [IPv4Prefix]) throws(ControlPlaneError) {
    let wanted = prefixes.filter { !hostPort.addresses.contains($0.address) }
    try containers.checkNoneHas(wanted)
    if !wanted.isEmpty { try checkAnswers(to: sendQuery(wanted.map(\.address)), except: nil) }
    defer { pass(.hostAddresses(hostPort.exposedAddresses)) }
    // Those that it has already are kept for it from now on.
    try hostPort.expose(prefixes)
  }

  /// Takes addresses from the host itself, all if none is named; returns which.
  func hide(_ prefixes: [IPv4Prefix]) throws(ControlPlaneError) -> [IPv4Prefix] {
    let hidden = try hostPort.hide(prefixes)
    pass(.hostAddresses(hostPort.exposedAddresses))
    for prefix in hidden where addresses != nil {
      _ = try release(prefix.address, of: AddressOwnerReport.host)
    }
    return hidden
  }

  // MARK: Reports

  /// How addresses are given out; nil without a mesh, or if the configuration wants none.
  func allocationReport() -> AllocationReport? {
    addresses?.report(at: dependencies.clock()) ?? options.reportWithoutAllocation
  }
}
