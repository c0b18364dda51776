// SPDX-License-Identifier: Apache-2.0

/// Asks a neighbour over TCP for heartbeats when one is late, so that there is evidence of a UDP
/// outage well before the overlays time out.
///
/// On a full line or a starved host, the requests are as late as the heartbeats. They therefore
/// fail only after a receipt: the answer to a query that has followed them over TCP.
struct HeartbeatRequests: Sendable {
  private enum Receipt {
    /// The answer to the session's query of this number is missing.
    case awaited(number: Int, since: MeshInstant)
    /// The heartbeats may take until this time.
    case received(until: MeshInstant)
  }

  /// The limits of the wait after a receipt. The upper one includes the next count of traffic.
  private static let receiptGrace: ClosedRange<Duration> = .milliseconds(100) ... .seconds(1)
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
  private var queryAt: MeshInstant?
  /// When the last heartbeat arrived on a working overlay; nil if UDP has never worked.
  private var receivedAt: MeshInstant? { evidence.heardAt }
  private var unansweredQueryCount: Int = 0
  private var wasQueryDelayed: Bool = false
  private var receipt: Receipt?
  /// How long datagrams wait in a queue that TCP may bypass, such as a worker's backlog.
  var queueDelay: Duration = .zero

  var deadline: MeshInstant? {
    if case .received(let until) = receipt { queryAt.earlier(until) } else { queryAt }
  }

  var isWaiting: Bool { unansweredQueryCount > 0 }

  /// Whether enough requests have brought no heartbeat, even if they may not have arrived.
  var areUnanswered: Bool { unansweredQueryCount > PathEvidence.failedRequestCountMax }

  /// Whether the request that `update` has just asked for is the one that decides.
  var needsReceipt: Bool {
    receivedAt != nil && unansweredQueryCount == PathEvidence.failedRequestCountMax
  }

  init(firstQueryAt: MeshInstant, isHurried: Bool, heartbeatInterval: Duration) {
    (queryAt, self.isHurried) = (firstQueryAt, isHurried)
    lateAfter = heartbeatInterval + .milliseconds(250)
  }

  /// Asks for heartbeats without waiting for a late one. Returns false if that is pointless,
  /// because one has just arrived or the queries are already running.
  mutating func doubt(now: MeshInstant) -> Bool {
    guard unansweredQueryCount == 0, !wasQueryDelayed, let receivedAt,
      receivedAt.duration(to: now) >= .seconds(1)
    else { return false }
    queryAt = now
    return true
  }

  mutating func awaitReceipt(number: Int, now: MeshInstant) {
    receipt = .awaited(number: number, since: now)
  }

  /// Takes the number of the session's queries that the peer has answered.
  mutating func recordAnswers(count: Int, now: MeshInstant) {
    guard case .awaited(let number, let since) = receipt, count >= number else { return }
    let grace: Duration = max(since.duration(to: now) * 2, Self.receiptGrace.lowerBound)
    let wait: Duration = max(
      min(grace, Self.receiptGrace.upperBound), min(queueDelay, Self.graceMax))
    receipt = .received(until: now.advanced(by: wait))
  }

  /// Returns whether to ask the peer for heartbeats. An overloaded host reads heartbeats late, so
  /// the first query waits for `grace`.
  mutating func update(latest: PathEvidence.Heartbeats?, grace: Duration, now: MeshInstant) -> Bool
  {
    if let latest, let heardAt = latest.heardAt, receivedAt.map({ $0 < heardAt }) ?? true {
      (evidence, unansweredQueryCount, wasQueryDelayed, receipt) = (latest, 0, false, nil)
      queryAt = heardAt.advanced(by: lateAfter)
    }
    if case .received(let until) = receipt, until <= now { receipt = nil }
    defer { if receipt == nil { evidence.failedRequestCount = max(0, unansweredQueryCount - 1) } }
    guard queryAt.isDue(now) else { return false }
    if grace > .zero, unansweredQueryCount == 0, !wasQueryDelayed {
      queryAt = now.advanced(by: receivedAt == nil ? grace : min(grace, Self.graceMax))
      wasQueryDelayed = true
      return false
    }
    let countMax: Int =
      PathEvidence.failedRequestCountMax + (receivedAt == nil ? 0 : Self.recoveryQueryCount)
    let interval: Duration = Self.queryInterval / (isHurried && receivedAt == nil ? 2 : 1)
    queryAt = unansweredQueryCount < countMax ? now.advanced(by: interval) : nil
    unansweredQueryCount += 1
    return queryAt != nil
  }
}
