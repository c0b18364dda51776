// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import HostNetwork
internal import Inet
internal import Mesh
internal import Policy
internal import Reports

/// What was known of the cluster when weftd stopped.
struct SavedCluster {
  /// The name of the one record of Kubernetes.
  static let stateName: String = "state"

  /// By key.
  var documents: [String: Document] = [:]
  /// By hardware address.
  var badges: [String: Badge] = [:]
  /// By hardware address.
  var restrictions: [String: [FilterDirection]] = [:]
  var kubernetes: ClusterState?
  /// Why the store cannot be written; nil if it can.
  var failure: String?
}

/// The parts for what holds on all hosts, in the order in which they hear of things.
struct ClusterParts {
  var restrictions: Restrictions
  var directory: ClusterDirectory
  var policies: Policies
  var balancer: Balancer = Balancer()
  var checks: Checks

  init(_ options: ControlPlane.Options, saved: ControlPlane.Saved, _ surroundings: Surroundings) {
    restrictions = Restrictions(options, saved: saved.cluster, surroundings)
    directory = ClusterDirectory(options, saved: saved, surroundings)
    policies = Policies(options)
    checks = Checks(surroundings)
  }

  mutating func hear(_ event: Event, at now: MeshInstant, _ outbox: inout Outbox) {
    restrictions.hear(event, at: now, &outbox)
    directory.hear(event, at: now, &outbox)
    policies.hear(event, at: now, &outbox)
    balancer.hear(event, at: now, &outbox)
    checks.hear(event, at: now, &outbox)
  }

  /// Nil without a policy or service.
  var report: ClusterReport? {
    guard policies.count + balancer.count > 0 else { return nil }
    return ClusterReport(
      policies: policies.count, restricted: policies.restrictedCount, services: balancer.count,
      own: balancer.reports)
  }
}

// Requests about policies, labels and the services of all hosts.
extension Dispatcher {
  /// What is wrong with them.
  var clusterProblems: [String] {
    cluster.restrictions.problems + cluster.directory.problems
      + cluster.policies.problems(at: surroundings.clock())
      + cluster.balancer.problems(hasFirewall: firewall != nil)
  }

  /// Gives documents new bodies on all hosts (`ClusterDirectory.write`).
  mutating func write(
    _ kind: Document.Kind, _ bodies: [String: String]
  ) throws(ControlPlaneError) {
    var outbox = Outbox()
    try cluster.directory.write(kind, bodies, &outbox)
    pass(&outbox)
  }

  /// Says who a container is that was just attached; those of Docker wait for its word.
  mutating func introduce(_ report: AttachmentReport, as request: AttachRequest) {
    guard !report.isDockers else { return }
    // All its interfaces have the same labels, or a further one would be a way around policies.
    let own = containers.port(behind: report.hostInterface).flatMap { containers.all[$0] }
    guard let namespace = own?.interface.record.container else { return }
    let ports = containers.all.filter { $1.matches(namespace) && !$1.isDockers }.keys
    var (labels, pod) = (request.labels ?? [:], request.pod)
    for known in ports.map(cluster.directory.badge) {
      labels.merge(known.labels ?? [:]) { given, _ in given }
      pod = pod ?? known.pod
    }
    for port in ports { pass(.introduced(port, Badge(labels: Labels.usable(labels), pod: pod))) }
  }

  /// Changes the labels of a container, at each of its interfaces; returns all that it has.
  mutating func label(_ request: LabelRequest) throws(ControlPlaneError) -> [String: String] {
    let ports = try ports(of: request.container)
    var labels: [String: String] = [:]
    for port in ports { labels.merge(cluster.directory.badge(at: port).labels ?? [:]) { $1 } }
    guard !request.labels.isEmpty || !request.remove.isEmpty else { return labels }
    for port in ports
    where containers.report(of: port)?.isDockers == true
      || cluster.directory.badge(at: port).pod != nil
    {
      throw .request(
        RequestError(
          "Docker or Kubernetes keeps the labels of that container", field: "container",
          accepted: "them by `docker run --label`, `weft attach --label` or `kubectl label`"))
    }
    for key in request.remove { labels[key] = nil }
    labels.merge(request.labels) { $1 }
    do { try Labels.check(labels) } catch { throw .request(error) }
    var outbox = Outbox()
    for port in ports { outbox.tell(.introduced(port, Badge(labels: labels))) }
    pass(&outbox)
    return labels
  }

  private func ports(of text: String) throws(ControlPlaneError) -> [PortIndex] {
    let found = cluster.directory.members.compactMap { port, member -> String? in
      guard let path = containers.namespacePath(of: port) else { return nil }
      let words = [path, ContainerNamespace.label(path)] + member.addresses.map(\.description)
      return words.contains(text) || member.names.contains(text.lowercased()) ? path : nil
    }
    guard let path = found.first else { throw .notAttached(String(text.prefix(128))) }
    guard Set(found).count == 1 else {
      throw .request(
        RequestError("several are called \(text)", field: "container", accepted: "an address"))
    }
    return containers.ports.filter {
      containers.namespacePath(of: $0) == path && containers.all[$0]?.vlan == nil
    }
  }

  /// Throws if a service is in the way of another one, of the cluster or of this host.
  func check(_ service: BalancedService) throws(ControlPlaneError) {
    for other in cluster.balancer.reports.map(\.service) where other.name != service.name {
      if let address = service.prefix?.address, address == other.prefix?.address {
        throw .serviceInTheWay("the service \(other.name) has \(address); give another address")
      }
      for one in service.publish where other.publish.contains(where: one.collides) {
        throw .serviceInTheWay("the service \(other.name) has port \(one.port); give another one")
      }
    }
    for other in firewall?.services ?? [] where service.collides(with: other.service) {
      throw .serviceInTheWay("the service \(other.service.name) of this host has that name or port")
    }
  }
}

extension BalancedService {
  /// Whether it has the name or the port of an export or import.
  func collides(with other: ServiceRequest) -> Bool {
    name == other.name
      || publish.contains { $0.port == other.port && $0.isUDP == (other.transport == .udp) }
  }
}
