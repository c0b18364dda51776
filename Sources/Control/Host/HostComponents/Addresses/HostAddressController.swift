// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Claims
package import Components
internal import Forwarding
internal import HostNetwork
package import Inet
internal import Logging
package import Mesh
internal import Routing

/// Holds the host's overlay addresses. Nothing else adds one to weft0 or removes one.
///
/// An address that was taken for claims is given back once neither a claim nor a local container
/// may use it. Holding an address never makes the host a gateway.
package final class HostAddressController: Component {
  private static let retrySeconds: Int = 5
  /// For how many ticks an address must be unused, so that the next replica still finds it.
  private static let lingerSeconds: Int = 2
  /// For how many ticks a lost address may come back, before claims get another one.
  private static let regainSeconds: Int = 10

  private struct Allocation {
    /// Nil while the request is pending.
    var secondsToRetry: Int?
    var lastError: ControlPlaneError?
  }

  private let dependencies: Dependencies
  /// weft0; nil until it is set up.
  private var link: Link?
  /// The addresses of the previous run, until the first tick restores them.
  private var stored: [IPv4Prefix]
  /// The addresses assigned by Weft, restored whenever weft0 is recreated.
  private var exposed: [IPv4Prefix] = []
  /// The subnets of named networks outside the allocation range.
  private var outsideSubnets: [IPv4Prefix] = []
  /// The last value sent in `Event.routeCollisions`.
  private var collisions: [IPv4Prefix: String] = [:]
  /// For how many ticks each address of `Event.addressesLost` has been lost.
  private var secondsLost: [IPv4Address: Int] = [:]
  /// The addresses that are kept off weft0 because of `collisions`, or because they are lost.
  private var withdrawn: [IPv4Prefix] = []
  /// The last value sent in `Event.overlayAddresses`.
  private var reportedAddresses: [IPv4Prefix] = []
  /// The last value sent to the firewall.
  private var access = HostAccess()
  private var leases: HostAddressLeases
  private var claims: Set<HostAddressClaim> = []
  /// Nil unless this is a limited host.
  private var grant: LimitedHost?
  /// The addresses of local containers, which may use the host's address as router or DNS server.
  private var containers: [PortIndex: [IPv4Prefix]] = [:]
  /// Both are keyed by subnet.
  private var allocations: [IPv4Prefix: Allocation] = [:]
  private var secondsUnused: [IPv4Prefix: Int] = [:]

  package init(stored: [IPv4Prefix], leases: HostAddressLeases, _ dependencies: Dependencies) {
    (self.stored, self.leases, self.dependencies) = (stored, leases, dependencies)
  }

  /// The addresses that Weft has assigned to weft0.
  package var addresses: [IPv4Prefix] { exposed }

  /// False while `addresses` may still lack some of the previous run.
  package var isRestored: Bool { stored.isEmpty }

  /// Whether a service, export or import may depend on an address.
  package var hasClaims: Bool { !claims.isEmpty }

  /// Whether the first attempt to take an address for a claim is still pending.
  package func isAllocating(in subnet: IPv4Prefix) -> Bool {
    allocations[subnet].map { $0.lastError == nil } ?? false
  }

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch event {
    case .attachedContainer(let port, let container):
      containers[port] = container?.identity.addresses
      updateAccess(&outbox)
    case .configured where !leases.bySubnet.isEmpty: leases.announce(&outbox)
    case .hostChanged(let events):
      if events.contains(where: mayChangeCollisions) { yieldToRoutes(&outbox) }
      emitKernelAddresses(&outbox)
    case .outsideSubnets(let subnets):
      let former: [IPv4Prefix] = outsideSubnets
      outsideSubnets = subnets
      yieldToRoutes(leaving: former.filter { !outsideSubnets.contains($0) }, &outbox)
    case .grants(let hosts): grant = hosts.first(where: \.isLocal)
    case .addressesLost(let lost): setAside(lost: lost, &outbox)
    case .minute: yieldToRoutes(&outbox)
    case .second:
      if !stored.isEmpty { restore(stored, &outbox) }
      stored = []
      for subnet in allocations.keys { allocations[subnet]?.secondsToRetry? -= 1 }
      giveBackUnused(&outbox)
      giveBackLost(&outbox)
      if let grant { moveAddresses(into: grant, &outbox) }
      takeMissing(&outbox)
    default: break
    }
  }

  package func handle(_ request: HostAddressRequest, _ outbox: inout EventOutbox) {
    switch request {
    case .linkReady(let link):
      self.link = link
      restore(exposed, &outbox)
    case .claimed(let all):
      guard all != claims else { return }
      claims = all
      takeMissing(&outbox)
    case .networksEnded(let subnets):
      // The end is announced only once, and can precede the first tick.
      let unrestored: [IPv4Prefix] = stored.filter { subnets.contains($0.subnet) }
      if !unrestored.isEmpty { restore(unrestored, &outbox) }
      giveBack(exposed.filter { subnets.contains($0.subnet) }, &outbox)
    }
  }

  // MARK: Claims

  private func takeMissing(_ outbox: inout EventOutbox) {
    var missing: [IPv4Prefix: Bool] = [:]
    for case .take(let subnet, let isRestricted, _) in claims
    where !reportedAddresses.reaches(subnet) {
      missing[subnet] = missing[subnet] == true || isRestricted
    }
    allocations = allocations.filter { $1.secondsToRetry == nil || missing[$0] != nil }
    for (subnet, isRestricted) in missing {
      // The lease is stored before the address, so that a crash cannot make the address permanent.
      lease(subnet, isRestricted: isRestricted, &outbox)
      if let earlier = allocations[subnet], earlier.secondsToRetry ?? 1 > 0 { continue }
      allocations[subnet, default: Allocation()].secondsToRetry = nil
      outbox.send(.addressWanted(by: .host, in: subnet))
    }
  }

  private func lease(_ subnet: IPv4Prefix, isRestricted: Bool, _ outbox: inout EventOutbox) {
    guard !(stored + exposed + withdrawn + reportedAddresses).reaches(subnet) else { return }
    let wasRestricted: Bool = leases.bySubnet[subnet]?.isRestricted == true
    leases.set(HostAddressLease(isRestricted: isRestricted || wasRestricted), in: subnet, &outbox)
  }

  /// Takes the result of `Message.addressWanted`; nil for success.
  package func finishAllocation(in subnet: IPv4Prefix, error: ControlPlaneError?) {
    if let error, error != allocations[subnet]?.lastError {
      dependencies.logger.warning("not exposed", metadata: ["problem": "\(error)"])
    }
    allocations[subnet] = error.map { Allocation(secondsToRetry: Self.retrySeconds, lastError: $0) }
  }

  private func giveBackUnused(_ outbox: inout EventOutbox) {
    let before: [IPv4Prefix: Int] = secondsUnused
    secondsUnused = [:]
    for (subnet, lease) in leases.bySubnet where !isUsed(subnet) {
      let seconds: Int = before[subnet, default: 0] + 1
      secondsUnused[subnet] = seconds
      guard seconds >= Self.lingerSeconds else { continue }
      let unpinned: [IPv4Prefix] = held(in: subnet).filter { !lease.pinned.contains($0.address) }
      if unpinned.isEmpty { leases.set(nil, in: subnet, &outbox) }
      giveBack(unpinned, &outbox)
    }
  }

  /// Replaces the leased addresses that members refuse, because this host has got another block.
  private func moveAddresses(into grant: LimitedHost, _ outbox: inout EventOutbox) {
    for old in exposed where grant.subnets.contains(old.subnet) && !grant.owns(old.address) {
      guard let former = leases.bySubnet[old.subnet], former.pinned.isEmpty else { continue }
      giveBack([old], &outbox)
      lease(old.subnet, isRestricted: former.isRestricted, &outbox)
      allocations[old.subnet] = Allocation()
      outbox.send(.addressWanted(by: .host, in: old.subnet))
    }
  }

  /// Withdraws the addresses that another host may use, and restores those that are regained.
  private func setAside(lost: Set<IPv4Address>, _ outbox: inout EventOutbox) {
    let changed: Set<IPv4Address> = lost.symmetricDifference(secondsLost.keys)
    for address in changed { secondsLost[address] = lost.contains(address) ? 0 : nil }
    // After a restart, the stored addresses are still on weft0.
    let affected: [IPv4Prefix] = (stored + exposed + withdrawn).filter {
      changed.contains($0.address)
    }
    guard !affected.isEmpty, link != nil else { return }
    stored.removeAll(where: affected.contains)
    withdrawn.removeAll(where: affected.contains)
    restore(affected, &outbox)
  }

  private func giveBackLost(_ outbox: inout EventOutbox) {
    secondsLost = secondsLost.mapValues { $0 + 1 }
    let overdue: [IPv4Prefix] = withdrawn.filter {
      secondsLost[$0.address, default: 0] > Self.regainSeconds
        && leases.bySubnet[$0.subnet]?.pinned.contains($0.address) == false
    }
    giveBack(overdue, &outbox)
  }

  private func held(in subnet: IPv4Prefix) -> [IPv4Prefix] {
    (exposed + withdrawn).filter { $0.subnet == subnet }
  }

  private func isUsed(_ subnet: IPv4Prefix) -> Bool {
    let own: [IPv4Prefix] = held(in: subnet)
    guard allocations[subnet] == nil,
      !claims.contains(where: { $0.requiredSubnet == subnet || own.contains(where: $0.isServed) })
    else { return true }
    // The host reaches a nested subnet through this one, unless it has an address there too.
    return containers.values.joined().contains {
      $0.subnet == subnet || subnet.covers($0) && held(in: $0.subnet).isEmpty
    }
  }

  // MARK: Requests

  /// Adds allocated addresses to weft0. Unless `isPinned`, a new address ends with its claims.
  package func add(
    _ prefixes: [IPv4Prefix], isPinned: Bool, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) {
    for prefix in prefixes {
      let subnet: IPv4Prefix = prefix.subnet
      secondsUnused[subnet] = nil
      if !isPinned {
        lease(subnet, isRestricted: false, &outbox)
      } else if var lease = leases.bySubnet[subnet] {
        lease.pinned.insert(prefix.address)
        leases.set(lease, in: subnet, &outbox)
      }
    }
    defer { emitAddresses(&outbox) }
    try assign(prefixes)
  }

  /// Removes and frees the given addresses, or all if empty. Returns those removed.
  package func remove(
    _ prefixes: [IPv4Prefix], _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) -> [IPv4Prefix] {
    let removed: [IPv4Prefix] = (exposed + withdrawn).filter { one in
      prefixes.isEmpty || prefixes.contains { $0.address == one.address }
    }
    guard !removed.isEmpty || prefixes.isEmpty else {
      throw .request(
        RequestValidationError(
          "\(prefixes[0].address) was not given to this host by `weft expose`",
          accepted: "an exposed address, or none for all"))
    }
    for prefix in removed { try unassign(prefix) }
    withdrawn.removeAll(where: removed.contains)
    stored.removeAll(where: removed.contains)
    emitAddresses(&outbox)
    for prefix in removed {
      outbox.send(.hostAddressFreed(prefix.address))
      var lease: HostAddressLease? = leases.bySubnet[prefix.subnet]
      lease?.pinned.remove(prefix.address)
      leases.set(held(in: prefix.subnet).isEmpty ? nil : lease, in: prefix.subnet, &outbox)
    }
    updateAccess(&outbox)
    return removed
  }

  /// Removes all addresses but `routers` and those that claims require, and returns those removed.
  /// The required addresses then end with their claims.
  package func removeUnclaimed(
    keeping routers: Set<IPv4Address>, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) -> [IPv4Prefix] {
    let required: [IPv4Prefix] = claims.flatMap { claim -> [IPv4Prefix] in
      let serving: [IPv4Prefix] = exposed.filter(claim.isServed).sorted { $0.length > $1.length }
      return claim == .keep(reaching: nil) ? serving : Array(serving.prefix(1))
    }
    let kept: Set<IPv4Address> = routers.union(required.map(\.address))
    for needed in required {
      let isRestricted: Bool = leases.bySubnet[needed.subnet]?.isRestricted == true
      leases.set(HostAddressLease(isRestricted: isRestricted), in: needed.subnet, &outbox)
    }
    updateAccess(&outbox)
    let others: [IPv4Prefix] = exposed.filter { !kept.contains($0.address) }
    return others.isEmpty ? [] : try remove(others, &outbox)
  }

  /// Undoes the pinning of one address. If a claim or one of the `routers` needs the address, it
  /// ends with its users, and otherwise at once.
  package func unpin(_ prefix: IPv4Prefix, routers: Set<IPv4Address>, _ outbox: inout EventOutbox) {
    let others: [IPv4Prefix] = exposed.filter { $0 != prefix }
    let isNeeded: Bool = claims.contains {
      $0.isServed(by: prefix) && !others.contains(where: $0.isServed)
    }
    guard isNeeded || routers.contains(prefix.address) else { return giveBack([prefix], &outbox) }
    var lease: HostAddressLease =
      leases.bySubnet[prefix.subnet] ?? HostAddressLease(isRestricted: false)
    if leases.bySubnet[prefix.subnet] == nil {
      lease.pinned = Set(held(in: prefix.subnet).map(\.address))
    }
    lease.pinned.remove(prefix.address)
    leases.set(lease, in: prefix.subnet, &outbox)
    updateAccess(&outbox)
  }

  /// Gives back the addresses that only imports and private ports of labels need, for a stop. The
  /// next daemon may be a version before 0.5.0, which is a gateway wherever it has an address.
  package func prepareForDowngrade(
    gateways: [IPv4Prefix], routers: Set<IPv4Address>, _ outbox: inout EventOutbox
  ) {
    let needless: [IPv4Prefix] = exposed.filter { address in
      let users: Set<HostAddressClaim> = claims.filter { $0.isServed(by: address) }
      return leases.bySubnet[address.subnet]?.isRestricted == true && !users.isEmpty
        && users.allSatisfy { if case .take(_, _, isPrivate: true) = $0 { true } else { false } }
        && !gateways.contains(address.subnet) && !routers.contains(address.address)
    }
    giveBack(needless, &outbox)
  }

  /// Assigns addresses that the host had before, and logs any failure.
  package func restore(_ prefixes: [IPv4Prefix], _ outbox: inout EventOutbox) {
    let colliding: [IPv4Prefix] = prefixes.filter {
      collision(with: $0) != nil || secondsLost[$0.address] != nil
    }
    withdrawn += colliding.filter { !withdrawn.contains($0) }
    withdraw(colliding)
    do throws(ControlPlaneError) { try assign(prefixes.filter { !colliding.contains($0) }) } catch {
      dependencies.logger.error("not exposed", metadata: ["problem": "\(error)"])
    }
    emitAddresses(&outbox)
  }

  // MARK: weft0

  private func assign(_ prefixes: [IPv4Prefix]) throws(ControlPlaneError) {
    guard let link else { throw .host(.interfaceMissing(name: "weft0")) }
    for prefix in prefixes {
      guard secondsLost[prefix.address] == nil else {
        throw .refused(
          .inUse, "another host may use \(prefix.address) now; give it up with `weft hide`")
      }
      guard let route: String = collision(with: prefix) else { continue }
      throw .refused(
        .subnetUnavailable,
        "this host takes no address in \(prefix.subnet), which overlaps \(route): remove the "
          + "route, or create the network again with another subnet")
    }
    for prefix in prefixes where !kernelAddresses.map(\.address).contains(prefix.address) {
      let isOutside: Bool = outsideSubnets.contains { $0.contains(prefix.address) }
      do { try dependencies.host.give(prefix, to: link, isFallback: isOutside) } catch {
        throw .host(error)
      }
      dependencies.logger.info("exposed", metadata: ["address": "\(prefix)"])
    }
    exposed += prefixes.filter { !exposed.contains($0) }
  }

  private func unassign(_ prefix: IPv4Prefix) throws(ControlPlaneError) {
    if let link {
      do { try dependencies.host.take(prefix, from: link) } catch { throw .host(error) }
    }
    exposed.removeAll { $0 == prefix }
  }

  /// Removes addresses from weft0 but keeps them allocated in IPAM. Logs any failure.
  private func withdraw(_ prefixes: [IPv4Prefix]) {
    exposed.removeAll(where: prefixes.contains)
    for prefix in prefixes {
      do { try unassign(prefix) } catch { log(notHidden: error) }
    }
  }

  /// Like `remove`, but logs any failure.
  private func giveBack(_ prefixes: [IPv4Prefix], _ outbox: inout EventOutbox) {
    guard !prefixes.isEmpty else { return }
    do { _ = try remove(prefixes, &outbox) } catch { log(notHidden: error) }
  }

  private func log(notHidden error: ControlPlaneError) {
    dependencies.logger.error("not hidden", metadata: ["problem": "\(error)"])
  }

  private var kernelAddresses: [IPv4Prefix] {
    link.flatMap { try? dependencies.host.addresses(of: $0.index) } ?? []
  }

  private func emitAddresses(_ outbox: inout EventOutbox) {
    // First, so that the firewall never has a new address without its restrictions.
    updateAccess(&outbox)
    outbox.emit(.hostAddresses(exposed))
    emitKernelAddresses(&outbox)
  }

  private func emitKernelAddresses(_ outbox: inout EventOutbox) {
    let current: [IPv4Prefix] = kernelAddresses
    guard current != reportedAddresses else { return }
    reportedAddresses = current
    updateAccess(&outbox)
    outbox.emit(.overlayAddresses(current))
  }

  private func updateAccess(_ outbox: inout EventOutbox) {
    var new = HostAccess()
    new.closed = exposed.filter { leases.bySubnet[$0.subnet]?.pinned.isEmpty == true }
    if !new.closed.isEmpty {
      let closed: [IPv4Prefix] = new.closed
      let manual: [IPv4Prefix] = kernelAddresses.filter { !exposed.contains($0) }
      new.open = exposed.filter { !closed.contains($0) } + manual
      new.localContainers = Set(containers.values.joined().map(\.address))
    }
    if new != access { outbox.send(.firewall(.access(new))) }
    access = new
  }

  // MARK: Subnets outside the allocation range

  private func collision(with prefix: IPv4Prefix) -> String? {
    collisions.first { $0.key.contains(prefix.address) }?.value
  }

  private func mayChangeCollisions(_ event: NetworkEvent) -> Bool {
    switch event {
    case .routeChanged(let route, _): outsideSubnets.contains(where: route.overlaps)
    // The kernel does not report the routes that it removes with a link or an address.
    case .linkChanged, .linkRemoved, .addressChanged: !collisions.isEmpty
    case .overflow: true
    case .neighbourChanged, .ruleChanged, .filterChanged, .ipv6Changed: false
    }
  }

  /// Withdraws the addresses whose route would hide another route of the host, and restores those
  /// whose route no longer would. Addresses in the `former` subnets are removed for good.
  private func yieldToRoutes(leaving former: [IPv4Prefix] = [], _ outbox: inout EventOutbox) {
    var found: [IPv4Prefix: String] = collisions.filter { outsideSubnets.contains($0.key) }
    do throws(HostNetworkError) {
      if !outsideSubnets.isEmpty {
        found = try dependencies.host.routes(overlapping: outsideSubnets)
      }
    } catch {
      dependencies.logger.error("cannot read routes", metadata: ["problem": "\(error)"])
    }
    guard found != collisions || !former.isEmpty else { return }
    if found != collisions { outbox.emit(.routeCollisions(found)) }
    collisions = found
    let all: [IPv4Prefix] = exposed + withdrawn
    guard !all.isEmpty else { return }
    let obsolete: [IPv4Prefix] = all.filter { one in former.contains { $0.contains(one.address) } }
    withdrawn = []
    withdraw(obsolete)
    for prefix in obsolete { leases.set(nil, in: prefix.subnet, &outbox) }
    restore(all.filter { !obsolete.contains($0) }, &outbox)
  }
}
