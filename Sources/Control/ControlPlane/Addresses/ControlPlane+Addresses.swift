// SPDX-License-Identifier: Apache-2.0

package import Inet
internal import Dispatch
internal import HostNetwork
internal import IPAM
internal import Mesh
package import Reports

// Addresses for whoever asks: a request that has to wait for another host waits here, and holds up
// nobody.
extension ControlPlane {
  /// The answers to requests for addresses, by number.
  typealias Waiting = [UInt64: CheckedContinuation<
    Result<Addresses.Grant, ControlPlaneError>, Never
  >]

  /// How long a container that was given a certain address waits until its owner agrees.
  private static let claimPatience = Duration.seconds(2)
  /// How many allocated addresses may turn out to be in use before a request fails.
  private static let asideCountMax = 64
  /// How many may wait for an address: each has a connection to the API, which has room for some
  /// more.
  private static let waitingCountMax = 200

  /// Waits for an address; nil stands for endless patience.
  ///
  /// A claim waits only while its owner can be expected to answer.
  private func obtain(
    _ wish: AddressArgument, for holder: String, patience: Duration?
  ) async throws(ControlPlaneError) -> Addresses.Grant {
    if isStopping { throw .stopping }
    try Addresses.check(holder: holder)
    guard waiting.count < Self.waitingCountMax else {
      throw .addressAwaited("\(waiting.count) others wait already")
    }
    return try await answer(to: try dispatcher.numberForAddress()) { number in
      begin(number, wish, for: holder, patience: patience)
    }
  }

  /// Waits for the answer to a request that `body` makes.
  private func answer(
    to number: UInt64, _ body: (UInt64) -> Void
  ) async throws(ControlPlaneError) -> Addresses.Grant {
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
    _ number: UInt64, _ wish: AddressArgument, for holder: String, patience: Duration?
  ) {
    do throws(ControlPlaneError) {
      try dispatcher.order(number, wish, for: holder)
    } catch {
      waiting.removeValue(forKey: number)?.resume(returning: .failure(error))
    }
    settle()
    guard waiting[number] != nil, let patience else { return }
    if case .address = wish, !dispatcher.awaitsPeer(number), !dispatcher.isSaving {
      return giveUp(number)
    }
    let nanoseconds = Int(patience.nanoseconds)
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
    _ addresses: [IPv4Prefix], _ subnets: [IPv4Prefix?], for holder: String, patience: Duration
  ) async throws(ControlPlaneError) -> [Addresses.Grant] {
    var grants: [Addresses.Grant] = []
    do throws(ControlPlaneError) {
      for prefix in addresses {
        grants.append(try await claim(prefix, for: holder))
      }
      for subnet in subnets {
        let wish = subnet.map { AddressArgument.subnet($0) } ?? .defaultSubnet
        grants.append(try await obtain(wish, for: holder, patience: patience))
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
  /// the same, as without allocation: whoever uses it answers for it. The part `Addresses` claims
  /// it again for as long as a container has it, and the status says so.
  private func claim(
    _ prefix: IPv4Prefix, for holder: String
  ) async throws(ControlPlaneError) -> Addresses.Grant {
    let typed = Addresses.Grant(address: prefix, isNew: false)
    guard dispatcher.addresses?.hasRing == true else { return typed }
    do throws(ControlPlaneError) {
      return try await obtain(.address(prefix), for: holder, patience: Self.claimPatience)
    } catch {
      guard Addresses.isUsable(despite: error) else { throw error }
      return typed
    }
  }

  private func giveBack(_ grants: [Addresses.Grant], of holder: String) {
    for grant in grants where grant.isNew {
      _ = try? dispatcher.release(grant.address.address, of: holder)
    }
    settle()
  }

  // MARK: Containers and the host

  /// Gives a container an interface on the overlay, or more addresses on the one it has: those that
  /// were asked for, or some of the subnets that were.
  ///
  /// When this returns the container can send and be reached. If it throws, nothing has changed.
  package func attach(
    _ request: AttachRequest
  ) async throws(ControlPlaneError) -> AttachmentReport {
    if isStopping { throw .stopping }
    let valid: AttachRequest.Validated
    do { valid = try request.validated() } catch { throw .request(error) }
    try dispatcher.checkNames(valid.names ?? [])
    try checkPorts(of: request, in: valid.namespace)
    let report = try await attach(valid, asked: request.addresses)
    if valid.vlan == nil { await introduce(report, as: request) }
    await publishPorts(of: request, for: report)
    return report
  }

  /// The same without names and labels; what is granted comes in the order in which it was `asked`.
  func attach(
    _ valid: AttachRequest.Validated, asked: [AddressArgument]
  ) async throws(ControlPlaneError) -> AttachmentReport {
    if isStopping { throw .stopping }
    if let vlan = valid.vlan {
      defer { settle() }
      return try dispatcher.attach(valid, to: vlan)
    }
    // Before an address is taken and written down for it.
    if valid.isConfigured { _ = try surroundings.container(of: valid) }
    dispatcher.lookAtHolders(of: valid)
    let holder = dispatcher.holder(of: valid)
    return try await use(
      valid.addresses, valid.subnets, for: holder, patience: valid.patience
    ) { (addresses, allocated) throws(ControlPlaneError) in
      var wanted = valid
      wanted.addresses = addresses
      var report = try await self.attach(wanted, allocated: allocated)
      report.granted = AddressList.arranged(valid.addresses, allocated, as: asked)
      return report
    }
  }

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
      wanted.addresses, wanted.subnets, for: HolderReport.host,
      patience: .seconds(AttachRequest.usualWaitSeconds)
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
      hostname: hostname, container: HolderReport.host, addresses: exposed.map(\.address))
    _ = try change { () throws(ControlPlaneError) in try dispatcher.addNames(name) }
    return exposed
  }

  /// Gets addresses and does something with them; `body` is also told which of them were found and
  /// not typed.
  ///
  /// If one of these turns out to be somebody's, others are tried. If it fails all go back.
  func use<Value: Sendable>(
    _ addresses: [IPv4Prefix], _ subnets: [IPv4Prefix?], for holder: String, patience: Duration,
    _ body: ([IPv4Prefix], [IPv4Prefix]) async throws(ControlPlaneError) -> Value
  ) async throws(ControlPlaneError) -> Value {
    for trial in 0... {
      let grants = try await obtain(addresses, subnets, for: holder, patience: patience)
      let all = grants.map(\.address)
      let found = Array(all.dropFirst(addresses.count))
      do throws(ControlPlaneError) {
        return try await body(all, found)
      } catch {
        giveBack(grants, of: holder)
        guard case .addressTaken(let claim, _) = error, trial < Self.asideCountMax,
          let taken = found.first(where: { $0.address == claim.address })
        else { throw error }
        try dispatcher.setAside(taken, of: holder, usedBy: claim.mac)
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
    return try await finish(obtain(wish, for: holder, patience: nil), for: holder)
  }

  /// Has an address be a holder's, who may use it already; outside of the range it is only noted.
  package func claim(
    _ address: IPv4Prefix, holder: String
  ) async throws(ControlPlaneError) {
    let wish = AddressArgument.address(address)
    _ = try await finish(obtain(wish, for: holder, patience: nil), for: holder)
  }

  /// If whoever asked has gone meanwhile, the address goes back.
  private func finish(
    _ grant: Addresses.Grant, for holder: String
  ) throws(ControlPlaneError) -> IPv4Prefix {
    guard Task.isCancelled else { return grant.address }
    giveBack([grant], of: HolderReport.holder(holder, of: grant.address))
    throw .addressAwaited("whoever asked has gone")
  }

  /// Takes an address back, or all of a holder's; returns which, once that is durable.
  package func release(
    _ address: IPv4Address?, of holder: String
  ) async throws(ControlPlaneError) -> [IPv4Prefix] {
    var released: [IPv4Prefix] = []
    let number = try dispatcher.numberForAddress()
    guard dispatcher.addresses?.isHeld(address, by: holder) == true else { return [] }
    keeping.waiters.insert(number)
    defer { keeping.waiters.remove(number) }
    _ = try await answer(to: number) { number in
      released = (try? dispatcher.release(address, of: holder, telling: number)) ?? []
      settle()
    }
    return released
  }

  /// Returns once the range is divided among hosts.
  package func prime() async throws(ControlPlaneError) {
    try dispatcher.establishRing()
    settle()
    while dispatcher.addresses?.hasRing == false {
      guard !isStopping else { throw .stopping }
      guard (try? await Task.sleep(for: .milliseconds(50))) != nil else {
        throw .addressAwaited("whoever asked has gone")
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
    return try dispatcher.takeOver(peer)
  }

  /// How addresses are given out; nil without a mesh, or if the configuration wants none.
  package func allocationReport() -> AllocationReport? { dispatcher.allocationReport() }

  /// What one holder has.
  package func addresses(of holder: String) -> [IPv4Prefix] {
    dispatcher.addresses?.addresses(of: holder) ?? []
  }

  /// Who has which addresses on this host.
  package func holderReports() -> [HolderReport] { dispatcher.addresses?.holders ?? [] }
}
