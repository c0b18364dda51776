// SPDX-License-Identifier: Apache-2.0

public import Inet
public import Sealing

/// The mesh of one peer: connections, gossip, topology, and what to dial.
///
/// Every input is dealt with to its end at once. Nothing waits in here but bytes of unfinished
/// messages, which `SessionCodec` bounds for each and `Options.unfinishedLengthMax` for all: what
/// is to be sent becomes an effect immediately.
public struct MeshStateMachine: Sendable {
  /// What the configuration says, and what is drawn at the start.
  public struct Options: Sendable {
    /// Our name; never unknown.
    public var name: PeerName
    /// Drawn at every start; never 0.
    public var uid: UInt64
    /// What our people call us.
    public var nickname: String
    /// The port of TCP and UDP.
    public var port: UInt16 = 6783
    /// The secrets of the whole mesh; nil: nothing is encrypted.
    public var passwords: PasswordRing?
    /// The primary one of them; setting it leaves no other one.
    public var password: Password? {
      get { passwords?.primary }
      set { passwords = PasswordRing(newValue) }
    }
    /// How frames may be sealed, best first; peers of Weave have `secretbox`.
    public var suites = CipherSuite.available
    /// Whether VXLAN may be sealed, which takes AES.
    public var canUseESP = CipherSuite.aes256gcm.isAvailable
    /// How long a key for frames is used.
    public var rekeyInterval = EncryptionParameters.rekeyInterval
    /// Whether peers of peers are dialled.
    public var hasDiscovery = true
    /// Connections at most; 0: no limit.
    public var connectionCountMax = 500
    /// Bytes of unfinished messages of all connections together, beyond which the connection with
    /// most of them is ended.
    public var unfinishedLengthMax = 128 << 20
    /// Paths to these need no encryption of frames.
    public var trustedSubnets: [UnderlayPrefix] = []
    /// The overlays that we offer; VXLAN is always preferred.
    public var overlays = OverlayKind.allCases
    /// Whether heartbeats to other Weft peers come every 2 s, so that a death shows within 10 s.
    public var isLively = true
    /// What the underlay carries in one piece, in bytes with all headers.
    public var underlayMTU = 1500
    /// As `MeshInput.onlyFamily`.
    public var onlyFamily: AddressFamily?
    /// Bytes of an IP packet of our containers.
    public var overlayMTU = 1376
    /// Those that have an owner beside the machine; all others are passed on.
    public var channels: Set<GossipChannel> = []
    /// Those of them whose owners answer `MeshEffect.digestWanted`; their names have no blank.
    public var digestedChannels: Set<GossipChannel> = []
    /// Whether digests and the feature `quiet` are offered; without, it talks as Weave Net does.
    public var hasDigests: Bool = true
    /// Whether our ports take GSO packets, which neighbours are told.
    public var hasSegments: Bool = false
    /// Whether our kernel carries frames without this process, which neighbours are told.
    public var outlivesDaemon: Bool = false
    /// That of containers' addresses of IPv6, which all peers are to share; nil: there are none.
    public var prefix: ClusterPrefix?
    /// Whether it takes sessions over IPv6 even if it has IPv4, and no password or prefix.
    public var acceptsIPv6: Bool = true
    /// The short number to begin with; nil: any.
    public var shortID: ShortID?

    /// The defaults, for a peer.
    public init(name: PeerName, uid: UInt64, nickname: String) {
      self.name = name
      self.uid = uid
      self.nickname = nickname
    }
  }

  /// What the data plane has to know now.
  public internal(set) var forwarding: MeshForwarding

  /// As given, but for lengths, which may change.
  var options: Options
  var random: any RandomNumberGenerator & Sendable
  /// The time of the input that is being dealt with.
  var now = MeshInstant(nanoseconds: 0)
  /// What has come of it so far.
  var effects: [MeshEffect] = []
  /// What owners of channels are told, after all else: they may answer at once, and what is sent
  /// then was sealed after what is sent now.
  var ownerEffects: [MeshEffect] = []
  /// What is to be sent over links, after `forwarding` was told.
  var probes: [OverlayProbe] = []
  /// Overlay control messages about keys that `forwarding` has and the data plane may not use yet;
  /// at most an offer and a confirmation for each overlay of a connection.
  var heldKeyControls: [(session: SessionIdentifier, payload: [UInt8])] = []
  /// Whether one of them has come with this input.
  var areKeysAwaited = false
  var topology: Topology
  var forgottenPeers = RemovedPeerCache()
  /// Of peers that are in the topology and no neighbours any more.
  var departures: [PeerName: PeerDisconnect] = [:]
  /// Begins when we or a neighbour are back from a restart.
  var fastConvergence = FastConvergenceWindow()
  /// Begins with the first connection to a peer that no way leads to.
  var joining = FastConvergenceWindow()
  /// Whether somebody has told us of a process before us with our name.
  var isRestarted = false
  var routes: MeshRoutes
  var topologyChannel = TopologyChannel()
  var wantedPeers = PendingPeerFetches()
  /// Of each channel whose owner has digests.
  var exchanges: [GossipChannel: DigestExchange] = [:]
  /// For each neighbour, the channels of which both ends have digests.
  var comparedChannels: [PeerName: Set<GossipChannel>] = [:]
  var longGossip = LargeGossipLimiter()
  /// Gossip of channels that we only pass on.
  var seen = SeenPayloads()
  var dialScheduler: DialScheduler
  /// When it has somebody to dial; nil: not before something else happens.
  var dialAt: MeshInstant?
  /// Where peers are said to be that were no neighbours then; nil: it is to be found out again.
  var discoveredAddresses: [DiscoveredAddress]?
  var lostInboundPeers = LostInboundPeers()
  /// Every TCP session there is.
  var connections: [SessionIdentifier: MeshConnection] = [:]
  /// Those of them that belong to the topology.
  var sessionOfPeer: [PeerName: SessionIdentifier] = [:]
  var pendingHandshakes = PendingHandshakes()
  /// Sessions whose peers have names of others that we are connected with.
  var contests: [SessionIdentifier] = []
  var nameConflicts = PeerNameConflicts()
  var silentLinks = LateHeartbeatReports()
  var counts = MeshReport.Counts()
  var notes = LogRateLimiter()
  /// When each connection has something to do, or earlier.
  var deadlines: [SessionIdentifier: MeshInstant] = [:]
  /// The first of them.
  var connectionsDeadline: MeshInstant?
  /// When everything that is known is told again; nil before the first input.
  var gossipAt: MeshInstant?
  /// Whether somebody might have to be dialled.
  var isPlanNeeded = false
  /// Whether `forwarding` might be out of date.
  var isForwardingStale = false
  /// The sessions that are new in it, or whose links might be.
  var staleLinks: Set<SessionIdentifier> = []
  private var dialCount: UInt64 = 0

  /// A mesh with nobody in it.
  public init(_ options: Options, random: any RandomNumberGenerator & Sendable) {
    var random = random
    let shortID = options.shortID ?? ShortID(truncating: random.next())
    let own = PeerDescription(
      name: options.name, nickname: options.nickname, uid: options.uid, version: 0,
      shortID: shortID, connections: [])
    self.options = options
    // These are the machine's own.
    self.options.channels.subtract([.topology, .nameConflicts])
    for channel in self.options.channels.intersection(options.digestedChannels) {
      exchanges[channel] = DigestExchange(channel)
    }
    self.random = random
    topology = Topology(own: own)
    routes = MeshRoutes(topology)
    dialScheduler = DialScheduler(port: options.port)
    forwarding = MeshForwarding(shortID: shortID, neighbours: [], peers: [], broadcast: [])
  }

  /// Takes one input; the effects are to be carried out in order.
  public mutating func handle(_ input: MeshInput, now: MeshInstant) -> [MeshEffect] {
    self.now = max(self.now, now)
    if gossipAt == nil { gossipAt = now.advanced(by: MeshTiming.gossip) }
    take(input)
    settle()
    // The data plane has to use a key before something comes that is sealed with it.
    if areKeysAwaited { effects.append(.keysAwaited) }
    // And to know a link before something is sent over it.
    for probe in probes where sessionOfPeer[probe.peer] != nil { effects.append(.probe(probe)) }
    effects += ownerEffects
    defer {
      effects = []
      ownerEffects = []
      probes = []
      areKeysAwaited = false
    }
    return effects
  }

  private mutating func take(_ input: MeshInput) {
    switch input {
    case .accepted(let session, let remote, let local):
      accept(session, remote: remote, local: local)
    case .dialed(let session, let remote, let local): dialed(session, remote: remote, local: local)
    case .dialFailed(let session, let reason): dialFailed(session, reason: reason)
    case .received(let session, let bytes): receive(bytes, on: session)
    case .closed(let session, let reason): closed(session, reason: reason)
    case .special(let special): receive(special)
    case .datagramTooLong(let destination, let pathMTU): tooLong(destination, pathMTU: pathMTU)
    case .underlayMTU(let mtu): underlayChanged(mtu)
    case .onlyFamily(let family): (options.onlyFamily, isPlanNeeded) = (family, true)
    case .overlayMTU(let mtu): overlayChanged(mtu)
    case .keyUsed(let peer, let overlay): keyUsed(peer, overlay)
    case .keysRead(let peers): keysRead(except: peers)
    case .passwords(let passwords): passwordsChanged(passwords)
    case .congested(let session, let isCongested): congestionChanged(session, isCongested)
    case .sendGossip(let channel, let payload, let audience):
      if options.channels.contains(channel) { emit(channel, [payload], to: audience) }
    case .refuse(let message, let problem): refuse(message, problem: problem)
    case .digest(let channel, let digest): take(digest, of: channel)
    case .deadline: advance()
    case .silentLinksWanted: requestSilentLinks()
    case .connect(let targets, let isReplacing):
      dialScheduler.connect(targets, isReplacing: isReplacing, now: self.now)
      isPlanNeeded = true
    case .peerIsBack(let peer, let address):
      if let address, sessionOfPeer[peer] == nil {
        lostInboundPeers.record(peer, at: address, now: self.now)
      }
      dialScheduler.retryNow(peer, now: self.now)
      isPlanNeeded = true
    case .redirect(let target):
      dialScheduler.redirect(target, now: self.now)
      isPlanNeeded = true
    case .forget(let targets):
      dialScheduler.forget(targets)
      isPlanNeeded = true
    }
  }

  /// Deals with what inputs of any kind may have left to do.
  private mutating func settle() {
    if !contests.isEmpty { resolveNameConflicts() }
    if routes.dueAt.isDue(now) { calculateRoutes() }
    if isPlanNeeded { dialDueCandidates() }
    if isForwardingStale { renewForwarding() } else if !staleLinks.isEmpty { renewLinks() }
    describeWanted()
    queryOwners()
  }

  /// Dials what the connection maker wants to be dialled.
  private mutating func dialDueCandidates() {
    isPlanNeeded = false
    if discoveredAddresses == nil, options.hasDiscovery { discoveredAddresses = discover() }
    for address in dialScheduler.plan(dialSchedulerState(withDiscovery: true), now: now) {
      dialCount += 1
      let session = SessionIdentifier(dialCount)
      dialScheduler.dialing(address, session)
      effects.append(.dial(session, address))
    }
    dialAt = dialScheduler.nextDeadline(dialSchedulerState(withDiscovery: false))
  }

  /// Writes a line into the log, unless whoever is the cause made us write too many.
  mutating func record(
    _ cause: LogRateLimiter.Cause, _ level: MeshLogMessage.Level, _ text: String,
    _ details: [String: String]
  ) {
    guard let suppressed = notes.admit(cause, now: now) else { return }
    var details = details.mapValues(\.humanReadable)
    if suppressed > 0 { details["suppressed"] = String(suppressed) }
    effects.append(.note(MeshLogMessage(level, text, details)))
  }
}
