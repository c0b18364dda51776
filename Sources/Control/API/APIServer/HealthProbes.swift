// SPDX-License-Identifier: Apache-2.0

import ForwardingAPI
import ServiceAPI
import StatusAPI

/// Liveness and readiness probes. Each returns 200 with `ok`, or 503 with the reason.
struct HealthProbes: Sendable {
  /// How many times, and at what interval, a worker is polled before it counts as stalled.
  private static let looks: (count: Int, pause: Duration) = (20, .milliseconds(100))

  static let routes: [APIRoute<Self>] = [
    .custom(API.liveness) { probes, _, _ in try await verdict(probes.stuckWorker()) },
    .custom(API.readiness) { probes, _, _ in await verdict(probes.service.status().notReadyReason)
    },
    .custom(API.rolloutReadiness) { probes, _, _ in
      await verdict(probes.service.status().rolloutObstacle)
    },
    .custom(API.kubernetesReadiness) { probes, _, _ in
      let known: ClusterReport.Kubernetes? = await probes.service.status().cluster?.kubernetes
      return verdict(
        known?.isListed == true ? known?.problem : "weft-kube has not listed the cluster yet")
    },
  ]

  let service: any ControlService

  /// Returns an error message if a worker neither sleeps nor advances its loop counter. Fetching
  /// the status also proves that the control plane responds.
  private func stuckWorker() async throws -> String? {
    var suspects: [WorkerReport] = await service.status().workers.filter { $0.state == .running }
    for _ in 0..<Self.looks.count where !suspects.isEmpty {
      try await Task.sleep(for: Self.looks.pause)
      let now: [WorkerReport] = await service.status().workers.filter { $0.state == .running }
      suspects.removeAll { old in
        !now.contains { $0.index == old.index && $0.breaths == old.breaths }
      }
    }
    return suspects.first.map { "worker \($0.index) is stalled; restart weftd" }
  }

  private static func verdict(_ problem: String?) -> APIResponse {
    .text((problem ?? "ok") + "\n", status: problem == nil ? 200 : 503)
  }
}
