// SPDX-License-Identifier: Apache-2.0

import Inet

/// Everything that is known about the ways to one peer (docs/internals/paths.md).
struct PathTable: Sendable {
  /// How long a relay keeps its promise. The host that asked relies on it for a shorter time.
  static let promiseLifetime: Duration = .seconds(10)
  static let promiseUse: Duration = .seconds(6)
  /// How long a failure makes the peer count as silent. Pings fail again only under traffic.
  static let failureLifetime: Duration = .seconds(10)
  private static let legLifetime: Duration = .seconds(60)

  /// The peer's incarnation.
  let uid: UInt64
  /// The UDP paths.
  var prober: PathProber
  /// The TCP path, which is pinged on the session.
  var stream = PathMonitor(isTCP: true)
  var streamSequence: UInt32 = 0
  /// The latest report of each relay that was asked.
  var legs: [PeerName: RelayLeg] = [:]
  var activity = PathActivity()
  var frameLoss = FrameLossDetector()
  var choice = PathChoice()

  var choiceChangedAt = MeshInstant(nanoseconds: 0)
  /// The session and the topology's next hop at the last `advancePaths`.
  var session: SessionIdentifier?
  var defaultHop: PeerName?
  var legsQueriedAt: MeshInstant?
  /// Counts the rounds of queries, so that all relays get a turn.
  var queryRound: Int = 0
  /// Until when this host sends straight to the peer, because another host relies on that.
  var promiseEnd: MeshInstant?
  /// Set when the path in use has failed under traffic, until any path answers.
  var failureEnd: MeshInstant?
  /// Until when the peer's last report of lost frames applies, and to which route.
  private var lostFrames: (route: PathRoute, until: MeshInstant)?
  /// The last second in which the path in use was recovering from an MTU black hole.
  private var blackHoleSeenAt: MeshInstant?
  /// A direct link that a session has replaced, on which the peer may still send.
  var formerLink: (link: MeshForwardingState.DirectLink, until: MeshInstant)?

  init(peer: PeerName, uid: UInt64) { (prober, self.uid) = (PathProber(peer: peer), uid) }

  /// Whether the peer appears to be down. A busy daemon answers late, but its frames still arrive.
  var isSilent: Bool { failureEnd != nil && !activity.isHeard }

  /// Whether the path in use may be failing under traffic, so that the others must be checked now.
  var isInDoubt: Bool { failureEnd != nil || isMissingAnswers }

  /// Whether the straight path in use is suspect or has failed under traffic.
  var isMissingAnswers: Bool {
    guard activity.level > .idle, choice.relay == nil, let state = straightMonitor?.state else {
      return false
    }
    return state == .suspect || state.hasFailed
  }

  /// The monitor of the path that leads straight to the peer, even while a relay is chosen.
  var straightMonitor: PathMonitor? {
    choice.kind == .tcp ? stream : prober[choice.route ?? prober.sessionRoute]?.monitor
  }

  /// The path in use if it is a UDP route other than the session's.
  var directPath: UDPPath? { choice.route == prober.sessionRoute ? nil : prober[choice.route] }

  /// The session, if frames take its UDP route.
  var sessionInUse: SessionIdentifier? {
    choice.route != nil && choice.route == prober.sessionRoute ? session : nil
  }

  /// What the counts of one second say.
  struct Second {
    var hasFrames: Bool = false
    var hasLostFrames: Bool = false
    var hasFailed: Bool = false
    var level: PathActivity.Level = .idle
  }

  mutating func recordTraffic(_ counts: PeerPacketCounts?, now: MeshInstant) -> Second {
    guard let counts else { return Second(level: activity.level) }
    let hasFrames: Bool = activity.record(counts, now: now)
    return Second(
      hasFrames: hasFrames, hasLostFrames: frameLoss.record(counts), hasFailed: failureEnd != nil,
      level: activity.level)
  }

  mutating func recordBlackHole(now: MeshInstant) { (blackHoleSeenAt, lostFrames) = (now, nil) }

  /// Records the peer's report of lost frames. The report covers the last 10 s, so it is ignored
  /// for that long after a change of path or an MTU black hole.
  mutating func recordLostFrames(now: MeshInstant) {
    let start: MeshInstant = max(choiceChangedAt, blackHoleSeenAt ?? choiceChangedAt)
    guard activity.level == .steady,
      start.duration(to: now) > .seconds(FrameLossDetector.windowSeconds)
    else { return }
    lostFrames = choice.route.map { ($0, now.advanced(by: .milliseconds(2500))) }
  }

  /// Whether frames are lost on a path without a queue, which points to a policer.
  func isPoliced(_ path: UDPPath, now: MeshInstant) -> Bool {
    let window: Duration = .seconds(FrameLossDetector.windowSeconds + 2)
    return lostFrames?.route == path.route
      && path.monitor.queue.raisedAt?.duration(to: now) ?? window >= window
  }

  mutating func expire(now: MeshInstant) {
    activity.advance(now: now)
    if promiseEnd.isDue(now) { promiseEnd = nil }
    if failureEnd.isDue(now) { failureEnd = nil }
    if (lostFrames?.until).isDue(now) { lostFrames = nil }
    legs = legs.filter { $0 == choice.relay || $1.queriedAt.duration(to: now) < Self.legLifetime }
    if (formerLink?.until).isDue(now) { formerLink = nil }
  }

  var deadline: MeshInstant? {
    activity.deadline.earlier(prober.deadline).earlier(failureEnd).earlier(formerLink?.until)
  }

  mutating func recordFailure(now: MeshInstant) {
    if activity.level > .idle { failureEnd = now.advanced(by: Self.failureLifetime) }
  }
}
