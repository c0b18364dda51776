// SPDX-License-Identifier: Apache-2.0

public import Inet

/// One host's half of how a cluster gives out addresses.
///
/// `now` is the time since any start of a clock that only goes forward. After each call
/// `takeEffects` says what is to be done, in that order, and `deadline` when to call `tick`.
public struct AddressAllocator: Sendable {
  /// What was asked for at the start.
  public private(set) var settings: Settings
  /// Our own name.
  public let name: PeerName
  let nickname: String
  let allocationRange: AddressRange
  var random: any RandomNumberGenerator & Sendable
  var now: Duration
  /// The wall clock's seconds when `now` is 0; nil before anybody said.
  var epoch: Int?

  // MARK: What peers agree on

  var ring: AddressRing {
    didSet { (isRingSaved, isSpaceCurrent) = (false, false) }
  }
  /// Nil for observers, and where the ring was given.
  var election: PaxosElection?
  var peers: [PeerName: KnownPeer] = [:]
  /// Peers that are gone for good, with what of theirs is not ours beyond doubt yet.
  var takeovers: [PeerName: RangeTakeover] = [:] {
    didSet { (isRingSaved, isSpaceCurrent) = (false, false) }
  }
  /// What other peers say is theirs although our ring says that it is ours.
  var disputes: [PeerName: OwnershipConflict] = [:] {
    didSet { isSpaceCurrent = false }
  }
  /// Peers whose ring cannot be merged with ours.
  var incompatiblePeers: [PeerName: IncompatiblePeer] = [:]

  // MARK: What is held here

  var allocations = AllocationTable()
  /// Addresses of ours that another peer holds as well.
  var duplicates: [UInt32: PeerName] = [:] {
    didSet { isSpaceCurrent = false }
  }
  /// Ranges that we held on to when another peer claimed them, and until when we remember it.
  var insisted: [(range: AddressRange, until: Duration)] = []
  /// What is ours without a doubt, whether held or free.
  var usable: [AddressRange] = []
  /// What of it is not held.
  var free = FreeSpace()

  // MARK: What waits

  var requests = RequestQueue()
  /// Who was asked for space of which range and has not answered.
  var asked: [AddressRange: Set<PeerName>] = [:]
  /// Who had nothing to give when asked, since the last `retry` or since nothing waited.
  var refused: [AddressRange: Set<PeerName>] = [:]
  /// What each of them did not know to be its own when it refused last, and was told of.
  var reminded: [PeerName: [AddressRange]] = [:]
  /// Whether a peer was refused space since an address was last taken back.
  var hasRefused = false
  /// Who did not answer until a `retry` and has said nothing since, as when its disk is full.
  var silent: Set<PeerName> = []
  /// Whether a ring is wanted although nobody needs an address yet.
  var isRingWanted = false
  var isProposed = false
  /// Until when a restarted host gives out nothing unless it hears from another.
  var listensUntil: Duration?
  /// When more than half of all peers were there last, ourselves included.
  var majoritySeen: Duration
  var isCutOff = false
  var hasLeft = false
  /// Who has not heard yet that we have left.
  var heirs: Set<PeerName> = []
  /// The ring as we have left it.
  var farewell: [RingEntry] = []
  var retryAt: Duration?

  // MARK: What is to be done

  var outbox = PendingEffects()
  var savedRing: AddressRing
  /// The name under which the ring was saved.
  var savedOwner: PeerName?
  var savedTakeovers: [PeerName: RangeTakeover] = [:]
  var isRingSaved = true
  var isSpaceCurrent = false

  /// A holder without a name: each address that it gets is held by itself.
  public static let nameless = "_"
  /// How the names of holders begin that all hosts know, so that any owner of their addresses holds
  /// these for them.
  public static let sharedPrefix = "weft:service:"
  /// How long until what had no answer is tried again.
  static let retryInterval = Duration.seconds(5)
  /// How long a peer that owns nothing is remembered after it has gone.
  static let memory = Duration.seconds(3600)
  /// How long a dispute with a peer that is there lasts before we give way.
  static let timeout = Duration.seconds(30)
  /// How far versions jump when we keep what is in use here.
  static let insistence: UInt32 = 10
  /// How many peers are asked for space of one range at the same time, if so many wait.
  static let askedMax = 8

  /// Starts from what was saved, or from nothing.
  ///
  /// If `saved` is of another range, its ring is given up, and what is held remains recorded. If it
  /// is of another name, that name's addresses are taken over.
  public init(
    _ settings: Settings, name: PeerName, uid: UInt64, nickname: String, saved: SavedAddresses,
    random: any RandomNumberGenerator & Sendable, now: Duration
  ) {
    self.settings = settings
    self.name = name
    self.nickname = nickname
    self.random = random
    self.now = now
    allocationRange = AddressRange(settings.range)
    ring = AddressRing(allocationRange: allocationRange)
    savedRing = ring
    majoritySeen = now
    allocations.allocationRange = allocationRange
    for held in saved.held.values { allocations.insert(held) }
    let earlierName = restore(saved)
    begin(uid: uid, vote: saved.allocationRange == nil ? saved.rows[RingChange.voteKey] : nil)
    if let earlierName, earlierName != name { takeOverRanges(earlierName) }
    (isRingSaved, isSpaceCurrent) = (false, false)
    settle()
  }

  /// Takes over what was saved about the ring; gives its owner's name.
  private mutating func restore(_ saved: SavedAddresses) -> PeerName? {
    for case .peer(let peer, let nickname) in saved.rows.values where peer != name {
      peers[peer] = KnownPeer(nickname: nickname, wasHere: true, goneSince: now)
    }
    guard let row = saved.rows[RingChange.ringKey] else { return nil }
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
    // Others may know better what is ours by now: somebody may have taken it for lost, and the
    // saved state may be an old copy.
    if ring.owners != [owner] || !peers.isEmpty { listensUntil = now + settings.listensFirst }
    return owner
  }

  private mutating func begin(uid: UInt64, vote: RingRow?) {
    guard ring.isEmpty else { return }
    switch settings.start {
    case .observer: break
    case .seed(let peers):
      ring = AddressRing(allocationRange: allocationRange, dividedAmong: peers)
      // This may not be the first start.
      if ring.owners != [name] { listensUntil = now + settings.listensFirst }
    case .consensus(let peerCount):
      // An elector that forgot its vote could help two rings into being.
      if case .vote(let elector, let vote) = vote, elector.name == name {
        election = PaxosElection(me: elector, peerCount: peerCount)
        election?.votes[elector] = vote
      } else {
        election = PaxosElection(me: PaxosNodeID(name, uid: uid), peerCount: peerCount)
      }
    }
  }

  /// Peers that are gone for so long are taken over from now on; nil: by `takeOver` only.
  public mutating func setTakeover(after time: Duration?) {
    guard settings.takesOverAfter != time else { return }
    settings.takesOverAfter = time
    majoritySeen = now
  }

  /// Whether the range is divided; `establish` sees to it.
  public var hasRing: Bool { !ring.isEmpty }

  mutating func advance(to now: Duration) { self.now = max(self.now, now) }

  /// Draws consequences after anything has changed.
  mutating func settle() {
    reclaim()
    updateSpace()
    serve()
    plan()
  }
}

extension RingRow {
  /// Whether the row is void without its ring; peers remain known.
  fileprivate var isOfRing: Bool {
    if case .peer = self { false } else { true }
  }
}
