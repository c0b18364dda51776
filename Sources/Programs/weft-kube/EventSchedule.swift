// SPDX-License-Identifier: Apache-2.0

/// Decides when a node's warnings become Events, so that every lasting one is visible and none
/// floods the API server.
struct EventSchedule {
  private struct Cause {
    /// The current warnings that have been posted. Those of an earlier time are forgotten.
    var posted: Set<PodEvent> = []
    /// Whether the last Event of this cause was a warning.
    var isShown: Bool = false
    var lastPost: ContinuousClock.Instant?
    /// The earliest time for further Events.
    var next: ContinuousClock.Instant
    /// Doubles with each round of Events, for messages that keep changing and causes that flap.
    var pause: Duration = EventSchedule.delay
  }

  /// How long a cause must last to be posted. A starting daemon has short-lived problems.
  static let delay: Duration = .seconds(5)
  /// The API server deletes an Event after an hour by default.
  static let refreshInterval: Duration = .seconds(1800)
  /// The most Events of one cause in one round.
  static let batchMax: Int = 5

  /// Keyed by reason.
  private var causes: [String: Cause] = [:]

  /// Calls `post` for each Event that is due, and stops at its first error. Unless `isComplete`,
  /// the absence of a warning does not mean that its cause is gone.
  mutating func advance(
    to warnings: [PodEvent], isComplete: Bool, at now: ContinuousClock.Instant,
    post: (PodEvent) throws(KubeError) -> Void
  ) throws(KubeError) {
    let current: [String: [PodEvent]] = Dictionary(grouping: Set(warnings), by: \.reason)
    for reason in current.keys where causes[reason] == nil {
      causes[reason] = Cause(next: now + Self.delay)
    }
    for (reason, var cause) in causes.sorted(by: { $0.key < $1.key }) {
      let present: [PodEvent] = current[reason] ?? []
      guard isComplete || !present.isEmpty else { continue }
      let isOld: Bool = cause.lastPost.map { now - $0 >= Self.refreshInterval } ?? true
      guard cause.isShown || !present.isEmpty else {
        if isOld { causes[reason] = nil }
        continue
      }
      guard now >= cause.next else { continue }
      cause.posted = isOld ? [] : cause.posted.intersection(present)
      let new: [PodEvent] =
        present.filter { !cause.posted.contains($0) }.sorted { $0.message < $1.message }
      let due: [PodEvent] =
        present.isEmpty ? [PodEvent(resolving: reason)] : Array(new.prefix(Self.batchMax))
      guard !due.isEmpty else { continue }
      for event in due { try post(event) }
      cause.posted.formUnion(due)
      cause.isShown = !present.isEmpty
      cause.lastPost = now
      // An unchanged warning that is only refreshed has been quiet, so its end is posted promptly.
      let wasQuiet: Bool = isOld && cause.pause < Self.refreshInterval
      cause.pause = wasQuiet ? Self.delay : min(cause.pause * 2, Self.refreshInterval)
      cause.next = now + cause.pause
      causes[reason] = cause
    }
  }
}
