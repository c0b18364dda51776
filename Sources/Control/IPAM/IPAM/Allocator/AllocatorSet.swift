// SPDX-License-Identifier: Apache-2.0

public import Inet

/// The allocator of the allocation range, and one for each subnet outside of it. A request goes to
/// the allocator of its address. A nil `SubnetRingID` stands for the allocation range.
public struct AllocatorSet: Sendable {
  public typealias Effect = (ring: SubnetRingID?, effect: AllocatorEffect)

  private struct Member {
    let ring: SubnetRingID?
    var allocator: AddressAllocator
    /// The keys of the stored rows, which are deleted with the ring.
    var storedKeys: Set<String> = []
  }

  /// The allocation range comes first.
  private var members: [Member]
  /// Effects that precede those still in the allocators.
  private var effects: [Effect] = []

  /// Restores the allocators. `saved` has the allocated addresses of all of them.
  public init(
    _ settings: AddressAllocator.Settings, name: PeerName, uid: UInt64, nickname: String,
    saved: SavedAllocatorState, subnetRings: [SubnetRingID: [String: PersistedRingRow]],
    random: any RandomNumberGenerator & Sendable, now: Duration
  ) {
    var rest: SavedAllocatorState = saved
    rest.held = saved.held.filter { address, _ in
      !subnetRings.keys.contains { $0.subnet.contains(address) }
    }
    let main = AddressAllocator(
      settings, name: name, uid: uid, nickname: nickname, saved: rest, random: random, now: now)
    members = [Member(ring: nil, allocator: main)]
    for (ring, rows) in subnetRings.sorted(by: { "\($0.key)" < "\($1.key)" }) {
      var own = SavedAllocatorState()
      (own.rows, own.held) = (rows, saved.held.filter { ring.subnet.contains($0.key) })
      members.append(member(for: ring, saved: own, at: now))
    }
  }

  private func member(
    for ring: SubnetRingID, saved: SavedAllocatorState, at now: Duration
  )
    -> Member
  {
    var settings: AddressAllocator.Settings = main.settings
    (settings.range, settings.defaultSubnet, settings.start) = (ring.subnet, ring.subnet, .observer)
    var allocator = AddressAllocator(
      settings, name: main.name, uid: 1, nickname: main.nickname, saved: saved, random: main.random,
      now: now)
    allocator.setPresence(main.presence, at: now)
    allocator.setLoans(main.loans)
    (allocator.withheld, allocator.loanPeers) = (main.withheld, main.loanPeers)
    if main.hasLeft { allocator.leave(at: now) }
    return Member(ring: ring, allocator: allocator, storedKeys: Set(saved.rows.keys))
  }

  /// The allocator of the allocation range.
  public var main: AddressAllocator { members[0].allocator }

  /// `main.hasRing`, without a copy of the allocator.
  public var hasRing: Bool { members[0].allocator.hasRing }

  public var all: [AddressAllocator] { members.map(\.allocator) }

  public var rings: [SubnetRingID] { members.compactMap(\.ring) }

  private func index(of address: IPv4Address) -> Int {
    members.firstIndex { $0.ring?.subnet.contains(address) == true } ?? 0
  }

  // MARK: Rings

  /// Replaces the subnets, which must not overlap. Allocations and pending requests are kept.
  ///
  /// Returns the allocations that have come under another ring. The caller must claim them there.
  public mutating func setRings(_ wanted: [SubnetRingID], at now: Duration) -> [AllocatedAddress] {
    collectEffects()
    let gone: [Member] = members.filter { $0.ring.map(wanted.contains) == false }
    members.removeAll { $0.ring.map(wanted.contains) == false }
    var moved: [AllocatedAddress] = []
    for ring in wanted where !rings.contains(ring) {
      members.append(member(for: ring, saved: SavedAllocatorState(), at: now))
      for held in main.held where ring.subnet.contains(held.prefix.address) {
        members[0].allocator.allocations.remove(held.prefix.address.bits)
        moved.append(held)
      }
    }
    moved += gone.flatMap(\.allocator.held)
    for held in moved { members[index(of: held.prefix.address)].allocator.inherit(held) }
    for member in gone {
      effects += member.storedKeys.sorted().map { (member.ring, .save(.ring(.init($0, nil)))) }
      for request in member.allocator.requests.all {
        switch request.wanted {
        case .any(let subnet):
          allocate(subnet, for: request.holder, request: request.number, at: now)
        case .one(let prefix): claim(prefix, for: request.holder, request: request.number, at: now)
        }
      }
    }
    return moved.filter { index(of: $0.prefix.address) != 0 }
  }

  /// Calls `body` with a ring's allocator. Returns nil for an unknown ring.
  @discardableResult
  public mutating func with<Value, Failure: Error>(
    _ ring: SubnetRingID?, _ body: (inout AddressAllocator) throws(Failure) -> Value
  ) throws(Failure) -> Value? {
    guard let index = members.firstIndex(where: { $0.ring == ring }) else { return nil }
    return try body(&members[index].allocator)
  }

  /// Calls `body` with each allocator, and returns the results with that of `main` first.
  @discardableResult
  public mutating func withEach<Value, Failure: Error>(
    _ body: (inout AddressAllocator) throws(Failure) -> Value
  ) throws(Failure) -> [Value] {
    var values: [Value] = []
    for index in members.indices { values.append(try body(&members[index].allocator)) }
    return values
  }

  // MARK: Requests

  /// See `AddressAllocator.allocate`.
  public mutating func allocate(
    _ subnet: IPv4Prefix?, for holder: Owner, preferring preferred: IPv4Address? = nil,
    request: UInt64, at now: Duration
  ) {
    let index: Int? = subnet.flatMap { subnet in
      members.firstIndex { $0.ring?.subnet.covers(subnet) == true }
    }
    members[index ?? 0].allocator.allocate(
      subnet, for: holder, preferring: preferred, request: request, at: now)
  }

  /// See `AddressAllocator.claim`.
  public mutating func claim(
    _ prefix: IPv4Prefix, for holder: Owner, request: UInt64, at now: Duration
  ) {
    members[index(of: prefix.address)].allocator
      .claim(prefix, for: holder, request: request, at: now)
  }

  public mutating func release(_ address: IPv4Address, of holder: Owner, at now: Duration) {
    members[index(of: address)].allocator.release(address, of: holder, at: now)
  }

  /// Replaces the addresses that this host must not allocate.
  public mutating func withhold(_ prefixes: [IPv4Prefix], except open: [IPv4Prefix]) {
    let ranges: [AddressRange] = prefixes.map { AddressRange($0) }.joined()
      .subtracting(open.map { AddressRange($0) }.joined())
    withEach {
      $0.withheld = ranges
      $0.settle()
    }
  }

  /// See `AddressAllocator.setRank`. Repeat it for all addresses after `setRings`.
  public mutating func setRank(_ rank: ReuseRank?, of address: IPv4Address) {
    members[index(of: address)].allocator.setRank(rank, of: address)
  }

  /// See `AddressAllocator.prefetchSpace`.
  public mutating func prefetchSpace(in subnet: IPv4Prefix, at now: Duration) {
    members[index(of: subnet.address)].allocator.prefetchSpace(in: subnet, at: now)
  }

  public func hasSpareAddress(in subnet: IPv4Prefix) -> Bool {
    members[index(of: subnet.address)].allocator.availableAddress(
      in: [AddressRange(hostsOf: subnet)].subtracting(main.withheld), of: subnet, preferring: nil)
      != nil
  }

  public func holder(of address: IPv4Address) -> Owner? {
    members[index(of: address)].allocator.allocations[address.bits]?.holder
  }

  /// Whether a ring or a loan assigns an address to another host.
  public func belongsToPeer(_ address: IPv4Address) -> Bool {
    members[index(of: address)].allocator.keeper(of: address.bits) ?? main.name != main.name
  }

  /// Whether an address is lent to another host or, on an ephemeral host, is not lent to this one.
  public func isLost(_ address: IPv4Address) -> Bool {
    members[index(of: address)].allocator.isLost(address.bits)
  }

  /// Whether an address is or has been lent.
  public func wasLent(_ address: IPv4Address) -> Bool {
    !main.loans.table.loans(in: [AddressRange(single: address.bits)]).isEmpty
  }

  /// The hosts that have borrowed addresses.
  public var borrowers: Set<PeerName> { main.loans.borrowers }

  /// The host that is to own a ring which this host creates; nil if none is reachable.
  public var founder: PeerName? {
    main.isBorrower ? main.rangeOwners.intersection(main.loanPeers).min() : main.name
  }

  public func isFree(_ address: IPv4Address) -> Bool {
    members[index(of: address)].allocator.isFree(address)
  }

  /// All local allocations, sorted by address.
  public var held: [AllocatedAddress] {
    members.flatMap(\.allocator.held).sorted { $0.prefix.address < $1.prefix.address }
  }

  /// Returns the addresses allocated to a holder, sorted.
  public func addresses(of holder: Owner) -> [IPv4Prefix] {
    members.flatMap { $0.allocator.addresses(of: holder) }.sorted { $0.address < $1.address }
  }

  // MARK: Output

  public var deadline: Duration? {
    members.indices.compactMap { members[$0].allocator.deadline }.min()
  }

  /// Removes and returns the pending effects, in execution order.
  public mutating func takeEffects() -> [Effect] {
    collectEffects()
    defer { effects = [] }
    return effects
  }

  private mutating func collectEffects() {
    for index in members.indices {
      for effect in members[index].allocator.takeEffects() {
        effects.append((members[index].ring, effect))
        guard index != 0, case .save(.ring(let change)) = effect else { continue }
        members[index].storedKeys.insert(change.key)
      }
    }
  }

  /// The status of the allocation range, with the requests and conflicts of all rings. A peer that
  /// owns addresses only in other rings has an empty share.
  public func report(at now: Duration) -> AllocatorStatus {
    var status: AllocatorStatus = main.report(at: now)
    for other in members.dropFirst().map({ $0.allocator.report(at: now) }) {
      status.waiting += other.waiting
      status.shortages += other.shortages
      status.conflicts += other.conflicts.map { "in \(other.range): \($0)" }
      for var share in other.shares where !status.shares.contains(where: { $0.peer == share.peer })
      {
        share.count = 0
        status.shares.append(share)
      }
    }
    return status
  }
}

extension AddressAllocator {
  /// Takes over an allocation that another allocator has stored.
  fileprivate mutating func inherit(_ held: AllocatedAddress) {
    allocations.insert(held)
    free.remove(AddressRange(single: held.prefix.address.bits))
  }
}
