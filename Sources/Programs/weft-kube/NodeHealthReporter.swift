// SPDX-License-Identifier: Apache-2.0

import APIClient
import APICore
import StatusAPI

/// Regularly collects the problems of this node, and posts them as Events of this pod.
///
/// Each pod of a node does so, since a pod that is not ready has to say why.
struct NodeHealthReporter {
  private static let period: Duration = .seconds(5)
  /// How often weftd is asked for its status while nothing is wrong.
  private static let quietPeriod: Duration = .seconds(15)

  private let daemon: APIClient
  private let poster: EventPoster?
  private var share: CPUShare?
  private var schedule = EventSchedule()
  private var nextRound: ContinuousClock.Instant?
  /// The earliest time for Events, after a round without warnings or a failure of the API server.
  private var nextPost: ContinuousClock.Instant?
  private var backoff = Backoff()
  /// The last error, kept to avoid logging it repeatedly.
  private var failure: KubeError?
  /// The problems that weftd cannot see by itself.
  private(set) var ownProblems: [Problem] = []

  init(_ server: KubernetesClient, _ settings: Settings) throws(KubeError) {
    daemon = APIClient(socketPath: settings.socket, timeout: .seconds(2))
    poster = EventPoster(server, settings)
    share = try CPUShare(settings)
  }

  /// `warnings` are those of the reconcilers, and `pods` the UIDs of this node's Weft pods.
  mutating func runIfDue(
    _ installation: CNIInstaller, warnings: @autoclosure () -> [PodEvent], pods: [String],
    at now: ContinuousClock.Instant
  ) {
    guard now >= nextRound ?? now else { return }
    nextRound = now + Self.period
    let found: [Problem] =
      installation.problems + [share?.enforce(alsoFor: pods)].compactMap(\.self)
    for problem in found where !ownProblems.contains(problem) { Log.warning(problem.message) }
    ownProblems = found
    guard let poster, now >= nextPost ?? now else { return }
    let status: StatusReport? = try? daemon.call(API.status)
    let warnings: [PodEvent] =
      (status.map(PodEvent.warnings) ?? []) + found.map { PodEvent($0) } + warnings()
    do {
      try schedule.advance(to: warnings, isComplete: status != nil, at: now, post: poster.post)
      if warnings.isEmpty { nextPost = now + Self.quietPeriod }
      failure = nil
      backoff = Backoff()
    } catch {
      if error != failure { Log.warning("cannot post an Event: \(error)") }
      failure = error
      nextPost = .now + backoff.next(after: error)
    }
  }
}
