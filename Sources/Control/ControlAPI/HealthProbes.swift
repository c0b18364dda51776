// SPDX-License-Identifier: Apache-2.0

import Reports

/// What supervisors and kubelets ask: 200 and `ok`, or 503 and a sentence.
struct HealthProbes: Sendable {
  /// How often, and after which pause, a worker is looked at again before it counts as stuck.
  private static let looks: (count: Int, pause: Duration) = (20, .milliseconds(100))

  static let routes: [APIRoute<Self>] = [
    .custom(API.liveness) { probes, _, _ in try await verdict(probes.stuckWorker()) },
    .custom(API.readiness) { probes, _, _ in await verdict(probes.service.status().unreadiness) },
    .custom(API.kubernetesReadiness) { probes, _, _ in
      let known: ClusterReport.Kubernetes? = await probes.service.status().cluster?.kubernetes
      return verdict(
        known?.isListed == true ? known?.problem : "weft-kube has not listed the cluster yet")
    },
  ]

  let service: any ControlService

  /// A status shows that the control plane answers; each worker has to sleep or to turn.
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

extension StatusReport {
  /// Why a new container would have no network; nil if it would.
  fileprivate var unreadiness: String? {
    guard underlay.state == .up else { return "the underlay is not up; see `weft status`" }
    guard let phase = allocation?.phase, phase != .ready, phase != .idle else { return nil }
    return "cannot allocate addresses (\(phase)); see `weft status ipam`"
  }
}
