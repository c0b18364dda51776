// SPDX-License-Identifier: Apache-2.0

public import Inet
public import Sealing

/// One peer's mesh protocol state: connections, gossip, topology and dialling.
///
/// Each input runs to completion, and output is returned as effects. Only partial messages are
/// buffered, bounded per session by `SessionCodec` and in total by `Options.unfinishedLengthMax`.
public struct MeshStateMachine: Sendable {
  /// This host's mesh identity and configuration.
  public struct Options: Sendable {
    /// This host's peer name; never `.unknown`.
    public var name: PeerName
    /// A non-zero random number chosen at every daemon start.
    public var uid: UInt64
    public var nickname: String
    /// The mesh's TCP and UDP port.
    public var port: UInt16 = 6783
    /// This host's key and credential; nil disables authentication by host keys.
    public var identity: MeshIdentity?
    /// The shared mesh passwords. Without these or an identity, nothing is encrypted.
    public var passwords: PasswordRing?
    /// The primary password. Setting it removes all others.
    public var password: Password? {
      get { passwords?.primary }
      set { passwords = PasswordRing(newValue) }
    }
    /// The frame cipher suites in order of preference. Weave Net peers use `secretbox`.
    public var suites = CipherSuite.available
    /// Whether VXLAN can be encrypted with ESP, which requires AES.
    public var canUseESP = CipherSuite.aes256gcm.isAvailable
    /// The lifetime of a frame key.
    public var rekeyInterval = EncryptionParameters.rekeyInterval
    /// Whether to offer periodic new handshakes on sessions with host keys (feature `renewal`).
    public var renewsSessions: Bool = true
    /// Whether peers learned from the topology are dialled.
    public var hasDiscovery = true
    /// Whether frames may fall back to TCP (feature `stream`), which needs `MeshEffect.bridge`.
    public var hasFrameStreams: Bool = false
    /// Whether other peers may route frames through this host.
    public var relays: Bool = true
    /// The extra local UDP ports for NAT hole punching; nil disables NAT traversal altogether.
    public var traversalPorts: Range<UInt16>?
    /// Returns the UDP ports that a search must leave alone, because sockets have them.
    public var usedUDPPorts: @Sendable () -> Set<UInt16> = { [] }
    /// Further addresses at which peers can reach this host.
    public var addresses: [UnderlaySocketAddress] = []
    /// Whether frames use TCP even while UDP works.
    public var forcesTCP: Bool = false
    /// Whether VXLAN must stay ready on all links, which keeps idle links from resting.
    public var needsVXLAN: Bool = false
    /// The connection limit; 0 means unlimited.
    public var connectionCountMax = 500
    /// The byte limit on all buffered partial messages; beyond it, the fullest session is closed.
    public var unfinishedLengthMax = 128 << 20
    /// The underlay subnets within which frames are not encrypted.
    public var trustedSubnets: [UnderlayPrefix] = []
    /// The overlays that we offer; VXLAN is always preferred.
    public var overlays = OverlayKind.allCases
    /// Whether to send heartbeats to Weft peers every 2 s, detecting failures within 10 s.
    public var hasFastHeartbeats = true
    public var underlayMTU = 1500
    /// The host's address family if it is single-stack.
    public var onlyFamily: AddressFamily?
    /// The MTU of container interfaces.
    public var overlayMTU = 1376
    /// The gossip channels handled by local components. Other channels are only relayed.
    public var channels: Set<GossipChannel> = []
    /// The `channels` that are synchronised by digests. Their names must not contain spaces.
    public var digestedChannels: Set<GossipChannel> = []
    /// Whether to offer digests and the `quiet` feature, rather than gossip as Weave Net does.
    public var hasDigests: Bool = true
    /// Whether to advertise that our ports accept GSO packets.
    public var hasSegments: Bool = false
    /// The number of workers to advertise; nil disables spreading encrypted flows over lanes.
    public var workerCount: Int?
    /// Whether to advertise that the kernel fast path keeps forwarding while the daemon is down.
    public var outlivesDaemon: Bool = false
    /// The IPv6 prefix of container addresses, which all peers must share; nil without IPv6.
    public var prefix: ContainerIPv6Prefix?
    /// Whether to accept IPv6 sessions even on a dual-stack host with no password or IPv6 prefix.
    public var acceptsIPv6: Bool = true
    /// The initial ID of this host in VXLAN headers; nil picks a random one.
    public var shortID: ShortID?

    public init(name: PeerName, uid: UInt64, nickname: String) {
      self.name = name
      self.uid = uid
      self.nickname = nickname
    }
  }

  /// The current links and routes for the data plane.
  public internal(set) var forwarding: MeshForwardingState

  var options: Options
  var random: any RandomNumberGenerator & Sendable
  /// The time of the current input.
  var now = MeshInstant(nanoseconds: 0)
  /// The effects of the current input so far.
  var effects: [MeshEffect] = []
  /// Effects for channel owners. They come last because an owner may reply synchronously, and
  /// messages must be sent in the order of their encryption.
  var ownerEffects: [MeshEffect] = []
  /// Control frames to send after `forwardingChanged`.
  var probes: [OverlayProbe] = []
  /// Key exchange messages held until the data plane installs the keys: at most one offer and one
  /// confirmation per link.
  var heldKeyControls: [(session: SessionIdentifier, payload: [UInt8])] = []
  /// Whether the current input added to `heldKeyControls`.
  var areKeysAwaited = false
  var topology: Topology
  var forgottenPeers = RemovedPeerCache()
  /// Former neighbours that are still in the topology.
  var departures: [PeerName: PeerDisconnect] = [:]
  /// A period of short timers that opens when this host or a neighbour returns from a restart.
  var fastConvergence = FastConvergenceWindow()
  /// A period of short timers that opens on the first connection to an unreachable peer.
  var joining = FastConvergenceWindow()
  /// A period of short timers after gossip adds a peer, whose first link both ends announce.
  var newPeerWindow = FastConvergenceWindow()
  /// Whether gossip has mentioned a previous run of this peer.
  var isRestarted = false
  var overload = OverloadDetector()
  var routes: MeshRouteCache
  var topologyChannel = TopologyGossipScheduler()
  var wantedPeers = PendingPeerFetches()
  /// The anti-entropy state of each channel with digest support.
  var exchanges: [GossipChannel: DigestExchange] = [:]
  /// For each neighbour, the channels on which both ends support digests.
  var comparedChannels: [PeerName: Set<GossipChannel>] = [:]
  var longGossip = LargeGossipLimiter()
  /// Duplicate suppression for channels that are only relayed.
  var seen = GossipDeduplicationCache()
  var dialScheduler: DialScheduler
  var discoveryPacer = DiscoveryPacer()
  /// The time of the next connection attempt, if scheduled.
  var dialAt: MeshInstant?
  /// The cached result of `discover()`; nil if stale.
  var discoveredAddresses: [DiscoveredAddress]?
  var lostInboundPeers = LostInboundPeers()
  /// The neighbours from before the daemon's restart, whose addresses count as discovered.
  var formerPeers: [PeerName: UnderlaySocketAddress] = [:]
  var connections: [SessionIdentifier: MeshConnection] = [:]
  /// The registered session of each neighbour.
  var sessionOfPeer: [PeerName: SessionIdentifier] = [:]
  /// The source address of each neighbour whose session is inbound.
  var inboundHosts: [PeerName: UnderlayAddress] = [:]
  /// For each TCP stream that carries frames, the mesh session that the stream belongs to.
  var streamOwners: [SessionIdentifier: SessionIdentifier] = [:]
  /// Measures round-trip times to peers.
  var echoes = PeerEchoes()
  var authenticationFailures = AuthenticationFailures()
  var pendingHandshakes = PendingHandshakes()
  /// The sessions on hold for a duplicate peer name check.
  var contests: [SessionIdentifier] = []
  /// The state of end-to-end encryption with peers that are reached through relays.
  var relayed = RelayedPeers()
  var direct = DirectPeers()
  var paths = PathTables()
  var nameConflicts = PeerNameConflicts()
  var silentLinks = LateHeartbeatReports()
  var counts = MeshReport.Counts()
  var notes = LogRateLimiter()
  /// A lower bound on each connection's next deadline.
  var deadlines: [SessionIdentifier: MeshInstant] = [:]
  /// The earliest of `deadlines`.
  var connectionsDeadline: MeshInstant?
  /// The time of the next periodic gossip round; nil before the first input.
  var gossipAt: MeshInstant?
  /// The gossip rounds since the topology or the state of any channel last changed.
  var quietRoundCount: Int = 0
  /// Whether the dial scheduler needs to run.
  var isPlanNeeded = false
  /// Whether `forwarding` might be out of date.
  var isForwardingStale = false
  /// The sessions whose entry in `forwarding` is missing or may be outdated.
  var staleLinks: Set<SessionIdentifier> = []
  private var dialCount: UInt64 = 0

  public init(_ options: Options, random: any RandomNumberGenerator & Sendable) {
    var random = random
    let shortID = options.shortID ?? ShortID(truncating: random.next())
    let own = PeerDescription(
      name: options.name, nickname: options.nickname, uid: options.uid, version: 0,
      shortID: shortID, connections: [])
    self.options = options
    // The built-in channels cannot have an external owner.
    self.options.channels.subtract([.topology, .nameConflicts, .relayed, .paths])
    for channel in self.options.channels.intersection(options.digestedChannels) {
      exchanges[channel] = DigestExchange(channel)
    }
    self.random = random
    topology = Topology(own: own)
    routes = MeshRouteCache(topology)
    dialScheduler = DialScheduler(port: options.port)
    forwarding = MeshForwardingState(shortID: shortID, neighbours: [], peers: [], broadcast: [])
  }

  /// Processes one input and returns the effects to perform, in order.
  public mutating func handle(_ input: MeshInput, now: MeshInstant) -> [MeshEffect] {
    self.now = max(self.now, now)
    if gossipAt == nil { gossipAt = now.advanced(by: MeshTiming.gossip) }
    let former: MeshForwardingState = forwarding
    if !takeStreamEvent(input) { take(input) }
    settle()
    // A later step of the same input may have undone a change.
    if effects.contains(.forwardingChanged), forwarding == former {
      effects.removeAll { $0 == .forwardingChanged }
    }
    // The data plane must have a key before packets encrypted with it arrive.
    if areKeysAwaited { effects.append(.keysAwaited) }
    // It must also know a link before probes are sent on it.
    for probe in probes where sessionOfPeer[probe.peer] != nil || probe.route != nil {
      effects.append(.probe(probe))
      paths.tables[probe.peer]?.activity.countProbe()
    }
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
    case .bridged(let stream, let address): streamOpened(stream, bridge: address)
    case .closed(let session, let reason): closed(session, reason: reason)
    case .special(let special): receive(special)
    case .datagramTooLong(let destination, let pathMTU): tooLong(destination, pathMTU: pathMTU)
    case .underlayMTU(let mtu): underlayChanged(mtu)
    case .nat64(let prefix):
      (dialScheduler.nat64, isPlanNeeded, direct.isStale) = (prefix, true, true)
    case .onlyFamily(let family): (options.onlyFamily, isPlanNeeded) = (family, true)
    case .addresses(let addresses, let networks):
      (direct.addresses, paths.networks, direct.isStale) = (addresses, networks, true)
    case .sources(let sources): sourcesChanged(sources)
    case .needsVXLAN(let isNeeded): setNeedsVXLAN(isNeeded)
    case .traffic(let counts): recordTraffic(counts)
    case .relayedTraffic(let names): recordRelayedTraffic(from: names)
    case .canSearchPorts(let can): (direct.canSearch, direct.isStale) = (can, true)
    case .overlayMTU(let mtu): overlayChanged(mtu)
    case .keyUsed(let peer, let overlay): keyUsed(peer, overlay)
    case .sleeveTraffic(let peers, let time): recordSleeveTraffic(from: peers, since: time)
    case .keysRead(let peers): keysRead(except: peers)
    case .passwords(let passwords): passwordsChanged(passwords)
    case .passwordsDropped: passwordsDropped()
    case .identity(let identity): identityChanged(identity)
    case .congested(let session, let isCongested): congestionChanged(session, isCongested)
    case .sendGossip(let channel, let payload, let audience):
      if audience == .everybody { quietRoundCount = 0 }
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
    case .formerPeers(let peers): (formerPeers, isPlanNeeded) = (peers, true)
    case .redirect(let target):
      dialScheduler.redirect(target, now: self.now)
      isPlanNeeded = true
    case .forget(let targets):
      dialScheduler.forget(targets)
      isPlanNeeded = true
    }
  }

  /// Performs the deferred work at the end of every input.
  private mutating func settle() {
    if !contests.isEmpty { resolveNameConflicts() }
    settleForwarding(isChanged: effects.contains(.forwardingChanged))
    // A choice of path can change links and routes, which in turn are candidates.
    for _ in 0..<4 where direct.isStale || paths.deadlines.values.contains(where: { $0 <= now }) {
      settlePaths()
      settleForwarding(isChanged: false)
    }
    describeWanted()
    queryOwners()
  }

  private mutating func settleForwarding(isChanged: Bool) {
    if routes.dueAt.isDue(now) { calculateRoutes() }
    if isPlanNeeded { dialDueCandidates() }
    let count: Int = effects.count
    if isForwardingStale { renewForwarding() } else if !staleLinks.isEmpty { renewLinks() }
    if relayed.deadline.isDue(now) || (hasIdentity && (isChanged || effects.count > count)) {
      maintainRelayedPeers()
    }
  }

  mutating func nextOutboundSession() -> SessionIdentifier {
    dialCount += 1
    return SessionIdentifier(dialCount)
  }

  /// Logs a message, subject to the rate limit for `cause`.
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
