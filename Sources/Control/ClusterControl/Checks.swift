// SPDX-License-Identifier: Apache-2.0

package import ControlEvents
internal import Inet
internal import Logging
package import Mesh
internal import Reports
internal import Transport

/// Finds out which replicas are healthy: this host's, and those that are no containers.
package final class Checks: Part {
  /// Probes that are under way at most; the others wait, the longest first.
  private static let openCountMax: Int = 256

  private struct Patient {
    let service: BalancedService
    let server: SocketAddress
    /// In seconds of `Checks.time`.
    var next: Int
    var failureCount: Int
  }

  private let logger: Logger
  private var patients: [String: Patient] = [:]
  /// Nil until the first view, which has that of the last run.
  private var health: Health?
  private var open: Set<String> = []
  /// Who is due, the last one first.
  private var queue: [String] = []
  /// Seconds that were heard.
  private var time: Int = 0

  init(_ surroundings: Surroundings) { logger = surroundings.logger }

  package func hear(_ event: Event, at now: MeshInstant, _ outbox: inout Outbox) {
    guard case .second = event else { return }
    time += 1
    lineUp()
    startQueuedChecks(&outbox)
  }

  func apply(_ view: ClusterView, _ services: [BalancedServiceReport], _ outbox: inout Outbox) {
    admit(services, view)
    let known = health ?? view.own.health
    let kept = known.filter { patients[$0.key] != nil }
    if kept != known { outbox.send(.directory(.health(kept))) }
    health = kept
    lineUp()
    startQueuedChecks(&outbox)
  }

  package func checkFinished(_ key: String, hasPassed: Bool, _ outbox: inout Outbox) {
    note(key, hasPassed: hasPassed, &outbox)
    startQueuedChecks(&outbox)
  }

  private func startQueuedChecks(_ outbox: inout Outbox) {
    while open.count < Self.openCountMax, let key = queue.popLast(), let one = patients[key] {
      open.insert(key)
      patients[key]?.next = time + Int(one.service.interval)
      let seconds = Int64(min(max(one.service.interval, 2), 5))
      let probe = HealthProbe(one.server, path: one.service.check?.path, seconds: seconds)
      outbox.perform(.check(key, probe))
    }
  }

  private func admit(_ services: [BalancedServiceReport], _ view: ClusterView) {
    let before = patients
    patients = [:]
    for report in services where report.service.check != nil && view.isExposed(to: report.service) {
      let service = report.service
      guard let port = service.checkedPort else { continue }
      for replica in report.replicas where view.inhabitants[replica.address]?.isLocal != false {
        let key = service.key(of: replica.address)
        let server = SocketAddress(replica.address, port: port)
        patients[key] =
          before[key]?.service == service
          ? before[key] : Patient(service: service, server: server, next: time, failureCount: 0)
      }
    }
  }

  private func lineUp() {
    queue = patients.filter { $1.next <= time && !open.contains($0) }
      .sorted { $0.value.next > $1.value.next }.map(\.key)
  }

  private func note(_ key: String, hasPassed: Bool, _ outbox: inout Outbox) {
    open.remove(key)
    guard var one = patients[key] else { return }
    one.failureCount = hasPassed ? 0 : one.failureCount + 1
    patients[key] = one
    let wasHealthy = health?[key]
    let isHealthy = hasPassed || wasHealthy == true && one.failureCount < one.service.failures
    guard isHealthy != wasHealthy else { return }
    health?[key] = isHealthy
    logger.notice(
      isHealthy ? "replica is healthy" : "replica failed its health check",
      metadata: ["service": "\(one.service.name)", "replica": "\(one.server)"])
    outbox.send(.directory(.health(health ?? [:])))
  }
}
