// SPDX-License-Identifier: Apache-2.0

public import Inet

/// A peer that says that something of ours is its own.
struct OwnershipConflict: Sendable, Equatable {
  var ranges: [AddressRange]
  /// The highest version by which it says so.
  var version: UInt32
  let since: Duration
  /// When it last said so itself.
  var renewed: Duration
}

/// A peer with a ring that cannot be merged with ours.
struct IncompatiblePeer: Sendable, Equatable {
  let allocationRange: AddressRange
  let seeds: [PeerName]
  let since: Duration
  /// Whether more of the peers that are there are on its side, so that we give out nothing.
  let isStronger: Bool
}

extension AddressAllocator {
  /// Takes in what a peer says on the channel.
  ///
  /// Thrown is only what no peer can mean; whatever peers disagree about is kept for the report,
  /// and their connection lasts. A broadcast that did not throw is passed on as our `state`.
  public mutating func handle(
    _ payload: [UInt8], _ way: GossipDeliveryMode, from source: PeerName, at now: Duration
  ) throws(AddressError) {
    advance(to: now)
    guard source != name else { return }
    if way == .unicast {
      silent.remove(source)
      // Kinds that nobody knows, and none at all, are passed over.
      guard let kind = payload.first.flatMap(UnicastKind.init) else { return }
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
      // Whoever is weaker moves over to the other ring, with what it holds.
      guard incompatiblePeers[source]?.isStronger == true else {
        return compare(theirs, with: source, isItsOwn: way != .broadcast)
      }
      adopt(theirs, from: source)
      outbox.isNew = true
    } else {
      let isLate = hasLeft && !ring.isEmpty
      let earlier = isLate ? ring.ranges(of: name) : []
      adopt(ring.isEmpty ? theirs : ring.merging(theirs, for: name), from: source)
      if isLate { passOn(ring.ranges(of: name).subtracting(earlier)) }
    }
    incompatiblePeers[source] = nil
    compare(theirs, with: source, isItsOwn: way != .broadcast)
    guard way != .broadcast else { return }
    remind(source, ofGiftsMissingIn: theirs)
    listensUntil = nil
    if hasMajority { isCutOff = false }
  }

  /// Remembers a peer that divides another range, or divided it among others first.
  private mutating func meet(_ theirs: AddressRing, of source: PeerName) {
    guard incompatiblePeers[source] != nil || incompatiblePeers.count < 64 else { return }
    var here = Set(peers.filter(\.value.isHere).keys)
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
    incompatiblePeers[source] = IncompatiblePeer(
      allocationRange: theirs.allocationRange, seeds: theirs.seeds,
      since: incompatiblePeers[source]?.since ?? now,
      isStronger: isStronger)
  }

  /// Makes a ring ours.
  ///
  /// What is held here remains ours, whatever the new ring says about it.
  private mutating func adopt(_ next: AddressRing, from source: PeerName) {
    guard next != ring else { return }
    recordDonations(in: next, from: source)
    forgetRefusals(outdatedBy: next)
    let lost = ring.ranges(of: name).subtracting(next.ranges(of: name))
    // Whoever used an address too hands it over once it does so no more.
    for address in duplicates.keys
    where ring.owner(of: address) != name && next.owner(of: address) == name {
      duplicates[address] = nil
    }
    var next = next
    yieldShared(in: lost)
    for held in lost.flatMap({ allocations.ranges(in: $0) }) { retainRange(on: held, in: &next) }
    let isUnexpected = ring.isEmpty && (election?.vote?.accepted.round ?? 0) == 0
    ring = next
    election = nil
    let earlier = ring.ranges(of: name)
    guard isUnexpected, !earlier.isEmpty else { return }
    // Of an earlier life, of which nothing was saved. It may have handed this to somebody who has
    // not heard of it yet, so others have to agree to a version that is above any of that life.
    ring.transfer(from: name, to: name, step: 2 * AddressRing.leap)
    withhold(earlier, of: name)
  }

  /// Notes who has given us space, so that they are asked for more if that is not enough.
  ///
  /// That is all that answers a request but a refusal: the same gift comes by broadcast and by
  /// unicast, in any order, and whichever is second says nothing about a request made in between.
  private mutating func recordDonations(in next: AddressRing, from source: PeerName) {
    guard !asked.isEmpty else { return }
    for gift in next.ranges(of: name).subtracting(ring.ranges(of: name)) {
      let giver = ring.owner(of: gift.start) ?? source
      for range in asked.keys where !range.intersection(gift).isEmpty {
        asked[range]?.subtract([giver, source])
      }
    }
  }

  /// Lets go of the addresses of shared holders that a peer claims although we have insisted on
  /// them.
  ///
  /// It holds them for the same holder, as after a takeover by mistake; neither would ever yield.
  private mutating func yieldShared(in lost: [AddressRange]) {
    let contested = insisted.filter { $0.until > now }.map(\.range).joined().intersecting(lost)
    for held in contested.flatMap({ allocations.ranges(in: $0) }) {
      for address in held.start..<held.end
      where allocations[address]?.holder.hasPrefix(Self.sharedPrefix) == true {
        drop(address)
      }
    }
  }

  /// Has those asked again who had nothing to give, and have more by a newer ring.
  private mutating func forgetRefusals(outdatedBy next: AddressRing) {
    for (range, peers) in refused {
      let before = ring.donors(of: range, except: name)
      let after = next.donors(of: range, except: name)
      refused[range] = peers.filter { after[$0, default: 0] <= before[$0, default: 0] }
    }
  }

  /// Has a peer asked again that refused before it heard of space that it was given; its ring,
  /// which follows each refusal, shows that.
  ///
  /// We knew of the gift first, so no ring to come has more free there and ends the refusal. It
  /// hears our ring before the request, and only once: it may be unable to take it.
  private mutating func remind(_ peer: PeerName, ofGiftsMissingIn theirs: AddressRing) {
    guard refused.values.contains(where: { $0.contains(peer) }) else { return }
    let gifts = ring.ranges(of: peer).subtracting(theirs.ranges(of: peer))
    guard gifts != reminded[peer] else { return }
    for (range, peers) in refused where peers.contains(peer) && !gifts.intersecting([range]).isEmpty
    {
      refused[range]?.remove(peer)
      reminded[peer] = gifts
      outbox.add(.state(peer))
    }
  }

  /// Keeps a range, all of it in use here, that a newer ring gives to another peer.
  ///
  /// A peer that does not use it yields when it hears of that, at the latest after it has changed
  /// something itself meanwhile. One that claims it again and again uses it as well: then the lower
  /// name has it in the ring, and both report it.
  private mutating func retainRange(on held: AddressRange, in next: inout AddressRing) {
    insisted.removeAll { $0.until <= now }
    let count = insisted.count { !$0.range.intersection(held).isEmpty }
    if let owner = next.owner(of: held.start), count >= (name < owner ? 3 : 5) {
      for address in held.start..<held.end { duplicates[address] = owner }
      guard name < owner else { return }
    } else {
      insisted.append((held, now + Self.timeout))
    }
    // The other peer may be moving the version on as well, step by step.
    let versions = next.entries.indices
      .filter { !next.range(at: $0).intersection(held).isEmpty }
      .map { next.entries[$0].version }
    let version = min(versions.max() ?? 0, IPAMMessageLimits.version - Self.insistence)
    next.assign(held, to: name, above: version + Self.insistence)
    outbox.isNew = true
  }

  /// Looks for what a peer says is its own while our ring says that it is ours.
  ///
  /// Nothing of that is given out until the peer agrees.
  private mutating func compare(
    _ theirs: AddressRing, with source: PeerName, isItsOwn: Bool
  ) {
    if isItsOwn { takeUnowned(theirs, with: source) }
    let mine = ring.ranges(of: name)
    let claimed = theirs.ranges(of: source).intersecting(mine)
    if isItsOwn {
      agree(theirs, with: source)
      if theirs.ranges(of: name).isEmpty, theirs.knows(farewell) { heirs.remove(source) }
    }
    // The last words of a peer that is gone for good come too late.
    guard !claimed.isEmpty, isHere(source) || takeovers[source] == nil else {
      if isItsOwn { disputes[source] = nil }
      return
    }
    let known = disputes[source]
    let version = theirs.entries.filter { $0.peer == source }.map(\.version).max() ?? 0
    disputes[source] = OwnershipConflict(
      ranges: isItsOwn ? claimed : (claimed + (known?.ranges ?? [])).joined(), version: version,
      since: known?.since ?? now, renewed: now)
    if known == nil { sendQuery(source) }
  }

  /// Makes ours what a peer and we each think to be the other's, as nobody would ever give it out.
  ///
  /// That happens if several took it over by the same version, and one of them has forgotten that
  /// since. If the peer makes it its own as well, names decide; until all agree it is not used.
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

  /// Notes that a peer agrees to what we took over: it knows our entries as they are since then, up
  /// to changes of how much is free.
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

  /// Tells a peer what we know and has it answer with its ring.
  ///
  /// Every request for space leads to that, even for an address that nobody can give.
  mutating func sendQuery(_ peer: PeerName) {
    guard isHere(peer) else { return }
    outbox.add(.state(peer))
    let outside = allocationRange.start > 0 ? allocationRange.start - 1 : allocationRange.end
    outbox.add(.request(peer, AddressRange(single: outside)))
  }

  // MARK: Space

  /// Gives a peer space, or says that there is none; it hears our ring in any case.
  private mutating func donate(_ wanted: AddressRange, to peer: PeerName) {
    guard !ring.isEmpty else { return }
    if wanted.count == 1, duplicates[wanted.start] == peer { duplicates[wanted.start] = nil }
    updateSpace()
    // Whoever has left may be about to forget whom it gave what.
    let mayGive =
      listensUntil == nil && !isCutOff && !hasLeft
      && ring.entries.count < IPAMMessageLimits.entryCount
    if mayGive, isHere(peer) || takeovers[peer] == nil, let range = free.donation(in: wanted) {
      free.remove(range)
      let free = free
      ring.grant(range, to: peer) { free.count(in: $0) }
      usable = usable.subtracting([range])
      outbox.isNew = true
    } else {
      outbox.add(.refusal(peer, wanted))
      if !wanted.intersection(allocationRange).isEmpty { hasRefused = true }
    }
    outbox.add(.state(peer))
  }

  /// Notes that a peer has nothing free in a range; elsewhere it may have.
  private mutating func handleRefusal(_ range: AddressRange, from source: PeerName) {
    for (wanted, peers) in asked
    where peers.contains(source) && wanted.intersection(range) == wanted {
      asked[wanted]?.remove(source)
      refused[wanted, default: []].insert(source)
    }
  }
}
