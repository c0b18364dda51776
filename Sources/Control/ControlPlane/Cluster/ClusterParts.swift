// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Mesh
internal import Policy
internal import Reports

/// What was known of the cluster when weftd stopped.
struct SavedCluster {
  /// The name of the record of `clock`.
  static let clockName: String = "removals"

  /// By key.
  var documents: [String: Document] = [:]
  /// By hardware address.
  var badges: [String: Badge] = [:]
  /// By hardware address.
  var restrictions: [String: [FilterDirection]] = [:]
  var kubernetes: KubernetesObjects?
  /// What the store has of them.
  var records: KubernetesRecords = KubernetesRecords()
  /// What `Removals.clock` said lately.
  var clock: Int = 0
  /// Why the store cannot be read; nil if it can.
  var failure: String?
}

/// The parts for what holds on all hosts, in the order in which they hear of things.
struct ClusterParts {
  var restrictions: Restrictions
  var directory: ClusterDirectory
  var policies: Policies
  private var sources: SourceKeeping = SourceKeeping()
  private var addresses: LocalAddresses
  var balancer: Balancer = Balancer()
  private var health: NodeHealth = NodeHealth()
  var checks: Checks

  init(_ options: ControlPlane.Options, saved: ControlPlane.Saved, _ surroundings: Surroundings) {
    restrictions = Restrictions(options, saved: saved.cluster, surroundings)
    directory = ClusterDirectory(options, saved: saved, surroundings)
    policies = Policies(options)
    addresses = LocalAddresses(surroundings)
    checks = Checks(surroundings)
  }

  mutating func hear(_ event: Event, at now: MeshInstant, _ outbox: inout Outbox) {
    restrictions.hear(event, at: now, &outbox)
    directory.hear(event, at: now, &outbox)
    policies.hear(event, at: now, &outbox)
    // Before the balancer: the packet filter has to know a server before it leads anybody there.
    sources.hear(event, at: now, &outbox)
    addresses.hear(event, at: now, &outbox)
    balancer.hear(event, at: now, &outbox)
    health.hear(event, at: now, &outbox)
    checks.hear(event, at: now, &outbox)
  }

  /// Nil without a policy or service, unless it is a node of Kubernetes.
  var report: ClusterReport? {
    let kubernetes: ClusterReport.Kubernetes? = directory.kubernetesReport
    guard policies.count + balancer.count > 0 || kubernetes != nil else { return nil }
    var report: ClusterReport = ClusterReport(
      policies: policies.count, restricted: policies.restrictedCount, services: balancer.count,
      own: balancer.reports)
    report.kubernetes = kubernetes
    return report
  }

  /// What is wrong with them.
  func problems(at now: MeshInstant, hasFirewall: Bool) -> [String] {
    restrictions.problems + directory.problems + policies.problems(at: now)
      + balancer.problems(hasFirewall: hasFirewall) + health.problems
  }

  /// What would become of a connection.
  func answers(to question: PolicyQuestion) throws(ControlPlaneError) -> [PolicyAnswer] {
    do { return try policies.answers(to: question, frontends: balancer.frontends) } catch {
      throw .request(error)
    }
  }
}
