// SPDX-License-Identifier: Apache-2.0

internal import Inet

// Serves requests from local free space, or by asking peers for space.
extension AddressAllocator {
  enum Outcome {
    case done(Result<IPv4Prefix, AddressError>)
    case wait(AllocationWaitReason)
  }

  mutating func attempt(_ request: inout AddressRequest) -> Outcome {
    switch request.wanted {
    case .any(let subnet): allocate(from: subnet, request)
    case .one(let prefix): claim(prefix, &request)
    }
  }

  private mutating func allocate(from subnet: IPv4Prefix, _ request: AddressRequest) -> Outcome {
    let holder: Owner = request.holder
    let isNamed = holder != .anonymous
    if isNamed, let known = allocations.address(of: holder, in: subnet) {
      return .done(.success(known))
    }
    if hasLeft { return .done(.failure(.hasLeft)) }
    if let reason = blocker() { return .wait(reason) }
    if claimsOnlyDeadline != nil { return .wait(.listening) }
    let open: [AddressRange] = openRanges(of: subnet)
    let address: UInt32
    if let local = availableAddress(in: open, of: subnet, preferring: request.preferred) {
      guard !awaitsBorrower(of: [AddressRange(single: local)]) else { return .wait(.borrowers) }
      address = local
    } else {
      let reason: AllocationWaitReason = seekSpace(inAnyOf: open)
      guard reason.isLackOfSpace, let reserved = used.oldest(in: open, of: free, isReserved: true)
      else { return .wait(reason) }
      address = reserved
    }
    let prefix = IPv4Prefix(IPv4Address(bits: address), clamping: subnet.length)
    hold(prefix, for: holder.resolved(at: prefix.address))
    if isBorrower { borrowReserve(in: subnet) }
    return .done(.success(prefix))
  }

  /// Returns the addresses that a request for any address of a subnet may get.
  func openRanges(of subnet: IPv4Prefix) -> [AddressRange] {
    [AddressRange(hostsOf: subnet).intersection(allocationRange)].subtracting(
      reservedSubnets.filter { $0.length > subnet.length }.map { AddressRange($0) }.joined()
    ).subtracting(withheld).subtracting(loans.pinned)
      .subtracting(settings.excluded.map { AddressRange($0) }.joined())
  }

  /// Returns a local free address that is not reserved for another container.
  func availableAddress(
    in open: [AddressRange], of subnet: IPv4Prefix, preferring preferred: IPv4Address?
  ) -> UInt32? {
    if let address = preferred?.bits, free.contains(address), open.contains(address) {
      return address
    }
    let safe: [AddressRange] = open.subtracting(loans.takenBack)
    // Prefer addresses outside nested subnets, which belong to other networks.
    return firstAvailable(in: [safe.subtracting(allocations.subnets(within: subnet)), safe])
      ?? firstAvailable(in: [loans.oldest(.takenBack, in: open)])
  }

  private func firstAvailable(in choices: [[AddressRange]]) -> UInt32? {
    for ranges in choices {
      for range in ranges {
        if let address = used.lowestUnused(in: range, of: free) { return address }
      }
      if let oldest = used.oldest(in: ranges.joined(), of: free, isReserved: false) {
        return oldest
      }
    }
    return nil
  }

  private mutating func claim(_ prefix: IPv4Prefix, _ request: inout AddressRequest) -> Outcome {
    let address = prefix.address.bits
    let known = allocations[address]
    if let known, known.holder != request.holder {
      return .done(.failure(.held(prefix.address, holder: "\(known.holder)")))
    }
    if known == nil, withheld.contains(address) {
      return .done(.failure(.held(prefix.address, holder: "another host (see `weft hosts`)")))
    }
    guard allocationRange.contains(address), known == nil || keeper(of: address) != name else {
      if known?.prefix != prefix { hold(prefix, for: request.holder) }
      return .done(.success(prefix))
    }
    if hasLeft { return .done(.failure(.hasLeft)) }
    if let reason = blocker() { return .wait(reason) }
    if usable.contains(address) {
      hold(prefix, for: request.holder)
      return .done(.success(prefix))
    }
    guard let owner = keeper(of: address), owner != name else {
      return .wait(doubt(about: AddressRange(single: address)) ?? .space)
    }
    return queryOwner(owner, for: prefix.address, &request)
  }

  /// Asks the owning peer to donate a claimed address. A refusal fails the request.
  private mutating func queryOwner(
    _ owner: PeerName, for address: IPv4Address, _ request: inout AddressRequest
  ) -> Outcome {
    let range = AddressRange(single: address.bits)
    if refused[range]?.contains(owner) == true {
      return .done(.failure(.owned(address, peer: title(of: owner))))
    }
    guard asked[range, default: []].insert(owner).inserted else { return .wait(.peer(owner)) }
    guard isHere(owner) else {
      request.failures += 1
      return request.failures > 5
        ? .done(.failure(.unreachable(address, peer: title(of: owner))))
        : .wait(.unreachable([owner]))
    }
    ask(owner, for: range, .exact)
    return .wait(.peer(owner))
  }

  /// Returns the reason that allocation is suspended, if any. Starts an election if there is no
  /// ring.
  mutating func blocker() -> AllocationWaitReason? {
    if ring.isEmpty {
      elect()
      updateSpace()
    }
    if ring.isEmpty {
      return .ring(known: election?.votes.count ?? 0, quorum: election?.quorum ?? 0)
    }
    return suspension
  }

  /// Why a request for an address in the default subnet would wait for more than a peer's answer.
  public var obstacle: AllocationWaitReason? {
    guard hasRing else {
      let known: Int = 1 + peers.keys.count(where: isHere)
      return known >= election?.quorum ?? 2
        ? nil : .ring(known: known, quorum: election?.quorum ?? 0)
    }
    if let suspension { return suspension }
    if claimsOnlyDeadline != nil { return .listening }
    let hosts = AddressRange(hostsOf: settings.defaultSubnet)
    if free.lowest(in: hosts) != nil { return nil }
    let donors: [PeerName] = ring.usefulDonors(of: hosts, except: name).sorted()
    if donors.contains(where: isHere) { return nil }
    return shortage(in: hosts, absentDonors: donors)
  }

  var suspension: AllocationWaitReason? {
    if restartWaitDeadline != nil { return .listening }
    if isCutOff { return .majority }
    return incompatiblePeers.first { $0.value.isStronger }.map { .stranger($0.key) }
  }

  /// Tries the ranges, largest first, until a peer has been asked.
  private mutating func seekSpace(inAnyOf ranges: [AddressRange]) -> AllocationWaitReason {
    var result: AllocationWaitReason = .space
    for range in ranges.sorted(by: { $0.count > $1.count }) {
      let reason: AllocationWaitReason = seekSpace(range)
      if case .peer = reason { return reason }
      if result == .space { result = reason }
    }
    return result
  }

  /// Requests space from random peers, weighted by their free space; from several if many requests
  /// are pending. Unresponsive peers come last, and then the hosts that have borrowed there.
  private mutating func seekSpace(_ range: AddressRange) -> AllocationWaitReason {
    let donors = ring.donors(of: range, except: name).sorted { $0.key < $1.key }
    var asked = asked[range] ?? []
    let tried = asked.union(refused[range] ?? [])
    var others: [(peer: PeerName, weight: Double)] = []
    for (peer, free) in donors where isHere(peer) && !tried.contains(peer) {
      let weight = Double(free) * Double(random.next() >> 11)
      let isSilent: Bool = silent.contains(peer) || isBorrower && !loanPeers.contains(peer)
      others.append((peer, isSilent ? -1 / (1 + weight) : weight))
    }
    others.sort { $0.weight > $1.weight }
    if others.isEmpty, asked.isEmpty {
      others = borrowers(in: range).filter { isHere($0) && !tried.contains($0) }.map { ($0, 0) }
    }
    let count: Int = (isBorrower ? 1 : min(requests.count + 1, Self.askedMax)) - asked.count
    for (peer, _) in others.prefix(max(0, count)) {
      asked.insert(peer)
      ask(peer, for: range, .block)
    }
    if let peer = asked.min() {
      self.asked[range] = asked
      return .peer(peer)
    }
    return shortage(in: range, absentDonors: donors.map(\.key).filter { !isHere($0) })
  }

  private func borrowers(in range: AddressRange) -> [PeerName] {
    Set(loans.table.loans(in: [range]).map(\.borrower)).subtracting([name, .unknown]).sorted()
  }

  private func shortage(in range: AddressRange, absentDonors: [PeerName]) -> AllocationWaitReason {
    if let doubt = doubt(about: range) { return doubt }
    guard absentDonors.isEmpty else { return .unreachable(absentDonors) }
    let absent: [PeerName] = borrowers(in: range).filter { !isHere($0) }
    return absent.isEmpty ? .space : .lent(absent)
  }

  /// Returns the pending takeover or ownership conflict that blocks part of `range`, if any.
  func doubt(about range: AddressRange) -> AllocationWaitReason? {
    for (peer, takeover) in takeovers.sorted(by: { $0.key < $1.key })
    where !takeover.ranges.intersecting([range]).isEmpty {
      return .takeover(from: peer, awaiting: takeover.awaits.sorted())
    }
    for (peer, dispute) in ownershipConflicts.sorted(by: { $0.key < $1.key })
    where !dispute.ranges.intersecting([range]).isEmpty {
      return .dispute(peer)
    }
    return nil
  }

  // MARK: Space

  private mutating func hold(_ prefix: IPv4Prefix, for holder: Owner) {
    allocations.insert(AllocatedAddress(prefix, holder: holder))
    free.remove(AddressRange(single: prefix.address.bits))
    outbox.saves.append(.held(prefix, holder: holder))
  }

  mutating func drop(_ address: UInt32) {
    if isBorrower, let old = allocations[address], old.isOfNetwork {
      releasedPins.append(old.range)
    }
    allocations.remove(address)
    if usable.contains(address) {
      free.insert(AddressRange(single: address))
      if !isBorrower, let index = ring.index(covering: address) {
        announceSpace(at: index, isAwaited: hasRefused)
      }
      hasRefused = false
    }
    outbox.saves.append(.released(IPv4Address(bits: address)))
    if let other = duplicates.removeValue(forKey: address) { leave(address, to: other) }
  }

  /// Resolves a duplicate address after its local release. If we own it, it goes to the peer still
  /// using it; otherwise a space request tells that peer that we no longer use it.
  private mutating func leave(_ address: UInt32, to peer: PeerName) {
    let range = AddressRange(single: address)
    guard ring.owner(of: address) == name else { return outbox.add(.request(peer, range)) }
    ring.assign(range, to: peer)
    outbox.isNew = true
  }

  /// Recomputes `usable` and `free` if the ring or any conflict has changed.
  mutating func updateSpace() {
    guard !isSpaceCurrent else { return }
    let mine = ring.ranges(of: name)
    trimConflicts(to: mine)
    isSpaceCurrent = true
    let doubtful =
      takeovers.values.flatMap(\.ranges) + ownershipConflicts.values.flatMap(\.ranges)
      + duplicates.keys.map { AddressRange(single: $0) }
    let current: [AddressRange] =
      isBorrower
      ? loans.borrowed.intersecting([allocationRange])
      : mine.subtracting(doubtful.joined()).subtracting(loans.lent)
    guard current != usable else { return }
    for range in usable.subtracting(current) { free.remove(range) }
    for range in current.subtracting(usable) {
      for free in [range].subtracting(allocations.ranges(in: range)) { self.free.insert(free) }
    }
    usable = current
    for index in ring.entries.indices where ring.entries[index].peer == name {
      announceSpace(at: index)
    }
  }

  /// Broadcasts the ring if one of our entries has free space but is advertised as full, or a
  /// refused peer is waiting. Peers never ask a full entry, and periodic gossip may be 30 s away.
  private mutating func announceSpace(at index: Int, isAwaited: Bool = false) {
    guard isAwaited || ring.entries[index].free == 0, free.lowest(in: ring.range(at: index)) != nil
    else {
      return
    }
    outbox.isNew = true
  }

  /// Trims takeovers and conflicts to the ranges that we still own.
  private mutating func trimConflicts(to mine: [AddressRange]) {
    for (peer, takeover) in takeovers where !takeover.ranges.isEmpty {
      let ranges = takeover.ranges.intersecting(mine)
      guard ranges != takeover.ranges else { continue }
      takeovers[peer]?.ranges = ranges
      finishTakeover(of: peer)
    }
    for (peer, dispute) in ownershipConflicts {
      let ranges = dispute.ranges.intersecting(mine)
      guard ranges != dispute.ranges else { continue }
      ownershipConflicts[peer]?.ranges = ranges
      if ranges.isEmpty { ownershipConflicts[peer] = nil }
    }
  }
}
