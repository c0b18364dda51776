// SPDX-License-Identifier: Apache-2.0

public import Inet
internal import Presence

/// The per-host state machine of the distributed IPv4 address allocator.
///
/// `now` is monotonic time. After each call, perform the result of `takeEffects` in order and
/// schedule `tick` for `deadline`.
public struct AddressAllocator: Sendable {
  public private(set) var settings: Settings
  public let name: PeerName
  let nickname: String
  let allocationRange: AddressRange
  var random: any RandomNumberGenerator & Sendable
  /// The monotonic time of the latest call.
  var now: Duration
  let startedAt: Duration
  /// The Unix time in seconds at which `now` was 0; nil until known.
  var epoch: Int?

  // MARK: Replicated state

  var ring: AddressRing {
    didSet { (isRingSaved, isSpaceCurrent) = (false, false) }
  }
  /// The Paxos election of the initial ring. Nil for observers and once a ring exists.
  var election: PaxosElection?
  var peers: [PeerName: KnownPeer] = [:]
  /// Permanently removed peers, with the reclaimed ranges that still await confirmation.
  var takeovers: [PeerName: RangeTakeover] = [:] {
    didSet { (isRingSaved, isSpaceCurrent) = (false, false) }
  }
  var presence = PresenceTable()
  var loans = LoanView()
  /// The connected peers that are known to keep the loan table, as Weft before 0.7.0 does not.
  var loanPeers: Set<PeerName> = []
  /// Our ranges that other peers also claim.
  var ownershipConflicts: [PeerName: OwnershipConflict] = [:] {
    didSet { isSpaceCurrent = false }
  }
  /// Peers whose ring cannot be merged with ours.
  var incompatiblePeers: [PeerName: PeerWithIncompatibleRing] = [:]

  // MARK: Local allocations

  var allocations = AllocationTable()
  /// Local IPv4 addresses that another peer has also allocated, each with that peer.
  var duplicates: [UInt32: PeerName] = [:] {
    didSet { isSpaceCurrent = false }
  }
  /// Ranges that we recently kept against another peer's claim, with each record's expiry.
  var retainedRanges: [(range: AddressRange, until: Duration)] = []
  /// The undisputed ranges that we own and have not lent, or have borrowed; allocated or free.
  var usable: [AddressRange] = []
  /// The unallocated part of `usable`.
  var free = FreeAddressRanges()
  var used = UsedAddresses()
  /// Subnets whose addresses are never allocated for an enclosing subnet.
  public var reservedSubnets: Set<IPv4Prefix> = []
  /// The addresses that grants keep from this host although it may own them, sorted: the blocks of
  /// limited hosts or, on a limited host, the rest of its subnets.
  var withheld: [AddressRange] = []

  // MARK: Pending requests

  var requests = AddressRequestQueue()
  /// For each range, the peers with an unanswered request for space.
  var asked: [AddressRange: Set<PeerName>] = [:]
  /// For each range, the peers that refused space since the last `retry` or idle period.
  var refused: [AddressRange: Set<PeerName>] = [:]
  /// For each peer that refused space, the donations it had missed and was informed of.
  var resentDonations: [PeerName: [AddressRange]] = [:]
  /// When each peer was first refused a range in which only reserved addresses are free.
  var withheldSince: [PeerName: (range: AddressRange, time: Duration)] = [:]
  /// The subnets for which `prefetchSpace` has recently asked a peer, with the time.
  var prefetchedAt: [IPv4Prefix: Duration] = [:]
  /// Whether we refused space to a peer since the last address release.
  var hasRefused = false
  /// Peers that have not responded since a request timed out, for example with a full disk.
  var silent: Set<PeerName> = []
  /// Whether to establish a ring even without pending requests.
  var isRingWanted = false
  /// Whether this host has started a ring election since the last retry.
  var isProposed = false
  /// After a restart, allocation is suspended until this time or until a peer's ring arrives.
  var restartWaitDeadline: Duration?
  /// Peers' requests for addresses, which are answered once `restartWaitDeadline` is cleared.
  var deferredRequests: [(peer: PeerName, range: AddressRange)] = []
  /// After a lost ring was replaced, only specific addresses are given out until this time.
  var claimsOnlyDeadline: Duration?
  /// Until when addresses that were taken back wait for their borrowers.
  var regainDeadline: Duration = .zero
  /// When a majority of peers, including this host, was last reachable.
  var majoritySeen: Duration
  /// Whether allocation is suspended because the majority was unreachable for `takesOverAfter`.
  var isCutOff = false
  var hasLeft = false
  /// The peers that have not yet acknowledged our departure.
  var unacknowledgedPeers: Set<PeerName> = []
  /// The ring entries at the time this host left the cluster.
  var finalEntries: [RingEntry] = []
  /// When to repeat unanswered requests to peers; nil if nothing is pending.
  var retryAt: Duration?

  // MARK: Pending effects

  var outbox = PendingAllocatorEffects()
  /// For `LoanExchange` to send.
  var loanRequests: [(peer: PeerName, request: LoanRequest)] = []
  /// The pinned addresses that their network has released, for `takeLoanChanges`.
  var releasedPins: [AddressRange] = []
  var savedRing: AddressRing
  /// The peer name under which the ring was saved; nil if no ring is saved.
  var savedOwner: PeerName?
  var savedTakeovers: [PeerName: RangeTakeover] = [:]
  var isRingSaved = true
  /// Whether `usable` and `free` are up to date.
  var isSpaceCurrent = false

  /// The interval between retries of unanswered messages.
  static let retryInterval = Duration.seconds(5)
  /// How long peers have to claim their addresses in the replacement of a lost ring.
  static let claimTime = Duration.seconds(3)
  /// The retention of a departed peer that owns no ranges.
  static let memory = Duration.seconds(3600)
  /// How long an ownership conflict with a reachable peer lasts before we yield.
  static let timeout = Duration.seconds(30)
  /// The version increment used to win back a range that is in use here.
  static let retainVersionStep: UInt32 = 10
  /// The maximum number of peers asked concurrently for space in one range.
  static let askedMax = 8

  /// Creates an allocator from saved state, which may be empty.
  ///
  /// If the allocation range changed, the saved ring is discarded but allocations are kept. If the
  /// peer name changed, the old name's ranges are taken over.
  public init(
    _ settings: Settings, name: PeerName, uid: UInt64, nickname: String, saved: SavedAllocatorState,
    random: any RandomNumberGenerator & Sendable, now: Duration
  ) {
    self.settings = settings
    if settings.loanTerm != nil { self.settings.takesOverAfter = nil }
    self.name = name
    self.nickname = nickname
    self.random = random
    (self.now, startedAt) = (now, now)
    allocationRange = AddressRange(settings.range)
    ring = AddressRing(allocationRange: allocationRange)
    savedRing = ring
    majoritySeen = now
    allocations.allocationRange = allocationRange
    for held in saved.held.values { allocations.insert(held) }
    let earlierName = restore(saved)
    begin(
      uid: uid, vote: saved.allocationRange == nil ? saved.rows[PersistedRingChange.voteKey] : nil)
    if let earlierName, earlierName != name, !isBorrower { takeOverRanges(earlierName) }
    (isRingSaved, isSpaceCurrent) = (false, false)
    settle()
  }

  /// Restores the saved ring and returns the peer name that it was saved under.
  private mutating func restore(_ saved: SavedAllocatorState) -> PeerName? {
    for case .peer(let peer, let nickname) in saved.rows.values where peer != name {
      peers[peer] = KnownPeer(nickname: nickname, isRestored: true)
    }
    guard let row = saved.rows[PersistedRingChange.ringKey] else { return nil }
    guard case .ring(let owner, allocationRange, let seeds) = row else {
      for (key, row) in saved.rows where row.isOfRing {
        outbox.saves.append(.ring(.init(key, nil)))
      }
      return nil
    }
    for row in saved.rows.values {
      if case .entry(let entry) = row { ring.entries.append(entry) }
      if case .takeover(let peer, let takeover) = row { takeovers[peer] = takeover }
    }
    ring.entries.sort { $0.token < $1.token }
    ring.seeds = seeds
    (savedRing, savedTakeovers, savedOwner) = (ring, takeovers, owner)
    if ring.owners != [owner] || !peers.isEmpty { listenFirst() }
    return owner
  }

  /// Waits for peers after a restart: they may have reclaimed our ranges, or the saved state may be
  /// stale.
  mutating func listenFirst() {
    if hasRing { restartWaitDeadline = now + settings.listensFirst }
  }

  private mutating func begin(uid: UInt64, vote: PersistedRingRow?) {
    guard ring.isEmpty, !isBorrower else { return }
    switch settings.start {
    case .observer: break
    case .seed(let peers):
      ring = AddressRing(allocationRange: allocationRange, dividedAmong: peers)
      // This may not be the first start.
      if ring.owners != [name] { listenFirst() }
    case .consensus(let peerCount):
      // Restore the vote: an acceptor that forgets it could let two different rings be chosen.
      if case .vote(let elector, let vote) = vote, elector.name == name {
        election = PaxosElection(me: elector, peerCount: peerCount)
        election?.votes[elector] = vote
      } else {
        election = PaxosElection(me: PaxosNodeID(name, uid: uid), peerCount: peerCount)
      }
    }
  }

  /// Sets how long a peer must be absent before its ranges are reclaimed automatically; nil
  /// disables this.
  public mutating func setTakeover(after time: Duration?) {
    guard settings.takesOverAfter != time, !isBorrower else { return }
    settings.takesOverAfter = time
    majoritySeen = now
  }

  /// Whether the allocation range has been divided among the peers. See `establish`.
  public var hasRing: Bool { !ring.isEmpty }

  public var rangeOwners: Set<PeerName> { ring.owners }

  /// The ranges of this host and reachable peers; nil while the ring is missing or may be stale.
  public var reachableSpace: [AddressRange]? {
    guard hasRing, restartWaitDeadline == nil else { return nil }
    return ring.entries.indices
      .filter { ring.entries[$0].peer == name || isHere(ring.entries[$0].peer) }
      .map(ring.range(at:)).joined()
  }

  mutating func advance(to now: Duration) { self.now = max(self.now, now) }

  /// Runs after every change: reclaims ranges, updates free space, serves requests and sets timers.
  mutating func settle() {
    reclaim()
    passOnConfirmedRanges()
    updateSpace()
    serve()
    answerDeferredRequests()
    plan()
  }
}

extension PersistedRingRow {
  /// Whether the row must be deleted when its ring is discarded.
  fileprivate var isOfRing: Bool {
    if case .peer = self { false } else { true }
  }
}
