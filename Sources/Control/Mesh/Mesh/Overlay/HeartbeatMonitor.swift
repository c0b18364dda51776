// SPDX-License-Identifier: Apache-2.0

/// Tracks the bidirectional liveness of one overlay link.
///
/// Both ends send heartbeats over the overlay and acknowledge the first received one over TCP. The
/// link works while ours are acknowledged and the peer's keep arriving. After a timeout, Weft peers
/// retract the acknowledgement and renew it on recovery; Weave Net peers do neither.
struct HeartbeatMonitor: Sendable {
  /// The heartbeat interval while unacknowledged, for up to a minute.
  static let pauseFast = Duration.milliseconds(500)
  /// The first retry delay to a Weft peer, which may not have set up the link yet. Doubles up to
  /// `pauseFast`.
  static let pauseFirst = Duration.milliseconds(20)
  /// The steady-state heartbeat interval for Weave Net peers.
  static let pauseSlow = Duration.seconds(10)
  /// The steady-state heartbeat interval for Weft peers.
  static let weftInterval = Duration.seconds(2)
  /// The default heartbeat timeout.
  static let silenceMax = Duration.seconds(60)
  /// The heartbeat timeout for Weft peers, after the first heartbeat.
  static let weftTimeout = Duration.seconds(8)
  /// How long after a missed heartbeat a Weft peer times out.
  private static let weftGrace: Duration = weftTimeout - weftInterval

  enum DownReason: Sendable, Equatable {
    /// Heartbeats have not been confirmed in both directions yet.
    case unproven
    /// No heartbeat arrived within this timeout.
    case silence(Duration)
    /// The peer no longer receives our heartbeats.
    case unheard
  }

  private let hasFastHeartbeats: Bool
  /// The longest interval between the peer's heartbeats.
  private let peerInterval: Duration
  /// Replaces the steady-state interval of our heartbeats while it is set.
  var longPause: Duration?
  /// When the peer's latest heartbeat arrived.
  private var heardAt: MeshInstant?
  /// Whether the peer has acknowledged our heartbeats.
  private(set) var isAcknowledged = false
  /// Whether the peer's heartbeats are arriving.
  private(set) var isHeard = false
  /// Whether the heartbeat timeout has expired.
  private(set) var isSilent = false
  /// Why the link is down; meaningless while it works.
  private(set) var problem = DownReason.unproven
  /// When the next heartbeat is due; nil before the first.
  private(set) var beatAt: MeshInstant?
  /// When the heartbeat timeout expires; nil before the start and after expiry.
  private(set) var expiry: MeshInstant?
  private var isAckSent = false
  private var retryInterval: Duration
  private var fastRetryDeadline = MeshInstant(nanoseconds: 0)

  /// On a link that `rests`, the peer sends only keepalives while it has no frames to send.
  init(hasFastHeartbeats: Bool, rests: Bool = false) {
    peerInterval = rests ? PathProber.keepalivePause : Self.weftInterval
    self.hasFastHeartbeats = hasFastHeartbeats
    retryInterval = hasFastHeartbeats ? Self.pauseFirst : Self.pauseFast
  }

  /// Whether frames get through in both directions.
  var isWorking: Bool { isAcknowledged && isHeard }

  /// Whether a Weft peer's heartbeat is over a second late, as an early warning before the timeout.
  func isOverdue(at now: MeshInstant) -> Bool {
    guard hasFastHeartbeats, isHeard, let expiry else { return isSilent }
    return now.duration(to: expiry) < Self.weftGrace - .seconds(1)
  }

  /// When a Weft peer's latest heartbeat arrived; nil unless the link works.
  var receivedAt: MeshInstant? { isWorking ? heardAt : nil }

  private var timeout: Duration {
    hasFastHeartbeats ? peerInterval + Self.weftGrace : Self.silenceMax
  }

  var nextDeadline: MeshInstant? { beatAt.earlier(expiry) }

  /// Starts the heartbeat timeout.
  mutating func begin(now: MeshInstant) {
    expiry = now.advanced(by: Self.silenceMax)
    fastRetryDeadline = now.advanced(by: Self.silenceMax)
  }

  /// Records a sent heartbeat and schedules the next. `isAligned` rounds down to a half second, so
  /// that all links share one wakeup.
  mutating func beat(now: MeshInstant, isAligned: Bool = false) {
    let isHurried = !isAcknowledged && now < fastRetryDeadline
    let next: UInt64 = now.advanced(by: isHurried ? retryInterval : pause).nanoseconds
    beatAt = MeshInstant(nanoseconds: isAligned && !isHurried ? next - next % 500_000_000 : next)
    retryInterval = isHurried ? min(retryInterval * 2, Self.pauseFast) : Self.pauseFast
  }

  /// Records a received heartbeat and returns whether to acknowledge it.
  mutating func handle(now: MeshInstant) -> Bool {
    let isNew = !isHeard
    isHeard = true
    isSilent = false
    (heardAt, expiry) = (now, now.advanced(by: timeout))
    guard isNew, hasFastHeartbeats || !isAckSent else { return false }
    isAckSent = true
    return true
  }

  /// Extends the timeout as a heartbeat at `time` would. Traffic alone does not bring a link up.
  mutating func recordTraffic(at time: MeshInstant) {
    guard hasFastHeartbeats, isHeard, let heardAt, heardAt < time else { return }
    (self.heardAt, expiry) = (time, time.advanced(by: timeout))
  }

  /// Shortens the timeout as if a heartbeat had been due now.
  mutating func doubt(now: MeshInstant) {
    expiry = expiry.map { min($0, now.advanced(by: Self.weftGrace)) }
  }

  /// Ends a long pause between our heartbeats.
  mutating func resume(now: MeshInstant) {
    beatAt = beatAt.map { _ in now.advanced(by: Self.pauseFirst) }
    fastRetryDeadline = max(fastRetryDeadline, now.advanced(by: Self.weftGrace))
  }

  /// Handles the peer's acknowledgement. Returns false if no heartbeat was sent.
  mutating func acknowledge(now: MeshInstant) -> Bool {
    guard beatAt != nil else { return false }
    guard !isAcknowledged else { return true }
    isAcknowledged = true
    beatAt = now.advanced(by: pause)
    return true
  }

  /// Handles the peer's report that our heartbeats no longer arrive.
  mutating func retract(now: MeshInstant) {
    guard isAcknowledged else { return }
    isAcknowledged = false
    problem = .unheard
    fastRetryDeadline = now.advanced(by: Self.silenceMax)
    beatAt = now
  }

  /// Checks the heartbeat timeout and returns whether it has just expired.
  mutating func expire(now: MeshInstant) -> Bool {
    guard expiry.isDue(now) else { return false }
    if isHeard {
      problem = .silence(heardAt.flatMap { from in expiry.map(from.duration) } ?? timeout)
    }
    isHeard = false
    isSilent = true
    expiry = nil
    return true
  }

  private var pause: Duration {
    longPause ?? (hasFastHeartbeats ? Self.weftInterval : Self.pauseSlow)
  }
}
