// SPDX-License-Identifier: Apache-2.0

import Telemetry

/// The numbers of packets that have been encrypted for one peer and decrypted from that peer.
public struct PeerPacketCounts: Sendable {
  public var sent: UInt64
  public var received: UInt64
  /// The sequence numbers that have not arrived on the links from the peer.
  public var missed: UInt64

  public init(sent: UInt64, received: UInt64, missed: UInt64 = 0) {
    (self.sent, self.received, self.missed) = (sent, received, missed)
  }
}

/// The intervals between pings; nil means that no ping is sent.
struct PingPauses: Sendable {
  /// For the path that frames use.
  var used: Duration?
  /// For the other candidates.
  var unused: Duration?
}

/// Derives the ping rate from the traffic to one peer, so that an idle peer costs next to nothing.
struct PathActivity: Sendable {
  enum Level: Comparable, Sendable {
    case idle
    /// Single frames, such as a container's broadcasts. One ping checks the path.
    case sparse
    /// Frames in consecutive seconds.
    case light
    /// Several frames a second.
    case steady
  }

  /// How long a level outlasts the frames.
  private static let lingering: Duration = .seconds(3)
  private static let watchLifetime: Duration = .seconds(4)
  private static let burstLength: Duration = .seconds(8)
  private static let burstPause: Duration = .milliseconds(30)
  /// The frames per second from which traffic outweighs any pings, so that bursts need no budget.
  private static let bulkRate: UInt64 = 50

  private(set) var level: Level = .idle
  /// Whether any authentic datagram arrived in the last counted second.
  private(set) var isHeard: Bool = false

  private var levelEnd: MeshInstant?
  private var frameRate: UInt64 = 0
  private var receivedCount: UInt64 = 0
  /// The packets encrypted for the peer at the last `record`, plus the probes then queued.
  private var expectedCount: UInt64 = 0
  /// The probes sent since the last `record`, which must not count as traffic.
  private var probeCount: UInt64 = 0
  /// The end of a burst: enough pings in a short time to tell loss from chance.
  private var burstEnd: MeshInstant?
  private var burstBudget = TokenBucket(countMax: 3, pause: .seconds(600))
  /// Until when the path is measured as a leg of a relayed path, and until when in a burst.
  private var watchEnd: MeshInstant?
  private var watchBurstEnd: MeshInstant?

  var isBulk: Bool { level == .steady && frameRate >= Self.bulkRate }

  var isInBurst: Bool { burstEnd != nil }

  var deadline: MeshInstant? { levelEnd.earlier(burstEnd).earlier(watchEnd).earlier(watchBurstEnd) }

  mutating func countProbe() { probeCount &+= 1 }

  /// Takes the counts once a second. Returns whether frames were sent.
  mutating func record(_ counts: PeerPacketCounts, now: MeshInstant) -> Bool {
    let expected: UInt64 = expectedCount &+ probeCount
    (expectedCount, probeCount) = (max(counts.sent, min(expected, counts.sent &+ probeCount)), 0)
    (isHeard, receivedCount) = (counts.received != receivedCount, counts.received)
    let hadFrames: Bool = frameRate > 0
    frameRate = counts.sent > expected ? counts.sent - expected : 0
    guard frameRate > 0 else { return false }
    level = frameRate >= 3 ? .steady : hadFrames || level > .sparse ? .light : .sparse
    levelEnd = now.advanced(by: Self.lingering)
    return true
  }

  mutating func watch(isInBurst: Bool, now: MeshInstant) {
    watchEnd = now.advanced(by: Self.watchLifetime)
    if isInBurst { watchBurstEnd = now.advanced(by: .seconds(2)) }
  }

  mutating func beginBurst(now: MeshInstant) {
    guard level > .sparse, !isInBurst, isBulk || burstBudget.take(now: now)
    else { return }
    burstEnd = now.advanced(by: Self.burstLength)
  }

  mutating func advance(now: MeshInstant) {
    if levelEnd.isDue(now) { (level, levelEnd) = (.idle, nil) }
    if burstEnd.isDue(now) { burstEnd = nil }
    if watchEnd.isDue(now) { watchEnd = nil }
    if watchBurstEnd.isDue(now) { watchBurstEnd = nil }
  }

  /// `fastest` is the host's lower limit for the interval outside of bursts.
  func pauses(fastest: Duration) -> PingPauses {
    guard !isInBurst else { return PingPauses(used: Self.burstPause, unused: Self.burstPause) }
    var pauses: PingPauses =
      switch level {
      case .steady: PingPauses(used: fastest, unused: .seconds(1))
      case .light: PingPauses(used: max(fastest, .milliseconds(400)), unused: .seconds(3))
      case .sparse: PingPauses(used: watchEnd == nil ? Self.lingering : .seconds(1))
      case .idle: PingPauses(used: watchEnd.map { _ in .seconds(1) })
      }
    if watchBurstEnd != nil { pauses.used = Self.burstPause }
    return pauses
  }
}
