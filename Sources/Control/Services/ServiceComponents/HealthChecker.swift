// SPDX-License-Identifier: Apache-2.0

package import Components
import HealthChecks
internal import Inet
internal import Logging
package import Mesh
package import Replication
package import ServiceAPI

/// Health-checks service replicas that are local containers or external addresses.
package final class HealthChecker: Component {
  /// The maximum number of concurrent probes. Further probes queue, most overdue first.
  private static let openCountMax: Int = 256

  private struct CheckedReplica {
    let service: BalancedService
    /// The replica's address and port to probe.
    let server: SocketAddress
    /// The time of the next probe, in seconds of `HealthChecker.time`.
    var next: Int
    /// Consecutive failed probes.
    var failureCount: Int
  }

  private let logger: Logger
  private var checkedReplicas: [String: CheckedReplica] = [:]
  /// The `checkedReplicas` keys ("SERVICE ADDRESS") by service name.
  private var keys: [String: Set<String>] = [:]
  /// The latest results. Nil until the first view supplies those of the previous run.
  private var health: ReplicaHealth?
  /// Keys of the replicas with a probe in flight.
  private var open: Set<String> = []
  /// Keys of the replicas due for a probe, dequeued from the end.
  private var queue: [String] = []
  /// The number of one-second ticks so far.
  private var time: Int = 0

  package init(_ dependencies: Dependencies) { logger = dependencies.logger }

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    guard case .second = event else { return }
    time += 1
    queue = checkedReplicas.filter { $1.next <= time && !open.contains($0) }
      .sorted { $0.value.next > $1.value.next }.map(\.key)
    startQueuedChecks(&outbox)
  }

  /// `changes` has nil for a service that was removed.
  package func apply(
    _ view: ClusterView, _ changes: [String: BalancedServiceReport?], _ outbox: inout EventOutbox
  ) {
    let knownCount: Int = (health ?? view.own.health).count
    for (name, report) in changes {
      let current: Set<String> = report.map { admit($0, view) } ?? []
      for key in keys[name]?.subtracting(current) ?? [] {
        checkedReplicas[key] = nil
        health?[key] = nil
      }
      keys[name] = current.isEmpty ? nil : current
    }
    let kept: ReplicaHealth = health ?? view.own.health.filter { checkedReplicas[$0.key] != nil }
    if kept.count != knownCount { outbox.send(.replicator(.health(kept))) }
    health = kept
    startQueuedChecks(&outbox)
  }

  package func checkFinished(_ key: String, hasPassed: Bool, _ outbox: inout EventOutbox) {
    record(key, hasPassed: hasPassed, &outbox)
    startQueuedChecks(&outbox)
  }

  private func startQueuedChecks(_ outbox: inout EventOutbox) {
    while open.count < Self.openCountMax, let key = queue.popLast() {
      guard let one = checkedReplicas[key], one.next <= time, open.insert(key).inserted else {
        continue
      }
      checkedReplicas[key]?.next = time + Int(one.service.interval)
      let seconds = Int64(min(max(one.service.interval, 2), 5))
      let probe = HealthProbe(one.server, path: one.service.check?.path, seconds: seconds)
      outbox.perform(.check(key, probe))
    }
  }

  /// Returns the keys of the replicas that this host checks, and queues the new ones.
  private func admit(_ report: BalancedServiceReport, _ view: ClusterView) -> Set<String> {
    let service: BalancedService = report.service
    guard service.check != nil, view.isExposed(to: service), let port = service.checkedPort else {
      return []
    }
    var admitted: Set<String> = []
    for replica in report.replicas where view.containerEntries[replica.address]?.isLocal != false {
      let key: String = service.key(of: replica.address)
      admitted.insert(key)
      guard checkedReplicas[key]?.service != service else { continue }
      let server = SocketAddress(replica.address, port: port)
      checkedReplicas[key] = CheckedReplica(
        service: service, server: server, next: time, failureCount: 0)
      queue.append(key)
    }
    return admitted
  }

  private func record(_ key: String, hasPassed: Bool, _ outbox: inout EventOutbox) {
    open.remove(key)
    guard var one = checkedReplicas[key] else { return }
    one.failureCount = hasPassed ? 0 : one.failureCount + 1
    checkedReplicas[key] = one
    let wasHealthy = health?[key]
    let isHealthy = hasPassed || wasHealthy == true && one.failureCount < one.service.failures
    guard isHealthy != wasHealthy else { return }
    health?[key] = isHealthy
    logger.notice(
      isHealthy ? "replica is healthy" : "replica failed its health check",
      metadata: ["service": "\(one.service.name)", "replica": "\(one.server)"])
    outbox.send(.replicator(.health(health ?? [:])))
  }
}
