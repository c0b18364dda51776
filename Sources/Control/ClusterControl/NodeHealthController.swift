// SPDX-License-Identifier: Apache-2.0

package import ControlEvents
internal import ControlTypes
internal import HostNetwork
internal import Inet
package import Mesh
internal import Policy
internal import Reports
internal import Transport

/// What a node without kube-proxy tells load balancers that ask whether to send it connections.
///
/// Ports and answers are those of kube-proxy.
package final class NodeHealthController: Component {
  /// Where they ask for Services with `externalTrafficPolicy: Cluster`.
  private static let nodePort: UInt16 = 10256

  /// A Service with `healthCheckNodePort`, and its ready endpoints on this node.
  private struct Check: Equatable {
    let name: String
    let count: Int
  }

  /// Nil unless this node does the work of kube-proxy.
  private var checks: [UInt16: Check]?
  private var isLeaving: Bool = false
  /// Whether the packet filter has its rules, as far as is known.
  private var isWorking: Bool = true
  private var lastEmitted: [UInt16: HealthResponse] = [:]
  /// Ports that a program has; they are tried again each second.
  private var taken: [UInt16] = []

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch event {
    case .enforced(let findings) where isWorking != (findings.failure == nil): isWorking.toggle()
    case .second where !taken.isEmpty: return outbox.perform(.answerChecks(lastEmitted))
    default: return
    }
    updateAnswers(&outbox)
  }

  func apply(_ view: ClusterView, _ outbox: inout EventOutbox) {
    let found: [UInt16: Check]? = Self.checks(in: view)
    let isLeaving: Bool = view.kubernetes?.node?.isLeaving == true
    guard found != checks || isLeaving != self.isLeaving else { return }
    (checks, self.isLeaving) = (found, isLeaving)
    updateAnswers(&outbox)
  }

  private func updateAnswers(_ outbox: inout EventOutbox) {
    let answers: [UInt16: HealthResponse] = answers
    if answers != lastEmitted { outbox.perform(.answerChecks(answers)) }
    lastEmitted = answers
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

  /// What is wrong, and what to do.
  package var problems: [String] {
    let ports: String? = taken.map(\.description).abridged
    return [ports].compactMap(\.self).map {
      "load balancer health checks are not answered because their ports are in use: \($0); find "
        + "the owner with `ss -lntp`, and stop kube-proxy if it is running"
    }
  }
}
