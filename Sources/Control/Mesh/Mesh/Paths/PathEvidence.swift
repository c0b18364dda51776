// SPDX-License-Identifier: Apache-2.0

/// Whether a path is alive, from best to worst (docs/internals/paths.md).
enum PathState: Comparable, Sendable {
  case alive
  /// A heartbeat is overdue. Only the status shows this.
  case late
  /// The other paths must be measured now, because this one may be about to fail.
  case suspect
  /// The path is not known to work in both directions, but has not failed.
  case unproven
  /// Pings fail on a session's route. Frames move to another UDP route if there is one.
  case failing
  /// Frames move to any other path, including TCP.
  case down
  /// Heartbeats have timed out. A session ends when that is true of all of its links.
  case expired

  var isWorking: Bool { self <= .suspect }
  var hasFailed: Bool { self >= .failing }
}

/// What has been observed of one path. The types that send heartbeats, requests and pings only
/// record these facts; `state` alone draws conclusions from them.
struct PathEvidence: Sendable {
  /// The peer's heartbeats on a link of a session. Authentic traffic counts as a heartbeat.
  struct Heartbeats: Sendable {
    /// Nil before the first heartbeat.
    var heardAt: MeshInstant?
    /// When the next heartbeat should arrive; nil unless the peer keeps a short schedule.
    var expectedAt: MeshInstant?
    /// The end of the timeout that the two ends have agreed on; nil before the link starts.
    var timeoutAt: MeshInstant?
    /// The time up to which the link has been observed.
    var observedAt = MeshInstant(nanoseconds: 0)
    /// Whether the peer reports that our heartbeats arrive.
    var isAcknowledged: Bool = false
    /// The requests over TCP that have brought no heartbeat in time.
    var failedRequestCount: Int = 0
  }

  struct Pings: Sendable {
    /// The pings since the last answer, including the one in flight.
    var unansweredCount: Int = 0
    /// How long the answer to the first of these was overdue when the last was sent.
    var overdue: Duration = .zero
    /// Whether the path must answer before it is used again.
    var needsAnswer: Bool = false
  }

  /// A single lost heartbeat must not move traffic to TCP.
  static let failedRequestCountMax: Int = 2
  /// Counting pings as well as time keeps a late timer from failing the path.
  private static let lostPingCountMax: Int = 5
  private static let suspectPingCount: Int = 2
  private static let tolerance: Duration = .seconds(1)

  /// Nil for a path that is not a link of a session.
  var heartbeats: Heartbeats?
  var pings = Pings()

  var state: PathState {
    if let heartbeats {
      if heartbeats.timeoutAt.isDue(heartbeats.observedAt) { return .expired }
      if heartbeats.failedRequestCount >= Self.failedRequestCountMax { return .down }
    }
    let havePingsFailed: Bool =
      pings.needsAnswer
      ? pings.unansweredCount >= Self.lostPingCountMax
      : pings.unansweredCount > Self.lostPingCountMax && pings.overdue >= Self.tolerance
    // A daemon that is merely busy fails pings too, and TCP would be no better then.
    if havePingsFailed { return heartbeats == nil ? .down : .failing }
    let isConfirmed: Bool = heartbeats.map { $0.heardAt != nil && $0.isAcknowledged } ?? true
    if pings.needsAnswer || !isConfirmed { return .unproven }
    if pings.unansweredCount > Self.suspectPingCount { return .suspect }
    guard let heartbeats, let expectedAt = heartbeats.expectedAt else { return .alive }
    return expectedAt.advanced(by: Self.tolerance) < heartbeats.observedAt ? .late : .alive
  }
}
