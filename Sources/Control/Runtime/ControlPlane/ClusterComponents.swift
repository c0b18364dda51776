// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Config
internal import Inet
internal import Mesh
internal import Policy
internal import PolicyComponents
internal import Replication
internal import ServiceAPI
internal import ServiceComponents
internal import Store

/// The policy and service components, in event delivery order.
final class ClusterComponents {
  let failClosed: FailClosedController
  let replicator: ClusterStateReplicator
  let policies: PolicyController
  let egress: DomainEgressController
  let sources = SourceIPPreserver()
  private let addresses: NodeAddressMonitor
  let balancer = LoadBalancerController()
  let health = NodeHealthController()
  let checks: HealthChecker
  let imports: ImportController

  init(
    _ options: ControlPlaneOptions, saved: SavedCluster, names: [StoredDNSRecord],
    _ dependencies: Dependencies
  ) {
    failClosed = FailClosedController(options, saved: saved, dependencies)
    replicator = ClusterStateReplicator(options, saved: saved, names: names, dependencies)
    policies = PolicyController(options)
    egress = DomainEgressController(options, saved: saved, dependencies)
    addresses = NodeAddressMonitor(dependencies)
    checks = HealthChecker(dependencies)
    imports = ImportController(
      name: options.mesh?.name ?? .unknown, nickname: options.mesh?.nickname ?? "",
      hasFirewall: options.hasFirewall, dependencies)
  }

  func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    failClosed.handle(event, at: now, &outbox)
    replicator.handle(event, at: now, &outbox)
    egress.handle(event, at: now, &outbox)
    sources.handle(event, at: now, &outbox)
    addresses.handle(event, at: now, &outbox)
    balancer.handle(event, at: now, &outbox)
    health.handle(event, at: now, &outbox)
    checks.handle(event, at: now, &outbox)
    imports.handle(event, at: now, &outbox)
  }

  /// Passes the current cluster view to the components that derive their state from it.
  func applyView(at now: MeshInstant, _ outbox: inout EventOutbox) {
    let view: ClusterView = replicator.currentView
    policies.apply(view, at: now, &outbox)
    egress.apply(view)
    // Before the balancer: the firewall must know a backend before traffic is directed to it.
    sources.apply(view, &outbox)
    addresses.apply(view, &outbox)
    let changes: [String: BalancedServiceReport?] = balancer.apply(view, &outbox)
    health.apply(view, &outbox)
    checks.apply(view, changes, &outbox)
    imports.apply(view, &outbox)
  }

  /// Nil if there are no policies or services and this host is not a Kubernetes node.
  var report: ClusterReport? {
    let kubernetes: ClusterReport.Kubernetes? = replicator.kubernetesReport
    let policyCount: Int = policies.count + policies.labelPolicyCount
    guard policyCount + balancer.count > 0 || kubernetes != nil else { return nil }
    var report = ClusterReport(
      policies: policyCount, restricted: policies.restrictedCount, services: balancer.count,
      own: balancer.reports)
    report.kubernetes = kubernetes
    return report
  }

  func problems(at now: MeshInstant, hasFirewall: Bool) -> [Problem] {
    failClosed.problems + replicator.problems + policies.problems(at: now)
      + balancer.problems(hasFirewall: hasFirewall) + health.problems + egress.problems
  }

  /// Evaluates a hypothetical connection against the policies.
  func answers(
    to question: PolicyTestRequest
  ) throws(ControlPlaneError) -> [PolicyTestResult] {
    do {
      return try policies.answers(
        to: question, frontends: balancer.frontends, resolvedNames: egress.resolvedNames)
    } catch {
      throw .request(error)
    }
  }
}
