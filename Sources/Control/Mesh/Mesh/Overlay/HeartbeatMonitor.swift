// SPDX-License-Identifier: Apache-2.0

/// Schedules and acknowledges the heartbeats of one overlay link, and records them as evidence.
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
  /// The heartbeat interval of a standby overlay.
  static let standbyInterval: Duration = .seconds(30)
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
  /// Whether the peer has allowed slow heartbeats, and whether this end has.
  private(set) var sendsSlowly: Bool = false
  private(set) var allowsSlow: Bool = false
  private(set) var evidence = PathEvidence.Heartbeats()
  /// Why the link is down; meaningless while it works.
  private(set) var problem = DownReason.unproven
  /// When the next heartbeat is due; nil before the first.
  private(set) var beatAt: MeshInstant?
  private var isAckSent = false
  private var retryInterval: Duration
  private var fastRetryDeadline = MeshInstant(nanoseconds: 0)

  /// On a link that `rests`, the peer sends only keepalives while it has few frames to send.
  init(hasFastHeartbeats: Bool, rests: Bool = false) {
    peerInterval = rests ? PathProber.keepalivePause : Self.weftInterval
    self.hasFastHeartbeats = hasFastHeartbeats
    retryInterval = hasFastHeartbeats ? Self.pauseFirst : Self.pauseFast
  }

  var state: PathState { PathEvidence(heartbeats: evidence).state }
  /// Whether frames get through in both directions.
  var isWorking: Bool { state.isWorking }
  var isAcknowledged: Bool { evidence.isAcknowledged }
  /// Whether the peer's heartbeats are arriving.
  var isHeard: Bool { evidence.heardAt != nil && state != .expired }
  /// When the heartbeat timeout expires; nil before the start and after expiry.
  var expiry: MeshInstant? { state == .expired ? nil : evidence.timeoutAt }

  /// Returns the state between two timers.
  func state(at now: MeshInstant) -> PathState {
    var heartbeats: PathEvidence.Heartbeats = evidence
    heartbeats.observedAt = now
    return PathEvidence(heartbeats: heartbeats).state
  }

  private var timeout: Duration {
    guard !allowsSlow else { return Self.standbyInterval * 2 + Self.weftGrace }
    return hasFastHeartbeats ? peerInterval + Self.weftGrace : Self.silenceMax
  }

  var nextDeadline: MeshInstant? { beatAt.earlier(expiry) }

  /// Starts the heartbeat timeout.
  mutating func begin(now: MeshInstant) {
    evidence.timeoutAt = now.advanced(by: Self.silenceMax)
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
    hear(at: now)
    guard isNew, hasFastHeartbeats || !isAckSent else { return false }
    isAckSent = true
    return true
  }

  /// Extends the timeout as a heartbeat at `time` would. Traffic alone does not bring a link up.
  mutating func recordTraffic(at time: MeshInstant) {
    guard hasFastHeartbeats, isHeard, let heardAt = evidence.heardAt, heardAt < time else { return }
    hear(at: time)
  }

  private mutating func hear(at time: MeshInstant) {
    (evidence.heardAt, evidence.timeoutAt) = (time, time.advanced(by: timeout))
    evidence.expectedAt = hasFastHeartbeats ? time.advanced(by: peerInterval) : nil
  }

  /// Shortens the timeout as if a heartbeat had been due now.
  mutating func doubt(now: MeshInstant) {
    evidence.expectedAt = evidence.expectedAt.map { min($0, now) }
    evidence.timeoutAt = evidence.timeoutAt.map { min($0, now.advanced(by: Self.weftGrace)) }
  }

  /// Waits longer for the peer's heartbeats, so that one may be lost.
  mutating func allowSlow(now: MeshInstant) {
    allowsSlow = true
    evidence.timeoutAt = now.advanced(by: timeout)
  }

  /// Ends `allowSlow`. The link times out at `deadline` unless a heartbeat arrives.
  mutating func expectUsual(by deadline: MeshInstant) {
    allowsSlow = false
    evidence.timeoutAt = evidence.timeoutAt.map { min($0, deadline) }
  }

  mutating func setSendsSlowly(_ isSlow: Bool, now: MeshInstant) {
    if sendsSlowly, !isSlow { resume(now: now) }
    sendsSlowly = isSlow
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
    evidence.isAcknowledged = true
    beatAt = now.advanced(by: pause)
    return true
  }

  /// Handles the peer's report that our heartbeats no longer arrive.
  mutating func retract(now: MeshInstant) {
    guard isAcknowledged else { return }
    evidence.isAcknowledged = false
    problem = .unheard
    fastRetryDeadline = now.advanced(by: Self.silenceMax)
    beatAt = now
  }

  /// Checks the heartbeat timeout and returns whether it has just expired.
  mutating func expire(now: MeshInstant) -> Bool {
    guard let expiry else { return false }
    evidence.observedAt = now
    guard state == .expired else { return false }
    if let heardAt = evidence.heardAt { problem = .silence(heardAt.duration(to: expiry)) }
    return true
  }

  private var pause: Duration {
    guard !sendsSlowly || !isAcknowledged else { return Self.standbyInterval }
    return longPause ?? (hasFastHeartbeats ? Self.weftInterval : Self.pauseSlow)
  }
}
