// SPDX-License-Identifier: Apache-2.0

public import Inet

/// A peer's claim to ranges that our ring assigns to this host.
struct OwnershipConflict: Sendable, Equatable {
  var ranges: [AddressRange]
  /// The highest version among the peer's ring entries.
  var version: UInt32
  /// When the conflict was first seen, in the allocator's monotonic time.
  let since: Duration
  /// When the peer last repeated its claim, in the allocator's monotonic time.
  var renewed: Duration
}

/// A peer with a ring that cannot be merged with ours.
struct PeerWithIncompatibleRing: Sendable, Equatable {
  let allocationRange: AddressRange
  /// The peers among which that ring was first divided.
  let seeds: [PeerName]
  /// Whether more reachable peers use that ring than ours, which suspends local allocation.
  let isStronger: Bool
}

extension AddressAllocator {
  /// Handles a message on the IPAM gossip channel.
  ///
  /// Throws only for malformed messages; disagreements are recorded for the status report and keep
  /// the connection open. Relay an accepted broadcast as our `state`.
  public mutating func handle(
    _ payload: [UInt8], _ way: GossipDeliveryMode, from source: PeerName, at now: Duration
  ) throws(AddressError) {
    advance(to: now)
    guard source != name else { return }
    if way == .unicast {
      silent.remove(source)
      // Ignore empty messages and unknown kinds.
      guard let kind = payload.first.flatMap(IPAMUnicastKind.init) else { return }
      let gob = Array(payload.dropFirst())
      switch kind {
      case .request: donate(try AddressRange(gob: gob), to: source)
      case .refusal: handleRefusal(try AddressRange(gob: gob), from: source)
      case .state: handle(try IPAMGossipState(gob: gob), way, from: source)
      }
    } else {
      handle(try IPAMGossipState(gob: payload), way, from: source)
    }
    settle()
  }

  private mutating func handle(
    _ state: IPAMGossipState, _ way: GossipDeliveryMode, from source: PeerName
  ) {
    learnNames(state.nicknames)
    if let theirs = state.ring {
      handle(theirs, way, from: source)
    } else if !ring.isEmpty {
      if way != .gossip { outbox.add(.state(source)) }
    } else if let votes = state.votes {
      if election?.merge(votes) == true { vote() }
    } else if way != .gossip {
      // An observer asks for a ring.
      isRingWanted = isRingWanted || election != nil
      elect()
    }
  }

  // MARK: Rings

  private mutating func handle(
    _ theirs: AddressRing, _ way: GossipDeliveryMode, from source: PeerName
  ) {
    if theirs.allocationRange != allocationRange {
      return meet(theirs, of: source)
    }
    if !ring.isEmpty, !ring.seeds.isEmpty, !theirs.seeds.isEmpty, ring.seeds != theirs.seeds {
      meet(theirs, of: source)
      // The minority side adopts the other ring and keeps its allocations.
      guard incompatiblePeers[source]?.isStronger == true else {
        return compare(theirs, with: source, isItsOwn: way != .broadcast)
      }
      adopt(theirs, from: source)
      outbox.isNew = true
    } else {
      let isLate = hasLeft && !ring.isEmpty
      let earlier = isLate ? ring.ranges(of: name) : []
      let merged: AddressRing = ring.isEmpty ? theirs : ring.merging(theirs, for: name)
      // After a tie, peers with the loser's entries need the new version to confirm a takeover.
      if merged.supersedesEntries(of: name, in: ring) { requestConfirmations() }
      adopt(merged, from: source)
      if isLate { passOn(ring.ranges(of: name).subtracting(earlier)) }
    }
    incompatiblePeers[source] = nil
    compare(theirs, with: source, isItsOwn: way != .broadcast)
    guard way != .broadcast else { return }
    remind(source, ofDonationsMissingIn: theirs)
    restartWaitDeadline = nil
    if hasMajority { isCutOff = false }
  }

  /// Records a peer whose ring has a different allocation range or different seed peers.
  private mutating func meet(_ theirs: AddressRing, of source: PeerName) {
    guard incompatiblePeers[source] != nil || incompatiblePeers.count < 64 else { return }
    var here = Set(peers.keys.filter(isHere))
    here.insert(name)
    func strength(_ ring: AddressRing) -> (Int, UInt64) {
      (ring.owners.intersection(here).count, ring.usedCount)
    }
    let (ours, others) = (strength(ring), strength(theirs))
    let isStronger =
      !ring.isEmpty
      && (ours != others
        ? ours < others
        : !ring.seeds.map(\.bits).lexicographicallyPrecedes(theirs.seeds.map(\.bits)))
    incompatiblePeers[source] = PeerWithIncompatibleRing(
      allocationRange: theirs.allocationRange, seeds: theirs.seeds, isStronger: isStronger)
  }

  /// Replaces our ring with `next`, keeping ownership of locally allocated addresses.
  private mutating func adopt(_ next: AddressRing, from source: PeerName) {
    guard next != ring else { return }
    recordDonations(in: next, from: source)
    forgetRefusals(outdatedBy: next)
    let lost = ring.ranges(of: name).subtracting(next.ranges(of: name))
    // The other user of a duplicate address hands it over after releasing it.
    for address in duplicates.keys
    where ring.owner(of: address) != name && next.owner(of: address) == name {
      duplicates[address] = nil
    }
    var next = next
    yieldShared(in: lost)
    for held in lost.flatMap({ allocations.ranges(in: $0) }) { retainRange(on: held, in: &next) }
    let isUnexpected = ring.isEmpty && (election?.vote?.accepted.round ?? 0) == 0
    for peer in ring.owners.subtracting(next.owners) { peers[peer]?.hasLostRanges = true }
    ring = next
    election = nil
    let earlier = ring.ranges(of: name)
    guard isUnexpected, !earlier.isEmpty else { return }
    // These ranges are from a previous run whose state was lost. That run may have donated them, so
    // peers must first confirm a version above any that it used.
    ring.transfer(from: name, to: name, step: 2 * AddressRing.leap)
    withhold(earlier, of: name)
  }

  /// Marks space requests as answered by the donations in `next`, so that donors can be asked
  /// again.
  ///
  /// Only new space or a refusal counts as an answer: a donation arrives by both broadcast and
  /// unicast, and the second copy must not answer a later request.
  private mutating func recordDonations(in next: AddressRing, from source: PeerName) {
    guard !asked.isEmpty else { return }
    for gift in next.ranges(of: name).subtracting(ring.ranges(of: name)) {
      let giver = ring.owner(of: gift.start) ?? source
      for range in asked.keys where !range.intersection(gift).isEmpty {
        asked[range]?.subtract([giver, source])
      }
    }
  }

  /// Releases service addresses that a peer keeps claiming. After a mistaken takeover both peers
  /// hold them for the same service, and neither would otherwise yield.
  private mutating func yieldShared(in lost: [AddressRange]) {
    let contested = retainedRanges.filter { $0.until > now }.map(\.range).joined().intersecting(
      lost)
    for held in contested.flatMap({ allocations.ranges(in: $0) }) {
      for address in held.start..<held.end
      where allocations[address].map({ $0.holder.isService }) == true {
        drop(address)
      }
    }
  }

  /// Clears the refusals of peers that have more free space in the newer ring.
  private mutating func forgetRefusals(outdatedBy next: AddressRing) {
    for (range, peers) in refused {
      let before = ring.donors(of: range, except: name)
      let after = next.donors(of: range, except: name)
      refused[range] = peers.filter { after[$0, default: 0] <= before[$0, default: 0] }
    }
  }

  /// Retries a peer whose ring shows that it refused space before learning of a donation to it.
  ///
  /// We already know the donation, so no later ring would clear the refusal. Our ring is sent
  /// before the request, and only once, as the peer may be unable to merge it.
  private mutating func remind(_ peer: PeerName, ofDonationsMissingIn theirs: AddressRing) {
    guard refused.values.contains(where: { $0.contains(peer) }) else { return }
    let gifts = ring.ranges(of: peer).subtracting(theirs.ranges(of: peer))
    guard gifts != resentDonations[peer] else { return }
    for (range, peers) in refused where peers.contains(peer) && !gifts.intersecting([range]).isEmpty
    {
      refused[range]?.remove(peer)
      resentDonations[peer] = gifts
      outbox.add(.state(peer))
    }
  }

  /// Keeps a locally allocated range that a newer ring assigns to another peer.
  ///
  /// A peer that does not use the range eventually yields. Repeated claims mean that both use it:
  /// the lower peer name then owns it, and both report the duplicate.
  private mutating func retainRange(on held: AddressRange, in next: inout AddressRing) {
    retainedRanges.removeAll { $0.until <= now }
    let count = retainedRanges.count { !$0.range.intersection(held).isEmpty }
    if let owner = next.owner(of: held.start), count >= (name < owner ? 3 : 5) {
      for address in held.start..<held.end { duplicates[address] = owner }
      guard name < owner else { return }
    } else {
      retainedRanges.append((held, now + Self.timeout))
    }
    // Jump ahead, as the other peer may also be incrementing the version.
    let versions = next.entries.indices
      .filter { !next.range(at: $0).intersection(held).isEmpty }
      .map { next.entries[$0].version }
    let version = min(versions.max() ?? 0, IPAMMessageLimits.version - Self.retainVersionStep)
    next.assign(held, to: name, above: version + Self.retainVersionStep)
    outbox.isNew = true
  }

  /// Detects ranges that both we and the peer claim. They are not allocated from until the peer
  /// agrees.
  private mutating func compare(
    _ theirs: AddressRing, with source: PeerName, isItsOwn: Bool
  ) {
    if isItsOwn { takeUnowned(theirs, with: source) }
    let mine = ring.ranges(of: name)
    let claimed = theirs.ranges(of: source).intersecting(mine)
    if isItsOwn {
      agree(theirs, with: source)
      if theirs.ranges(of: name).isEmpty, theirs.knows(finalEntries) {
        unacknowledgedPeers.remove(source)
      }
    }
    // Ignore late messages from a removed peer.
    guard !claimed.isEmpty, isHere(source) || takeovers[source] == nil else {
      if isItsOwn { ownershipConflicts[source] = nil }
      return
    }
    let known = ownershipConflicts[source]
    let version = theirs.entries.filter { $0.peer == source }.map(\.version).max() ?? 0
    ownershipConflicts[source] = OwnershipConflict(
      ranges: isItsOwn ? claimed : (claimed + (known?.ranges ?? [])).joined(), version: version,
      since: known?.since ?? now, renewed: now)
    if known == nil { sendQuery(source) }
  }

  /// Claims orphaned ranges that we and a peer each attribute to the other.
  ///
  /// This happens if both took a range over with the same version and one lost its state. If both
  /// claim it, peer names break the tie. It stays unused until all peers agree.
  private mutating func takeUnowned(_ theirs: AddressRing, with source: PeerName) {
    guard !hasLeft, incompatiblePeers[source] == nil else { return }
    var unowned: [AddressRange] = []
    for entry in theirs.entries where entry.peer == name {
      guard let index = ring.index(covering: entry.token), ring.entries[index].peer == source,
        ring.entries[index].token == entry.token, ring.entries[index].version == entry.version
      else { continue }
      ring.entries[index].peer = name
      ring.entries[index].advance()
      unowned.append(ring.range(at: index))
    }
    guard !unowned.isEmpty else { return }
    outbox.isNew = true
    withhold(unowned, of: name)
  }

  /// Counts a peer as confirming our takeovers if its ring has the reclaimed entries, ignoring
  /// later free-count updates.
  private mutating func agree(_ theirs: AddressRing, with source: PeerName) {
    for (peer, takeover) in takeovers where takeover.awaits.contains(source) {
      let isKnown = ring.entries.allSatisfy { mine in
        guard mine.peer == name, takeover.ranges.contains(mine.token) else { return true }
        guard let index = theirs.index(covering: mine.token) else { return false }
        let entry = theirs.entries[index]
        return entry.token == mine.token && entry.peer == name
          && entry.version + AddressRing.leap > mine.version
      }
      guard isKnown else { continue }
      takeovers[peer]?.awaits.remove(source)
      finishTakeover(of: peer)
    }
  }

  /// Sends our state to a peer and solicits its ring, by requesting an address outside the
  /// allocation range.
  mutating func sendQuery(_ peer: PeerName) {
    guard isHere(peer) else { return }
    outbox.add(.state(peer))
    let outside = allocationRange.start > 0 ? allocationRange.start - 1 : allocationRange.end
    outbox.add(.request(peer, AddressRange(single: outside)))
  }

  // MARK: Space

  /// Records that a peer has no free space in `range`.
  private mutating func handleRefusal(_ range: AddressRange, from source: PeerName) {
    for (wanted, peers) in asked
    where peers.contains(source) && wanted.intersection(range) == wanted {
      asked[wanted]?.remove(source)
      refused[wanted, default: []].insert(source)
    }
  }
}
