// SPDX-License-Identifier: Apache-2.0

import Inet
import Telemetry

/// The state of a connection's frame stream: a second TCP connection that carries sleeve datagrams
/// while UDP fails in either direction (docs/internals/wire.md).
///
/// The end that accepted the session offers a single-use token, and the other end dials.
struct TCPFallback: Sendable {
  /// The sub-tags of overlay control messages.
  enum Message: UInt8 {
    case heartbeatsWanted = 0xB0
    case udpDown, udpUp, offer, streamLost
    /// Replaces `udpDown` if UDP passes, but TCP is better or configured. Needs `measured`.
    case tcpPreferred
  }

  /// A stream begins with these bytes and the token, which together are its hello.
  static let magic: [UInt8] = Array("frames/1".utf8)
  static let tokenLength: Int = 16
  /// How long an unused stream stays open, for frames in flight and in case UDP fails again.
  static let linger: Duration = .seconds(10)
  /// How long a connection without UDP waits for the replacement of a lost stream.
  private static let grace: Duration = .seconds(2)
  private static let offerIntervalMin: Duration = .milliseconds(500)

  var requests: HeartbeatRequests
  /// Whether this host wants TCP even while UDP passes.
  var isPreferred: Bool = false
  /// The last `demand` that was sent to the peer, and the last that the peer has sent.
  var announcedDemand: Message = .udpUp
  var peerDemand: Message = .udpUp
  /// Limits the extra UDP heartbeats that the peer can request.
  var heartbeatBudget = TokenBucket(countMax: 4, pause: .milliseconds(200))
  /// The bytes that open the stream last offered; the accepting end forgets them at first use.
  var hello: [UInt8]?
  /// The TCP connection that carries frames; nil if there is none.
  var stream: SessionIdentifier?
  /// The local UDP address that leads into the stream; nil until the stream is open.
  private(set) var bridge: UnderlaySocketAddress?
  /// Until when the connection waits for a lost stream's replacement; nil if it is not waiting.
  private var graceEnd: MeshInstant?
  /// When to close the stream; nil unless there is an unused one.
  private var closeAt: MeshInstant?
  /// The earliest time of the next stream offer; nil if an offer may be sent now.
  private var offerAt: MeshInstant?
  private var offerInterval: Duration = offerIntervalMin
  private var openedAt: MeshInstant?

  /// A host that connects to many peers at once is slow to confirm its overlays.
  /// One that `isJoining` a cluster has no relay to use meanwhile.
  init(isLargeMesh: Bool, isJoining: Bool, rests: Bool, now: MeshInstant) {
    let delay: Duration = .milliseconds(isLargeMesh ? 2000 : isJoining ? 50 : 300)
    requests = HeartbeatRequests(
      firstQueryAt: now.advanced(by: delay), isHurried: isJoining,
      heartbeatInterval: rests ? PathProber.keepalivePause : HeartbeatMonitor.weftInterval)
  }

  var udpState: PathState { PathEvidence(heartbeats: requests.evidence).state }
  var demand: Message { udpState >= .down ? .udpDown : isPreferred ? .tcpPreferred : .udpUp }

  var isWanted: Bool { demand != .udpUp || peerDemand != .udpUp }

  var isUDPDown: Bool { udpState >= .down || peerDemand == .udpDown }

  var use: FrameStreamUse {
    guard isWanted else { return .unused }
    return bridge.map { .open($0) } ?? (graceEnd == nil ? .unused : .reopening)
  }

  var nextDeadline: MeshInstant? {
    requests.deadline.earlier(graceEnd).earlier(closeAt).earlier(offerAt)
  }

  /// Runs the timers, and returns whether the stream has been unused for long enough to close.
  mutating func advance(now: MeshInstant) -> Bool {
    if graceEnd.isDue(now) { graceEnd = nil }
    if offerAt.isDue(now) { offerAt = nil }
    closeAt = isWanted || stream == nil ? nil : closeAt ?? now.advanced(by: Self.linger)
    return closeAt.isDue(now)
  }

  /// Returns whether an offer is due, and if so backs off.
  mutating func takeOffer(now: MeshInstant) -> Bool {
    guard isWanted, stream == nil, offerAt == nil else { return false }
    offerAt = now.advanced(by: offerInterval)
    offerInterval = min(offerInterval * 2, Self.linger)
    return true
  }

  mutating func opened(bridge: UnderlaySocketAddress, now: MeshInstant) {
    (self.bridge, openedAt, graceEnd) = (bridge, now, nil)
  }

  mutating func closed(now: MeshInstant) {
    if let openedAt {
      if isWanted { graceEnd = now.advanced(by: Self.grace) }
      if openedAt.duration(to: now) >= Self.grace { offerInterval = Self.offerIntervalMin }
    }
    (stream, bridge, openedAt, closeAt) = (nil, nil, nil, nil)
  }
}

/// Whether a connection's frames travel over TCP.
enum FrameStreamUse: Sendable, Equatable {
  case unused
  /// Datagrams sent to this local address reach the peer.
  case open(UnderlaySocketAddress)
  /// The stream was lost, and the connection stays established for now.
  case reopening
}
