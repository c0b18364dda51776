// SPDX-License-Identifier: Apache-2.0

/// Asks a neighbour over TCP for heartbeats when one is late, so that there is evidence of a UDP
/// outage well before the overlays time out.
struct HeartbeatRequests: Sendable {
  private static let queryInterval: Duration = .milliseconds(200)
  /// Leaves time to open a stream before a link that has worked times out.
  private static let graceMax: Duration = .seconds(3)
  /// Further queries once a working link is down, so that a burst of loss costs little time on TCP.
  private static let recoveryQueryCount: Int = 6

  /// Whether to halve the query interval until UDP has worked once.
  private let isHurried: Bool
  /// How long after the last heartbeat the next one is late.
  private let lateAfter: Duration
  /// The latest heartbeats of a working overlay, and the requests that have failed since.
  private(set) var evidence = PathEvidence.Heartbeats()
  /// When to ask the peer for a heartbeat; nil once the queries are used up.
  private(set) var deadline: MeshInstant?
  /// When the last heartbeat arrived on a working overlay; nil if UDP has never worked.
  private var receivedAt: MeshInstant? { evidence.heardAt }
  private var unansweredQueryCount: Int = 0
  private var wasQueryDelayed: Bool = false

  init(firstQueryAt: MeshInstant, isHurried: Bool, heartbeatInterval: Duration) {
    (deadline, self.isHurried) = (firstQueryAt, isHurried)
    lateAfter = heartbeatInterval + .milliseconds(250)
  }

  /// Asks for heartbeats without waiting for a late one. Returns false if that is pointless,
  /// because one has just arrived or the queries are already running.
  mutating func doubt(now: MeshInstant) -> Bool {
    guard unansweredQueryCount == 0, !wasQueryDelayed, let receivedAt,
      receivedAt.duration(to: now) >= .seconds(1)
    else { return false }
    deadline = now
    return true
  }

  /// Returns whether to ask the peer for heartbeats. An overloaded host reads heartbeats late, so
  /// the first query waits for `grace`.
  mutating func update(latest: PathEvidence.Heartbeats?, grace: Duration, now: MeshInstant) -> Bool
  {
    if let latest, let heardAt = latest.heardAt, receivedAt.map({ $0 < heardAt }) ?? true {
      (evidence, unansweredQueryCount, wasQueryDelayed) = (latest, 0, false)
      deadline = heardAt.advanced(by: lateAfter)
    }
    guard deadline.isDue(now) else { return false }
    if grace > .zero, unansweredQueryCount == 0, !wasQueryDelayed {
      deadline = now.advanced(by: receivedAt == nil ? grace : min(grace, Self.graceMax))
      wasQueryDelayed = true
      return false
    }
    evidence.failedRequestCount = unansweredQueryCount
    let countMax: Int =
      PathEvidence.failedRequestCountMax + (receivedAt == nil ? 0 : Self.recoveryQueryCount)
    let interval: Duration = Self.queryInterval / (isHurried && receivedAt == nil ? 2 : 1)
    deadline = unansweredQueryCount < countMax ? now.advanced(by: interval) : nil
    unansweredQueryCount += 1
    return deadline != nil
  }
}
