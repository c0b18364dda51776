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
  /// Places an order and waits for its result. Cancellation leaks no address.
  private func obtain(_ order: AddressOrder) async throws(ControlPlaneError) -> IPv4Prefix {
    try change { $0.place(order, &$1) }
    // An order that is withdrawn says what it was waiting for.
    try? await wait(for: "an address", timeout: nil) { _ in order.result != nil }
    if order.result == nil || Task.isCancelled {
      try change { dispatcher, _ in dispatcher.withdraw(order) }
    }
    let grant: AddressGrant? = try order.result?.get()
    guard let grant, !Task.isCancelled else { throw .addressAwaited("the client disconnected") }
    return grant.address
  }

  /// Claims `addresses`, allocates one address from each subnet, and calls `body` with all of them
  /// and with the allocated subset.
  ///
  /// Retries if an allocated address turns out to be in use. Releases new addresses on failure.
  func use<Value: Sendable>(
    _ addresses: [IPv4Prefix], _ subnets: [IPv4Prefix?], for holder: Owner, timeout: Duration,
    _ body: ([IPv4Prefix], [IPv4Prefix]) async throws(ControlPlaneError) -> Value
  ) async throws(ControlPlaneError) -> Value {
    for trial in 0... {
      let orders: [AddressOrder] = AddressArgument.list(addresses, subnets).map {
        AddressOrder($0, for: holder, client: .request, timeout: timeout, isLenient: true)
      }
      var all: [IPv4Prefix] = []
      do throws(ControlPlaneError) {
        for order in orders { all.append(try await obtain(order)) }
        return try await body(all, Array(all.dropFirst(addresses.count)))
      } catch {
        let mayRetry: Bool = try change { dispatcher, _ in
          for order in orders.prefix(all.count) { dispatcher.withdraw(order) }
          return trial < AddressOrder.conflictCountMax
            && orders.contains { dispatcher.setAside($0, after: error) }
        }
        if !mayRetry { throw error }
      }
    }
    throw .stopping
  }

  // MARK: IPAM API

  /// Allocates an address in a subnet (nil for the default), or returns the holder's existing one.
  ///
  /// Waits indefinitely. Cancellation leaks no address.
  package func allocate(
    _ subnet: IPv4Prefix?, for holder: Owner
  ) async throws(ControlPlaneError) -> IPv4Prefix {
    let argument = subnet.map { AddressArgument.subnet($0) } ?? .defaultSubnet
    return try await obtain(AddressOrder(argument, for: holder, client: .request, timeout: nil))
  }

  /// Claims a specific address, which the holder may already be using. An address outside
  /// `allocationRanges` is only recorded.
  package func claim(_ address: IPv4Prefix, holder: Owner) async throws(ControlPlaneError) {
    _ = try await obtain(
      AddressOrder(.address(address), for: holder, client: .request, timeout: nil))
  }

  /// Releases one address, or all of the holder's if nil. Returns them once the change is durable.
  package func release(
    _ address: IPv4Address?, of holder: Owner
  ) async throws(ControlPlaneError) -> [IPv4Prefix] {
    let (released, receipt) = try change { dispatcher, outbox throws(ControlPlaneError) in
      let receipt = AddressOrder(.defaultSubnet, for: holder, client: .request, timeout: nil)
      let released: [IPv4Prefix] = try dispatcher.requireAddresses()
        .release(
          address, of: holder, receipt: receipt, at: dispatcher.dependencies.clock(), &outbox)
      return (released, receipt)
    }
    guard !released.isEmpty else { return [] }
    let failureCount: Int = storeState.failedCheckCount
    // Swift 6.2, which builds for arm64, rejects a closure that captures `self` and `receipt`.
    let hasFailed: () -> Bool = { self.storeState.failedCheckCount != failureCount }
    try await wait(for: "the store", timeout: nil) { _ in receipt.result != nil || hasFailed() }
    guard receipt.result != nil else {
      throw .notSaved(storeState.failure?.description ?? "a write has failed")
    }
    return released
  }

  /// Waits until the IPAM ring has been established.
  package func prime() async throws(ControlPlaneError) {
    _ = try dispatcher.requireAddresses()
    try change { dispatcher, _ throws(ControlPlaneError) in try dispatcher.establishRing() }
    try await wait(for: "the address ring", timeout: nil) { $0.addresses?.hasRing != false }
  }

  /// Creates the IPAM ring without an election, unless this host or a reachable peer has one.
  package func divideRange() async throws(ControlPlaneError) {
    _ = try dispatcher.requireAddresses()
    try change { dispatcher, _ throws(ControlPlaneError) in try dispatcher.establishRing() }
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

  package func addresses(of holder: Owner) -> [IPv4Prefix] {
    dispatcher.addresses?.addresses(of: holder) ?? []
  }

  package func addressOwners() -> Set<Owner> { dispatcher.addresses?.owners ?? [] }

  package func holderReports() -> [AddressOwnerReport] { dispatcher.addresses?.holders ?? [] }
}

extension Dispatcher {
  /// Passes an order to the allocator. Without IPAM, only a lenient order gets its fixed address.
  func place(_ order: AddressOrder, _ outbox: inout EventOutbox) {
    var refusal: ControlPlaneError?
    do throws(ControlPlaneError) {
      try checkNotRemoved()
      try members?.checkMayCreateRing()
    } catch { refusal = error }
    if let addresses {
      addresses.place(order, unless: refusal, at: dependencies.clock(), &outbox)
    } else if order.isLenient, let prefix: IPv4Prefix = order.wanted.certain {
      order.finish(.success(AddressGrant(address: prefix, isNew: false)))
    } else {
      order.finish(.failure(refusal ?? .noAllocation(options.allocationBlocker)))
    }
  }

  func withdraw(_ order: AddressOrder) {
    run { addresses?.withdraw(order, at: dependencies.clock(), &$0) }
  }

  /// Keeps the allocator from offering an address again for which another station has answered.
  /// Returns false unless the error is about the address that the allocator chose for this order.
  func setAside(_ order: AddressOrder, after error: ControlPlaneError) -> Bool {
    guard case .addressTaken(let claim, _) = error, case .success(let grant) = order.result,
      order.wanted.certain == nil, grant.address.address == claim.address
    else { return false }
    let now: MeshInstant = dependencies.clock()
    run { addresses?.setAside(grant.address, of: order.owner, usedBy: claim.mac, at: now, &$0) }
    return true
  }

  /// Starts the election of the IPAM ring, unless the ring exists.
  func establishRing() throws(ControlPlaneError) {
    try members?.checkMayCreateRing()
    run { addresses?.establish(at: dependencies.clock(), &$0) }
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

  /// Releases one address, or all of the holder's if nil.
  func release(_ address: IPv4Address?, of holder: Owner) {
    _ = run { addresses?.release(address, of: holder, at: dependencies.clock(), &$0) }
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
    for holder in addresses?.holders.map(\.owner) ?? [] where holder != .host && !holder.isService {
      release(nil, of: holder)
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

  /// Returns the owner of the interface that a request refers to.
  func holder(of request: AttachRequest.Validated) -> Owner {
    let path = request.namespace.networkNamespacePath
    let namespace = try? dependencies.container(of: request)
    let port = namespace.flatMap { containers.all.port(in: $0, interface: request.interface) }
    if let report = port.flatMap(containers.report(of:)), let addresses {
      return addresses.holder(of: report)
    }
    let interface: String = request.interface ?? AttachSpecification.defaultInterfaceName
    return Owner(AddressOwnerReport.attachment(netns: path, interface: interface))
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
