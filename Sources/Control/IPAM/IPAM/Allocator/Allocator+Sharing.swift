// SPDX-License-Identifier: Apache-2.0

public import Inet

// Moves free space between hosts: on request, and ahead of need.
extension AddressAllocator {
  /// The number of unused addresses below which a host asks for more of a subnet.
  private static let prefetchThreshold: UInt32 = 8
  /// Ring entries are never merged, so a ring of this size gets no further reserves.
  private static let reserveEntryCountMax: Int = 2048
  private static let deferredCountMax: Int = 256

  /// Donates space to a peer or refuses, and sends our ring in either case.
  mutating func donate(_ wanted: AddressRange, to peer: PeerName) {
    guard !ring.isEmpty else { return }
    if wanted.count == 1, duplicates[wanted.start] == peer { duplicates[wanted.start] = nil }
    if restartWaitDeadline != nil, deferredRequests.count < Self.deferredCountMax,
      !wanted.intersection(allocationRange).isEmpty
    {
      // A refusal would mean that the range is full. The peer's ring ends the wait.
      deferredRequests.removeAll { $0 == (peer, wanted) }
      deferredRequests.append((peer, wanted))
      return sendQuery(peer)
    }
    updateSpace()
    // A host that has left may be about to delete its record of donations.
    let mayGive =
      restartWaitDeadline == nil && !isCutOff && !hasLeft && !isBorrower
      && (claimsOnlyDeadline == nil || wanted.count == 1)
      && ring.entries.count < IPAMMessageLimits.entryCount
    if mayGive, isHere(peer) || takeovers[peer] == nil, let range = donation(in: wanted, to: peer),
      wanted.count == 1 || !awaitsBorrower(of: [range])
    {
      grant(range, to: peer)
    } else {
      outbox.add(.refusal(peer, wanted))
      if !wanted.intersection(allocationRange).isEmpty { hasRefused = true }
    }
    outbox.add(.state(peer))
  }

  mutating func answerDeferredRequests() {
    guard restartWaitDeadline == nil, !deferredRequests.isEmpty else { return }
    for (peer, wanted) in deferredRequests where isHere(peer) { donate(wanted, to: peer) }
    deferredRequests = []
  }

  /// Chooses unused space if there is any, and otherwise a single address.
  private mutating func donation(in wanted: AddressRange, to peer: PeerName) -> AddressRange? {
    guard wanted.count > 1 else { return free.donation(in: wanted) }
    var unused: FreeAddressRanges = used.unused(in: wanted, of: free)
    if !unused.ranges.subtracting(loans.takenBack).isEmpty {
      for range in loans.takenBack { unused.remove(range) }
    }
    // Only `prefetchSpace` includes a subnet's first and last address in its request.
    if wanted == wanted.largestSubnet, wanted.count >= 2 * Self.prefetchThreshold,
      unused.count(in: wanted) < free.count(in: wanted)
    {
      return unused.count(in: wanted) > Self.prefetchThreshold ? unused.donation(in: wanted) : nil
    }
    if let range = unused.donation(in: wanted) { return range }
    if let address = used.oldest(in: [wanted], of: free, isReserved: false) {
      return AddressRange(single: address)
    }
    guard let address = used.oldest(in: [wanted], of: free, isReserved: true) else { return nil }
    // A peer retries only if no other host has had space either.
    withheldSince = withheldSince.filter { now - $1.time < Self.retryInterval * 2 }
    if let first = withheldSince[peer], first.range == wanted {
      return now - first.time > Self.retryInterval / 2 ? AddressRange(single: address) : nil
    }
    withheldSince[peer] = (wanted, now)
    return nil
  }

  private mutating func grant(_ range: AddressRange, to peer: PeerName) {
    free.remove(range)
    let free: FreeAddressRanges = free
    ring.grant(range, to: peer) { free.count(in: $0) }
    usable = usable.subtracting([range])
    outbox.isNew = true
  }

  /// Asks a peer with a much larger part of a subnet for space before this host has to reuse
  /// addresses. No request waits for the answer.
  public mutating func prefetchSpace(in subnet: IPv4Prefix, at now: Duration) {
    advance(to: now)
    guard !isBorrower else { return borrowReserve(in: subnet) }
    let range = AddressRange(subnet)
    prefetchedAt = prefetchedAt.filter { now - $1 < Self.retryInterval }
    guard !hasLeft, prefetchedAt[subnet] == nil,
      used.unused(in: range, of: free).count(in: range) < Self.prefetchThreshold
    else { return }
    let shares: [PeerName: UInt64] = ring.shares(of: range)
    let least: UInt64 = 2 * max(shares[name, default: 0], UInt64(Self.prefetchThreshold))
    let donors: [PeerName: UInt64] = shares.filter { isHere($0) && $1 > least }
    guard let donor = donors.max(by: { ($0.value, $0.key) < ($1.value, $1.key) }) else { return }
    prefetchedAt[subnet] = now
    outbox.add(.request(donor.key, range))
  }

  /// Divides a named network's subnet so that no host depends on one other host for addresses.
  ///
  /// Only the owner of more than half of the subnet acts. With `hasReserves`, it gives a part to
  /// reachable hosts that have none, down to that half. If it owned the whole subnet but is not
  /// among the network's `hosts`, the first of those gets the rest.
  public mutating func distribute(
    _ subnet: IPv4Prefix, among hosts: [PeerName], hasReserves: Bool, at now: Duration
  ) {
    advance(to: now)
    let range = AddressRange(subnet)
    guard !hasLeft, !isCutOff, restartWaitDeadline == nil, allocationRange.contains(range.start),
      ring.entries.count < Self.reserveEntryCountMax
    else { return }
    updateSpace()
    let shares: [PeerName: UInt64] = ring.shares(of: range)
    guard let own = shares[name], own > range.count / 2 else { return }
    let owners: Set<PeerName> = ring.owners
    let members: [PeerName] = owners.filter(isHere).sorted()
    let creator: PeerName? =
      shares.count == 1 && !hosts.contains(name) ? hosts.first(where: mayOwn) : nil
    var unused: FreeAddressRanges = used.unused(in: range, of: free)
    if hasReserves {
      let size: UInt32 = range.count / (owners.count > 5 ? 16 : 8)
      // In a large cluster, each subnet has its reserves on other hosts.
      let turn = Int(range.start / range.count) % max(1, members.count)
      var wanting = (members[turn...] + members[..<turn]).filter { shares[$0] == nil }
      if let creator { wanting = [name] + wanting.filter { $0 != creator } }
      let count: Int = size < 2 ? 0 : Int((own - UInt64(range.count / 2)) / UInt64(size))
      for peer in wanting.prefix(count) {
        guard let last = unused.ranges.last(where: { $0.count >= size }) else { break }
        let reserve = AddressRange(last.end - size, last.end)
        unused.remove(reserve)
        if peer != name { grant(reserve, to: peer) }
      }
    }
    if let creator { for rest in unused.ranges { grant(rest, to: creator) } }
    settle()
  }
}
