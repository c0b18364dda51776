// SPDX-License-Identifier: Apache-2.0

package import Components
package import HostAPI
package import IPAM
package import IPAMAPI
package import Inet
internal import Logging
package import Mesh
internal import Store

/// Allocates cluster-unique IP addresses and tracks their owners.
///
/// It passes events and requests to the types that each have one job, and releases their results
/// once those are durable. They share one `AddressBook`.
package final class IPAMController: Component {
  package static let channels = [RingGossip.channel, SubnetRingGossip.channel, LoanKeeper.channel]
  /// How long peers have to answer `establish` with their ring before `divide` is called.
  package static let ringQueryTime: Duration = .seconds(3)

  private let dependencies: Dependencies
  private let book: AddressBook
  private let orders: AddressOrders
  private let gossip: RingGossip
  private var ranges: RangeKeeper
  private var loans: LoanKeeper
  private var interfaces: InterfaceAddressKeeper
  private var services: ServiceAddressKeeper

  /// Restores the saved IPAM state for the peer `name`.
  package init(
    _ options: AllocationOptions, name: PeerName, nickname: String,
    saved: SavedAllocatorState, subnetRings: [SubnetRingID: [String: PersistedRingRow]],
    history: AddressHistory, loans: [Loan], closed: Set<IPv4Address>, ephemeral: EphemeralHost?,
    random: any RandomNumberGenerator & Sendable, _ dependencies: Dependencies
  ) {
    self.dependencies = dependencies
    var (random, settings) = (random, options.settings)
    if let ephemeral {
      var hash = GossipHash()
      hash.add(bytes: ephemeral.id.utf8)
      (settings.loanTerm, settings.keyHash) = (ephemeral.term, UInt32(hash.value >> 32))
    }
    let now: MeshInstant = dependencies.clock()
    let uid = UInt64.random(in: 1 ... .max, using: &random)
    let allocator = AllocatorSet(
      settings, name: name, uid: uid, nickname: nickname, saved: saved, subnetRings: subnetRings,
      random: random, now: now.time)
    book = AddressBook(allocator, history: history, closed: closed)
    orders = AddressOrders(book, logger: dependencies.logger)
    gossip = RingGossip(book: book, wallClock: dependencies.wallClock)
    ranges = RangeKeeper(book, isAlone: options.isAlone)
    self.loans = LoanKeeper(book, saved: loans)
    interfaces = InterfaceAddressKeeper(book, orders, at: now)
    services = ServiceAddressKeeper(book, orders)
    if let range = saved.allocationRange, range != AddressRange(options.settings.range) {
      dependencies.logger.warning(
        "allocation range changed: reinitialising IPAM; containers keep their addresses",
        metadata: ["before": "\(range)", "now": "\(options.settings.range)"])
    }
  }

  // MARK: Events

  package var deadline: MeshInstant? {
    let own = book.allocator.deadline.map {
      MeshInstant(nanoseconds: UInt64(clamping: $0.nanoseconds))
    }
    return [own, orders.deadline].compactMap(\.self).min()
  }

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    let isHandled: (Bool, Bool, Bool, Bool) = (
      gossip.handle(event, at: now, &outbox), interfaces.handle(event, at: now),
      ranges.handle(event, at: now, &outbox), loans.handle(event, at: now, &outbox)
    )
    switch event {
    case .serviceAddressesChanged(let changes): services.update(changes, at: now)
    case .second: book.pendingWrites.tryAgain(at: now)
    case .minute:
      // An idle allocator has no timer, but must still forget departed peers.
      book.allocator.withEach { if $0.deadline == nil { $0.tick(at: now.time) } }
      book.history.trim { holder(of: $0) != nil }
    case .due:
      book.allocator.withEach {
        if let due = $0.deadline, due <= now.time { $0.tick(at: now.time) }
      }
      for number in orders.overdue(at: now) { cancel(number, at: now, &outbox) }
    default: if isHandled == (false, false, false, false) { return }
    }
    services.claimFree(at: now)
    settle(at: now, &outbox)
  }

  /// Takes the result of an awaited `Effect.save`. `problem` is nil on success.
  package func saveFinished(problem: String?, at now: MeshInstant, _ outbox: inout EventOutbox) {
    if let problem, problem != book.pendingWrites.problem {
      dependencies.logger.error("cannot save addresses", metadata: ["problem": "\(problem)"])
    }
    book.pendingWrites.recordSaved(problem, at: now)
    services.claimFree(at: now)
    settle(at: now, &outbox)
  }

  /// Runs the effects that are ready and starts the next store write.
  private func settle(at now: MeshInstant, _ outbox: inout EventOutbox) {
    if hasRing { interfaces.beginClaiming(at: now) }
    if loans.exchange.isChanged {
      interfaces.claimAgain(at: now) { !book.allocator.belongsToPeer($0) }
    }
    loans.advance(at: now, &outbox)
    interfaces.announceLost(isResuming: now.time < loans.exchange.trustEnd, &outbox)
    loans.finishAudits(at: now, &outbox)
    book.collect()
    for effect in book.pendingWrites.takeDeferredEffects() {
      switch effect {
      case .sendGossip(let payload, let channel, let audience):
        outbox.send(.peers(.sendGossip(channel, payload, to: audience)))
      case .answer(let number, let result):
        if let new = orders.finish(number, result) { interfaces.recordGrant(new, at: now) }
      }
    }
    if let changes = book.history.takeChangedContainers() {
      outbox.emit(.containerAddressesChanged(changes))
    }
    if let changes = book.pendingWrites.takeChanges() {
      outbox.perform(.save(changes, isAwaited: true))
    }
  }

  // MARK: Addresses

  /// Starts allocating or claiming an address. `refusal` says why this host may not do that.
  package func place(
    _ order: AddressOrder, unless refusal: ControlPlaneError?, at now: MeshInstant,
    _ outbox: inout EventOutbox
  ) {
    if !hasRing, let grant = orders.fallback(of: order) { return order.finish(.success(grant)) }
    if let refusal { return order.finish(.failure(refusal)) }
    do { try orders.check(order) } catch { return orders.fail(order, with: error) }
    switch order.wanted {
    case .address(let prefix): interfaces.claim(prefix, for: order, at: now)
    case .subnet(let subnet): interfaces.allocate(in: subnet, for: order, at: now)
    case .defaultSubnet:
      interfaces.allocate(in: book.allocator.main.settings.defaultSubnet, for: order, at: now)
    }
    settle(at: now, &outbox)
    orders.shortenWait(of: order, at: now)
  }

  /// Cancels an order, or gives back the address if the order has added one to its owner.
  package func withdraw(_ order: AddressOrder, at now: MeshInstant, _ outbox: inout EventOutbox) {
    if case .success(let grant) = order.result, grant.isNew {
      let address: IPv4Address = grant.address.address
      release(address, of: order.owner.resolved(at: address), at: now, &outbox)
    }
    if let number: UInt64 = orders.number(of: order) { cancel(number, at: now, &outbox) }
  }

  private func cancel(_ number: UInt64, at now: MeshInstant, _ outbox: inout EventOutbox) {
    if let unseen: AllocatedAddress = orders.cancel(number, at: now) {
      interfaces.release(unseen.prefix.address, of: unseen.holder, at: now)
    }
    settle(at: now, &outbox)
  }

  /// Releases one address, or all of the holder's if nil, and returns those released.
  ///
  /// If there are any, the `receipt` gets its result once the change is durable.
  @discardableResult
  package func release(
    _ address: IPv4Address?, of holder: Owner, receipt: AddressOrder? = nil, at now: MeshInstant,
    _ outbox: inout EventOutbox
  ) -> [IPv4Prefix] {
    let released = addresses(of: holder).filter { address == nil || $0.address == address }
    for prefix in released { interfaces.release(prefix.address, of: holder, at: now) }
    if let receipt, let first = released.first {
      book.collect()
      book.pendingWrites.add(.answer(orders.open(receipt, at: now), .success(first)))
    }
    settle(at: now, &outbox)
    return released
  }

  /// Withholds an allocated address that turned out to be in use.
  package func setAside(
    _ prefix: IPv4Prefix, of holder: Owner, usedBy station: MACAddress, at now: MeshInstant,
    _ outbox: inout EventOutbox
  ) {
    interfaces.release(prefix.address, of: holder, at: now)
    interfaces.setAside(prefix, usedBy: station, at: now)
    settle(at: now, &outbox)
  }

  // MARK: Rings

  package func reserve(_ subnets: Set<IPv4Prefix>) {
    book.allocator.with(nil) { $0.reservedSubnets = subnets }
  }

  package func setSubnetUsers(
    _ users: [IPv4Prefix: SubnetUsers], at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
    for subnet in ranges.setUsers(users, at: now) {
      book.history.endReservations { $0.prefix.subnet == subnet }
      loans.unpin(subnet)
    }
    settle(at: now, &outbox)
  }

  /// Starts establishing the IPAM ring, unless it exists.
  package func establish(at now: MeshInstant, _ outbox: inout EventOutbox) {
    book.allocator.with(nil) { $0.establish(at: now.time) }
    settle(at: now, &outbox)
  }

  /// Gives this host the whole range, unless the ring exists. Call `establish` first.
  package func divide(at now: MeshInstant, _ outbox: inout EventOutbox) {
    book.allocator.with(nil) { $0.seed(at: now.time) }
    settle(at: now, &outbox)
  }

  /// Replaces the rings outside the allocation range, and claims the addresses in use in new ones.
  package func setRings(_ rings: [SubnetRingID], at now: MeshInstant, _ outbox: inout EventOutbox) {
    for held in book.setRings(rings, at: now) {
      orders.claim(held.prefix, for: held.holder, at: now)
    }
    settle(at: now, &outbox)
  }

  /// Obtains a subnet's ring from the peers. If `isNew`, creates the ring unless this host has it.
  package func establish(
    _ ring: SubnetRingID, isNew: Bool, at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
    // Addresses in use must be claimed before the ring can serve a request.
    interfaces.beginClaiming(at: now)
    ranges.establish(ring, isNew: isNew, at: now)
    services.claimFree(at: now)
    establish(at: now, &outbox)
  }

  /// Transfers this host's ranges and stops allocating. Returns the receiving peer, if any.
  ///
  /// Releases service addresses, which the inheriting peers claim. Throws if any other address is
  /// still held.
  package func handOver(
    at now: MeshInstant, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) -> PeerName? {
    for one in holders where one.owner.isService { release(nil, of: one.owner, at: now, &outbox) }
    interfaces.endGracePeriods(at: now)
    if let held = book.allocator.held.first {
      throw .refused(
        .inUse,
        "\(held.prefix.address) is in use: \(held.holder) has it; detach or release it first")
    }
    loans.leave()
    let heir: PeerName? = book.allocator.withEach { $0.leave(at: now.time) }[0]
    settle(at: now, &outbox)
    return heir
  }

  /// Takes over the ranges of a permanently removed peer. Returns the peer and the address count.
  package func takeOver(
    _ text: String, at now: MeshInstant, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) -> (peer: PeerName, count: UInt64) {
    do throws(AddressError) {
      let peer = try book.allocator.main.peer(called: text)
      let count: UInt64 = try book.allocator.withEach { (one) throws(AddressError) in
        try one.takeOver(peer, at: now.time)
      }.reduce(0, +)
      let borrowedCount: UInt64 = loans.takeBack(from: peer)
      services.claimFree(at: now)
      ranges.announceOwners(at: now, &outbox)
      settle(at: now, &outbox)
      return (peer, count + borrowedCount)
    } catch {
      throw .address(error)
    }
  }

  // MARK: History

  package func expect(_ request: ContainerStartRequest) { book.history.expect(request) }

  package func recordRemoteUse(
    of addresses: [IPv4Address], at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
    for address in addresses { book.history.recordRemoteUse(of: address) }
    settle(at: now, &outbox)
  }

  /// Records addresses of a container. If `areAll`, its other reservations end.
  package func assign(
    _ addresses: [ContainerAddress], to id: String, areAll: Bool, at now: MeshInstant,
    _ outbox: inout EventOutbox
  ) {
    if areAll {
      book.history.endReservations(of: id, except: addresses.map(\.prefix))
    }
    for address in addresses { book.history.assign(address) }
    settle(at: now, &outbox)
  }

  /// Ends the reservations that another host has obtained, and returns the containers whose mark
  /// has become wrong since the last call.
  package func takeDisplaced(at now: MeshInstant, _ outbox: inout EventOutbox) -> [String] {
    for address in containerAddresses.map(\.prefix.address)
    where book.allocator.belongsToPeer(address) && !loans.exchange.mayRegain(address)
      && (holder(of: address) == nil || book.isLost(address))
    {
      book.history.evict(address)
    }
    settle(at: now, &outbox)
    return book.history.takeDisplaced()
  }

  package var addressHistory: AddressHistory { book.history }

  package func isFree(_ address: IPv4Address) -> Bool { book.allocator.isFree(address) }

  package func hasSpareAddress(in range: IPv4Prefix) -> Bool {
    book.allocator.hasSpareAddress(in: range)
  }

  package func holder(of address: IPv4Address) -> Owner? { book.allocator.holder(of: address) }

  package var containerAddresses: [ContainerAddress] {
    book.history.containers
  }

  // MARK: Reports

  package func nickname(of peer: PeerName) -> String { book.allocator.main.nickname(of: peer) }

  /// Whether the allocation range has been divided among the hosts.
  package var hasRing: Bool { book.allocator.hasRing }

  /// Whether an ephemeral host has ever borrowed an address in this cluster.
  package var hasLent: Bool { !loans.exchange.loans.isEmpty }

  /// The subnets outside the allocation range in which the hosts allocate addresses.
  package var outsideSubnets: [IPv4Prefix] { book.allocator.rings.map(\.subnet) }

  /// See `AddressAllocator.recentPeers`.
  package var recentPeers: Set<PeerName> {
    book.allocator.main.recentPeers(at: dependencies.clock().time)
  }

  /// See `AddressAllocator.hasDeparted`.
  package func hasDeparted(_ peer: PeerName) -> Bool { book.allocator.main.hasDeparted(peer) }

  /// See `AddressAllocator.reachableSpace`.
  package var reachableSpace: [AddressRange]? { book.allocator.main.reachableSpace }

  /// Whether peers have learned that this host has given up its ranges.
  package var isHandedOver: Bool { book.allocator.all.allSatisfy(\.isHandedOver) }

  /// Whether a store write is in progress.
  package var isSaving: Bool { book.pendingWrites.isWriting }

  package func holder(of report: AttachmentReport) -> Owner { interfaces.leases.holder(of: report) }

  package func addresses(of holder: Owner) -> [IPv4Prefix] { book.allocator.addresses(of: holder) }

  package var owners: Set<Owner> { Set(book.allocator.held.lazy.map(\.holder)) }

  /// The local allocations, grouped and sorted by owner.
  package var holders: [AddressOwnerReport] {
    Dictionary(grouping: book.allocator.held, by: \.holder).map {
      AddressOwnerReport(holder: "\($0.key)", addresses: $0.value.map(\.prefix))
    }.sorted { $0.holder < $1.holder }
  }

  package func report(at now: MeshInstant) -> AllocationReport {
    var report = AllocationReport(book.allocator.report(at: now.time))
    report.ipv6Prefix = dependencies.prefix
    let obstacle: AllocationWaitReason? = book.allocator.main.obstacle
    report.obstacle = obstacle.map(book.allocator.main.explain)
    report.isFull = obstacle?.isLackOfSpace == true ? true : nil
    report.add(interfaces.problems + services.problems)
    report.add(Problem.present([.storeFailed: book.pendingWrites.problem]))
    return report
  }

  // MARK: Checks

  /// Throws if this host's loans would pass to a host that ignores them.
  package func checkHeir() throws(ControlPlaneError) {
    guard let heir: String = book.allocator.all.compactMap(\.outdatedHeir).first else { return }
    throw .refused(
      .conflict,
      "ephemeral hosts use addresses of this host, which \(heir) would give out again; upgrade "
        + "that host to Weft 0.7.0 or later, or shut the ephemeral hosts down")
  }

  /// Throws if any address is held by an owner other than the host or a service.
  package func checkOnlyHostHolds() throws(ControlPlaneError) {
    let held = book.allocator.held.first {
      $0.holder != .host && !$0.holder.isService
        && !interfaces.leases.isGone($0.holder, from: $0.prefix.address)
    }
    if let other: Owner = held?.holder {
      throw .refused(
        .inUse,
        "\(other) still holds addresses on this host; detach it, or release them with DELETE "
          + "/ip/ID; `weft reset --force` does both")
    }
  }
}
