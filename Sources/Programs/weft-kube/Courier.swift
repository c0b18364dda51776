// SPDX-License-Identifier: Apache-2.0

import Policy
import Reports

/// Brings weftd the state of the cluster: when it has changed, and when weftd is a new one.
struct Courier {
  /// Changes that come sooner after a delivery go together.
  private static let pauseMin: Duration = .milliseconds(100)

  private let clock: () -> ContinuousClock.Instant
  private var daemon: [Int]?
  /// What that daemon has, and the mirror's count of changes then.
  private var delivered: (state: ClusterState, changeCount: Int)?
  private var next: ContinuousClock.Instant?
  /// Why the last delivery failed, which is not said again.
  private var problem: String?

  init(clock: @escaping () -> ContinuousClock.Instant) { self.clock = clock }

  /// Whether weftd has the state, on its disk too.
  var hasDelivered: Bool { delivered != nil }

  /// Delivers if that is due; `daemon` tells one start of weftd from another, nil: it is away.
  mutating func attend(
    to mirror: ClusterMirror, daemon: [Int]?, send: (ClusterState) throws -> Void
  ) {
    if daemon != self.daemon { (self.daemon, delivered, next) = (daemon, nil, nil) }
    let start = clock()
    guard daemon != nil, start >= next ?? start, delivered?.changeCount != mirror.changeCount,
      let state = mirror.state()
    else { return }
    do {
      if state != delivered?.state { try send(state) }
      if delivered == nil {
        Log.info(
          "weftd knows \(state.pods.count) pods, \(state.policies.count) policies and"
            + " \(state.services.count) services")
      }
      (delivered, problem) = ((state, mirror.changeCount), nil)
      // In a large cluster that never rests, this takes a quarter of the time at most.
      next = clock() + min(max(Self.pauseMin, (clock() - start) * 3), .seconds(10))
    } catch {
      if problem != "\(error)" { Log.warning("policies and services are not set: \(error)") }
      (delivered, problem, next) = (nil, "\(error)", clock() + .seconds(1))
    }
  }
}
