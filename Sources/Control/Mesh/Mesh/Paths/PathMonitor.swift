// SPDX-License-Identifier: Apache-2.0

/// Schedules the pings of one path, records them as evidence, and measures the answers.
struct PathMonitor: Sendable {
  private static let retryPause: Duration = .milliseconds(200)
  private static let downPause: Duration = .seconds(1)
  private static let pendingCountMax: Int = 64
  /// The round-trip time is the minimum of this period and the previous one. All paths share the
  /// periods, so that a queue in front of all paths raises their times at the same moment.
  private static let periodNanoseconds: UInt64 = 3_000_000_000
  /// The time constant with which pings lose their weight, down to a total of `sampleCountMin`.
  private static let memory: Duration = .seconds(10)
  private static let sampleCountMin: Double = 20
  private static let queueAllowanceMax: Duration = .seconds(4)

  /// Whether the path retransmits, so that loss shows only as a late answer.
  private let isTCP: Bool
  private(set) var evidence = PathEvidence()
  /// Since when the path needs an answer; nil while it answers.
  private(set) var downSince: MeshInstant?
  private(set) var answeredAt: MeshInstant?
  var queue = QueueDetector()

  /// The start of the pause before the next ping; nil if a ping is due at once.
  private var pauseStart: MeshInstant?
  private var pending: [(sequence: UInt32, sentAt: MeshInstant)] = []
  /// When the first ping since the last answer was sent.
  private var unansweredSince: MeshInstant?
  private var minima: (period: UInt64, current: Duration, previous: Duration)?
  private var sampleCount: Double = 0
  private var lostCount: Double = 0

  init(isTCP: Bool = false) { self.isTCP = isTCP }

  var state: PathState { evidence.state }
  /// Whether pings keep their usual pace, and their loss is measured.
  var isAnswering: Bool { !evidence.pings.needsAnswer }

  /// Whether the peer has failed to answer pings. Lost heartbeats alone say less about the peer.
  var isUnresponsive: Bool { PathEvidence(pings: evidence.pings).state.hasFailed }

  /// Nil before the first answer.
  var quality: PathQuality? {
    minima.map {
      PathQuality(
        roundTrip: min($0.current, $0.previous), loss: lostCount / sampleCount,
        sampleCount: sampleCount, emptyRoundTrip: queue.emptyRoundTrip)
    }
  }

  private var roundTrip: Duration { quality?.roundTrip ?? .milliseconds(100) }

  func hasAnswered(within time: Duration, now: MeshInstant) -> Bool {
    answeredAt.map { $0.duration(to: now) <= time } ?? false
  }

  // MARK: Pings

  /// Returns when the next ping is due. With no `pause`, only an unanswered ping is repeated.
  func pingAt(pause: Duration?) -> MeshInstant? {
    guard let pauseStart else { return pause.map { _ in MeshInstant(nanoseconds: 0) } }
    guard isAnswering else { return pause.map { pauseStart.advanced(by: max($0, Self.downPause)) } }
    guard unansweredSince != nil else { return pause.map(pauseStart.advanced) }
    let retry: Duration =
      Self.retryPause + roundTrip / (evidence.pings.unansweredCount == 1 ? 1 : 4)
    return pauseStart.advanced(by: min(retry, pause ?? retry))
  }

  mutating func recordPing(_ sequence: UInt32, now: MeshInstant) {
    if !isAnswering, pending.last?.sentAt.duration(to: now) ?? .zero > Self.downPause * 4 {
      (unansweredSince, evidence.pings) = (nil, PathEvidence.Pings(needsAnswer: true))
    }
    let since: MeshInstant = unansweredSince ?? now
    (unansweredSince, pauseStart) = (since, now)
    evidence.pings.unansweredCount += 1
    // A queue that the last answer has shown may grow, and drops several pings in a row.
    let queued: Duration = hasAnswered(within: .seconds(2), now: since) ? queue.delay : .zero
    evidence.pings.overdue =
      since.duration(to: now) - roundTrip - min(queued * 4, Self.queueAllowanceMax)
    if isUnresponsive { suspend(now: now) }
    pending = pending.suffix(Self.pendingCountMax - 1) + [(sequence, now)]
  }

  /// Makes a ping due at once.
  mutating func verify() {
    if unansweredSince == nil { pauseStart = nil }
  }

  /// Stops using the path until the next answer.
  mutating func suspend(now: MeshInstant) {
    (downSince, evidence.pings.needsAnswer) = (downSince ?? now, true)
    verify()
  }

  /// Restarts the pause after the peer's ping, which has refreshed the NAT mappings just as well.
  /// The head start makes the two ends take turns.
  mutating func postpone(pause: Duration, now: MeshInstant) {
    guard unansweredSince == nil, pauseStart != nil, hasAnswered(within: pause * 1.5, now: now)
    else {
      return
    }
    pauseStart = now.advanced(by: .milliseconds(-500))
  }

  // MARK: Answers

  /// Adds the session's evidence to the row of the session's route.
  mutating func record(_ heartbeats: PathEvidence.Heartbeats?) { evidence.heartbeats = heartbeats }

  /// Returns false if no such ping is pending.
  mutating func recordPong(_ sequence: UInt32, now: MeshInstant) -> Bool {
    guard let index: Int = pending.firstIndex(where: { $0.sequence == sequence }) else {
      return false
    }
    let time: Duration = pending.remove(at: index).sentAt.duration(to: now)
    // An earlier ping is lost once reordering can no longer explain the missing answer.
    let overdue: Int = pending.prefix(index).count {
      $0.sentAt.duration(to: now) > time * 2 + .milliseconds(100)
    }
    let wasRetransmitted: Bool = isTCP && time > roundTrip * 2 + .milliseconds(40)
    // An outage does not count as loss.
    pending.removeFirst(isAnswering ? overdue : index)
    count(lost: isAnswering ? overdue : 0, isLate: isAnswering && wasRetransmitted, now: now)
    recordRoundTrip(time, now: now)
    (unansweredSince, downSince, answeredAt, evidence.pings) = (nil, nil, now, PathEvidence.Pings())
    return true
  }

  private mutating func count(lost: Int, isLate: Bool, now: MeshInstant) {
    let age: Double = (answeredAt ?? now).duration(to: now) / Self.memory
    let weight: Double = min(1, max(1 / (1 + age), Self.sampleCountMin / max(sampleCount, 1)))
    sampleCount = sampleCount * weight + Double(lost + 1)
    lostCount = lostCount * weight + Double(lost + (isLate ? 1 : 0))
  }

  private mutating func recordRoundTrip(_ time: Duration, now: MeshInstant) {
    let period: UInt64 = now.nanoseconds / Self.periodNanoseconds
    switch minima {
    case (period, let current, let previous)?: minima = (period, min(current, time), previous)
    case (period &- 1, let current, _)?: minima = (period, time, current)
    default: minima = (period, time, time)
    }
    if !hasAnswered(within: .seconds(60), now: now) { queue.restart() }
    let wasFull: Bool = queue.emptyRoundTrip != nil
    queue.record(time, recentMin: roundTrip, now: now)
    // What a queue has dropped says nothing about the empty path.
    if wasFull, queue.emptyRoundTrip == nil {
      (sampleCount, lostCount) = (min(sampleCount, Self.sampleCountMin), 0)
    }
  }
}
