// SPDX-License-Identifier: Apache-2.0

import Inet

/// A TCP session with another peer, from the first byte on.
///
/// It is a stranger's until the other end has presented itself; then it has a `peering`, is part of
/// the topology and its overlays may send: registered and confirmed in one step.
struct MeshConnection: Sendable {
  /// What there is once the other end has presented itself.
  struct Peering: Sendable {
    /// How it did.
    let features: HandshakeFeatures
    /// The connection's number, the same at both ends.
    let uid: UInt64
    /// The overlays.
    var overlay: OverlaySelector
    /// Moves it to another password, if the other end can.
    var reauthentication: Reauthentication?
    /// Whether one of them works.
    var isEstablished = false
    /// Bounds the lines in the log about which of them carries frames.
    var choiceNotes = LogBudget(countMax: 10, pause: .seconds(5))
    /// Whether so much waits to be sent that what can be told together later is.
    var isCongested = false
    /// Channels whose whole state the other end is told then.
    var owedChannels: Set<GossipChannel> = []
    /// When the next heartbeat of the TCP session is due.
    var heartbeatAt: MeshInstant
    /// Whether both ends have the feature `quiet`.
    var isQuiet: Bool = false
    /// How long the other end may be silent.
    var silenceMax: Duration = MeshTiming.silence

    /// A heartbeat of the session came, which may say in how many seconds the next one does.
    mutating func handleHeartbeat(_ payload: [UInt8]) {
      guard isQuiet, let seconds = payload.first else { return }
      silenceMax = max(MeshTiming.silence, .seconds(2 * Int(seconds)))
    }

    /// Lets the overlays do something, where they are; whether the data plane has to know of it.
    mutating func letOverlay(
      at probeIntervals: ProbeIntervals, _ work: (inout OverlaySelector) -> [OverlayEffect]
    ) -> (effects: [OverlayEffect], isNew: Bool) {
      overlay.setProbeIntervals(probeIntervals)
      let before = (overlay.fastdpLink, overlay.sleeveLink, overlay.chosen)
      let effects = work(&overlay)
      return (effects, before != (overlay.fastdpLink, overlay.sleeveLink, overlay.chosen))
    }
  }

  /// The two ends.
  let remote: UnderlaySocketAddress
  let local: UnderlaySocketAddress
  /// The target that it was dialled for; nil if the other end dialled.
  let dialed: UnderlaySocketAddress?
  /// Our half of the connection's number.
  let connectionID: UInt64
  /// Whether we trust the path.
  let isTrusting: Bool
  /// Our passwords when it began.
  let passwords: PasswordRing?
  /// When it began.
  let beganAt: MeshInstant
  /// The session.
  var codec: SessionCodec
  /// Who is there; nil: a stranger.
  var peering: Peering?
  /// What it waits for before it has a `peering`; nil: for nothing but the other end.
  var nameConflict: PendingNameConflict?
  /// Whether so much came that it can be the header and the flag of encryption.
  var hasHeader = false
  /// Bytes that came, as far as they decide about `hasHeader`.
  private var headerLength = 0
  /// When the last message came.
  private var receivedAt: MeshInstant
  /// When the last message, or heartbeat of an overlay, came.
  private(set) var seenAt: MeshInstant

  /// Whether the letters and versions came; a router of Weave Net that wants a password, or none,
  /// may reset the session before its flag has left.
  var hasGreeted: Bool { headerLength >= 7 }

  /// Whether we dialled.
  var isOutbound: Bool { dialed != nil }

  /// Begins a session.
  init(
    remote: UnderlaySocketAddress, local: UnderlaySocketAddress, dialed: UnderlaySocketAddress?,
    connectionID: UInt64,
    isTrusting: Bool, codec: SessionCodec, passwords: PasswordRing?, now: MeshInstant
  ) {
    self.remote = remote
    self.local = local
    self.dialed = dialed
    self.connectionID = connectionID
    self.isTrusting = isTrusting
    self.codec = codec
    self.passwords = passwords
    beganAt = now
    receivedAt = now
    seenAt = now
  }

  /// When the other end must have said something.
  var silenceDeadline: MeshInstant {
    if let silenceMax = peering?.silenceMax { return receivedAt.advanced(by: silenceMax) }
    if nameConflict != nil { return receivedAt.advanced(by: MeshTiming.silence) }
    return beganAt.advanced(by: hasHeader ? MeshTiming.handshake : MeshTiming.header)
  }

  /// When something is to be done.
  var nextDeadline: MeshInstant {
    guard let peering else { return nameConflict?.until ?? silenceDeadline }
    let own: MeshInstant = min(silenceDeadline, peering.heartbeatAt)
    return peering.overlay.nextDeadline.earlier(peering.reauthentication?.nextDeadline).earlier(own)
      ?? own
  }

  /// Bytes came, perhaps of a header: five letters, two versions and the flag of encryption.
  mutating func countHeader(_ count: Int) {
    guard !hasHeader else { return }
    headerLength += count
    hasHeader = headerLength >= 8
  }

  /// Frames pass from now on.
  mutating func establish() {
    guard let due = peering?.heartbeatAt else { return }
    peering?.isEstablished = true
    peering?.heartbeatAt = max(due, beganAt.advanced(by: MeshTiming.heartbeat))
  }

  /// Whether the other end's heartbeats are late: those of the overlay, or until one works those of
  /// the session.
  func isSilent(at now: MeshInstant) -> Bool {
    guard let peering else { return false }
    guard !peering.isEstablished else { return peering.overlay.isOverdue(at: now) }
    let pause: Duration = peering.isQuiet ? MeshTiming.heartbeatPending : MeshTiming.heartbeat
    return receivedAt.duration(to: now) > pause + .seconds(1)
  }

  /// A message came.
  mutating func heard(now: MeshInstant) {
    receivedAt = now
    seenAt = now
  }

  /// A special frame came; only a heartbeat names the connection that it is of.
  mutating func seen(_ special: OverlayControlFrame, now: MeshInstant) {
    guard case .heartbeat(let uid, _) = special.content, uid == peering?.uid else { return }
    seenAt = now
  }
}

/// Those who dialled us and have not presented themselves yet, the first one first.
///
/// There are only so many at once, so that nobody who just connects uses up memory: the oldest one
/// leaves for the newest.
struct PendingHandshakes: Sendable {
  /// At once, of all hosts.
  static let countMax = 64
  /// At once, of one host.
  static let countMaxPerHost = 16

  private(set) var waiting: [(session: SessionIdentifier, host: UnderlayAddress)] = []

  /// Adds one; returns who has to leave.
  mutating func insert(
    _ session: SessionIdentifier, from address: UnderlayAddress
  ) -> SessionIdentifier? {
    // Who has one address of IPv6 has all of its /64.
    let host: UnderlayAddress =
      address.isIPv6 ? UnderlayAddress(IPv6Address(high: address.mapped.high, low: 0)) : address
    var leaving: Int?
    if waiting.count(where: { $0.host == host }) >= Self.countMaxPerHost {
      leaving = waiting.firstIndex { $0.host == host }
    } else if waiting.count >= Self.countMax {
      leaving = 0
    }
    let session = (session: session, host: host)
    defer { waiting.append(session) }
    return leaving.map { waiting.remove(at: $0).session }
  }

  /// Takes one out who is none any more.
  mutating func remove(_ session: SessionIdentifier) {
    waiting.removeAll { $0.session == session }
  }
}
