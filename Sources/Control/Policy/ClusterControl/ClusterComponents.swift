// SPDX-License-Identifier: Apache-2.0

package import Components
internal import Forwarding
package import Mesh
package import Policy
package import Reports
package import Store

/// The cluster state loaded from the store at startup.
package struct SavedCluster {
  static let clockName: String = "removals"

  var documents: [String: ReplicatedRecord] = [:]
  /// Keyed by MAC address.
  var containerIdentities: [String: ContainerIdentity] = [:]
  /// The directions restricted by policy, keyed by MAC address.
  var restrictions: [String: [FilterDirection]] = [:]
  var resolvedNames: [String: Int] = [:]
  var kubernetes: KubernetesObjectCache?
  var records = KubernetesCachePersistence()
  /// The last stored value of `Tombstones.clock`.
  var clock: Int = 0
  /// The error from reading the store, if any.
  package var failure: String?

  package init() {}

  package init(_ stored: StoredState, from path: String) throws(StoreError) {
    documents = try stored.records(.document, from: path)
      .merging(try stored.records(.reportOnlyPolicy, from: path)) { first, _ in first }
    containerIdentities = try stored.records(.labels, from: path)
    restrictions = try stored.records(.restriction, from: path)
    (kubernetes, records) = try KubernetesCachePersistence.read(stored, from: path)
    resolvedNames = (try? stored.records(.resolvedName, from: path)) ?? [:]
    let clocks: [String: UInt32] = try stored.records(.clock, from: path)
    clock = Int(clocks[Self.clockName] ?? 0)
  }
}

/// The policy and service components, in event delivery order.
package final class ClusterComponents {
  package let restrictions: FailClosedController
  package let directory: ClusterStateReplicator
  package let policies: PolicyController
  package let egress: DomainEgressController
  package let sources = SourceIPPreserver()
  private let addresses: NodeAddressMonitor
  package let balancer = LoadBalancerController()
  package let health = NodeHealthController()
  package let checks: HealthChecker

  package init(
    _ options: ControlPlaneOptions, saved: SavedCluster, names: [StoredDNSRecord],
    _ dependencies: Dependencies
  ) {
    restrictions = FailClosedController(options, saved: saved, dependencies)
    directory = ClusterStateReplicator(options, saved: saved, names: names, dependencies)
    policies = PolicyController(options)
    egress = DomainEgressController(options, saved: saved, dependencies)
    addresses = NodeAddressMonitor(dependencies)
    checks = HealthChecker(dependencies)
  }

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    restrictions.handle(event, at: now, &outbox)
    directory.handle(event, at: now, &outbox)
    egress.handle(event, at: now, &outbox)
    sources.handle(event, at: now, &outbox)
    addresses.handle(event, at: now, &outbox)
    balancer.handle(event, at: now, &outbox)
    health.handle(event, at: now, &outbox)
    checks.handle(event, at: now, &outbox)
  }

  /// Passes the current cluster view to the components that derive their state from it.
  package func applyView(at now: MeshInstant, _ outbox: inout EventOutbox) {
    let view: ClusterView = directory.currentView
    policies.apply(view, at: now, &outbox)
    egress.apply(view)
    // Before the balancer: the firewall must know a backend before traffic is directed to it.
    sources.apply(view, &outbox)
    addresses.apply(view, &outbox)
    let changes: [String: BalancedServiceReport?] = balancer.apply(view, &outbox)
    health.apply(view, &outbox)
    checks.apply(view, changes, &outbox)
  }

  /// Nil if there are no policies or services and this host is not a Kubernetes node.
  package var report: ClusterReport? {
    let kubernetes: ClusterReport.Kubernetes? = directory.kubernetesReport
    let policyCount: Int = policies.count + policies.labelPolicyCount
    guard policyCount + balancer.count > 0 || kubernetes != nil else { return nil }
    var report = ClusterReport(
      policies: policyCount, restricted: policies.restrictedCount, services: balancer.count,
      own: balancer.reports)
    report.kubernetes = kubernetes
    return report
  }

  package func problems(at now: MeshInstant, hasFirewall: Bool) -> [String] {
    restrictions.problems + directory.problems + policies.problems(at: now)
      + balancer.problems(hasFirewall: hasFirewall) + health.problems + egress.problems
  }

  /// Evaluates a hypothetical connection against the policies.
  package func answers(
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
