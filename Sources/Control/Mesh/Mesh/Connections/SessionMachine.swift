// SPDX-License-Identifier: Apache-2.0

import Inet

/// The TCP sessions with neighbours: their handshakes, keys, overlay links and frame streams.
///
/// Knows nothing of the topology, and reports what concerns other parts in `outputs`.
struct SessionMachine: Sendable {
  enum Output: Sendable {
    /// A handshake has made the peer a neighbour.
    case added(SessionIdentifier, MeshConnection)
    /// The first overlay link to a neighbour works.
    case established(PeerName)
    /// A neighbour that connected with a password has proved its key.
    case authenticated(PeerName)
    case ended(SessionIdentifier, MeshConnection, SessionCloseReason)
    /// A neighbour is replacing a session that it has lost.
    case peerMoved
    /// The data plane needs a session's links again.
    case linkChanged(SessionIdentifier, PeerName)
    /// One end has begun or ceased to want frames over TCP.
    case demandChanged(PeerName)
    /// This host's outside addresses, or the neighbours that need a direct path, may differ.
    case traversalChanged
    case pathMessage(PathMessage, from: PeerName)
  }

  /// What a new session's handshake tells the peer, besides the options.
  struct Greeting {
    let shortID: ShortID?
    /// The networks that the underlay interface is directly connected to.
    var networks: [UnderlayPrefix] = []
    /// The UID of the last connection to the dialled address, which the peer may still hold.
    var replacedConnection: UInt64?
  }

  var outputs: [Output] = []
  var connections: [SessionIdentifier: MeshConnection] = [:]
  /// The registered session of each neighbour.
  var sessionOfPeer: [PeerName: SessionIdentifier] = [:]
  /// The source address of each neighbour whose session is inbound.
  var inboundHosts: [PeerName: UnderlayAddress] = [:]
  /// For each TCP stream that carries frames, the mesh session that the stream belongs to.
  var streamOwners: [SessionIdentifier: SessionIdentifier] = [:]
  var pendingHandshakes = PendingHandshakes()
  var authenticationFailures = AuthenticationFailures()
  /// Key exchange messages held until the data plane installs the keys: at most one offer and one
  /// confirmation per link.
  var heldKeyControls: [(session: SessionIdentifier, payload: [UInt8])] = []
  /// The floods that this host wants; nil until known.
  var floodInterest: [UInt8]?
  /// The connection limits of the peers that have last refused a session for that reason.
  var fullPeers: [PeerName: Int] = [:]
  /// Whether any peer has more than sparse traffic.
  var isHostBusy: Bool = false
  /// A lower bound on each connection's next deadline.
  var deadlines: [SessionIdentifier: MeshInstant] = [:]
  /// When to call `advance`: the earliest of `deadlines`.
  private(set) var deadline: MeshInstant?

  var probeIntervals: ProbeIntervals { ProbeIntervals(neighbourCount: sessionOfPeer.count) }

  func isFull(_ options: MeshStateMachine.Options) -> Bool {
    options.connectionCountMax > 0 && sessionOfPeer.count >= options.connectionCountMax
  }

  func connection(with name: PeerName) -> MeshConnection? {
    sessionOfPeer[name].flatMap { connections[$0] }
  }

  /// Returns the matching sessions, sorted for deterministic output.
  func all(where predicate: (MeshConnection) -> Bool) -> [SessionIdentifier] {
    connections.filter { predicate($0.value) }.keys.sorted { $0.number < $1.number }
  }

  // MARK: Timers

  /// Records a connection's new deadline. The global deadline only moves earlier here, so that only
  /// the timer input scans all connections.
  mutating func deadlineChanged(of session: SessionIdentifier) {
    guard let next: MeshInstant = connections.update(session, { $0.nextDeadline }) else { return }
    deadlines[session] = next
    deadline = deadline.earlier(next)
  }

  mutating func advance(_ context: inout MeshContext) {
    let due: [SessionIdentifier] = deadlines.compactMap { $0.value <= context.now ? $0.key : nil }
    for session in due.sorted(by: { $0.number < $1.number }) {
      advance(session, &context)
      deadlines[session] = connections.update(session) { $0.nextDeadline }
    }
    deadline = deadlines.values.min()
  }

  private mutating func advance(_ session: SessionIdentifier, _ context: inout MeshContext) {
    guard let connection = connections[session] else { return }
    guard connection.silenceDeadline > context.now else { return endSilent(session, &context) }
    guard let peering = connection.peering else { return }
    guard !peering.upgrade.deadline.isDue(context.now) else {
      let problem: String =
        connection.credential == nil
        ? Self.keyRequired(of: peering.features.name) : "the peer did not renew the session's keys"
      return end(session, SessionCloseReason(refusal: .credential, problem: problem), &context)
    }
    if peering.upgrade.renewsAt.isDue(context.now) { renew(session, &context) }
    if peering.heartbeatAt <= context.now {
      let quiet: Duration =
        peering.isEstablished ? probeIntervals.sessionHeartbeat : MeshTiming.heartbeatPending
      let pause: Duration = peering.isQuiet ? quiet : MeshTiming.heartbeat
      connections[session]?.peering?.heartbeatAt = context.now.advanced(by: pause)
      let seconds = UInt8(clamping: pause.components.seconds)
      send(.heartbeat, peering.isQuiet ? [seconds] : [], on: session, &context)
    }
    // These are read first, because a connection that is still in use here would be copied.
    let isFallbackDue: Bool = peering.fallback?.nextDeadline.isDue(context.now) == true
    let isProofDue: Bool = peering.reauthentication?.nextDeadline.isDue(context.now) == true
    let isQueryDue: Bool = connection.reflection.queryAt.isDue(context.now)
    if peering.overlaySummary.nextDeadline.isDue(context.now) {
      withOverlay(of: session, &context) { $0.advance(now: $1) }
    }
    if isFallbackDue { maintainFallback(of: session, &context) }
    if isProofDue { withReauthentication(of: session, &context) { $0.advance(now: $1) } }
    if isQueryDue { queryReflection(on: session, &context) }
  }

  private mutating func endSilent(_ session: SessionIdentifier, _ context: inout MeshContext) {
    let problem: String =
      connections[session]?.peering.map {
        "no messages from the peer for \($0.silenceMax.components.seconds) s"
      } ?? "handshake timed out: is the remote host a Weft or Weave Net peer?"
    end(session, SessionCloseReason(refusal: .slow, problem: problem, isSilence: true), &context)
  }
}
