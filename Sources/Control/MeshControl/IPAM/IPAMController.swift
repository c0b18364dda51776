// SPDX-License-Identifier: Apache-2.0

package import ControlEvents
package import ControlTypes
package import IPAM
package import Inet
internal import Logging
package import Mesh
package import Reports
internal import Store

/// Gives out addresses that nobody else in the cluster has, and keeps who has which.
///
/// `AddressAllocator` (module IPAM) agrees with other hosts; this part brings it what happens, and
/// lets nobody see what it did before that is durable (`PendingWrites`). A container's addresses
/// are its own for as long as it is attached, and a while after it ended by itself
/// (`AddressLeases`).
package final class IPAMController: Component {
  /// Weave's, so that its routers divide the same range.
  static let channel = GossipChannel("IPallocation")
  package static let channels = [channel]

  private let dependencies: Dependencies
  private var allocator: AddressAllocator
  private var pendingWrites = PendingWrites()
  private var leases: AddressLeases
  /// Who asked for an address and has no answer yet, by the request's number.
  private var orders: [UInt64: PendingAllocation] = [:]
  private var lastNumber: UInt64 = 0
  /// Addresses that containers have and that are somebody else's, with the reason.
  private var refusals: [IPv4Address: String] = [:]
  /// What the host itself had on the overlay when weftd stopped; nil once it has that again.
  private var exposed: [IPv4Prefix]?
  /// The addresses of the services of all hosts, by name.
  private var services: [String: IPv4Prefix] = [:]
  /// Whether containers' addresses are claimed.
  ///
  /// Only once somebody wanted one to be found, here or elsewhere: before that the range needs no
  /// division.
  private var isClaiming = false

  /// Somebody who wants an address.
  private struct PendingAllocation {
    let holder: String
    /// What the holder had before.
    let before: [IPv4Prefix]
    /// Whether a container has the address already, so that nobody waits for the answer.
    let isPresent: Bool
    /// The address that is claimed; nil if any will do.
    var claimed: IPv4Address?
  }

  /// Begins with what was saved, for a host of this name.
  package init(
    _ options: AllocationOptions, name: PeerName, nickname: String,
    saved: SavedAddresses, random: any RandomNumberGenerator & Sendable,
    _ dependencies: Dependencies
  ) {
    self.dependencies = dependencies
    var random = random
    let now = dependencies.clock()
    let uid = UInt64.random(in: 1 ... .max, using: &random)
    allocator = AddressAllocator(
      options.settings, name: name, uid: uid, nickname: nickname, saved: saved, random: random,
      now: now.time)
    leases = AddressLeases(allocator.held, at: now)
    exposed = allocator.addresses(of: AddressOwnerReport.host)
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

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch event {
    case .heard(let message) where message.channel == Self.channel:
      handle(message, at: now, &outbox)
    case .stateWanted(Self.channel, let audience): emitState(to: audience, at: now)
    case .digestWanted(Self.channel): outbox.send(.peers(.digest(Self.channel, digest(at: now))))
    case .configured(let options):
      if let settings = options.allocation?.settings {
        allocator.setTakeover(after: settings.takesOverAfter)
      }
    case .peersFound(let peers): allocator.peersFound(peers)
    case .peersForgotten(let peers), .peersRestarting(let peers):
      allocator.peersForgotten(peers, at: now.time)
    case .attached(let report) where !DockerEndpoint.isSwarms(report):
      track(
        AddressLeases.Lease(holder: leases.holder(of: report), addresses: report.addresses),
        behind: report.hostInterface, at: now)
    case .detached(let report, let isWanted):
      let holder = leases.holder(of: report)
      // Docker gives back what it asked for, a moment later.
      let gone = leases.recordEnd(
        behind: report.hostInterface, isWanted: isWanted && !report.isDockers, at: now)
      for address in gone { release(address, of: holder, at: now) }
    case .hostAddresses(let prefixes):
      track(
        AddressLeases.Lease(holder: AddressOwnerReport.host, addresses: prefixes), behind: "weft0",
        at: now)
    case .serviceAddresses(let all):
      for (name, prefix) in services where all[name] != prefix {
        _ = release(prefix.address, of: AddressOwnerReport.service(name), at: now, &outbox)
      }
      services = all
    case .second:
      if let exposed {
        self.exposed = nil
        if !exposed.isEmpty { outbox.send(.hostPort(.exposed(exposed))) }
      }
      for (address, holder) in leases.due(at: now) { release(address, of: holder, at: now) }
      pendingWrites.tryAgain(at: now)
    case .minute: claimAgain(at: now)
    case .due: if let deadline, deadline <= now { allocator.tick(at: now.time) }
    default: return
    }
    claimServiceAddresses(at: now, &outbox)
  }

  /// Takes the result of an awaited `Effect.save`. `problem` is nil on success.
  package func saveFinished(problem: String?, at now: MeshInstant, _ outbox: inout EventOutbox) {
    recordSaved(problem, at: now, &outbox)
    claimServiceAddresses(at: now, &outbox)
  }

  private func claimServiceAddresses(at now: MeshInstant, _ outbox: inout EventOutbox) {
    // A service outlives the host where it was made, whose addresses may have come to this one.
    for (name, prefix) in services where allocator.isFree(prefix.address) {
      guard !orders.values.contains(where: { $0.claimed == prefix.address }) else { continue }
      claim([prefix], of: AddressOwnerReport.service(name), at: now)
    }
    settle(at: now, &outbox)
  }

  private func handle(
    _ message: GossipMessage, at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
    do throws(AddressError) {
      try allocator.handle(
        message.payload, GossipDeliveryMode(message.way), from: message.source, at: now.time)
    } catch {
      return outbox.send(.peers(.refuse(message, problem: error.description)))
    }
    // Gossip goes no further: whoever wants to know more hears it from us in time.
    if message.way == .broadcast { emitState(to: message.onward, at: now) }
  }

  private func emitState(to audience: GossipRecipients, at now: MeshInstant) {
    // It is wanted again soon; what waits for a store that fails is not to grow without end.
    guard pendingWrites.problem == nil else { return }
    let state = allocator.state(at: now.time, wallClock: dependencies.wallClock())
    // Making the state moves versions on, and nobody may hear of one that a crash could take back.
    collect()
    pendingWrites.add(.sendGossip(state, to: audience))
  }

  /// The state is one item, which is told as a whole.
  private func digest(at now: MeshInstant) -> GossipDigest {
    var hash = GossipHash()
    hash.add(bytes: allocator.comparableState(at: now.time))
    var digest = GossipDigest()
    digest.insert(hash.value, into: 0)
    return digest
  }

  /// Puts what the allocator wants done into the ledger.
  private func collect() {
    for effect in allocator.takeEffects() {
      switch effect {
      case .save(let change): pendingWrites.add(StoreChange(change))
      case .sendToAll(let payload): pendingWrites.add(.sendGossip(payload, to: .everybody))
      case .sendGossip(let peer, let payload):
        pendingWrites.add(.sendGossip(payload, to: .peer(peer)))
      case .answer(let number, let result): pendingWrites.add(.answer(number, result))
      }
    }
  }

  /// Does what may be done by now, and has the rest written down.
  private func settle(at now: MeshInstant, _ outbox: inout EventOutbox) {
    if allocator.hasRing { beginClaiming(at: now) }
    repeat {
      collect()
      for deed in pendingWrites.takeDeferredEffects() { execute(deed, at: now, &outbox) }
    } while pendingWrites.hasDeeds
    if let changes = pendingWrites.takeChanges() { outbox.perform(.save(changes, isAwaited: true)) }
  }

  private func recordSaved(
    _ problem: String?, at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
    if let problem, problem != pendingWrites.problem {
      dependencies.logger.error("cannot save addresses", metadata: ["problem": "\(problem)"])
    }
    pendingWrites.recordSaved(problem, at: now)
  }

  private func execute(
    _ deed: PendingWrites.DeferredEffect, at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
    switch deed {
    case .sendGossip(let payload, let audience):
      outbox.send(.peers(.sendGossip(Self.channel, payload, to: audience)))
    case .answer(let number, let result):
      guard let order = orders.removeValue(forKey: number) else { return }
      if order.isPresent { return record(result, for: order) }
      outbox.perform(
        .grant(
          number,
          result.map { AddressGrant(address: $0, isNew: !order.before.contains($0)) }
            .mapError { .address($0) }))
    }
  }

  // MARK: Containers

  /// Takes back what somebody has no more, and claims what he has got otherwise than from us.
  private func track(
    _ lease: AddressLeases.Lease, behind interface: String, at now: MeshInstant
  ) {
    for address in leases.record(lease, behind: interface) {
      release(address, of: lease.holder, at: now)
    }
    if isClaiming { claim(lease.addresses, of: lease.holder, at: now) }
  }

  /// Claims again what was refused: whoever had it may have gone.
  private func claimAgain(at now: MeshInstant) {
    for lease in leases.all {
      let refused = lease.addresses.filter { refusals[$0.address] != nil }
      claim(refused, of: lease.holder, at: now)
    }
  }

  /// Claims what containers have already, before anybody else gets it.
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
      let order = PendingAllocation(
        holder: holder, before: known, isPresent: true, claimed: prefix.address)
      allocator.claim(prefix, for: holder, request: number(order), at: now.time)
    }
  }

  /// Remembers if a container has an address that it may not have.
  private func record(_ result: Result<IPv4Prefix, AddressError>, for order: PendingAllocation) {
    guard case .failure(let error) = result else {
      if let address = order.claimed { refusals[address] = nil }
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
      allocator.cancel(request: number)
    }
    allocator.release(address, of: holder, at: now.time)
  }

  // MARK: Requests

  /// The number of a request to come.
  package func nextNumber() -> UInt64 {
    lastNumber += 1
    return lastNumber
  }

  private func number(_ order: PendingAllocation) -> UInt64 {
    let number = nextNumber()
    orders[number] = order
    return number
  }

  /// Looks for an address of a subnet, the default one if it is nil, or claims a certain one; the
  /// answer is `Effect.grant` with the request's number.
  package func order(
    _ number: UInt64, _ wish: AddressArgument, for holder: String, at now: MeshInstant,
    _ outbox: inout EventOutbox
  ) {
    beginClaiming(at: now)
    leases.expect(holder, at: now)
    orders[number] = PendingAllocation(
      holder: holder, before: allocator.addresses(of: holder), isPresent: false)
    switch wish {
    case .address(let prefix):
      if let gone = leases.dismiss(prefix.address, for: holder) {
        release(prefix.address, of: gone, at: now)
      }
      allocator.claim(prefix, for: holder, request: number, at: now.time)
    case .subnet(let subnet):
      allocator.allocate(subnet, for: holder, request: number, at: now.time)
    case .defaultSubnet: allocator.allocate(nil, for: holder, request: number, at: now.time)
    }
    settle(at: now, &outbox)
  }

  /// Whether a request waits for a peer that was asked and is there.
  package func awaitsPeer(_ number: UInt64, at now: MeshInstant) -> Bool {
    let waiting = allocator.report(at: now.time).waiting.first { $0.request == number }
    if case .peer = waiting?.reason { return true }
    return false
  }

  /// Whoever asked wants no address any more; says what the request waited for.
  package func cancel(
    _ number: UInt64, at now: MeshInstant, _ outbox: inout EventOutbox
  ) -> String? {
    guard let order = orders.removeValue(forKey: number) else { return nil }
    let reason =
      pendingWrites.problem
      ?? allocator.report(at: now.time).waiting.first { $0.request == number }?.explanation
    allocator.cancel(request: number)
    if let unseen = pendingWrites.withdraw(number), !order.before.contains(unseen) {
      release(unseen.address, of: AddressOwnerReport.holder(order.holder, of: unseen), at: now)
    }
    settle(at: now, &outbox)
    return reason ?? "the allocation was still being stored"
  }

  /// Takes an address back, or all of a holder's; returns which.
  ///
  /// With a `number`, `Effect.grant` says when that is durable, if there was something.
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

  /// Keeps an address from being given out that somebody uses: it is that one's if it is on this
  /// host, and otherwise nobody's for some minutes.
  package func setAside(
    _ prefix: IPv4Prefix, of holder: String, usedBy station: MACAddress, at now: MeshInstant,
    _ outbox: inout EventOutbox
  ) {
    release(prefix.address, of: holder, at: now)
    if let lease = leases.lease(with: prefix.address) {
      claim(lease.addresses, of: lease.holder, at: now)
      return settle(at: now, &outbox)
    }
    let stranger = leases.setAside(prefix.address, usedBy: station, at: now)
    let order = PendingAllocation(
      holder: stranger, before: [], isPresent: true, claimed: prefix.address)
    allocator.claim(prefix, for: stranger, request: number(order), at: now.time)
    settle(at: now, &outbox)
  }

  /// Has the range divided among hosts, if it is not.
  package func establish(at now: MeshInstant, _ outbox: inout EventOutbox) {
    allocator.establish(at: now.time)
    settle(at: now, &outbox)
  }

  /// Hands all addresses over to others and gives out no more; nil if nobody is there.
  ///
  /// Throws as long as somebody has one of them.
  func leave(
    at now: MeshInstant, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) -> PeerName? {
    for (address, holder) in leases.dismissAll() { release(address, of: holder, at: now) }
    if let held = allocator.held.first {
      throw .alreadyAttached(
        "\(held.prefix.address) is in use: \(held.holder) has it; detach or release it first")
    }
    let heir = allocator.leave(at: now.time)
    settle(at: now, &outbox)
    return heir
  }

  /// Takes over the addresses of a host that is gone for good; returns it and their number.
  package func takeOver(
    _ text: String, at now: MeshInstant, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) -> (peer: PeerName, count: UInt64) {
    do throws(AddressError) {
      let peer = try allocator.peer(called: text)
      let count = try allocator.takeOver(peer, at: now.time)
      settle(at: now, &outbox)
      return (peer, count)
    } catch {
      throw .address(error)
    }
  }
}

// MARK: - Reports

extension IPAMController {
  /// Whether the range is divided among hosts.
  package var hasRing: Bool { allocator.hasRing }

  /// Whether others know that nothing is ours any more.
  package var isHandedOver: Bool { allocator.isHandedOver }

  /// Whether something is being made durable.
  package var isSaving: Bool { pendingWrites.isWriting }

  /// Somebody other than this one who has an address and has not gone; nil if nobody has.
  func firstHolder(besides holder: String) -> String? {
    allocator.held.first {
      $0.holder != holder && !leases.isGone($0.holder, from: $0.prefix.address)
        && !$0.holder.hasPrefix(AddressOwnerReport.service(""))
    }?.holder
  }

  /// By what the addresses of an attachment are kept.
  package func holder(of report: AttachmentReport) -> String { leases.holder(of: report) }

  /// What a holder has.
  package func addresses(of holder: String) -> [IPv4Prefix] { allocator.addresses(of: holder) }

  /// Who has what on this host.
  package var holders: [AddressOwnerReport] {
    Dictionary(grouping: allocator.held, by: \.holder).map {
      AddressOwnerReport(holder: $0.key, addresses: $0.value.map(\.prefix))
    }.sorted { $0.holder < $1.holder }
  }

  /// What people see.
  package func report(at now: MeshInstant) -> AllocationReport {
    var report = AllocationReport(allocator.report(at: now.time))
    report.ipv6Prefix = dependencies.prefix
    report.problems += refusals.sorted { $0.key.bits < $1.key.bits }.map(\.value)
    if let problem = pendingWrites.problem { report.problems.append(problem) }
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
  /// The address that it is about; nil if it is about none.
  fileprivate var address: IPv4Address? {
    switch self {
    case .held(let address, _), .owned(let address, _), .unreachable(let address, _): address
    default: nil
    }
  }
}

// MARK: - Requests

extension IPAMController {
  /// Throws if a holder's name cannot be stored.
  package static func check(holder: String) throws(ControlPlaneError) {
    guard 1...StoreChange.holderLengthMax ~= holder.utf8.count else {
      throw .request(
        RequestError(
          "the address owner's name is \(holder.utf8.count) bytes long",
          accepted: "1 to \(StoreChange.holderLengthMax) bytes"))
    }
  }

  /// Whether an address that somebody typed is used although its claim failed like this.
  package static func isUsable(despite error: ControlPlaneError) -> Bool {
    switch error {
    case .addressAwaited, .address(.owned(_, _)), .address(.unreachable(_, _)): true
    default: false
    }
  }

  /// Whether a holder has an address, or with nil any.
  package func isHeld(_ address: IPv4Address?, by holder: String) -> Bool {
    addresses(of: holder).contains { address == nil || $0.address == address }
  }

  /// Throws if somebody has an address who is neither the host itself nor a service.
  package func checkOnlyHostHolds() throws(ControlPlaneError) {
    if let other = firstHolder(besides: AddressOwnerReport.host) {
      throw .alreadyAttached(
        "\(other) still holds addresses on this host; detach it, or release them with DELETE "
          + "/ip/ID; `weft reset --force` does both")
    }
  }

  /// Releases the addresses of services, which the heirs hold from now on, and leaves the ring.
  package func handOver(
    at now: MeshInstant, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) -> PeerName? {
    for one in holders where one.holder.hasPrefix(AddressOwnerReport.service("")) {
      _ = release(nil, of: one.holder, at: now, &outbox)
    }
    return try leave(at: now, &outbox)
  }
}

extension ControlPlaneOptions {
  /// Why this host gives out no addresses.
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

  /// What people see of a host that gives out no addresses; nil without a mesh or a range.
  package var reportWithoutAllocation: AllocationReport? {
    guard mesh != nil, let allocation else { return nil }
    return AllocationReport(
      phase: .off, range: allocation.settings.range,
      defaultSubnet: allocation.settings.defaultSubnet, problems: [allocationBlocker])
  }
}
