// SPDX-License-Identifier: Apache-2.0

import Inet

/// The topology, the routes that follow from it, and the delivery of all gossip channels
/// (docs/internals/gossip.md).
///
/// Knows a session only as a `Neighbour` to which messages are sent.
struct GossipMachine: Sendable {
  enum Output: Sendable {
    /// A message on a channel that another part of the mesh owns.
    case delivered(GossipMessage)
    case routesCalculated
    case peersForgotten([PeerName])
    /// Answer with `sendSilentLinks`.
    case silentLinksWanted(by: PeerName)
  }

  struct Neighbour: Sendable {
    let session: SessionIdentifier
    let uid: UInt64
    let readsIPv6: Bool
    /// The channels on which both ends support digests.
    let comparedChannels: Set<GossipChannel>
    var isDistant: Bool = false
    /// Whether the link sends only keepalives while it is idle.
    var rests: Bool = false
    var hasProvedKey: Bool = false
    /// Whether the session's certificate is that of a limited host.
    var isLimited: Bool = false
    /// Whether the send queue is backed up, so that gossip is deferred.
    var isCongested: Bool = false
    /// The channels to resynchronise when congestion clears.
    var channelsToResync: Set<GossipChannel> = []
  }

  var outputs: [Output] = []
  var neighbours: [PeerName: Neighbour] = [:]
  var topology: Topology
  var routes: MeshRouteCache
  var forgottenPeers = RemovedPeerCache()
  /// A period of short timers that opens when this host or a neighbour returns from a restart.
  var fastConvergence = FastConvergenceWindow()
  /// A period of short timers that opens on the first connection to an unreachable peer.
  var joining = FastConvergenceWindow()
  /// A period of short timers after gossip adds a peer, whose first link both ends announce.
  var newPeerWindow = FastConvergenceWindow()
  /// Whether gossip has mentioned a previous run of this peer.
  var isRestarted = false
  var topologyChannel = TopologyGossipScheduler()
  var wantedPeers = PendingPeerFetches()
  /// The anti-entropy state of each channel with digest support.
  var exchanges: [GossipChannel: DigestExchange] = [:]
  var longGossip = LargeGossipLimiter()
  /// Duplicate suppression for channels that are only relayed.
  var seen = GossipDeduplicationCache()
  var silentLinks = LateHeartbeatReports()
  /// The time of the next periodic gossip round; nil before the first input.
  var gossipAt: MeshInstant?
  /// The gossip rounds since the topology or the state of any channel last changed.
  var quietRoundCount: Int = 0

  init(_ options: MeshStateMachine.Options, shortID: ShortID) {
    topology = Topology(
      own: PeerDescription(
        name: options.name, nickname: options.nickname, uid: options.uid, version: 0,
        shortID: shortID, connections: []))
    routes = MeshRouteCache(topology)
    for channel in options.channels.intersection(options.digestedChannels) {
      exchanges[channel] = DigestExchange(channel)
    }
  }

  // MARK: Timers

  /// When to call `advance`, and `calculateRoutes` if the routes are due.
  var deadline: MeshInstant? {
    gossipAt.earlier(topologyChannel.nextDeadline).earlier(routes.dueAt).earlier(responseDeadline)
      .earlier(longGossip.dueAt)
  }

  /// Spaces out announcements and route calculations on an overloaded host.
  mutating func setBackoff(_ backoff: Duration) {
    (routes.backoff, topologyChannel.backoff) = (backoff, backoff)
  }

  mutating func advance(_ context: inout MeshContext) {
    if responseDeadline.isDue(context.now) { expireRequests(&context) }
    if let debt = longGossip.takeDeferredSend(now: context.now),
      compares(debt.channel, with: debt.neighbour)
    {
      offerState(of: debt.channel, to: debt.neighbour, &context)
    }
    if topologyChannel.collectAt.isDue(context.now) { collectGarbage(&context) }
    if topologyChannel.updatesAt.isDue(context.now) { sendUpdates(&context) }
    if let names = topologyChannel.takeAnnouncement(now: context.now) { announce(names, &context) }
    if let due = gossipAt, due <= context.now {
      let next = due.advanced(by: MeshTiming.gossip)
      gossipAt = next > context.now ? next : context.now.advanced(by: MeshTiming.gossip)
      gossipEverything(&context)
    }
  }
}
