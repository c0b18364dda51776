// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import HostAPI
internal import IPAM
internal import IPAMAPI
internal import Inet
internal import Mesh

/// Keeps the allocations in line with the addresses that containers and weft0 have.
struct InterfaceAddressKeeper {
  /// How often a guest's rejected claim is repeated. The source of a live migration frees the
  /// address without telling this host.
  private static let guestClaimInterval: Duration = .seconds(5)

  private let book: AddressBook
  private let orders: AddressOrders
  private(set) var leases: AddressLeases
  /// Whether containers' static addresses are claimed in the ring. Claiming starts with the first
  /// allocation on any host, as no ring is needed before then.
  private var isClaiming: Bool = false
  /// The subnets in which the host keeps its addresses allocated although weft0 lacks them.
  private var colliding: [IPv4Prefix] = []
  /// The holders of the addresses in the last `Event.addressesLost`.
  private var lost: [IPv4Address: Owner] = [:]
  private var nextGuestClaim: MeshInstant

  init(_ book: AddressBook, _ orders: AddressOrders, at now: MeshInstant) {
    (self.book, self.orders) = (book, orders)
    leases = AddressLeases(book.allocator.held, at: now)
    nextGuestClaim = now
  }

  /// Returns false if the event is of no concern.
  mutating func handle(_ event: Event, at now: MeshInstant) -> Bool {
    switch event {
    case .routeCollisions(let routes): colliding = Array(routes.keys)
    case .attached(let report) where !DockerEndpoint.isSwarms(report):
      let lease = AddressLeases.Lease(
        holder: leases.holder(of: report), addresses: report.addresses,
        isGuest: report.dpdk?.isVhost == true)
      track(lease, behind: report.hostInterface, at: now)
    case .detached(let report, let isWanted):
      let holder: Owner = leases.holder(of: report)
      // Docker releases its own addresses shortly afterwards.
      let gone: [IPv4Address] = leases.recordEnd(
        behind: report.hostInterface, isWanted: isWanted && !report.isDockerEndpoint, at: now)
      for address in gone { release(address, of: holder, at: now) }
    case .hostAddresses(let prefixes):
      let withdrawn: [IPv4Prefix] = hostAddresses.filter { held in
        lost[held.address] != nil || colliding.contains { $0.contains(held.address) }
      }
      let lease = AddressLeases.Lease(holder: .host, addresses: prefixes + withdrawn)
      track(lease, behind: "weft0", at: now)
    case .second:
      for (address, holder) in leases.due(at: now) { release(address, of: holder, at: now) }
      claimAgainForGuests(at: now)
    case .minute: claimAgain(at: now) { _ in true }
    default: return false
    }
    return true
  }

  private var hostAddresses: [IPv4Prefix] { book.allocator.addresses(of: .host) }

  /// Releases the addresses that an interface no longer has, and claims its static ones.
  private mutating func track(
    _ lease: AddressLeases.Lease, behind interface: String, at now: MeshInstant
  ) {
    for address in leases.record(lease, behind: interface) {
      release(address, of: lease.holder, at: now)
    }
    if isClaiming { claim(lease, at: now) }
  }

  private func claim(_ lease: AddressLeases.Lease, at now: MeshInstant) {
    for prefix in lease.addresses { orders.claim(prefix, for: lease.holder, at: now) }
  }

  /// Claims the addresses already in use before any can be allocated.
  mutating func beginClaiming(at now: MeshInstant) {
    guard !isClaiming else { return }
    isClaiming = true
    for lease in leases.all { claim(lease, at: now) }
  }

  /// Retries rejected claims, as the conflicting owner may be gone.
  func claimAgain(at now: MeshInstant, where isDue: (IPv4Address) -> Bool) {
    guard !orders.refusals.isEmpty else { return }
    for var lease in leases.all {
      lease.addresses.removeAll { orders.refusals[$0.address] == nil || !isDue($0.address) }
      claim(lease, at: now)
    }
  }

  private mutating func claimAgainForGuests(at now: MeshInstant) {
    guard !orders.refusals.isEmpty, nextGuestClaim <= now else { return }
    nextGuestClaim = now.advanced(by: Self.guestClaimInterval)
    let guests: Set<IPv4Address> = guestAddresses
    claimAgain(at: now) { guests.contains($0) && !orders.isClaiming($0) }
  }

  private var guestAddresses: Set<IPv4Address> {
    Set(leases.present.values.filter(\.isGuest).flatMap(\.addresses).map(\.address))
  }

  // MARK: Requests

  /// Starts a client's request for a specific address.
  mutating func claim(_ prefix: IPv4Prefix, for order: AddressOrder, at now: MeshInstant) {
    let id: UInt64 = open(order, at: now)
    endGracePeriod(of: prefix.address, for: order.owner, at: now)
    orders.claim(prefix, for: order.owner, number: id, at: now)
  }

  /// Starts a client's request for any address of a subnet.
  mutating func allocate(in subnet: IPv4Prefix, for order: AddressOrder, at now: MeshInstant) {
    let holder: Owner = order.owner
    // A container that starts again must not get back an address that it has lost.
    for address in book.allocator.addresses(of: holder).map(\.address)
    where book.isLost(address) && leases.isGone(holder, from: address) {
      release(address, of: holder, at: now)
    }
    let id: UInt64 = open(order, at: now)
    let last: IPv4Address? = book.history.lastAddress(of: holder, in: subnet)
    if let last { endGracePeriod(of: last, for: holder, at: now) }
    book.allocator.allocate(subnet, for: holder, preferring: last, request: id, at: now.time)
    // A request that is still waiting has asked the peers itself.
    if book.history.isTracked(holder),
      book.allocator.addresses(of: holder).contains(where: subnet.covers)
    {
      book.allocator.prefetchSpace(in: subnet, at: now.time)
    }
  }

  private mutating func open(_ order: AddressOrder, at now: MeshInstant) -> UInt64 {
    beginClaiming(at: now)
    leases.expect(order.owner, at: now)
    return orders.open(order, at: now)
  }

  private mutating func endGracePeriod(
    of address: IPv4Address, for holder: Owner, at now: MeshInstant
  ) {
    if let gone = leases.dismiss(address, for: holder) { release(address, of: gone, at: now) }
  }

  mutating func endGracePeriods(at now: MeshInstant) {
    for (address, holder) in leases.dismissAll() { release(address, of: holder, at: now) }
  }

  mutating func recordGrant(_ granted: AllocatedAddress, at now: MeshInstant) {
    guard granted.holder.isReservation else { return }
    leases.awaitStart(at: granted.prefix.address, of: granted.holder, at: now)
  }

  mutating func release(_ address: IPv4Address, of holder: Owner, at now: MeshInstant) {
    leases.forget(address, of: holder)
    orders.release(address, of: holder, at: now)
  }

  /// Claims an address for its local user, or else for `AddressLeases.quarantineTime`.
  mutating func setAside(_ prefix: IPv4Prefix, usedBy station: MACAddress, at now: MeshInstant) {
    if let lease = leases.lease(with: prefix.address) { return claim(lease, at: now) }
    orders.claim(prefix, for: leases.setAside(prefix.address, usedBy: station, at: now), at: now)
  }

  // MARK: Lost addresses

  /// Has the interfaces closed whose addresses another host may use, and the others reopened.
  mutating func announceLost(isResuming: Bool, _ outbox: inout EventOutbox) {
    var found: [IPv4Address: Owner] = [:]
    if book.usage.isActive {
      let host = AddressLeases.Lease(holder: .host, addresses: hostAddresses)
      let containers = leases.present.values.filter { $0.holder != host.holder }
      let duplicates: Set<IPv4Address> = book.usage.admit(
        containers.flatMap(\.addresses).map(\.address), book.allocator, isResuming: isResuming)
      for lease in containers + [host] {
        for prefix in lease.addresses
        where book.allocator.isLost(prefix.address) || duplicates.contains(prefix.address) {
          found[prefix.address] = lease.holder
        }
      }
    }
    if found != lost { outbox.emit(.addressesLost(Set(found.keys))) }
    lost = found
  }

  var problems: [Problem] {
    let users: [String] = lost.sorted { $0.key < $1.key }
      .map { "\($0) (\(ContainerNamespace.label("\($1)")))" }
    let text: String? = users.abridged.map {
      "traffic of \($0) is dropped, because another host may use the address since one of the "
        + "hosts was away; restart the container to give it a new address"
    }
    return orders.problems(isGuests: guestAddresses.contains)
      + Problem.present([.addressLost: text])
  }
}
