// SPDX-License-Identifier: Apache-2.0

import Sealing
import Telemetry
import Wire

/// The numbers of packets that have been encrypted for one peer and decrypted from that peer.
public struct PeerPacketCounts: Sendable {
  public var sent: UInt64
  /// The long sleeve datagrams among `sent`.
  public var sentLong: UInt64 = 0
  /// The broadcast and multicast frames in `sent`.
  public var flooded: UInt64 = 0
  public var received: UInt64
  /// The sequence numbers that have not arrived on the links from the peer.
  public var missed: UInt64

  public init(sent: UInt64, received: UInt64, missed: UInt64 = 0) {
    (self.sent, self.received, self.missed) = (sent, received, missed)
  }
}

extension OverlayProbe {
  /// Whether the probe counts in `PeerPacketCounts.sentLong`.
  var isLong: Bool {
    let overhead: Int = FrameKey.Layout.sleeveTextOffset + SleeveRecordHeader.length
    return overlay == .sleeve && frameLength + overhead >= KeyUsageCounters.longLength
  }
}

/// Subtracts the probes from a running count of packets.
struct FrameCounter: Sendable {
  /// The probes sent since the last `record`.
  var probeCount: UInt64 = 0
  /// The frames between the last two calls of `record`.
  private(set) var rate: UInt64 = 0
  /// The packets at the last `record`, plus the probes then queued.
  private var expectedCount: UInt64 = 0

  mutating func record(_ count: UInt64) {
    let expected: UInt64 = expectedCount &+ probeCount
    (expectedCount, probeCount) = (max(count, min(expected, count &+ probeCount)), 0)
    rate = count > expected ? count - expected : 0
  }
}

/// The intervals between pings; nil means that no ping is sent.
struct PingPauses: Sendable {
  /// For the path that frames use.
  var used: Duration?
  /// For the other candidates.
  var unused: Duration?
  /// Whether the MTU of the path in use is verified as well.
  var checksMTU: Bool = false
}

/// Derives the ping rate from the traffic to one peer, so that an idle peer costs next to nothing.
struct PathActivity: Sendable {
  enum Level: Comparable, Sendable {
    case idle
    /// Single frames, such as ARP requests. One ping checks the path.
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
  /// The frames of any length per second that could fill a line. A voice call has 50.
  private static let loadRate: UInt64 = 100
  /// The ping interval up to three frames a second, which still finds a failure within 3 s.
  private static let tricklePause: Duration = .milliseconds(1700)

  private(set) var level: Level = .idle
  /// Whether any authentic datagram arrived in the last counted second.
  private(set) var isHeard: Bool = false

  private var levelEnd: MeshInstant?
  private var frames = FrameCounter()
  private var longFrames = FrameCounter()
  private var longFramesEnd: MeshInstant?
  private var loadEnd: MeshInstant?
  private var receivedCount: UInt64 = 0
  private var floodCount: UInt64 = 0
  /// The end of a burst: enough pings in a short time to tell loss from chance.
  private var burstEnd: MeshInstant?
  private var burstBudget = TokenBucket(countMax: 3, pause: .seconds(600))
  /// Until when the path is measured as a leg of a relayed path, and until when in a burst.
  private var watchEnd: MeshInstant?
  private var watchBurstEnd: MeshInstant?

  var isBulk: Bool { level == .steady && frames.rate >= Self.bulkRate }

  /// Whether the last second had enough long frames to be worth spreading over source ports.
  var isLongBulk: Bool { longFrames.rate >= Self.bulkRate }

  /// Whether frames were sent in the last second.
  var hasFrames: Bool { frames.rate > 0 }

  var sendsLoad: Bool { isLongBulk || frames.rate >= Self.loadRate }

  /// Short frames gain from source ports only if those lead to several workers.
  func wantsPorts(remoteWorkerCount: Int?) -> Bool {
    remoteWorkerCount ?? 1 > 1 ? sendsLoad : isLongBulk
  }

  /// Whether bulk traffic flows in either direction.
  var isLoaded: Bool { loadEnd != nil }

  var hasLongFrames: Bool { level > .sparse && longFramesEnd != nil }

  var isInBurst: Bool { burstEnd != nil }

  var deadline: MeshInstant? { levelEnd.earlier(burstEnd).earlier(watchEnd).earlier(watchBurstEnd) }

  mutating func countProbe(isLong: Bool) {
    frames.probeCount &+= 1
    if isLong { longFrames.probeCount &+= 1 }
  }

  /// Takes the counts once a second. Returns whether frames were sent.
  mutating func record(_ counts: PeerPacketCounts, now: MeshInstant) -> Bool {
    // The peer sends about as many probes as this host.
    let receivesBulk: Bool = counts.received >= receivedCount &+ frames.probeCount &+ Self.loadRate
    (isHeard, receivedCount) = (counts.received != receivedCount, counts.received)
    // Announcements go to every peer, and would keep all paths under watch. A stream is traffic.
    let floodRate: UInt64 = counts.flooded - min(floodCount, counts.flooded)
    floodCount = counts.flooded
    if floodRate < Self.bulkRate { frames.probeCount &+= floodRate }
    let formerRate: UInt64 = frames.rate
    frames.record(counts.sent)
    longFrames.record(counts.sentLong)
    if longFrames.rate > 0 { expectLongFrames(now: now) }
    if receivesBulk || sendsLoad { loadEnd = now.advanced(by: Self.lingering) }
    guard frames.rate > 0 else { return false }
    // One second in which ARP adds to a trickle is not steady traffic.
    let isSteady: Bool = frames.rate >= (level == .light && formerRate < 3 ? 6 : 3)
    level = isSteady ? .steady : formerRate > 0 || level > .sparse ? .light : .sparse
    levelEnd = now.advanced(by: Self.lingering)
    return true
  }

  mutating func expectLongFrames(now: MeshInstant) {
    longFramesEnd = now.advanced(by: Self.lingering)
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
    if longFramesEnd.isDue(now) { longFramesEnd = nil }
    if loadEnd.isDue(now) { loadEnd = nil }
    if burstEnd.isDue(now) { burstEnd = nil }
    if watchEnd.isDue(now) { watchEnd = nil }
    if watchBurstEnd.isDue(now) { watchBurstEnd = nil }
  }

  /// `fastest` is the host's lower limit for the interval outside of bursts. Beyond the local
  /// network, where bytes may be metered, pings are also fewer than frames.
  func pauses(fastest: Duration, isLocal: Bool) -> PingPauses {
    guard !isInBurst else {
      return PingPauses(used: Self.burstPause, unused: Self.burstPause, checksMTU: hasLongFrames)
    }
    // A trickle comes with ARP, whose two frames must not raise the rate.
    let proportional: Duration = Self.tricklePause / (max(frames.rate, 3) - 2)
    let used: Duration = isLocal ? fastest : max(fastest, proportional)
    var pauses: PingPauses =
      switch level {
      case .steady: PingPauses(used: used, unused: .seconds(1))
      case .light: PingPauses(used: used, unused: .seconds(3))
      case .sparse: PingPauses(used: Self.lingering)
      case .idle: PingPauses()
      }
    pauses.checksMTU = hasLongFrames
    if watchEnd != nil { pauses.used = min(pauses.used ?? .seconds(1), .seconds(1)) }
    if watchBurstEnd != nil { pauses.used = Self.burstPause }
    return pauses
  }
}
