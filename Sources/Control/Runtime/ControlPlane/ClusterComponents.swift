// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import DNSComponents
internal import Claims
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

/// The policy and service components, and the catalogue of their claims.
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
  let portForwards: PortForwardController
  private var catalog = ClaimCatalog()

  init(
    _ options: ControlPlaneOptions, saved state: ControlPlane.SavedState,
    _ dependencies: Dependencies
  ) {
    let saved: SavedCluster = state.cluster
    failClosed = FailClosedController(options, saved: saved, dependencies)
    replicator = ClusterStateReplicator(
      options, saved: saved, names: state.names.names, dependencies)
    policies = PolicyController(options)
    egress = DomainEgressController(options, saved: saved, dependencies)
    addresses = NodeAddressMonitor(dependencies)
    checks = HealthChecker(dependencies)
    imports = ImportController(
      name: options.peerName, nickname: options.mesh?.nickname ?? "",
      hasFirewall: options.hasFirewall, isEphemeral: options.ephemeral != nil, dependencies)
    portForwards = PortForwardController(options, saved: state.portForwards)
  }

  var deliveryOrder: [any Component] {
    [
      failClosed, replicator, policies, egress, sources, addresses, balancer, health, checks,
      imports, portForwards,
    ]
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

  var claimPlan: ClaimPlan { catalog.plan() }

  func resolveClaims(of sources: [any ClaimSource], _ outbox: inout EventOutbox) {
    for source in sources { source.updateClaims(in: &catalog) }
    let plan: ClaimPlan = claimPlan
    for source in sources { source.apply(plan, &outbox) }
    outbox.send(.hostAddresses(.claimed(Set(sources.flatMap { $0.hostAddressClaims }))))
  }

  /// Throws if another owner has something that a request would claim.
  func admit(_ claims: [Claim]) throws(ControlPlaneError) {
    guard let refusal = catalog.obstacle(to: claims)?.refusal else { return }
    throw .refused(refusal.code, refusal.message)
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
    [
      failClosed.problems, replicator.problems, policies.problems(at: now), claimPlan.problems,
      balancer.problems(hasFirewall: hasFirewall), health.problems, egress.problems,
    ].flatMap(\.self)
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
