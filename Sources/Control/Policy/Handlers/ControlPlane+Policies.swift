// SPDX-License-Identifier: Apache-2.0

internal import APICore
package import Components
internal import DNSComponents
internal import Forwarding
internal import HostAPI
internal import HostComponents
internal import HostNetwork
internal import Inet
internal import Logging
package import Policy
internal import PolicyComponents
internal import Replication
internal import ServiceComponents

// Policy and label requests. Changes are applied locally and persisted before
// returning; replication is asynchronous.
extension ControlPlane {
  // MARK: Policies

  package func policyReports() -> [PolicyReport] {
    let policies: PolicyController = dispatcher.cluster.policies
    return policies.reports + policies.reportsOfFiles(title: dispatcher.title)
  }

  /// Atomically creates or replaces policies.
  ///
  /// `reportOnly` policies deny nothing and do not replace enforced ones.
  package func apply(
    _ policies: [NetworkPolicy], reportOnly: Bool = false
  ) async throws(ControlPlaneError) -> [PolicyReport] {
    try await activateReplication()
    for policy in policies {
      try dispatcher.declarations.checkUndeclared("policy", policy.fullName)
    }
    do { try dispatcher.cluster.policies.checkRoom(for: policies) } catch { throw .request(error) }
    let bodies = Dictionary(policies.map { ($0.fullName, ReplicatedRecord.body($0)) }) { $1 }
    let names: Set<String> = Set(bodies.keys)
    try await changeAndSave { dispatcher, _ throws(ControlPlaneError) in
      try dispatcher.write(reportOnly ? .reportOnly : .policy, bodies)
      // Enforcing a policy removes its report-only version.
      let tried: [PolicyReport] = dispatcher.cluster.policies.reports(
        of: .reportOnly, called: names)
      guard !reportOnly, !tried.isEmpty else { return }
      try dispatcher.write(.reportOnly, Dictionary(tried.map { ($0.policy.fullName, "") }) { $1 })
    }
    try await waitForFirewall()
    return dispatcher.cluster.policies.reports(of: reportOnly ? .reportOnly : .weft, called: names)
  }

  /// Removes a policy by `namespace/name` and returns it.
  ///
  /// If both an enforced and a report-only version exist, `reportOnly` selects which.
  package func removePolicy(
    _ name: String, reportOnly: Bool = false
  ) async throws(ControlPlaneError) -> PolicyReport {
    let sources: [PolicyReport.Source] = reportOnly ? [.reportOnly] : [.weft, .reportOnly]
    let all = sources.flatMap { dispatcher.cluster.policies.reports(of: $0, called: [name]) }
    if all.isEmpty { try dispatcher.declarations.checkUndeclared("policy", name) }
    guard let found = all.first else { throw .noPolicy(name) }
    try await changeAndSave { dispatcher, _ throws(ControlPlaneError) in
      try dispatcher.write(found.source == .weft ? .policy : .reportOnly, [name: ""])
    }
    return found
  }

  /// Evaluates a hypothetical connection against the policies.
  package func test(
    _ question: PolicyTestRequest
  ) async throws(ControlPlaneError) -> [PolicyTestResult] {
    try await activateReplication()
    do { return try dispatcher.cluster.answers(to: question) } catch {
      guard case .request(let mistake) = error, mistake.field == "to",
        let name: String = externalName(question.to)
      else { throw error }
      var results: [PolicyTestResult] = []
      for address in await resolve(external: name) {
        results += try dispatcher.cluster.answers(
          to: PolicyTestRequest(from: question.from, to: "\(address)", port: question.port))
      }
      guard !results.isEmpty else { throw error }
      for index in results.indices { results[index].toDomain = name }
      return results
    }
  }

  /// Returns the DNS name in `text`, unless it is in the overlay's domain or names a container.
  private func externalName(_ text: String) -> String? {
    let view: ClusterView = dispatcher.cluster.replicator.currentView
    guard let pattern = DomainPattern(text), !pattern.isWildcard else { return nil }
    let name: String = pattern.description
    return view.short(name) == name && !view.workloads.contains { $0.names.contains(name) }
      ? name : nil
  }

  /// Returns up to four addresses from the host's resolver, IPv6 only if there is no IPv4.
  private func resolve(external name: String) async -> [UnderlayAddress] {
    let host: any HostNetworking = dependencies.host
    let all: [UnderlayAddress] = await onThread { host.addresses(ofName: name) }
      .filter { !$0.isLoopback && !$0.isAny }
    let ipv4: [UnderlayAddress] = all.filter { !$0.isIPv6 }
    return Array(Set(ipv4.isEmpty ? all : ipv4).sorted().prefix(4))
  }

  // MARK: Labels

  /// Updates a container's labels and returns the resulting set.
  package func label(_ request: LabelRequest) async throws(ControlPlaneError) -> [String: String] {
    if request.labels.isEmpty, request.remove.isEmpty { return try dispatcher.label(request) }
    return try await changeAndSave { dispatcher, _ throws(ControlPlaneError) in
      try dispatcher.label(request)
    }
  }
}

extension Dispatcher {
  var clusterProblems: [Problem] {
    cluster.problems(at: dependencies.clock(), hasFirewall: firewall != nil) + privatePortProblems
      + outdatedHostProblems + intents.problems
      + cluster.imports.problems(title: hostName(of:))
  }

  var bridgeIsolationProblems: [Problem] {
    func name(_ address: IPv4Address) -> String {
      let member = cluster.replicator.members.values.first { $0.addresses.contains(address) }
      return member?.declaration?.names.last ?? member?.names.first ?? "\(address)"
    }
    let groups = Dictionary(grouping: secondaryInterfaces.isolatedAttempts, by: \.network)
    return groups.sorted { $0.key < $1.key }.prefix(8).map { network, attempts in
      let pairs: [String] = attempts.map { "\(name($0.client)) to \(name($0.server))" }.sorted()
      return Problem(
        .bridgeIsolated,
        "isolation drops connections on the bridge \(network) from \(pairs.abridged ?? ""), "
          + "which are in different Weft networks; \(NetworkLabels.advice(toOpen: network))")
    }
  }

  /// Sets a newly attached container's names and labels. Docker reports its labels later.
  func setIdentity(_ report: AttachmentReport, as request: AttachRequest) throws(ControlPlaneError)
  {
    // One pass, so that the filters are computed once for names and labels.
    try run { outbox throws(ControlPlaneError) in
      if let options = request.resolver { names?.choose(options, for: report.mac, &outbox) }
      try names?.give(request.names, to: report, isReplacing: false, &outbox)
      guard !report.isDockerEndpoint else { return }
      // All interfaces share the labels; otherwise an extra interface could bypass policies.
      let ports: [PortIndex] = containers.ports(ofContainerBehind: report.hostInterface)
      let identity: ContainerIdentity = cluster.replicator.labeller(ofContainerAt: ports)
        .identity(for: request)
      for port in ports { outbox.emit(.identitySet(port, identity)) }
    }
  }

  /// Updates the labels on all of a container's interfaces and returns the resulting set.
  func label(_ request: LabelRequest) throws(ControlPlaneError) -> [String: String] {
    let ports = try containers.ports(called: request.container, among: cluster.replicator.members)
    guard !request.labels.isEmpty || !request.remove.isEmpty else {
      return cluster.replicator.labeller(ofContainerAt: ports).labels
    }
    let isDockerEndpoint: Bool = ports.contains {
      containers.report(of: $0)?.isDockerEndpoint == true
    }
    return try run { outbox throws(ControlPlaneError) in
      try cluster.replicator.labeller(ofContainerAt: ports)
        .label(request, isDockerEndpoint: isDockerEndpoint, &outbox)
    }
  }
}

extension AttachmentController {
  /// Returns the overlay ports of the container with this namespace, address or name. Throws unless
  /// exactly one container matches.
  fileprivate func ports(
    called text: String, among members: [PortIndex: ContainerRecord]
  ) throws(ControlPlaneError) -> [PortIndex] {
    let found = members.compactMap { port, member -> String? in
      guard let path = namespacePath(of: port) else { return nil }
      let words = [path, ContainerNamespace.label(path)] + member.addresses.map(\.description)
      return words.contains(text) || member.names.contains(text.lowercased()) ? path : nil
    }
    guard let path = found.first else { throw .notAttached(String(text.prefix(128))) }
    guard Set(found).count == 1 else {
      throw .request(
        RequestValidationError(
          "the name \(text) is ambiguous", field: "container", accepted: "an address"))
    }
    return ports.filter { namespacePath(of: $0) == path && all[$0]?.vlan == nil }
  }
}
