// SPDX-License-Identifier: Apache-2.0

public import Inet

/// What is known about another peer.
struct KnownPeer: Sendable, Equatable {
  /// Nil for those that never spoke about addresses; they may not know how.
  var nickname: String?
  var isHere = false
  var wasHere = false
  var goneSince: Duration?
}

/// What was taken over from a peer that is gone for good.
///
/// Somebody else may take the same over, or may have got some of it from that peer last. So nothing
/// of it is given out before all peers have the new ring; only then can none of them own it.
public struct RangeTakeover: Hashable, Sendable, Codable {
  /// What may not be given out yet; nothing once all have agreed.
  public internal(set) var ranges: [AddressRange] = []
  /// Who has not agreed.
  public internal(set) var awaits: Set<PeerName> = []
}

extension AddressAllocator {
  func isHere(_ peer: PeerName) -> Bool { peers[peer]?.isHere ?? false }

  /// A peer's nickname with its name.
  func title(of peer: PeerName) -> String {
    let nickname = peer == name ? self.nickname : peers[peer]?.nickname ?? ""
    return nickname.isEmpty ? "\(peer)" : "\(peer)(\(nickname))"
  }

  mutating func learnNames(_ nicknames: [PeerName: String]) {
    for (peer, nickname) in nicknames where peer != name && peers[peer]?.nickname != nickname {
      guard peers[peer] != nil || peers.count < IPAMMessageLimits.peerCount else { continue }
      peers[peer, default: KnownPeer(goneSince: now)].nickname = nickname
      outbox.saves.append(.ring(.peer(peer, nickname: nickname)))
    }
  }

  // MARK: Who is there

  /// Peers can be reached, directly or by way of others.
  public mutating func peersFound(_ found: [PeerName]) {
    for peer in found where peer != name {
      guard peers[peer] != nil || peers.count < 2 * IPAMMessageLimits.peerCount else { continue }
      peers[peer, default: KnownPeer()].isHere = true
      peers[peer]?.wasHere = true
      peers[peer]?.goneSince = nil
      // It is not gone after all. What it still thinks to own shows when it speaks.
      if takeovers[peer]?.ranges.isEmpty == false {
        takeovers[peer]?.awaits.insert(peer)
      } else {
        takeovers[peer] = nil
      }
    }
    checkMajority()
    settle()
  }

  /// Peers can be reached no more.
  public mutating func peersForgotten(_ forgotten: [PeerName], at now: Duration) {
    advance(to: now)
    checkMajority()
    for peer in forgotten where isHere(peer) {
      peers[peer]?.isHere = false
      peers[peer]?.goneSince = now
      incompatiblePeers[peer] = nil
      heirs.remove(peer)
      silent.remove(peer)
      for range in asked.keys { asked[range]?.remove(peer) }
      for (address, other) in duplicates where other == peer { duplicates[address] = nil }
    }
    settle()
  }

  /// All peers but us that may own something, or may have taken something over, and are not known
  /// to be gone for good.
  func others() -> Set<PeerName> {
    var others = ring.owners
    for (peer, known) in peers where known.nickname != nil && known.wasHere { others.insert(peer) }
    others.remove(name)
    return others.filter { isHere($0) || (takeovers[$0] == nil && !isLongGone($0)) }
  }

  /// Whether a peer is gone for as long as the settings allow.
  private func isLongGone(_ peer: PeerName) -> Bool {
    guard let limit = settings.takesOverAfter, let since = peers[peer]?.goneSince else {
      return false
    }
    return now - since >= limit
  }

  /// Whether we reach more than half of all peers, ourselves included.
  var hasMajority: Bool {
    var all = ring.owners
    for (peer, known) in peers where known.nickname != nil && known.wasHere { all.insert(peer) }
    all.insert(name)
    all = all.filter { isHere($0) || takeovers[$0] == nil }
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

  /// Takes over the addresses of a peer that is gone for good, and gives their number.
  ///
  /// It does no harm on several hosts at once: the addresses go to one of them, and are given out
  /// once all other peers know. What of the peer's turns up later is taken over as well.
  @discardableResult
  public mutating func takeOver(_ peer: PeerName, at now: Duration) throws(AddressError) -> UInt64 {
    advance(to: now)
    guard peer != name, !isHere(peer) else { throw .connected(peer: title(of: peer)) }
    let count = takeOverRanges(peer)
    disputes[peer] = nil
    for other in takeovers.keys where takeovers[other]?.awaits.remove(peer) != nil {
      finishTakeover(of: other)
    }
    settle()
    return count
  }

  /// The peer that people mean by a name or a nickname.
  public func peer(called text: String) throws(AddressError) -> PeerName {
    if let peer = PeerName(text) { return peer }
    let named = peers.filter { $0.value.nickname == text }.keys.sorted()
    guard let first = named.first else { throw .unknownPeer(text) }
    guard named.count == 1 else { throw .ambiguousPeer(text, peers: named) }
    return first
  }

  /// Makes what a peer owns ours, to be used once all others agree.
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

  /// Keeps what was a peer's from being given out before all others agree.
  mutating func withhold(_ ranges: [AddressRange], of peer: PeerName) {
    let known = takeovers[peer]?.ranges ?? []
    let others = others()
    takeovers[peer] = RangeTakeover(ranges: (known + ranges).joined(), awaits: others)
    for other in others.sorted() { sendQuery(other) }
    finishTakeover(of: peer)
  }

  mutating func finishTakeover(of peer: PeerName) {
    guard let takeover = takeovers[peer], takeover.awaits.isEmpty || takeover.ranges.isEmpty
    else { return }
    // Without ranges it reminds us that the peer is gone, should more of its space turn up.
    takeovers[peer] = isHere(peer) || peer == name ? nil : RangeTakeover()
  }

  /// Takes over what has turned up of peers that are gone for good.
  mutating func reclaim() {
    guard !takeovers.isEmpty else { return }
    for owner in ring.owners.sorted()
    where owner != name && takeovers[owner] != nil && !isHere(owner) {
      takeOverRanges(owner)
    }
  }

  // MARK: Leaving

  /// Hands all addresses over to another peer and gives out no more; nil if nobody is there to take
  /// them.
  ///
  /// What is held should be released before.
  @discardableResult
  public mutating func leave(at now: Duration) -> PeerName? {
    advance(to: now)
    hasLeft = true
    settle()
    guard let heir = nextSuccessor() else { return nil }
    // What is in doubt must not look like ours to give.
    let withheld = takeovers[name]?.ranges ?? []
    for (peer, takeover) in takeovers.sorted(by: { $0.key < $1.key }) where peer != name {
      for range in takeover.ranges { ring.assign(range, to: peer) }
    }
    for (peer, dispute) in disputes.sorted(by: { $0.key < $1.key }) {
      for range in dispute.ranges { ring.assign(range, to: peer, above: dispute.version) }
    }
    takeovers = [:]
    disputes = [:]
    ring.transfer(from: name, to: heir, except: withheld)
    announceLeave()
    return heir
  }

  /// All who are there and know about addresses, in ascending order.
  private func successors() -> [PeerName] {
    peers.filter { $0.value.isHere && $0.value.nickname != nil }.keys.sorted()
  }

  /// Who gets what is ours, rather somebody who owns something already.
  private func nextSuccessor() -> PeerName? {
    let (here, owners) = (successors(), ring.owners)
    return here.first(where: owners.contains) ?? here.first
  }

  /// Has all who are there confirm that they know the ring as it is now.
  private mutating func announceLeave() {
    outbox.isNew = true
    farewell = ring.entries
    heirs = Set(successors())
    for peer in heirs.sorted() { sendQuery(peer) }
    plan()
  }

  /// Hands over what we are given after we have left, as we had asked for it before.
  mutating func passOn(_ gifts: [AddressRange]) {
    guard !gifts.isEmpty, let heir = nextSuccessor() else { return }
    for gift in gifts { ring.assign(gift, to: heir) }
    announceLeave()
  }

  /// Whether `leave` is over: all who are there know that nothing is ours any more.
  ///
  /// Until then what is saved must not be wiped, or we might come back and take it for ours.
  public var isHandedOver: Bool { hasLeft && heirs.isEmpty }
}
