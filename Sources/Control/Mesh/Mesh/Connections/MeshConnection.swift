// SPDX-License-Identifier: Apache-2.0

import Inet

/// A TCP session with another peer. When the handshake completes it gains a `peering`, joins the
/// topology and starts its overlays.
///
/// Every dictionary lookup copies a connection, so the large members are `CopyOnWrite`.
struct MeshConnection: Sendable {
  /// The connection state that exists only after the handshake.
  struct PeerState: Sendable {
    @CopyOnWrite private(set) var features: HandshakeFeatures
    /// The connection UID, identical at both ends.
    let uid: UInt64
    @CopyOnWrite private(set) var overlay: OverlaySelector
    /// Spares the timers a copy of `overlay`.
    private(set) var overlaySummary = OverlaySelector.Summary()
    /// Password rotation state; nil if unsupported on this connection.
    @CopyOnWrite var reauthentication: Reauthentication?
    @CopyOnWrite var upgrade = SessionUpgrade()
    /// The state for sending frames over TCP while UDP fails; nil unless both ends support that.
    var fallback: TCPFallback?
    /// Whether an overlay has been confirmed to work.
    var isEstablished = false
    /// Rate-limits log messages about overlay changes.
    var choiceNotes = LogBudget(countMax: 10, pause: .seconds(5))
    /// When the next heartbeat of the TCP session is due.
    var heartbeatAt: MeshInstant
    /// Whether both ends support the `quiet` feature (adaptive heartbeat intervals).
    var isQuiet: Bool = false
    /// Whether both ends answer pings and `PathMessage`s, which needs encrypted sleeve.
    var isMeasured: Bool = false
    /// Whether the session is measured and leaves the local network of either end.
    var isDistant: Bool = false
    /// Whether the peer has said which floods it wants.
    var hasToldInterest: Bool = false
    /// The receive timeout of the TCP session.
    var silenceMax: Duration = MeshTiming.silence

    /// Adapts the receive timeout to the interval, in seconds, that a TCP heartbeat announces.
    mutating func handleHeartbeat(_ payload: [UInt8]) {
      guard isQuiet, let seconds = payload.first else { return }
      silenceMax = max(MeshTiming.silence, .seconds(2 * Int(seconds)))
    }

    /// Mutates the overlay selector in place. `isNew` is true if the data plane needs an update.
    mutating func updateOverlay(
      at probeIntervals: ProbeIntervals, now: MeshInstant,
      _ work: (inout OverlaySelector, MeshInstant) -> [OverlayEffect]
    ) -> (effects: [OverlayEffect], isNew: Bool) {
      var summary: OverlaySelector.Summary = overlaySummary
      defer { overlaySummary = summary }
      return overlay.update(at: probeIntervals, now: now, &summary, work)
    }
  }

  let remote: UnderlaySocketAddress
  let local: UnderlaySocketAddress
  /// The address that we dialled, or nil for an inbound connection.
  let dialed: UnderlaySocketAddress?
  /// Our random contribution to the connection UID.
  let connectionID: UInt64
  /// Whether the remote address is in a trusted subnet.
  let isTrusting: Bool
  /// Our passwords at the start of the session; nil if none was set.
  let passwords: PasswordRing?
  /// Whether our handshake said that the remote address is outside the local network.
  var isRouted: Bool = false
  let beganAt: MeshInstant
  @CopyOnWrite var codec: SessionCodec
  /// What the peer proved by Noise; nil for a password or open session.
  @CopyOnWrite var credential: PeerCredential?
  /// The certified nickname of a limited host; nil for any other peer.
  var limitedNickname: String?
  /// The peer's features and overlays; nil until the handshake completes.
  var peering: PeerState?
  var reflection = AddressReflection()
  /// Whether the handshake is complete, but waits for `NameConflictMachine`.
  var isOnHold: Bool = false
  /// The first bytes of an inbound connection; nil once the connection is known to be a session.
  var streamHello: [UInt8]?
  /// Whether enough bytes have arrived for the protocol header and encryption flag.
  var hasHeader = false
  /// The number of bytes received, counted until `hasHeader`.
  private var headerLength = 0
  /// When the last TCP message arrived.
  private var receivedAt: MeshInstant
  /// When the last TCP message or overlay heartbeat arrived.
  private(set) var seenAt: MeshInstant

  /// Whether the magic and version bytes have arrived. On an encryption mismatch, Weave Net may
  /// reset the session before sending its encryption flag.
  var hasGreeted: Bool { headerLength >= 7 }

  var isOutbound: Bool { dialed != nil }
  var isLimited: Bool { limitedNickname != nil }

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
    streamHello = dialed == nil ? [] : nil
    beganAt = now
    receivedAt = now
    seenAt = now
  }

  /// When the handshake or receive timeout expires.
  var silenceDeadline: MeshInstant {
    if let silenceMax = peering?.silenceMax { return receivedAt.advanced(by: silenceMax) }
    if isOnHold { return receivedAt.advanced(by: MeshTiming.silence) }
    return beganAt.advanced(by: hasHeader ? MeshTiming.handshake : MeshTiming.header)
  }

  var nextDeadline: MeshInstant {
    guard let peering else { return silenceDeadline }
    let own: MeshInstant = min(
      silenceDeadline, peering.heartbeatAt,
      peering.upgrade.deadline.earlier(peering.fallback?.nextDeadline) ?? silenceDeadline)
    return peering.overlaySummary.nextDeadline.earlier(peering.reauthentication?.nextDeadline)
      .earlier(own).earlier(reflection.queryAt).earlier(peering.upgrade.renewsAt) ?? own
  }

  /// Counts received bytes towards the 8-byte header: magic, two versions and the encryption flag.
  mutating func countHeader(_ count: Int) {
    guard !hasHeader else { return }
    headerLength += count
    hasHeader = headerLength >= 8
  }

  /// Marks the connection as able to forward frames.
  mutating func establish() {
    guard let due = peering?.heartbeatAt else { return }
    peering?.isEstablished = true
    let earliest: MeshInstant = beganAt.advanced(by: MeshTiming.heartbeat)
    peering?.heartbeatAt = max(due, earliest)
  }

  /// Whether the peer's heartbeats are late: overlay heartbeats once established, TCP heartbeats
  /// before.
  func isSilent(at now: MeshInstant) -> Bool {
    guard let peering else { return false }
    guard !peering.isEstablished else { return peering.overlay.isOverdue(at: now) }
    let pause: Duration = peering.isQuiet ? MeshTiming.heartbeatPending : MeshTiming.heartbeat
    return receivedAt.duration(to: now) > pause + .seconds(1)
  }

  /// Records the arrival of a TCP message.
  mutating func recordActivity(now: MeshInstant) {
    receivedAt = now
    seenAt = now
  }

  /// Records a control frame as proof of liveness if it is a heartbeat with this connection's UID.
  /// Returns false if the link is trusted, and the frame comes from another address.
  mutating func admit(_ special: OverlayControlFrame, now: MeshInstant) -> Bool {
    if special.source.address != remote.address, trustedAddress != nil { return false }
    if case .heartbeat(let uid, _) = special.content, uid == peering?.uid { seenAt = now }
    return true
  }
}

/// Inbound sessions that have not completed the handshake, oldest first. The list is bounded
/// against connection floods by evicting the oldest.
struct PendingHandshakes: Sendable {
  static let countMax = 64
  static let countMaxPerHost = 16

  private(set) var waiting: [(session: SessionIdentifier, host: UnderlayAddress)] = []

  /// Adds a session and returns the session to evict, if any.
  mutating func insert(
    _ session: SessionIdentifier, from address: UnderlayAddress
  ) -> SessionIdentifier? {
    // Treat an IPv6 /64 as one host.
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

  mutating func remove(_ session: SessionIdentifier) {
    waiting.removeAll { $0.session == session }
  }
}
