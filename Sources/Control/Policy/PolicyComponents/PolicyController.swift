// SPDX-License-Identifier: Apache-2.0

package import APICore
package import Components
internal import Config
internal import Forwarding
package import Inet
internal import KubernetesAPI
package import Mesh
package import Policy
package import PolicyRules
package import Replication
package import Routing
internal import ServiceAPI

/// Compiles the network policies of the cluster view into a filter for each local container.
package final class PolicyController: Component {
  /// The maximum number of connections evaluated by one policy test.
  private static let answerCountMax: Int = 1024

  /// The local DNS port, or nil if DNS is disabled.
  private let namePort: UInt16?
  /// The overlay's IPv6 prefix, if any. The view lacks it without policies or services.
  private let prefix: ContainerIPv6Prefix?
  private var view = ClusterView()
  /// Empty while there is no policy.
  private var workloadTracker = WorkloadTracker()
  /// The directions that only labels restrict, as last sent to `FailClosedController`.
  private var lastLabelOnly: [PortIndex: Set<FilterDirection>] = [:]
  private var lastEmitted: [PortIndex: PortFilter] = [:]
  /// The rule groups of `lastEmitted`.
  private var ruleGroups: Set<RuleGroup> = []
  /// Caches the policies that select each local container, until policies or pods change.
  private var selections: ContainerFilterBuilder.Selections = [:]
  /// When each container was first blocked for having an unknown identity.
  private var unknown: [PortIndex: MeshInstant] = [:]
  /// The policies that exceed the rule capacity, as `namespace/name`.
  private var omitted: Set<String> = []
  /// The first address of each container that exceeds the rule limit.
  private var overRuleLimit: Set<IPv4Address> = []
  private let limits: RuleLimits

  package init(_ options: ControlPlaneOptions, limits: RuleLimits = RuleLimits()) {
    (namePort, prefix) = (options.names?.config.port, options.ipv6Prefix)
    self.limits = limits
  }

  /// `view` may differ from the current view only in its policies.
  private func evaluator(of view: ClusterView) -> ContainerFilterBuilder {
    var evaluator = ContainerFilterBuilder(
      view, namePort: namePort, workloadIndex: isActive ? workloadTracker.workloadIndex : nil)
    (evaluator.compiler.limits, evaluator.compiler.prefix) = (limits, prefix)
    evaluator.compiler.earlier = ruleGroups
    return evaluator
  }

  private var isActive: Bool { count > 0 || !view.held.isEmpty || view.hasLocalLabelPolicies }

  package func apply(_ view: ClusterView, at now: MeshInstant, _ outbox: inout EventOutbox) {
    let isUnchanged: Bool = view.held.isEmpty && view.hasSameFilters(as: self.view)
    if !isUnchanged,
      view.kubernetes != nil || view.policies != self.view.policies
        || view.files.own != self.view.files.own
    {
      selections = [:]
    }
    self.view = view
    guard !isUnchanged else { return }
    var filters: [PortIndex: PortFilter] = [:]
    let before = unknown
    unknown = [:]
    var known: [PortIndex: Set<FilterDirection>] = [:]
    var labelOnly: [PortIndex: Set<FilterDirection>] = [:]
    (omitted, overRuleLimit) = ([], [])
    if isActive {
      workloadTracker.track(view)
      var evaluator = evaluator(of: view)
      // A second reference would make the first update copy the cache.
      swap(&evaluator.selections, &selections)
      filters = evaluator.filters()
      selections = evaluator.selections
      workloadTracker.workloadIndex = evaluator.compiler.workloadIndex
      (omitted, overRuleLimit) = (evaluator.compiler.omitted, evaluator.compiler.overRuleLimit)
      ruleGroups = evaluator.ruleGroups
      for (port, held) in view.held where !held.isEmpty && filters[port] != nil {
        guard let member = view.ports[port] else { continue }
        let directions = evaluator.restrictedDirections(of: member)
        if !directions.isEmpty { known[port] = directions }
      }
      for (port, member) in view.ports where member.declaration?.hasPolicy == true {
        labelOnly[port] = evaluator.labelOnlyDirections(of: member)
      }
      for port in evaluator.unidentified where filters[port] != nil {
        unknown[port] = before[port] ?? now
      }
    } else {
      (workloadTracker, ruleGroups, selections) = (WorkloadTracker(), [], [:])
    }
    if labelOnly != lastLabelOnly { outbox.send(.failClosed(.restrictedByLabelsOnly(labelOnly))) }
    lastLabelOnly = labelOnly
    if filters != lastEmitted { outbox.emit(.filters(filters)) }
    lastEmitted = filters
    if !known.isEmpty { outbox.send(.failClosed(.rulesKnown(known))) }
  }
}

// MARK: - Requests

extension PolicyController {
  /// Throws if adding or replacing the policies would exceed this host's rule limits.
  ///
  /// Other hosts' limits are not checked. If a limit is already exceeded, changes that make it no
  /// worse are accepted.
  package func checkRoom(for new: [NetworkPolicy]) throws(RequestValidationError) {
    let names: Set<String> = Set(new.map(\.fullName))
    var next: ClusterView = view
    next.policies = view.policies.filter { !names.contains($0.fullName) } + new
    var evaluator: ContainerFilterBuilder = evaluator(of: next)
    for policy in new where !evaluator.compiler.fits(policy) {
      throw RequestValidationError(
        "\(policy.fullName) is too large",
        accepted: "at most \(limits.ruleCountMax) rules in each direction, expanding to at most "
          + "\(limits.policyEntryCountMax) entries with their address and port ranges")
    }
    _ = evaluator.filters()
    if let address = evaluator.compiler.overRuleLimit.subtracting(overRuleLimit).min() {
      throw RequestValidationError(
        "the container \(address) would have too many rules",
        accepted:
          "at most \(limits.ruleCountMax) in each direction, across all policies that select it")
    }
    if let name = evaluator.compiler.omitted.subtracting(omitted).min() {
      throw RequestValidationError(
        "the rules of \(name) would exceed this host's capacity",
        accepted:
          "at most \(limits.entryCountMax) rules, address ranges and port ranges, across all "
          + "policies that select its containers")
    }
  }
}

// MARK: - Reports

extension PolicyController {
  package var count: Int {
    view.policies.count + view.files.own.policies.count + (view.kubernetes?.policies.count ?? 0)
  }

  package var labelPolicyCount: Int { view.labelPolicyReports.count }

  /// The number of local containers that have a filter.
  package var restrictedCount: Int { lastEmitted.count }

  package var reports: [PolicyReport] {
    let workloads = Dictionary(grouping: view.workloads, by: \.namespace)
    func report(_ policy: NetworkPolicy, _ source: PolicyReport.Source) -> PolicyReport {
      let subjects = workloads[policy.namespace]?.count(where: policy.selects) ?? 0
      return PolicyReport(policy, source: source, subjects: subjects)
    }
    return view.policies.map { report($0, .weft) }
      + view.reportOnlyPolicies.map { report($0, .reportOnly) }
      + (view.kubernetes?.policies.sorted ?? []).map { report($0, .kubernetes) }
      + view.labelPolicyReports
  }

  /// The policies of this host's files that allow less than they say, because of `RuleLimits`.
  package var truncatedFilePolicies: [NetworkPolicy] {
    let crowded: [Workload] = overRuleLimit.compactMap(view.workload(at:))
    return view.files.own.policies.filter {
      omitted.contains($0.fullName) || crowded.contains(where: $0.selects)
    }
  }

  /// One report for each version of a policy in the files of any host. `title` names a host.
  package func reportsOfFiles(title: (PeerName) -> String) -> [PolicyReport] {
    guard !view.files.hosts.isEmpty else { return [] }
    let workloads: [PeerName?: [Workload]] = Dictionary(grouping: view.workloads) {
      $0.addresses.first.flatMap { view.containerEntries[$0]?.peer }
    }
    return view.files.policies.map { policy, hosts in
      let subjects: Int = hosts.reduce(0) {
        $0 + (workloads[$1]?.count(where: policy.selects) ?? 0)
      }
      var report = PolicyReport(policy, source: .file, subjects: subjects)
      report.hosts = hosts.map(title).sorted()
      report.place = view.files.files(of: hosts[0]).place(of: DeclarationSubject(.policy(policy)))
      return report
    }
  }

  package func reports(of source: PolicyReport.Source, called names: Set<String>) -> [PolicyReport]
  {
    reports.filter { $0.source == source && names.contains($0.policy.fullName) }
  }

  package func problems(at now: MeshInstant) -> [Problem] {
    func title(_ port: PortIndex) -> String {
      "the container \(view.ports[port]?.addresses.first?.description ?? "without an address")"
    }
    let closed = unknown.filter { $0.value.duration(to: now) > .seconds(10) }.keys.map {
      "\(title($0)) is blocked because its labels are not known; check the connection to Docker or "
        + "weft-kube, or attach it again"
    }
    let long: String? = overRuleLimit.sorted().map(\.description).abridged.map {
      "containers have more than \(limits.ruleCountMax) rules in one direction, and the excess "
        + "rules allow nothing: \($0); merge rules or remove policies"
    }
    let large: String? = omitted.sorted().abridged.map {
      "policies exceed this host's rule capacity and allow nothing: \($0); the limit on rules, "
        + "address ranges and port ranges is \(limits.policyEntryCountMax) per policy and "
        + "\(limits.entryCountMax) in total"
    }
    let byName = view.localPolicies.first {
      namePort == nil && $0.spec.podSelector?.matchNames != nil
    }
    let blind: String? = byName.map {
      "\($0.fullName) selects by name, but DNS is disabled on this host; set dns.domain"
    }
    let others: [Problem] = Problem.present([
      .ruleLimitReached: long, .policyTooLarge: large, .policyNeedsDNS: blind,
    ])
    return (closed.coded(.labelsPending) + others).sorted()
  }

  /// Evaluates the policies for each connection that a test request matches.
  package func answers(
    to question: PolicyTestRequest, frontends: [Frontend],
    resolvedNames: [IPv4Address: ResolvedNameCache] = [:]
  ) throws(RequestValidationError) -> [PolicyTestResult] {
    let (transport, port) = try question.numbers()
    var evaluator = evaluator(of: view)
    evaluator.compiler.omitted = omitted
    evaluator.resolvedNames = resolvedNames
    let clients = try evaluator.addresses(of: question.from, field: "from")
    let source: IPv6Address? = IPv6Address(question.from)
    if let prefix, let part = ipv6Part(called: question.to, isPreferred: source != nil) {
      let found: KubernetesService.Port? = part.ports.first {
        $0.port == port && $0.transport.number == transport
      }
      let servers: [KubernetesService.Endpoint] =
        found?.servers(in: view.kubernetes?.node?.zone) ?? []
      try Self.checkCounts(clients.count, servers.count)
      return clients.flatMap { (client: IPv4Address) -> [PolicyTestResult] in
        servers.map { (one: KubernetesService.Endpoint) -> PolicyTestResult in
          let short: IPv4Address? = one.ipv6.flatMap { prefix.embedded(in: $0) }
          let target = SocketAddress(short ?? IPv4Address(bits: 0), port: one.address.port)
          return evaluator.answer(
            from: client, to: target, transport: transport, typed: (source, one.ipv6))
        }
      }
    }
    // A container reads /etc/hosts before it sends a query.
    let listed: [PolicyTestResult] = evaluator.answers(
      from: clients, toExtraHost: question.to, port: port, transport: transport, in: view)
    guard listed.isEmpty else { return listed }
    let service: IPv4Address? = service(called: question.to, for: clients)
    let imported: [IPv4Address] = view.importAddresses(called: question.to, for: clients)
    let servers: [IPv4Address]
    if let service {
      servers = [service]
    } else if !imported.isEmpty {
      servers = imported
    } else if let results = evaluator.answers(
      from: clients, toDomain: question.to, port: port, transport: transport, in: view)
    {
      return results
    } else {
      servers = try evaluator.addresses(of: question.to, field: "to")
    }
    if let name = self.service(withNodePort: port, transport: transport),
      servers.contains(where: { evaluator.compiler.nodes[$0] != nil })
        || IPv6Address(question.to).flatMap({ evaluator.compiler.ipv6Nodes[$0] }) != nil
    {
      throw RequestValidationError(
        "that is a node port, where policies apply to the connection to an endpoint", field: "to",
        accepted: "service/\(name), with the Service's own port")
    }
    let targets: [[SocketAddress]] = servers.map { address in
      let target = SocketAddress(address, port: port)
      if let endpoints = endpoints(behind: target, transport: transport) { return endpoints }
      return frontends.replicas(behind: target, transport: transport, clients: clients)
        ?? (service == nil ? [target] : [])
    }
    try Self.checkCounts(clients.count, targets.joined().count)
    let typed: (IPv6Address?, IPv6Address?) = (source, IPv6Address(question.to))
    let pairs: [(client: IPv4Address, server: Int)] = clients.flatMap { client in
      servers.indices.map { (client, $0) }
    }
    // A name with addresses in several networks resolves to those in the client's network.
    let near = pairs.filter {
      !isOffLink(servers[$0.server], from: $0.client)
        && !isOffLink($0.client, from: servers[$0.server])
    }
    return (near.isEmpty ? pairs : near).flatMap { client, server in
      targets[server].map {
        evaluator.answer(from: client, to: $0, transport: transport, typed: typed)
      }
    }
  }

  private func isOffLink(_ other: IPv4Address, from own: IPv4Address) -> Bool {
    view.containerEntries[own]?.member.prefixes.first { $0.address == own }?.contains(other)
      == false
  }

  private static func checkCounts(_ clients: Int, _ targets: Int) throws(RequestValidationError) {
    guard 1...answerCountMax ~= clients * targets else {
      throw RequestValidationError(
        targets == 0
          ? "the service has no replica at that port" : "these names match too many containers",
        accepted: "the address of a container")
    }
  }

  /// Returns the address of the named Weft or Kubernetes service.
  private func service(called text: String, for clients: [IPv4Address]) -> IPv4Address? {
    let name: String = view.short(text)
    if let own = view.serviceName(text, for: clients) { return view.services[own]?.prefix?.address }
    return clusterService(called: name)?.clusterIP
  }

  /// Looks up a Service's IPv6 settings by cluster IP or name. A dual-stack Service matches by name
  /// only if `isPreferred`.
  private func ipv6Part(called text: String, isPreferred: Bool) -> KubernetesService.IPv6Settings? {
    if let address = IPv6Address(text) {
      return view.kubernetes?.services.first { $0.ipv6?.clusterIP == address }?.ipv6
    }
    guard let service: KubernetesService = clusterService(called: view.short(text)) else {
      return nil
    }
    return isPreferred || !service.hasIPv4 ? service.ipv6 : nil
  }

  /// Looks up `service/namespace/name`, or `namespace/name` if no pod has that name.
  private func clusterService(called name: String) -> KubernetesService? {
    guard let objects = view.kubernetes, objects.pods[name] == nil else { return nil }
    let parts: [Substring] = name.split(separator: "/")
    let isSpelled: Bool = parts.count == 3 && ["service", "svc"].contains(parts[0])
    return objects.services[isSpelled ? "\(parts[1])/\(parts[2])" : name]
  }

  private func service(withNodePort number: UInt16, transport: UInt8) -> String? {
    view.kubernetes?.services.first { service in
      (service.ports + (service.ipv6?.ports ?? [])).contains {
        $0.nodePort == number && $0.transport.number == transport
      }
    }?.name
  }

  /// Returns the endpoints behind a cluster IP and port, or nil if `target` is not a cluster IP.
  private func endpoints(behind target: SocketAddress, transport: UInt8) -> [SocketAddress]? {
    guard let objects = view.kubernetes, let name = objects.serviceName(at: target.address)
    else { return nil }
    let port: KubernetesService.Port? = objects.services[name]?.ports.first {
      $0.port == target.port && $0.transport.number == transport
    }
    return port?.servers(in: view.kubernetes?.node?.zone).map(\.address) ?? []
  }
}
