// SPDX-License-Identifier: Apache-2.0

public import Inet
import Sealing
import Telemetry

/// One peer's mesh protocol. Passes each input to the state machine that it concerns, and the
/// outputs of that machine to the others.
///
/// Each input runs to completion, and output is returned as effects. Only partial messages are
/// buffered, bounded per session by `SessionCodec` and in total by `Options.unfinishedLengthMax`.
public struct MeshStateMachine: Sendable {
  /// The number of peers from which dials and gossip are paced.
  private static let pacedPeerCount: Int = 16

  /// The current links and routes for the data plane.
  public internal(set) var forwarding: MeshForwardingState
  /// Whether `forwarding` might be out of date.
  var isForwardingStale = false
  /// The sessions whose entry in `forwarding` is missing or may be outdated.
  var staleLinks: Set<SessionIdentifier> = []

  var context: MeshContext
  var sessions = SessionMachine()
  var gossip: GossipMachine
  var dialling: DialMachine
  var nameConflicts = NameConflictMachine()
  var paths = PathMachine()
  var surveys = SurveyMachine()
  var relayed = EndToEndMachine()
  var gate = LimitedHostGate()
  var tunnels = TunnelMachine()
  /// Limits how often a connection is given up for a new peer.
  var evictionBudget = TokenBucket(countMax: 8, pause: .seconds(1))

  public init(_ options: Options, random: any RandomNumberGenerator & Sendable) {
    context = MeshContext(options: options, random: random)
    // The built-in channels cannot have an external owner.
    context.options.channels.subtract([.topology, .nameConflicts, .relayed, .paths, .tunnels])
    let shortID: ShortID =
      if let fixed = options.shortID { fixed } else { ShortID(truncating: context.random.next()) }
    gossip = GossipMachine(context.options, shortID: shortID)
    dialling = DialMachine(port: options.port)
    forwarding = MeshForwardingState(shortID: shortID, neighbours: [], peers: [], broadcast: [])
    gossip.renewLimitedHosts(&context)
    nextDeadline = earliestDeadline
  }

  var view: MeshView {
    MeshView(
      options: context.options, now: context.now, sessions: sessions, topology: gossip.topology,
      routes: gossip.routes,
      forwarding: forwarding, hasDiscoveryBacklog: dialling.hasDiscoveryBacklog(context))
  }

  /// When to deliver `MeshInput.deadline`, if at all. Stored, so that reading it from a class's
  /// property does not copy the machine.
  public private(set) var nextDeadline: MeshInstant?

  private var earliestDeadline: MeshInstant? {
    sessions.deadline.earlier(gossip.deadline).earlier(dialling.deadline)
      .earlier(nameConflicts.deadline).earlier(paths.deadline).earlier(relayed.deadline)
      .earlier(tunnels.deadline).earlier(surveys.deadline)
  }

  /// Sets the lifetime of frame keys for future connections.
  public mutating func setRekeyInterval(_ interval: Duration) {
    context.options.rekeyInterval = interval
  }

  /// Makes future sessions with these peers number their sleeve keys after the given identifiers.
  public mutating func avoidKeyIdentifiers(_ identifiers: [PeerName: UInt32]) {
    context.options.keyIdentifiersInUse = identifiers
  }

  /// Processes one input and returns the effects to perform, in order.
  public mutating func handle(_ input: MeshInput, now: MeshInstant) -> [MeshEffect] {
    context.now = max(context.now, now)
    if gossip.gossipAt == nil { gossip.gossipAt = now.advanced(by: MeshTiming.gossip) }
    let former: MeshForwardingState = forwarding
    if !sessions.takeStreamEvent(input, &context) { take(input) }
    settle()
    // A later step of the same input may have undone a change.
    if context.effects.contains(.forwardingChanged), forwarding == former {
      context.effects.removeAll { $0 == .forwardingChanged }
    }
    if context.effects.contains(.forwardingChanged) { surveys.forgetOutdated(paths, view) }
    // The data plane must have a key before packets encrypted with it arrive.
    if context.areKeysAwaited { context.effects.append(.keysAwaited) }
    context.areKeysAwaited = false
    // It must also know a link before probes are sent on it.
    for probe in context.probes.takeAll()
    where sessions.sessionOfPeer[probe.peer] != nil || probe.route != nil {
      context.effects.append(.probe(surveys.prepare(probe)))
      paths.countProbe(probe)
    }
    nextDeadline = earliestDeadline
    return context.effects.takeAll() + context.ownerEffects.takeAll()
  }

  /// Runs all expired timers.
  mutating func advance() {
    if let due = earliestDeadline, due <= context.now {
      context.overload.record(lateness: due.duration(to: context.now), now: context.now)
    }
    gossip.setBackoff(context.overloadBackoff)
    resolveNameConflicts()
    sessions.advance(&context)
    dispatch()
    if paths.echoes.dueAt.isDue(context.now) {
      paths.sendEchoRequests(view, &context)
      updateRelayMarker()
      dispatch()
    }
    surveys.advance(&context)
    gossip.advance(&context)
    if dialling.deadline.isDue(context.now) { dialling.replan() }
  }

  /// Performs the deferred work at the end of every input.
  private mutating func settle() {
    dispatch()
    if !nameConflicts.heldSessions.isEmpty { resolveNameConflicts() }
    context.isPaced = gossip.topology.peers.count >= Self.pacedPeerCount
    settleForwarding()
    // A choice of path can change links and routes, which in turn are candidates.
    var passesLeft: Int = 4
    while passesLeft > 0, paths.hasWork(at: context.now) {
      passesLeft -= 1
      settlePaths()
      settleForwarding()
    }
    gossip.describeWanted(&context)
    gossip.queryOwners(&context)
    dispatch()
  }

  private mutating func settlePaths() {
    let due: [PeerName] = paths.reconcile(view, &context)
    for name in due {
      paths.advancePaths(to: name, view, &context)
      dispatch()
      paths.publish(name, view, &context)
      dispatch()
    }
  }

  private mutating func settleForwarding() {
    if gossip.routes.dueAt.isDue(context.now) {
      gossip.calculateRoutes(context)
      dispatch()
    }
    if tunnels.deadline.isDue(context.now) {
      tunnels.maintain(view, &context)
      dispatch()
    }
    if dialling.isPlanNeeded {
      dialling.dialDueCandidates(answering: paths.answeringAddresses(view), view, &context)
    }
    let count: Int = context.effects.count
    if isForwardingStale { renewForwarding() } else if !staleLinks.isEmpty { renewLinks() }
    let isChanged: Bool = context.effects.count > count
    if relayed.deadline.isDue(context.now) || (isChanged && hasIdentity) { renewEndToEnd() }
  }
}
