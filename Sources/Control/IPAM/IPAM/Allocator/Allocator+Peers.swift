// SPDX-License-Identifier: Apache-2.0

public import Inet
public import Presence

/// A permanent host.
struct KnownPeer: Sendable, Equatable {
  /// The nickname from IPAM gossip; nil if the peer has not appeared there and may not run IPAM.
  var nickname: String?
  /// Whether an earlier run of this host knew the peer.
  var isRestored: Bool = false
  /// Whether the peer has lost all its ranges since it last became reachable, as by a removal.
  var hasLostRanges: Bool = false
}

/// Address ranges reclaimed from a permanently removed peer.
///
/// Another peer may reclaim the same ranges, or may have received a last donation from them. They
/// therefore stay unused until every peer has the new ring.
public struct RangeTakeover: Hashable, Sendable, Codable {
  /// The ranges withheld from allocation; empty once all peers have confirmed.
  public internal(set) var ranges: [AddressRange] = []
  /// The peers that have not confirmed the takeover yet.
  public internal(set) var awaits: Set<PeerName> = []
}

extension AddressAllocator {
  func isHere(_ peer: PeerName) -> Bool { peer != name && presence.connected.contains(peer) }

  /// Whether a peer can be given ranges now. Ephemeral hosts never put their nicknames into gossip.
  func mayOwn(_ peer: PeerName) -> Bool { isHere(peer) && peers[peer]?.nickname != nil }

  /// The peers that can never connect again, whether or not their ranges have been reclaimed.
  private var revoked: Set<PeerName> { presence.removed.subtracting([name]) }

  /// The owners of ranges, and the permanent hosts that run IPAM and have been seen.
  private var participants: Set<PeerName> {
    ring.owners.union(
      peers.filter { $1.nickname != nil && ($1.isRestored || presence.wasConnected($0)) }.keys)
  }

  /// The hosts whose absence the presence table has to time for this allocator.
  public var expectedPeers: Set<PeerName> {
    loans.borrowers.union(peers.keys).subtracting([name])
  }

  /// Formats a peer as `name(nickname)`.
  func title(of peer: PeerName) -> String {
    let nickname: String = self.nickname(of: peer)
    return nickname.isEmpty ? "\(peer)" : "\(peer)(\(nickname))"
  }

  mutating func learnNames(_ nicknames: [PeerName: String]) {
    for (peer, nickname) in nicknames where peer != name && peers[peer]?.nickname != nickname {
      guard peers[peer] != nil || peers.count < IPAMMessageLimits.peerCount else { continue }
      peers[peer, default: KnownPeer()].nickname = nickname
      outbox.saves.append(.ring(.peer(peer, nickname: nickname)))
    }
  }

  // MARK: Reachability

  public mutating func setPresence(_ table: PresenceTable, at now: Duration) {
    advance(to: now)
    checkMajority()
    let former: PresenceTable = exchange(&presence, with: table)
    for peer in table.connected.subtracting(former.connected).sorted() {
      let isBack: Bool = former.wasConnected(peer) || former.isRetired(peer) || peers[peer] != nil
      if isBack, !former.isPresent(peer) { regainDeadline = now + Self.claimTime }
      recordArrival(of: peer)
    }
    for peer in former.connected.subtracting(table.connected).sorted() { recordLoss(of: peer) }
    for peer in revoked.subtracting(former.removed).sorted() {
      ownershipConflicts[peer] = nil
      stopAwaiting(peer)
    }
    for peer in table.ephemeral where peers[peer]?.nickname == nil { peers[peer] = nil }
    checkMajority()
    settle()
  }

  private mutating func recordArrival(of peer: PeerName) {
    guard peer != name, peers[peer] != nil || peers.count < 2 * IPAMMessageLimits.peerCount else {
      return
    }
    peers[peer, default: KnownPeer()].hasLostRanges = false
    // A removed peer may be back. Its next message shows which ranges it still claims.
    if takeovers[peer]?.ranges.isEmpty == false {
      takeovers[peer]?.awaits.insert(peer)
    } else {
      takeovers[peer] = nil
    }
  }

  private mutating func recordLoss(of peer: PeerName) {
    incompatiblePeers[peer] = nil
    unacknowledgedPeers.remove(peer)
    silent.remove(peer)
    loanPeers.remove(peer)
    for range in asked.keys { asked[range]?.remove(peer) }
    for (address, other) in duplicates where other == peer { duplicates[address] = nil }
    // A neighbour's outdated topology can make a removed peer seem reachable for a moment.
    if revoked.contains(peer) { stopAwaiting(peer) }
  }

  /// Returns the other peers that may own or have reclaimed ranges, excluding permanently removed
  /// ones.
  func others() -> Set<PeerName> {
    participants.subtracting([name]).subtracting(revoked)
      .filter { isHere($0) || (takeovers[$0] == nil && !isLongGone($0)) }
  }

  /// Returns the other hosts that run IPAM and were seen in the last hour, with or without ranges.
  public func recentPeers(at now: Duration) -> Set<PeerName> {
    others().filter { presence.absence(of: $0, at: now) < Self.memory }
  }

  /// Whether an unreachable peer has left or was removed, on this host or another.
  public func hasDeparted(_ peer: PeerName) -> Bool {
    revoked.contains(peer) || takeovers[peer] != nil || isLongGone(peer)
      || peers[peer]?.hasLostRanges == true
  }

  /// Whether a peer has been unreachable for at least `takesOverAfter`.
  func isLongGone(_ peer: PeerName) -> Bool {
    guard let limit = settings.takesOverAfter, peer != name, let since = presence.missedSince(peer)
    else { return false }
    return now - since >= limit
  }

  /// Whether more than half of all peers, including this host, are reachable.
  var hasMajority: Bool {
    let all: Set<PeerName> = participants.union([name]).subtracting(revoked)
      .filter { isHere($0) || takeovers[$0] == nil }
    return 2 * all.count { $0 == name || isHere($0) } > all.count
  }

  mutating func checkMajority() {
    guard let limit = settings.takesOverAfter else { return }
    if hasMajority {
      majoritySeen = now
    } else if now - majoritySeen >= limit {
      isCutOff = true
    }
  }

  // MARK: Taking over

  /// Reclaims the ranges of a permanently removed peer and returns the number of addresses.
  ///
  /// This is safe to run on several hosts at once: one wins, and uses the ranges after all peers
  /// confirm. Ranges of the removed peer that appear later are reclaimed too.
  @discardableResult
  public mutating func takeOver(_ peer: PeerName, at now: Duration) throws(AddressError) -> UInt64 {
    advance(to: now)
    guard peer != name, !isHere(peer) else { throw .connected(peer: title(of: peer)) }
    guard !isBorrower else { throw .ephemeral }
    guard ring.owners.contains(peer) || !loans.borrowers.contains(peer) else { return 0 }
    let count = takeOverRanges(peer)
    ownershipConflicts[peer] = nil
    stopAwaiting(peer)
    settle()
    return count
  }

  mutating func stopAwaiting(_ peer: PeerName) {
    for other in takeovers.keys where takeovers[other]?.awaits.remove(peer) != nil {
      finishTakeover(of: other)
    }
  }

  /// Resolves a peer name or nickname entered by a user. A shared nickname means the absent peer.
  public func peer(called text: String) throws(AddressError) -> PeerName {
    if let peer = PeerName(text) { return peer }
    var named: [PeerName] = peers.filter { $0.value.nickname == text }.keys.sorted()
    if !named.allSatisfy(isHere) { named.removeAll(where: isHere) }
    guard let first = named.first else { throw .unknownPeer(text) }
    guard named.count == 1 else { throw .ambiguousPeer(text, peers: named) }
    return first
  }

  /// Transfers a peer's ranges to this host, pending confirmation by all other peers.
  @discardableResult
  mutating func takeOverRanges(_ peer: PeerName) -> UInt64 {
    let ranges = ring.ranges(of: peer)
    if takeovers[peer] == nil { takeovers[peer] = RangeTakeover() }
    guard !ranges.isEmpty else { return 0 }
    ring.transfer(from: peer, to: name)
    outbox.isNew = true
    withhold(ranges, of: peer)
    return ranges.addressCount
  }

  /// Blocks allocation from reclaimed ranges until all other peers confirm.
  mutating func withhold(_ ranges: [AddressRange], of peer: PeerName) {
    let known = takeovers[peer]?.ranges ?? []
    let others = others()
    takeovers[peer] = RangeTakeover(ranges: (known + ranges).joined(), awaits: others)
    for other in others.sorted() { sendQuery(other) }
    finishTakeover(of: peer)
  }

  /// Queries the peers that have yet to confirm a takeover.
  mutating func requestConfirmations() {
    let awaited = Set<PeerName>(takeovers.values.flatMap(\.awaits))
    for peer in awaited.sorted() { sendQuery(peer) }
  }

  mutating func finishTakeover(of peer: PeerName) {
    guard let takeover = takeovers[peer], takeover.awaits.isEmpty || takeover.ranges.isEmpty
    else { return }
    // An empty takeover marks the peer as removed, in case more of its ranges appear.
    takeovers[peer] = isHere(peer) || peer == name ? nil : RangeTakeover()
  }

  /// Takes over newly discovered ranges of removed peers.
  mutating func reclaim() {
    guard !takeovers.isEmpty else { return }
    for owner in ring.owners.sorted()
    where owner != name && takeovers[owner] != nil && !isHere(owner) {
      takeOverRanges(owner)
    }
  }

  // MARK: Leaving

  /// Stops allocating and hands all ranges to another peer. Returns that peer, or nil if none is
  /// reachable. Release local addresses first.
  @discardableResult
  public mutating func leave(at now: Duration) -> PeerName? {
    advance(to: now)
    hasLeft = true
    settle()
    guard let heir = nextSuccessor() else { return nil }
    // Do not hand over unconfirmed or disputed ranges as if they were ours.
    let withheld = takeovers[name]?.ranges ?? []
    for (peer, takeover) in takeovers.sorted(by: { $0.key < $1.key }) where peer != name {
      for range in takeover.ranges { ring.assign(range, to: peer) }
    }
    for (peer, dispute) in ownershipConflicts.sorted(by: { $0.key < $1.key }) {
      for range in dispute.ranges { ring.assign(range, to: peer, above: dispute.version) }
    }
    // The withheld ranges stay ours, and must stay unused if the host restarts with this state.
    takeovers = takeovers.filter { $0.key == name }
    ownershipConflicts = [:]
    ring.transfer(from: name, to: heir, except: withheld)
    announceLeave()
    return heir
  }

  /// Returns the reachable peers that run IPAM, sorted.
  private func successors() -> [PeerName] {
    peers.keys.filter(mayOwn).sorted()
  }

  /// Names a host to upgrade, if this host's loans would have to pass to one that ignores them.
  public var outdatedHeir: String? { nextSuccessor() == nil ? successors().first.map(title) : nil }

  /// Picks the peer that receives our ranges, preferring one that already owns some.
  private func nextSuccessor() -> PeerName? {
    let owners: Set<PeerName> = ring.owners
    let here: [PeerName] = successors().filter { loanPeers.contains($0) || !hasLent(name) }
    return here.first(where: owners.contains) ?? here.first
  }

  /// Asks all reachable peers to acknowledge the current ring.
  private mutating func announceLeave() {
    outbox.isNew = true
    finalEntries = ring.entries
    unacknowledgedPeers = Set(successors())
    for peer in unacknowledgedPeers.sorted() { sendQuery(peer) }
    plan()
  }

  /// Hands over ranges that are donated or confirmed after this host has left.
  mutating func passOn(_ ranges: [AddressRange]) {
    guard !ranges.isEmpty, let heir = nextSuccessor() else { return }
    for range in ranges { ring.assign(range, to: heir) }
    announceLeave()
  }

  /// Hands over the ranges that were still unconfirmed when this host left.
  mutating func passOnConfirmedRanges() {
    guard hasLeft, !finalEntries.isEmpty else { return }
    let unconfirmed: [AddressRange] =
      takeovers.values.flatMap(\.ranges) + ownershipConflicts.values.flatMap(\.ranges)
    passOn(ring.ranges(of: name).subtracting(unconfirmed.joined()))
  }

  /// Whether all reachable peers have acknowledged `leave`. Do not delete the saved state earlier,
  /// or this host could rejoin and reuse its old ranges.
  public var isHandedOver: Bool { hasLeft && unacknowledgedPeers.isEmpty }
}
