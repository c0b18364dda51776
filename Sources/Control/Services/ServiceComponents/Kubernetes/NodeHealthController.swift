// SPDX-License-Identifier: Apache-2.0

package import APICore
package import Components
import HealthChecks
import HostNetwork
import KubernetesAPI
package import Mesh
package import Replication

/// Answers the health checks of external load balancers on a node without kube-proxy.
///
/// Ports and responses match those of kube-proxy.
package final class NodeHealthController: Component {
  /// The health check port for Services with `externalTrafficPolicy: Cluster`.
  private static let nodePort: UInt16 = 10256

  /// A Service with `healthCheckNodePort`, and its ready endpoints on this node.
  private struct Check: Equatable {
    /// The Service, as `namespace/name`.
    let name: String
    /// The number of ready endpoints on this node.
    let count: Int
  }

  /// The Service checks by `healthCheckNodePort`. Nil unless this node replaces kube-proxy.
  private var checks: [UInt16: Check]?
  /// Whether the node is being deleted, or is marked for deletion by the autoscaler.
  private var isLeaving: Bool = false
  /// Whether the last firewall sync succeeded.
  private var isWorking: Bool = true
  private var responsesByPort: [UInt16: HealthResponse] = [:]
  /// Ports in use by another process. Binding is retried every second.
  private var taken: [UInt16] = []

  package init() {}

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch event {
    case .enforced(let findings) where isWorking != (findings.failure == nil): isWorking.toggle()
    case .second where !taken.isEmpty: return outbox.perform(.answerChecks(responsesByPort))
    default: return
    }
    updateAnswers(&outbox)
  }

  package func apply(_ view: ClusterView, _ outbox: inout EventOutbox) {
    let found: [UInt16: Check]? = Self.checks(in: view)
    let isLeaving: Bool = view.kubernetes?.node?.isLeaving == true
    guard found != checks || isLeaving != self.isLeaving else { return }
    (checks, self.isLeaving) = (found, isLeaving)
    updateAnswers(&outbox)
  }

  private func updateAnswers(_ outbox: inout EventOutbox) {
    let answers: [UInt16: HealthResponse] = answers
    if answers != responsesByPort { outbox.perform(.answerChecks(answers)) }
    responsesByPort = answers
  }

  /// Records the ports of `Effect.answerChecks` that could not be bound.
  package func setTakenPorts(_ ports: [UInt16]) { taken = ports }

  private static func checks(in view: ClusterView) -> [UInt16: Check]? {
    guard let state = view.kubernetes, state.replacesProxy else { return nil }
    var checks: [UInt16: Check] = [:]
    for service in state.services {
      guard let port = service.healthPort else { continue }
      checks[port] = Check(name: service.name, count: service.readyCount { $0.isLocal })
    }
    return checks
  }

  private var answers: [UInt16: HealthResponse] {
    guard let checks else { return [:] }
    var all: [UInt16: HealthResponse] = checks.mapValues { check in
      let parts: [String] = (check.name.split(separator: "/") + ["", ""]).map {
        ReplicatedRecord.body(String($0))
      }
      return HealthResponse(
        isHealthy: isWorking && check.count > 0, weight: check.count,
        body: #"{"service": {"namespace": \#(parts[0]), "name": \#(parts[1])},"#
          + #" "localEndpoints": \#(check.count), "serviceProxyHealthy": \#(isWorking)}"#)
    }
    all[Self.nodePort] = HealthResponse(
      isHealthy: isWorking && !isLeaving, isAlive: isWorking,
      body: #"{"healthy": \#(isWorking), "nodeEligible": \#(!isLeaving)}"#)
    return all
  }

  package var problems: [Problem] {
    let ports: String? = taken.map(\.description).abridged
    let message: String? = ports.map {
      "load balancer health checks are not answered because their ports are in use: \($0); find "
        + "the owner with `ss -lntp`, and stop kube-proxy if it is running"
    }
    return Problem.present([.healthPortTaken: message])
  }
}
