// SPDX-License-Identifier: Apache-2.0

import ControlClient
import Policy
import Reports

/// Whom a courier tells.
protocol ClusterStateSink {
  /// Replaces what it knows.
  func set(_ state: KubernetesState) throws(ControlClientError)
  /// Changes that.
  func apply(_ change: KubernetesDelta) throws(ControlClientError)
}

extension ControlClient: ClusterStateSink {
  func set(_ state: KubernetesState) throws(ControlClientError) {
    try call(API.setClusterState, state)
  }

  func apply(_ change: KubernetesDelta) throws(ControlClientError) {
    try call(API.changeClusterState, (change, length: 0))
  }
}

/// Brings weftd the state of the cluster once, and from then on what changes.
struct ClusterStateSender {
  /// Changes that come sooner after a delivery go together.
  private static let pauseMin: Duration = .milliseconds(10)
  /// From one sign that the cluster is watched to the next.
  private static let signPeriod: Duration = .seconds(ClusterReport.Kubernetes.ageSecondsMax / 4)

  private let clock: () -> ContinuousClock.Instant
  private var daemon: [Int]?
  /// What that daemon has; nil if it needs the whole state.
  private var revision: UInt64?
  /// Nothing is delivered before.
  private var next: ContinuousClock.Instant?
  private var lastSign: ContinuousClock.Instant?
  private var backoff = Backoff()
  /// Why the last delivery failed, which is not said again.
  private var problem: String?

  init(clock: @escaping () -> ContinuousClock.Instant) { self.clock = clock }

  /// Whether weftd has the state, on its disk too.
  var hasDelivered: Bool { revision != nil }

  /// How long changes that wait have to; nil if none do.
  func pause(for mirror: ClusterCache) -> Duration? {
    mirror.hasChanged ? next.map { $0 - clock() } : nil
  }

  /// Delivers if that is due; `daemon` tells one start of weftd from another, nil: it is away.
  mutating func runIfDue(
    to mirror: inout ClusterCache, daemon: [Int]?, _ recipient: some ClusterStateSink
  ) {
    if daemon != self.daemon {
      (self.daemon, revision, next, backoff) = (daemon, nil, nil, Backoff())
    }
    if revision == nil { mirror.forgetChanges() }
    let start: ContinuousClock.Instant = clock()
    guard daemon != nil, start >= next ?? start, mirror.isListed else { return }
    do {
      guard try deliver(&mirror, to: recipient, at: start) else { return }
      (problem, backoff) = (nil, Backoff())
      // In a cluster that never rests, weftd has half of its time for other things.
      next = clock() + min(max(Self.pauseMin, clock() - start), .seconds(1))
    } catch {
      if problem != "\(error)" { Log.warning("cannot sync policies and services: \(error)") }
      (revision, problem, next) = (nil, "\(error)", clock() + min(backoff.next(), .seconds(5)))
    }
  }

  /// Returns whether there was something to deliver.
  private mutating func deliver(
    _ mirror: inout ClusterCache, to recipient: some ClusterStateSink,
    at now: ContinuousClock.Instant
  ) throws(ControlClientError) -> Bool {
    if let known = revision {
      let isSignDue: Bool = mirror.isWatching && now - (lastSign ?? now) >= Self.signPeriod
      guard isSignDue || mirror.hasChanged else { return false }
      var change: KubernetesDelta = isSignDue ? KubernetesDelta() : mirror.takeChange()
      change.revision = known
      if isSignDue { lastSign = now }
      do {
        try recipient.apply(change)
        revision = known &+ 1
        return true
      } catch {
        // 409: weftd has another revision. 405: it is of a version that takes no changes.
        guard case .refused(let status, _) = error, [405, 409].contains(status) else { throw error }
      }
    }
    guard var state = mirror.state() else { return false }
    mirror.forgetChanges()
    // By chance, so that a change of another sender does not fit.
    state.revision = UInt64.random(in: 2..<1 << 52)
    try recipient.set(state)
    if revision == nil {
      Log.info(
        "weftd knows \(state.pods.count) pods, \(state.policies.count) policies and"
          + " \(state.services.count) services")
    }
    (revision, lastSign) = (state.revision, now)
    return true
  }
}
