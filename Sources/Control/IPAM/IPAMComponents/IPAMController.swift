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
/// It feeds events to `AllocatorSet`, which coordinates with other hosts, and withholds the
/// results until they are durable (`AllocatorWriteBarrier`). A container keeps its addresses while
/// attached, and for a grace period after it exits (`AddressLeases`). Afterwards, `AddressHistory`
/// decides who gets them.
package final class IPAMController: Component {
  /// Weave Net's channel name, so that its routers share the same ring.
  static let channel = GossipChannel("IPallocation")
  package static let channels = [channel, SubnetRingGossip.channel]

  private let dependencies: Dependencies
  private let defaultSubnet: IPv4Prefix
  /// Whether this is a limited host, which shares its rings with no peer.
  private let isAlone: Bool
  private var allocator: AllocatorSet
  private var pendingWrites = AllocatorWriteBarrier()
  private var leases: AddressLeases
  private var history: AddressHistory
  private var subnetUsers: [IPv4Prefix: SubnetUsers] = [:]
  /// Pending requests, keyed by request ID.
  private var orders: [UInt64: PendingAllocation] = [:]
  private var lastRequestID: UInt64 = 0
  /// Container addresses whose claim was rejected, with the reason.
  private var refusals: [IPv4Address: String] = [:]
  /// The addresses of cluster-wide services, keyed by name.
  private var services: [String: IPv4Prefix] = [:]
  /// Whether containers' static addresses are claimed in the ring. Claiming starts with the first
  /// allocation on any host, as no ring is needed before then.
  private var isClaiming = false
  /// The peers that own address ranges, as last announced to other components.
  private var rangeOwners: Set<PeerName>?
  /// The subnets in which the host keeps its addresses allocated although weft0 lacks them.
  private var colliding: [IPv4Prefix] = []

  private struct PendingAllocation {
    let holder: String
    /// The holder's addresses before the request.
    let before: [IPv4Prefix]
    /// Whether this is a background claim for an address already in use, with no client waiting.
    let isPresent: Bool
    /// The specific address claimed, if any.
    var claimed: IPv4Address?
  }

  /// Restores the saved IPAM state for the peer `name`.
  package init(
    _ options: AllocationOptions, name: PeerName, nickname: String,
    saved: SavedAllocatorState, subnetRings: [SubnetRingID: [String: PersistedRingRow]],
    history: AddressHistory,
    random: any RandomNumberGenerator & Sendable, _ dependencies: Dependencies
  ) {
    self.dependencies = dependencies
    defaultSubnet = options.settings.defaultSubnet
    isAlone = options.isAlone
    var random = random
    let now = dependencies.clock()
    let uid = UInt64.random(in: 1 ... .max, using: &random)
    allocator = AllocatorSet(
      options.settings, name: name, uid: uid, nickname: nickname, saved: saved,
      subnetRings: subnetRings, random: random, now: now.time)
    leases = AddressLeases(allocator.held, at: now)
    self.history = history
    // An earlier version may have allocated addresses without a history.
    for held in allocator.held where history.entries[held.prefix.address]?.holder != held.holder {
      self.history.recordAllocation(held.prefix, to: held.holder, wasRequested: true)
    }
    rankAddresses()
    if let range = saved.allocationRange, range != AddressRange(options.settings.range) {
      dependencies.logger.warning(
        "allocation range changed: reinitialising IPAM; containers keep their addresses",
        metadata: ["before": "\(range)", "now": "\(options.settings.range)"])
    }
  }

  // MARK: Events

  package var deadline: MeshInstant? {
    allocator.deadline.map { MeshInstant(nanoseconds: UInt64(clamping: $0.nanoseconds)) }
  }

  package func nickname(of peer: PeerName) -> String { allocator.main.nickname(of: peer) }

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch event {
    case .gossipDelivered(let message) where message.channel == Self.channel:
      handle(message, at: now, &outbox)
    case .gossipDelivered(let message) where message.channel == SubnetRingGossip.channel:
      handleSubnetRing(message, at: now, &outbox)
    case .stateWanted(Self.channel, let audience): emitState(of: nil, to: audience, at: now)
    case .stateWanted(SubnetRingGossip.channel, let audience):
      for ring in allocator.rings where audience.lacks(ring.bucket) {
        emitState(of: ring, to: audience, at: now)
      }
    case .digestWanted(Self.channel):
      outbox.send(.peers(.digest(Self.channel, digest(of: [nil], at: now))))
    case .digestWanted(SubnetRingGossip.channel):
      outbox.send(.peers(.digest(SubnetRingGossip.channel, digest(of: allocator.rings, at: now))))
    case .routeCollisions(let routes): colliding = Array(routes.keys)
    case .configured(let options):
      if let settings = options.allocation?.settings {
        allocator.withEach { $0.setTakeover(after: settings.takesOverAfter) }
      }
    case .grants(let hosts):
      let blocks: [IPv4Prefix] = hosts.flatMap(\.blocks)
      allocator.withhold(isAlone ? hosts.flatMap(\.subnets) : blocks, except: isAlone ? blocks : [])
    case .peersFound where isAlone, .peersForgotten where isAlone, .peersRestarting where isAlone:
      return
    case .peersFound(let peers): allocator.withEach { $0.peersFound(peers) }
    case .peersRemoved(let peers): allocator.withEach { $0.setRevoked(peers) }
    case .peersForgotten(let peers), .peersRestarting(let peers):
      allocator.withEach { $0.peersForgotten(peers, at: now.time) }
    case .attached(let report) where !DockerEndpoint.isSwarms(report):
      track(
        AddressLeases.Lease(holder: leases.holder(of: report), addresses: report.addresses),
        behind: report.hostInterface, at: now)
    case .detached(let report, let isWanted):
      let holder = leases.holder(of: report)
      // Docker releases its own addresses shortly afterwards.
      let gone = leases.recordEnd(
        behind: report.hostInterface, isWanted: isWanted && !report.isDockerEndpoint, at: now)
      for address in gone { release(address, of: holder, at: now) }
    case .hostAddresses(let prefixes):
      let withdrawn: [IPv4Prefix] = addresses(of: AddressOwnerReport.host).filter { held in
        colliding.contains { $0.contains(held.address) }
      }
      track(
        AddressLeases.Lease(holder: AddressOwnerReport.host, addresses: prefixes + withdrawn),
        behind: "weft0", at: now)
    case .serviceAddressesChanged(let changes):
      for (name, prefix) in changes {
        let previous: IPv4Prefix? = services[name]
        services[name] = prefix
        guard let previous, previous != prefix else { continue }
        _ = release(previous.address, of: AddressOwnerReport.service(name), at: now, &outbox)
      }
    case .second:
      for (address, holder) in leases.due(at: now) { release(address, of: holder, at: now) }
      pendingWrites.tryAgain(at: now)
      announceRangeOwners(at: now, &outbox)
      if !allocator.rings.isEmpty, rangeOwners?.contains(allocator.main.name) == true {
        becomeVoter(at: now)
      }
    case .minute:
      // An idle allocator has no timer, but must still forget departed peers.
      allocator.withEach { if $0.deadline == nil { $0.tick(at: now.time) } }
      claimAgain(at: now)
      history.trim { allocator.holder(of: $0) != nil }
      distribute(subnetUsers, at: now)
    case .due:
      allocator.withEach { if let due = $0.deadline, due <= now.time { $0.tick(at: now.time) } }
    default: return
    }
    claimServiceAddresses(at: now, &outbox)
  }

  private func announceRangeOwners(at now: MeshInstant, _ outbox: inout EventOutbox) {
    let owners = Set<PeerName>(allocator.all.flatMap(\.rangeOwners))
    guard owners != rangeOwners else { return }
    rangeOwners = owners
    outbox.emit(.rangeOwners(owners))
    distribute(subnetUsers, at: now)
  }

  /// Asks for a part of the allocation range if this host has none.
  ///
  /// The owners of all rings vote on new rings. A host that owned addresses only in a subnet's ring
  /// would lose its vote where that ring has ended, and both sides of a partition could win a vote.
  private func becomeVoter(at now: MeshInstant) {
    guard !allocator.main.rangeOwners.contains(allocator.main.name) else { return }
    allocator.prefetchSpace(in: defaultSubnet, at: now.time)
  }

  /// Takes the result of an awaited `Effect.save`. `problem` is nil on success.
  package func saveFinished(problem: String?, at now: MeshInstant, _ outbox: inout EventOutbox) {
    if let problem, problem != pendingWrites.problem {
      dependencies.logger.error("cannot save addresses", metadata: ["problem": "\(problem)"])
    }
    pendingWrites.recordSaved(problem, at: now)
    claimServiceAddresses(at: now, &outbox)
  }

  private func claimServiceAddresses(at now: MeshInstant, _ outbox: inout EventOutbox) {
    // A service outlives the host that created it, whose range this host may have inherited.
    for (name, prefix) in services where allocator.isFree(prefix.address) {
      guard !orders.values.contains(where: { $0.claimed == prefix.address }) else { continue }
      claim([prefix], of: AddressOwnerReport.service(name), at: now)
    }
    settle(at: now, &outbox)
  }

  private func handle(
    _ message: GossipMessage, at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
    guard accept(message.payload, of: nil, in: message, at: now, &outbox) else { return }
    // Only broadcasts are relayed. Other updates spread through periodic gossip.
    if message.way == .broadcast { emitState(of: nil, to: message.onward, at: now) }
  }

  private func handleSubnetRing(
    _ message: GossipMessage, at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
    guard let gossip = SubnetRingGossip(bytes: message.payload) else {
      return outbox.send(.peers(.refuse(message, problem: "invalid ID of an address ring")))
    }
    guard accept(gossip.payload, of: gossip.ring, in: message, at: now, &outbox),
      message.way == .broadcast
    else { return }
    // Unchanged, because this host may not know the network yet.
    outbox.send(.peers(.sendGossip(message.channel, message.payload, to: message.onward)))
  }

  /// Passes a payload to its ring, if that is known. Returns false after refusing the message.
  private func accept(
    _ payload: [UInt8], of ring: SubnetRingID?, in message: GossipMessage, at now: MeshInstant,
    _ outbox: inout EventOutbox
  ) -> Bool {
    do throws(AddressError) {
      try allocator.with(ring) { (one) throws(AddressError) in
        try one.handle(payload, GossipDeliveryMode(message.way), from: message.source, at: now.time)
      }
      return true
    } catch {
      outbox.send(.peers(.refuse(message, problem: error.description)))
      return false
    }
  }

  private func emitState(
    of ring: SubnetRingID?, to audience: GossipRecipients, at now: MeshInstant
  ) {
    let time: Int = dependencies.wallClock()
    // Do not queue gossip without bound while the store is failing. It will be requested again.
    guard pendingWrites.problem == nil,
      let state = allocator.with(ring, { $0.state(at: now.time, wallClock: time) })
    else { return }
    // Encoding the state bumps versions, which must be durable before any peer sees them.
    collect()
    pendingWrites.add(.sendGossip(state, of: ring, to: audience))
  }

  /// The whole state of a ring is a single digest item.
  private func digest(of rings: [SubnetRingID?], at now: MeshInstant) -> GossipDigest {
    var digest = GossipDigest()
    for ring in rings {
      var hash = GossipHash()
      hash.add(bytes: allocator.with(ring) { $0.comparableState(at: now.time) } ?? [])
      digest.insert(hash.value, into: ring?.bucket ?? 0)
    }
    return digest
  }

  /// Moves the allocator's effects into `pendingWrites`.
  private func collect() {
    let effects: [AllocatorSet.Effect] = allocator.takeEffects()
    updateHistory(for: effects)
    for (ring, effect) in effects {
      switch effect {
      case .save(let change): pendingWrites.add(StoreChange(change, of: ring))
      case .sendToAll(let payload):
        pendingWrites.add(.sendGossip(payload, of: ring, to: .everybody))
      case .sendGossip(let peer, let payload):
        pendingWrites.add(.sendGossip(payload, of: ring, to: .peer(peer)))
      case .answer(let number, let result): pendingWrites.add(.answer(number, result))
      }
    }
  }

  /// Runs the effects that are ready and starts the next store write.
  private func settle(at now: MeshInstant, _ outbox: inout EventOutbox) {
    if hasRing { beginClaiming(at: now) }
    repeat {
      collect()
      for deed in pendingWrites.takeDeferredEffects() { execute(deed, at: now, &outbox) }
    } while pendingWrites.hasReadyEffects
    if let changes = history.takeChangedContainers() {
      outbox.emit(.containerAddressesChanged(changes))
    }
    if let changes = pendingWrites.takeChanges() { outbox.perform(.save(changes, isAwaited: true)) }
  }

  private func execute(
    _ deed: AllocatorWriteBarrier.DeferredEffect, at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
    switch deed {
    case .sendGossip(let payload, let ring?, let audience):
      let bytes: [UInt8] = SubnetRingGossip(ring: ring, payload: payload).bytes
      outbox.send(.peers(.sendGossip(SubnetRingGossip.channel, bytes, to: audience)))
    case .sendGossip(let payload, nil, let audience):
      outbox.send(.peers(.sendGossip(Self.channel, payload, to: audience)))
    case .answer(let number, let result):
      guard let order = orders.removeValue(forKey: number) else { return }
      if order.isPresent { return record(result, for: order) }
      if case .success(let prefix) = result, Owner(order.holder).isReservation {
        leases.awaitStart(at: prefix.address, of: order.holder, at: now)
      }
      outbox.perform(
        .grant(
          number,
          result.map { AddressGrant(address: $0, isNew: !order.before.contains($0)) }
            .mapError { .address($0) }))
    }
  }

  // MARK: Containers

  /// Releases the addresses that an interface has lost and claims its statically assigned ones.
  private func track(
    _ lease: AddressLeases.Lease, behind interface: String, at now: MeshInstant
  ) {
    for address in leases.record(lease, behind: interface) {
      release(address, of: lease.holder, at: now)
    }
    if isClaiming { claim(lease.addresses, of: lease.holder, at: now) }
  }

  /// Retries rejected claims, as the conflicting owner may be gone.
  private func claimAgain(at now: MeshInstant) {
    for lease in leases.all {
      let refused = lease.addresses.filter { refusals[$0.address] != nil }
      claim(refused, of: lease.holder, at: now)
    }
  }

  /// Claims the addresses already in use before any can be allocated.
  private func beginClaiming(at now: MeshInstant) {
    guard !isClaiming else { return }
    isClaiming = true
    for lease in leases.all { claim(lease.addresses, of: lease.holder, at: now) }
  }

  private func claim(
    _ prefixes: [IPv4Prefix], of holder: String, at now: MeshInstant
  ) {
    let known = allocator.addresses(of: holder)
    for prefix in prefixes {
      let number: UInt64 = nextNumber()
      orders[number] = PendingAllocation(
        holder: holder, before: known, isPresent: true, claimed: prefix.address)
      allocator.claim(prefix, for: holder, request: number, at: now.time)
    }
  }

  /// Records the result of a background claim for the status.
  private func record(_ result: Result<IPv4Prefix, AddressError>, for order: PendingAllocation) {
    guard case .failure(let error) = result else {
      if let address = order.claimed { refusals[address] = nil }
      return
    }
    // The owner of the range holds a service's address. This host's ring was outdated.
    if Owner(order.holder).isService, order.claimed.map(allocator.belongsToPeer) == true {
      return
    }
    guard order.claimed.map({ refusals[$0] == nil }) ?? true else { return }
    dependencies.logger.warning(
      "address in doubt", metadata: ["holder": "\(order.holder)", "problem": "\(error)"])
    if let address = error.address { refusals[address] = error.description }
  }

  private func release(
    _ address: IPv4Address, of holder: String, at now: MeshInstant
  ) {
    refusals[address] = nil
    leases.forget(address, of: holder)
    for (number, order) in orders
    where order.isPresent && order.claimed == address && order.holder == holder {
      orders[number] = nil
      allocator.withEach { $0.cancel(request: number) }
    }
    allocator.release(address, of: holder, at: now.time)
  }

  // MARK: Requests

  /// Returns a new request ID.
  package func nextNumber() -> UInt64 {
    lastRequestID += 1
    return lastRequestID
  }

  /// Starts allocating or claiming an address. The result is an `Effect.grant` with ID `number`.
  package func order(
    _ number: UInt64, _ wanted: AddressArgument, for holder: String, at now: MeshInstant,
    _ outbox: inout EventOutbox
  ) {
    beginClaiming(at: now)
    leases.expect(holder, at: now)
    orders[number] = PendingAllocation(
      holder: holder, before: allocator.addresses(of: holder), isPresent: false)
    switch wanted {
    case .address(let prefix):
      orders[number]?.claimed = prefix.address
      endGracePeriod(of: prefix.address, for: holder, at: now)
      allocator.claim(prefix, for: holder, request: number, at: now.time)
    case .subnet(let subnet): allocate(number, in: subnet, for: holder, at: now)
    case .defaultSubnet: allocate(number, in: defaultSubnet, for: holder, at: now)
    }
    settle(at: now, &outbox)
  }

  private func allocate(
    _ number: UInt64, in subnet: IPv4Prefix, for holder: String, at now: MeshInstant
  ) {
    let last: IPv4Address? = history.lastAddress(of: holder, in: subnet)
    if let last { endGracePeriod(of: last, for: holder, at: now) }
    allocator.allocate(subnet, for: holder, preferring: last, request: number, at: now.time)
    // A request that is still waiting has asked the peers itself.
    if history.isTracked(holder), addresses(of: holder).contains(where: subnet.covers) {
      allocator.prefetchSpace(in: subnet, at: now.time)
    }
  }

  private func endGracePeriod(of address: IPv4Address, for holder: String, at now: MeshInstant) {
    if let gone = leases.dismiss(address, for: holder) { release(address, of: gone, at: now) }
  }

  /// Whether a request is waiting for a reachable peer's response.
  package func awaitsPeer(_ number: UInt64, at now: MeshInstant) -> Bool {
    let waiting = allocator.report(at: now.time).waiting.first { $0.request == number }
    if case .peer = waiting?.reason { return true }
    return false
  }

  /// Cancels a request and returns the reason why it was waiting, or nil if it is unknown.
  package func cancel(
    _ number: UInt64, at now: MeshInstant, _ outbox: inout EventOutbox
  ) -> String? {
    guard let order = orders.removeValue(forKey: number) else { return nil }
    let reason =
      pendingWrites.problem
      ?? allocator.report(at: now.time).waiting.first { $0.request == number }?.explanation
    allocator.withEach { $0.cancel(request: number) }
    if let unseen = pendingWrites.withdraw(number), !order.before.contains(unseen) {
      release(unseen.address, of: AddressOwnerReport.holder(order.holder, of: unseen), at: now)
    }
    settle(at: now, &outbox)
    return reason ?? "the allocation was still being stored"
  }

  /// Releases one address, or all of the holder's if nil, and returns those released.
  ///
  /// If there are any and `number` is given, an `Effect.grant` follows once the change is durable.
  package func release(
    _ address: IPv4Address?, of holder: String, telling number: UInt64? = nil,
    at now: MeshInstant, _ outbox: inout EventOutbox
  ) -> [IPv4Prefix] {
    let released = allocator.addresses(of: holder).filter {
      address == nil || $0.address == address
    }
    for prefix in released { release(prefix.address, of: holder, at: now) }
    if let number, let first = released.first {
      orders[number] = PendingAllocation(holder: holder, before: released, isPresent: false)
      collect()
      pendingWrites.add(.answer(number, .success(first)))
    }
    settle(at: now, &outbox)
    return released
  }

  /// Withholds an allocated address that turned out to be in use. It is reassigned to its local
  /// user, or else reserved for `AddressLeases.quarantineTime`.
  package func setAside(
    _ prefix: IPv4Prefix, of holder: String, usedBy station: MACAddress, at now: MeshInstant,
    _ outbox: inout EventOutbox
  ) {
    release(prefix.address, of: holder, at: now)
    if let lease = leases.lease(with: prefix.address) {
      claim(lease.addresses, of: lease.holder, at: now)
    } else {
      let stranger = leases.setAside(prefix.address, usedBy: station, at: now)
      claim([prefix], of: stranger, at: now)
    }
    settle(at: now, &outbox)
  }

  package func reserve(_ subnets: Set<IPv4Prefix>) {
    allocator.with(nil) { $0.reservedSubnets = subnets }
  }

  package func setSubnetUsers(
    _ users: [IPv4Prefix: SubnetUsers], at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
    distribute(users.filter { subnetUsers[$0] != $1 }, at: now)
    let ended: Set<IPv4Prefix> = Set(subnetUsers.keys).subtracting(users.keys)
    if !ended.isEmpty { history.endReservations { ended.contains($0.prefix.subnet) } }
    subnetUsers = users
    settle(at: now, &outbox)
  }

  private func distribute(_ subnets: [IPv4Prefix: SubnetUsers], at now: MeshInstant) {
    for (subnet, users) in subnets.sorted(by: { $0.key.address < $1.key.address }) {
      allocator.with(nil) {
        $0.distribute(subnet, among: users.hosts, hasReserves: users.isChosen, at: now.time)
      }
    }
  }

  /// Starts establishing the IPAM ring, unless it exists.
  package func establish(at now: MeshInstant, _ outbox: inout EventOutbox) {
    allocator.with(nil) { $0.establish(at: now.time) }
    settle(at: now, &outbox)
  }

  /// Replaces the rings outside the allocation range, and claims the addresses in use in new ones.
  package func setRings(_ rings: [SubnetRingID], at now: MeshInstant, _ outbox: inout EventOutbox) {
    for held in allocator.setRings(rings, at: now.time) {
      claim([held.prefix], of: held.holder, at: now)
    }
    rankAddresses()
    settle(at: now, &outbox)
  }

  /// Obtains a subnet's ring from the peers. If `isNew`, creates the ring unless this host has it.
  package func establish(
    _ ring: SubnetRingID, isNew: Bool, at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
    // Addresses in use must be claimed before the ring can serve a request.
    beginClaiming(at: now)
    allocator.with(ring) {
      if isNew || isAlone { $0.seed(at: now.time) } else { $0.join(at: now.time) }
    }
    becomeVoter(at: now)
    establish(at: now, &outbox)
    claimServiceAddresses(at: now, &outbox)
  }

  /// Transfers this host's ranges and stops allocating. Returns the receiving peer, if any.
  ///
  /// Releases service addresses, which the inheriting peers claim. Throws if any other address is
  /// still held.
  package func handOver(
    at now: MeshInstant, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) -> PeerName? {
    for one in holders where one.owner.isService {
      _ = release(nil, of: one.holder, at: now, &outbox)
    }
    for (address, holder) in leases.dismissAll() { release(address, of: holder, at: now) }
    if let held = allocator.held.first {
      throw .refused(
        .inUse,
        "\(held.prefix.address) is in use: \(held.holder) has it; detach or release it first")
    }
    let heir: PeerName? = allocator.withEach { $0.leave(at: now.time) }[0]
    settle(at: now, &outbox)
    return heir
  }

  /// Takes over the ranges of a permanently removed peer. Returns the peer and the address count.
  package func takeOver(
    _ text: String, at now: MeshInstant, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) -> (peer: PeerName, count: UInt64) {
    do throws(AddressError) {
      let peer = try allocator.main.peer(called: text)
      let count: UInt64 = try allocator.withEach { (one) throws(AddressError) in
        try one.takeOver(peer, at: now.time)
      }.reduce(0, +)
      announceRangeOwners(at: now, &outbox)
      settle(at: now, &outbox)
      return (peer, count)
    } catch {
      throw .address(error)
    }
  }
}

// MARK: - History

extension IPAMController {
  /// Queues the history's changes for the transaction that has the allocations.
  private func updateHistory(for effects: [AllocatorSet.Effect]) {
    for case (_, .save(let change)) in effects {
      switch change {
      case .held(let prefix, let holder):
        let wasRequested: Bool =
          history.entries[prefix.address] != nil
          && orders.values.contains { $0.claimed == prefix.address && $0.holder == holder }
        history.recordAllocation(prefix, to: holder, wasRequested: wasRequested)
      case .released(let address): history.recordRelease(of: address)
      case .ring: break
      }
    }
    for address in history.takeChanged() {
      allocator.setRank(history.entries[address]?.rank, of: address)
      pendingWrites.add(StoreChange(.addressHistory, "\(address)", history.entries[address]))
    }
  }

  private func rankAddresses() {
    for (address, entry) in history.entries { allocator.setRank(entry.rank, of: address) }
  }

  package func expect(_ request: ContainerStartRequest) { history.expect(request) }

  package func recordRemoteUse(
    of addresses: [IPv4Address], at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
    for address in addresses { history.recordRemoteUse(of: address) }
    settle(at: now, &outbox)
  }

  /// Records addresses of a container. If `areAll`, its other reservations end.
  package func assign(
    _ addresses: [ContainerAddress], to id: String, areAll: Bool, at now: MeshInstant,
    _ outbox: inout EventOutbox
  ) {
    if areAll {
      history.endReservations { $0.id == id && !addresses.map(\.prefix).contains($0.prefix) }
    }
    for address in addresses { history.assign(address) }
    settle(at: now, &outbox)
  }

  /// Ends the reservations that another host has obtained, and returns the containers whose mark
  /// has become wrong since the last call.
  package func takeDisplaced(at now: MeshInstant, _ outbox: inout EventOutbox) -> [String] {
    for address in stoppedContainers.map(\.prefix.address) where allocator.belongsToPeer(address) {
      history.evict(address)
    }
    settle(at: now, &outbox)
    return history.takeDisplaced()
  }

  package func historyEntry(at address: IPv4Address) -> AddressHistory.Entry? {
    history.entries[address]
  }

  /// Returns the address that an announced container would get back if it were not in use.
  package func addressInUse(awaitedBy holder: String, in range: IPv4Prefix) -> IPv4Address? {
    history.lastAddress(of: holder, in: range).flatMap {
      allocator.holder(of: $0) == nil ? nil : $0
    }
  }

  package func isFree(_ address: IPv4Address) -> Bool { allocator.isFree(address) }

  package func hasSpareAddress(in range: IPv4Prefix) -> Bool {
    allocator.hasSpareAddress(in: range)
  }

  package func holder(of address: IPv4Address) -> String? { allocator.holder(of: address) }

  package var containerAddresses: [ContainerAddress] {
    history.entries.values.compactMap(\.container)
  }

  private var stoppedContainers: [ContainerAddress] {
    containerAddresses.filter { allocator.holder(of: $0.prefix.address) == nil }
  }
}

// MARK: - Reports

extension IPAMController {
  /// Whether the allocation range has been divided among the hosts.
  package var hasRing: Bool { allocator.main.hasRing }

  /// The subnets outside the allocation range in which the hosts allocate addresses.
  package var outsideSubnets: [IPv4Prefix] { allocator.rings.map(\.subnet) }

  /// See `AddressAllocator.recentPeers`.
  package var recentPeers: Set<PeerName> {
    allocator.main.recentPeers(at: dependencies.clock().time)
  }

  /// See `AddressAllocator.hasDeparted`.
  package func hasDeparted(_ peer: PeerName) -> Bool { allocator.main.hasDeparted(peer) }

  /// See `AddressAllocator.reachableSpace`.
  package var reachableSpace: [AddressRange]? { allocator.main.reachableSpace }

  /// Whether peers have learned that this host has given up its ranges.
  package var isHandedOver: Bool { allocator.all.allSatisfy(\.isHandedOver) }

  /// Whether a store write is in progress.
  package var isSaving: Bool { pendingWrites.isWriting }

  /// Returns an attachment's IPAM owner ID.
  package func holder(of report: AttachmentReport) -> String { leases.holder(of: report) }

  package func addresses(of holder: String) -> [IPv4Prefix] { allocator.addresses(of: holder) }

  /// The local allocations, grouped and sorted by owner.
  package var holders: [AddressOwnerReport] {
    Dictionary(grouping: allocator.held, by: \.holder).map {
      AddressOwnerReport(holder: $0.key, addresses: $0.value.map(\.prefix))
    }.sorted { $0.holder < $1.holder }
  }

  package func report(at now: MeshInstant) -> AllocationReport {
    var report = AllocationReport(allocator.report(at: now.time))
    report.ipv6Prefix = dependencies.prefix
    report.obstacle = allocator.main.obstacle.map(allocator.main.explain)
    let doubts: [String] = refusals.sorted { $0.key.bits < $1.key.bits }.map(\.value)
    report.add(doubts.coded(.addressInDoubt))
    report.add(Problem.present([.storeFailed: pendingWrites.problem]))
    return report
  }
}

extension GossipDeliveryMode {
  fileprivate init(_ way: GossipMessage.DeliveryMode) {
    self =
      switch way {
      case .gossip: .gossip
      case .broadcast: .broadcast
      case .unicast: .unicast
      }
  }
}

extension AddressError {
  fileprivate var address: IPv4Address? {
    switch self {
    case .held(let address, _), .owned(let address, _), .unreachable(let address, _): address
    default: nil
    }
  }
}

// MARK: - Requests

extension IPAMController {
  /// Throws if an owner ID is empty or too long to store.
  package static func check(holder: String) throws(ControlPlaneError) {
    guard 1...StoreChange.holderLengthMax ~= holder.utf8.count else {
      throw .request(
        RequestValidationError(
          "the address owner's name is \(holder.utf8.count) bytes long",
          accepted: "1 to \(StoreChange.holderLengthMax) bytes"))
    }
  }

  /// Whether a user-specified address may be used although its claim failed with this error.
  package static func isUsable(despite error: ControlPlaneError) -> Bool {
    switch error {
    case .addressAwaited, .address(.owned(_, _)), .address(.unreachable(_, _)): true
    default: false
    }
  }

  /// Whether the holder has the given address or, if nil, any address.
  package func isHeld(_ address: IPv4Address?, by holder: String) -> Bool {
    addresses(of: holder).contains { address == nil || $0.address == address }
  }

  /// Throws if any address is held by an owner other than the host or a service.
  package func checkOnlyHostHolds() throws(ControlPlaneError) {
    let held = allocator.held.first {
      $0.holder != AddressOwnerReport.host && !leases.isGone($0.holder, from: $0.prefix.address)
        && !Owner($0.holder).isService
    }
    if let other: String = held?.holder {
      throw .refused(
        .inUse,
        "\(other) still holds addresses on this host; detach it, or release them with DELETE "
          + "/ip/ID; `weft reset --force` does both")
    }
  }
}

extension ControlPlaneOptions {
  /// The error message for allocation requests while IPAM is disabled.
  package var allocationBlocker: String {
    if mesh == nil {
      "address allocation requires a mesh; specify an address like 10.32.0.5/12, or add a [mesh] "
        + "section to the configuration and restart weftd"
    } else if let blocker = allocation?.blocker {
      "this host cannot allocate addresses: \(blocker)"
    } else {
      "no allocation range is configured; specify an address, or set [ipam] range"
    }
  }

  /// The IPAM status while allocation is disabled. Nil without a mesh or a range.
  package var reportWithoutAllocation: AllocationReport? {
    guard mesh != nil, let allocation else { return nil }
    var report = AllocationReport(
      phase: .off, range: allocation.settings.range,
      defaultSubnet: allocation.settings.defaultSubnet)
    let code: ProblemCode = allocation.isRangeInDoubt ? .rangeOverlapsRoute : .storeFailed
    report.add([Problem(code, allocationBlocker)])
    return report
  }
}
