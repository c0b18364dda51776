// SPDX-License-Identifier: Apache-2.0

import APIClient
import KubernetesAPI
import ServiceAPI

/// The receiver of cluster state updates, normally weftd.
protocol ClusterStateSink {
  /// Replaces the whole state.
  func set(_ state: KubernetesState) throws(APIClientError)
  /// Applies an incremental change.
  func apply(_ change: KubernetesDelta) throws(APIClientError)
}

extension APIClient: ClusterStateSink {
  func set(_ state: KubernetesState) throws(APIClientError) {
    try call(API.setClusterState, state)
  }

  func apply(_ change: KubernetesDelta) throws(APIClientError) {
    try call(API.changeClusterState, (change, length: 0))
  }
}

/// Sends weftd the full cluster state once, and then deltas.
struct ClusterStateSender {
  /// The minimum interval between updates. Changes within it are batched.
  private static let pauseMin: Duration = .milliseconds(10)
  /// The interval of the heartbeats that confirm the watches are alive.
  private static let heartbeatInterval: Duration = .seconds(
    ClusterReport.Kubernetes.ageSecondsMax / 4)

  private let clock: () -> ContinuousClock.Instant
  /// Identifies the running weftd by its socket's file status; nil if there is none to update.
  private var daemon: AnyHashable?
  /// The revision that weftd has; nil if it needs the full state.
  private var revision: UInt64?
  /// The earliest time for the next update.
  private var next: ContinuousClock.Instant?
  /// When the last heartbeat or full state was sent; nil before the first.
  private var lastSign: ContinuousClock.Instant?
  private var backoff = Backoff()
  /// The last error, kept to avoid logging it repeatedly.
  private var problem: String?

  init(clock: @escaping () -> ContinuousClock.Instant) { self.clock = clock }

  /// Whether weftd has received and persisted the state.
  var hasDelivered: Bool { revision != nil }

  /// Returns the time until pending changes can be sent; nil if there are none.
  func pause(for mirror: ClusterCache) -> Duration? {
    mirror.hasChanged ? next.map { $0 - clock() } : nil
  }

  /// Sends an update if one is due. `daemon` identifies the running weftd instance, or is nil if
  /// there is none.
  mutating func runIfDue(
    to mirror: inout ClusterCache, daemon: AnyHashable?, _ recipient: some ClusterStateSink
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
      // Under constant churn, leave weftd half its time for other work.
      next = clock() + min(max(Self.pauseMin, clock() - start), .seconds(1))
    } catch {
      if problem != "\(error)" { Log.warning("cannot sync policies and services: \(error)") }
      (revision, problem, next) = (nil, "\(error)", clock() + min(backoff.next(), .seconds(5)))
    }
  }

  /// Returns whether anything was sent.
  private mutating func deliver(
    _ mirror: inout ClusterCache, to recipient: some ClusterStateSink,
    at now: ContinuousClock.Instant
  ) throws(APIClientError) -> Bool {
    if let known = revision {
      let isSignDue: Bool = mirror.isWatching && now - (lastSign ?? now) >= Self.heartbeatInterval
      guard isSignDue || mirror.hasChanged else { return false }
      var change: KubernetesDelta = isSignDue ? KubernetesDelta() : mirror.takeChange()
      change.revision = known
      if isSignDue { lastSign = now }
      do {
        try recipient.apply(change)
        revision = known &+ 1
        return true
      } catch {
        // 409: revision mismatch. 405: an older weftd without delta support.
        guard case .refused(let status, _) = error, [405, 409].contains(status) else { throw error }
      }
    }
    guard var state = mirror.state() else { return false }
    mirror.forgetChanges()
    // A random revision keeps another sender's deltas from applying.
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
