// SPDX-License-Identifier: Apache-2.0

internal import DNSComponents
internal import MeshComponents
internal import Store
package import Components
internal import HostAPI
internal import HostComponents
internal import HostNetwork
internal import IPAM
package import IPAMAPI
internal import IPAMComponents
package import Inet
internal import Mesh

// Address allocation requests. A request that needs another host suspends without blocking the
// actor.
extension ControlPlane {
  /// How long a claim for a specific address waits for the peer that owns its range.
  private static let claimTimeout = Duration.seconds(2)
  /// How many allocated addresses may turn out to be in use before a request fails.
  private static let conflictRetryCountMax = 64
  /// Each waiting request holds an API connection, so this stays below the API's connection limit.
  private static let waitingCountMax = 200

  /// Allocates or claims an address. A nil `timeout` waits indefinitely.
  ///
  /// With a timeout, a claim in the allocation range fails at once unless the owning peer can be
  /// expected to respond.
  private func obtain(
    _ argument: AddressArgument, for holder: String, timeout: Duration?
  ) async throws(ControlPlaneError) -> AddressGrant {
    if isStopping { throw .stopping }
    try IPAMController.check(holder: holder)
    try dispatcher.checkNotRemoved()
    try dispatcher.members?.checkMayCreateRing()
    guard grants.count < Self.waitingCountMax else {
      throw .addressAwaited("\(grants.count) other requests are already waiting")
    }
    let number: UInt64 = try dispatcher.nextAllocationID()
    grants.updateValue(nil, forKey: number)
    defer { grants[number] = nil }
    try change { $0.addresses?.order(number, argument, for: holder, at: dependencies.clock(), &$1) }
    if result(of: number) == nil, timeout == nil || canBeGranted(number, argument) {
      // After a timeout, the allocator gives the reason.
      try? await wait(for: "an address", timeout: timeout) { _ in self.result(of: number) != nil }
    }
    if let result = result(of: number) { return try result.get() }
    throw .addressAwaited(try change { dispatcher, _ in dispatcher.cancel(number) })
  }

  private func result(of number: UInt64) -> Result<AddressGrant, ControlPlaneError>? {
    grants[number] ?? nil
  }

  /// False for a claim in the allocation range that waits for neither a peer nor the disk.
  private func canBeGranted(_ number: UInt64, _ argument: AddressArgument) -> Bool {
    guard case .address(let prefix) = argument, !needsConsent(for: prefix.address),
      let addresses = dispatcher.addresses
    else { return true }
    return addresses.awaitsPeer(number, at: dependencies.clock()) || addresses.isSaving
  }

  /// Claims `addresses` and allocates one address from each subnet. Rolls back if any fails.
  private func obtain(
    _ addresses: [IPv4Prefix], _ subnets: [IPv4Prefix?], for holder: String, timeout: Duration
  ) async throws(ControlPlaneError) -> [AddressGrant] {
    var grants: [AddressGrant] = []
    do throws(ControlPlaneError) {
      for prefix in addresses {
        grants.append(try await claim(prefix, for: holder, timeout: timeout))
      }
      for subnet in subnets {
        let argument = subnet.map { AddressArgument.subnet($0) } ?? .defaultSubnet
        grants.append(try await obtain(argument, for: holder, timeout: timeout))
      }
      return grants
    } catch {
      giveBack(grants, of: holder)
      throw error
    }
  }

  /// Claims a user-specified address.
  ///
  /// If the owning peer is unreachable or holds a possibly stale lease, the address is used anyway
  /// and only ARP detects conflicts. `IPAMController` retries the claim while a container has the
  /// address, and reports this in the status. If the address `needsConsent`, there is no such
  /// exception: the claim may wait for `timeout`, and must succeed.
  private func claim(
    _ prefix: IPv4Prefix, for holder: String, timeout: Duration
  ) async throws(ControlPlaneError) -> AddressGrant {
    if needsConsent(for: prefix.address) {
      return try await obtain(.address(prefix), for: holder, timeout: timeout)
    }
    let typed = AddressGrant(address: prefix, isNew: false)
    guard dispatcher.addresses?.hasRing == true else { return typed }
    do throws(ControlPlaneError) {
      return try await obtain(.address(prefix), for: holder, timeout: Self.claimTimeout)
    } catch {
      guard IPAMController.isUsable(despite: error) else { throw error }
      return typed
    }
  }

  private func needsConsent(for address: IPv4Address) -> Bool {
    dispatcher.addresses?.needsConsent(for: address) == true
  }

  private func giveBack(_ grants: [AddressGrant], of holder: String) {
    for grant in grants where grant.isNew {
      changeUnlessStopping {
        _ = $0.addresses?.release(grant.address.address, of: holder, at: dependencies.clock(), &$1)
      }
    }
  }

  /// Obtains addresses and calls `body` with all of them and with the dynamically allocated subset.
  ///
  /// Retries if an allocated address turns out to be in use. Releases new addresses on failure.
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
        guard case .addressTaken(let claim, _) = error, trial < Self.conflictRetryCountMax,
          let taken = found.first(where: { $0.address == claim.address })
        else { throw error }
        try change {
          $0.addresses?.setAside(
            taken, of: holder, usedBy: claim.mac, at: dependencies.clock(), &$1)
        }
      }
    }
    throw .stopping
  }

  // MARK: IPAM API

  /// Allocates an address in a subnet (nil for the default), or returns the holder's existing one.
  ///
  /// Waits indefinitely. Cancellation leaks no address.
  package func allocate(
    _ subnet: IPv4Prefix?, for holder: String
  ) async throws(ControlPlaneError) -> IPv4Prefix {
    let argument = subnet.map { AddressArgument.subnet($0) } ?? .defaultSubnet
    return try await finish(obtain(argument, for: holder, timeout: nil), for: holder)
  }

  /// Claims a specific address, which the holder may already be using. An address outside
  /// `allocationRanges` is only recorded.
  package func claim(
    _ address: IPv4Prefix, holder: String
  ) async throws(ControlPlaneError) {
    let argument = AddressArgument.address(address)
    _ = try await finish(obtain(argument, for: holder, timeout: nil), for: holder)
  }

  /// Returns the granted address, or releases it and throws if the task was cancelled.
  private func finish(
    _ grant: AddressGrant, for holder: String
  ) throws(ControlPlaneError) -> IPv4Prefix {
    guard Task.isCancelled else { return grant.address }
    giveBack([grant], of: AddressOwnerReport.holder(holder, of: grant.address))
    throw .addressAwaited("the client disconnected")
  }

  /// Releases one address, or all of the holder's if nil. Returns them once the change is durable.
  package func release(
    _ address: IPv4Address?, of holder: String
  ) async throws(ControlPlaneError) -> [IPv4Prefix] {
    let number = try dispatcher.nextAllocationID()
    guard dispatcher.addresses?.isHeld(address, by: holder) == true else { return [] }
    grants.updateValue(nil, forKey: number)
    defer { grants[number] = nil }
    let released: [IPv4Prefix]? = try change {
      $0.addresses?.release(address, of: holder, telling: number, at: dependencies.clock(), &$1)
    }
    let failureCount: Int = storeState.failedCheckCount
    try await wait(for: "the store", timeout: nil) { _ in
      self.result(of: number) != nil || self.storeState.failedCheckCount != failureCount
    }
    guard try result(of: number)?.get() != nil else {
      throw .notSaved(storeState.failure?.description ?? "a write has failed")
    }
    return released ?? []
  }

  /// Starts the election of the IPAM ring, unless the ring exists.
  func establishRing() throws(ControlPlaneError) {
    try dispatcher.members?.checkMayCreateRing()
    try change { $0.addresses?.establish(at: dependencies.clock(), &$1) }
  }

  /// Waits until the IPAM ring has been established.
  package func prime() async throws(ControlPlaneError) {
    _ = try dispatcher.requireAddresses()
    try establishRing()
    try await wait(for: "the address ring", timeout: nil) { $0.addresses?.hasRing != false }
  }

  /// Creates the IPAM ring without an election, unless this host or a reachable peer has one.
  package func divideRange() async throws(ControlPlaneError) {
    _ = try dispatcher.requireAddresses()
    try establishRing()
    if dispatcher.options.expectsPeers {
      // A timeout is the usual outcome.
      try? await wait(for: "a peer's address ring", timeout: IPAMController.ringQueryTime) {
        $0.addresses?.hasRing != false
      }
    }
    try change { $0.addresses?.divide(at: dependencies.clock(), &$1) }
  }

  /// Transfers this host's address ranges to a peer and stops allocating.
  ///
  /// Returns that peer, or nil if there is none, after waiting up to 5 s for the transfer to
  /// propagate. `isForced` detaches all containers first.
  func leaveRing(isForced: Bool) async throws(ControlPlaneError) -> PeerReference? {
    try dispatcher.addresses?.checkHeir()
    let heir = try change { dispatcher, _ throws(ControlPlaneError) in
      if isForced { try dispatcher.releaseAllAddresses() }
      return try dispatcher.leaveRing()
    }
    // After a timeout, the mesh stays open until the transfer has propagated.
    try? await wait(for: "a peer to take the address ranges", timeout: .seconds(5)) {
      $0.addresses?.isHandedOver != false
    }
    return heir
  }

  /// Takes over the address ranges of a permanently removed peer, given its name or nickname.
  package func takeOver(_ peer: String) throws(ControlPlaneError) -> RangeTakeoverReport {
    let peer: String = dispatcher.members?.absentEphemeralHost(called: peer)?.description ?? peer
    // Waiting requests are served at once, and must not get what clients still resolve to.
    try change { $1.send(.addressesVacated($0.names?.retainedAddresses ?? [])) }
    let (name, count) = try change { dispatcher, outbox throws(ControlPlaneError) in
      try dispatcher.requireAddresses().takeOver(peer, at: dependencies.clock(), &outbox)
    }
    return RangeTakeoverReport(peer: dispatcher.reference(to: name), count: count)
  }

  /// Returns the IPAM status, or nil if IPAM is not configured.
  package func allocationReport() -> AllocationReport? { dispatcher.allocationReport() }

  /// The allocation range and the subnets of the named networks outside of it.
  package var allocationRanges: [IPv4Prefix] { dispatcher.allocationRanges }

  package func addresses(of holder: String) -> [IPv4Prefix] {
    dispatcher.addresses?.addresses(of: holder) ?? []
  }

  package func holderReports() -> [AddressOwnerReport] { dispatcher.addresses?.holders ?? [] }
}

// Address requests. Allocations complete asynchronously through `Effect.grant`.
extension Dispatcher {
  /// Returns a new allocation request ID. Throws if IPAM is disabled.
  func nextAllocationID() throws(ControlPlaneError) -> UInt64 {
    try requireAddresses().nextNumber()
  }

  /// The cluster has given the addresses of a removed host to its members.
  func checkNotRemoved() throws(ControlPlaneError) {
    guard members?.isRemoved == true else { return }
    throw .refused(
      .hostRemoved,
      "this host was removed from the cluster and starts nothing on the overlay; `weft status` "
        + "says how to return")
  }

  var allocationRanges: [IPv4Prefix] {
    guard let range = options.allocation?.settings.range else { return [] }
    return [range] + (addresses?.outsideSubnets ?? [])
  }

  func requireAddresses() throws(ControlPlaneError) -> IPAMController {
    guard let addresses else { throw .noAllocation(options.allocationBlocker) }
    return addresses
  }

  /// Cancels an allocation request and returns the reason why it was waiting.
  func cancel(_ number: UInt64) -> String {
    run { addresses?.cancel(number, at: dependencies.clock(), &$0) } ?? "weftd is stopping"
  }

  /// Releases one address, or all of the holder's if nil, and returns those released.
  func release(
    _ address: IPv4Address?, of holder: String, telling number: UInt64? = nil
  ) throws(ControlPlaneError) -> [IPv4Prefix] {
    try run { outbox throws(ControlPlaneError) in
      try requireAddresses()
        .release(address, of: holder, telling: number, at: dependencies.clock(), &outbox)
    }
  }

  /// Checks that the containers currently holding the requested addresses still exist.
  func checkHolders(of request: AttachRequest.Validated) {
    let ports = request.addresses.compactMap { containers.all.holder(of: $0.address)?.port }
    if !ports.isEmpty { send(.containers(.recheck(ports))) }
  }

  /// Detaches all overlay containers and releases all addresses except those of the host and
  /// services. Throws without changes if any container is a configured `[[port]]`.
  func releaseAllAddresses() throws(ControlPlaneError) {
    let ports = containers.ports.filter { containers.all[$0]?.vlan == nil }
    for port in ports { try containers.all.checkChangeable(port) }
    for port in ports { _ = try detach([], at: port) }
    for holder in addresses?.holders.map(\.holder) ?? []
    where holder != AddressOwnerReport.host && !Owner(holder).isService {
      _ = try release(nil, of: holder)
    }
  }

  /// Transfers this host's address ranges and stops allocating. Returns the receiving peer, if any.
  func leaveRing() throws(ControlPlaneError) -> PeerReference? {
    try containers.checkNoneIsOnOverlay()
    try addresses?.checkOnlyHostHolds()
    if addresses != nil { try removeHostAddresses() }
    let heir = try run { outbox throws(ControlPlaneError) in
      try requireAddresses().handOver(at: dependencies.clock(), &outbox)
    }
    guard let heir else { return nil }
    return reference(to: heir)
  }

  /// Returns the IPAM owner ID for the interface that a request refers to.
  func holder(of request: AttachRequest.Validated) -> String {
    let path = request.namespace.networkNamespacePath
    let namespace = try? dependencies.container(of: request)
    let port = namespace.flatMap { containers.all.port(in: $0, interface: request.interface) }
    if let report = port.flatMap(containers.report(of:)) {
      return addresses?.holder(of: report)
        ?? AddressOwnerReport.attachment(netns: report.netns, interface: report.interface)
    }
    return AddressOwnerReport.attachment(
      netns: path, interface: request.interface ?? AttachSpecification.defaultInterfaceName)
  }

  // MARK: Reports

  /// Returns the IPAM status, or nil if IPAM is not configured.
  func allocationReport() -> AllocationReport? {
    guard var report = addresses?.report(at: dependencies.clock()) else {
      return options.reportWithoutAllocation
    }
    for (index, loan) in (report.loans ?? []).enumerated() {
      report.loans?[index].owner = reference(to: loan.owner.name)
    }
    return report
  }
}
