// SPDX-License-Identifier: Apache-2.0

/// Decides when UDP to a neighbour has failed, well before the overlays time out.
///
/// A single lost heartbeat must not move traffic to TCP, so the peer is first asked for more.
struct UDPOutageDetector: Sendable {
  private static let queryInterval: Duration = .milliseconds(200)
  /// Leaves time to open a stream before a link that has worked times out.
  private static let graceMax: Duration = .seconds(3)
  private static let queryCountMax: Int = 2
  /// Further queries once a working link is down, so that a burst of loss costs little time on TCP.
  private static let recoveryQueryCount: Int = 6

  /// Whether to halve the query interval until UDP has worked once.
  private let isHurried: Bool
  /// How long after the last heartbeat the next one is late.
  private let lateAfter: Duration
  private(set) var isDown: Bool = false
  /// When to ask the peer for a heartbeat; nil once the queries are used up.
  private(set) var deadline: MeshInstant?
  /// When the last heartbeat arrived on a working overlay; nil if UDP has never worked.
  private var receivedAt: MeshInstant?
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

  /// Returns whether to ask the peer for heartbeats. `latest` is the arrival of the last heartbeat
  /// on an overlay that works in both directions. An overloaded host reads heartbeats late, so the
  /// first query waits for `grace`.
  mutating func update(receivedAt latest: MeshInstant?, grace: Duration, now: MeshInstant) -> Bool {
    if let latest, receivedAt.map({ $0 < latest }) ?? true {
      (receivedAt, unansweredQueryCount, isDown, wasQueryDelayed) = (latest, 0, false, false)
      deadline = latest.advanced(by: lateAfter)
    }
    guard deadline.isDue(now) else { return false }
    if grace > .zero, unansweredQueryCount == 0, !wasQueryDelayed {
      deadline = now.advanced(by: receivedAt == nil ? grace : min(grace, Self.graceMax))
      wasQueryDelayed = true
      return false
    }
    isDown = unansweredQueryCount >= Self.queryCountMax
    let countMax: Int = Self.queryCountMax + (receivedAt == nil ? 0 : Self.recoveryQueryCount)
    let interval: Duration = Self.queryInterval / (isHurried && receivedAt == nil ? 2 : 1)
    deadline = unansweredQueryCount < countMax ? now.advanced(by: interval) : nil
    unansweredQueryCount += 1
    return deadline != nil
  }
}
