// SPDX-License-Identifier: Apache-2.0

internal import DNS
internal import Components
internal import DNSAPI
internal import Forwarding
package import Inet
package import Policy
package import PolicyRules
package import Replication
internal import Routing

/// Builds container filters for one cluster view from the compiled policies and built-in rules.
package struct ContainerFilterBuilder {
  typealias Selections = [PortIndex: (member: ContainerRecord, selection: PolicyCompiler.Selection)]

  private let view: ClusterView
  private let dnsPort: UInt16?
  private let policies: [NetworkPolicy]
  /// Caches compiled rules and records the policies that did not fit.
  var compiler: PolicyCompiler
  private var labelFilters: LabelFilterBuilder
  /// The builders for the hosts whose files differ from those of this host.
  private var remoteBuilders: [HostFiles: ContainerFilterBuilder] = [:]
  /// Caches the policies that select each local container.
  var selections: Selections = [:]
  /// The names that local containers have resolved, for `answer`.
  package var resolvedNames: [IPv4Address: ResolvedNameCache] = [:]
  /// The rule groups that `filters()` used.
  private(set) var ruleGroups: Set<RuleGroup> = []
  /// The ports whose labels `filters()` found unknown, except those blocked by `view.held`.
  private(set) var unidentified: Set<PortIndex> = []

  /// `namePort` is the hosts' DNS port. If `workloadIndex` is nil, it is built from the view.
  package init(_ view: ClusterView, namePort: UInt16?, workloadIndex: WorkloadIndex? = nil) {
    self.view = view
    self.dnsPort = namePort
    labelFilters = LabelFilterBuilder(view)
    policies = view.localPolicies + Array(view.kubernetes?.policies ?? ShardedDictionary())
    var workloadTracker = WorkloadTracker()
    if workloadIndex == nil { workloadTracker.track(view) }
    compiler = PolicyCompiler(
      policies: policies, workloadIndex: workloadIndex ?? workloadTracker.workloadIndex)
    compiler.prefix = view.prefix
    for hostEntry in view.hostEntries where hostEntry.isReachable {
      // A recently removed node's address may already belong to a pod.
      let own: [IPv4Address] = hostEntry.hostRecord.addresses.filter {
        view.containerEntries[$0] == nil
      }
      for address in hostEntry.hostRecord.nodeAddresses ?? [] {
        compiler.nodes[address, default: []] += own
      }
      for address in hostEntry.hostRecord.nodeIPv6Addresses ?? [] {
        compiler.ipv6Nodes[address, default: []] += own
      }
    }
  }

  /// Returns the filter for a container whose host has the addresses `host`.
  ///
  /// Directions in `held` are blocked unless a policy restricts them.
  mutating func filter(
    of member: ContainerRecord, host: [IPv4Address], held: Set<FilterDirection> = []
  ) -> PortFilter {
    let peers = host.sorted().map { $0...$0 }
    var filter =
      view.workload(of: member).map { compiler.filter(of: $0, host: host) }
      ?? Self.closed(possibleDirections(of: member), as: "labels not yet known", but: peers)
    let fallback = Self.closed(held, as: "rules not known", but: peers)
    let outdated: Set<FilterDirection> = view.isOutdated ? held : []
    if filter.ingress.isEmpty || outdated.contains(.ingress) { filter.ingress = fallback.ingress }
    if filter.egress.isEmpty || outdated.contains(.egress) { filter.egress = fallback.egress }
    if held.contains(.egress), filter.egress == fallback.egress {
      filter.externalNames = .listed
    } else if member.labels == nil, !filter.egress.isEmpty,
      policies.contains(where: { [$0].restrictsExternalNames })
    {
      filter.externalNames = .pending
    }
    filter = labelFilters.restrict(filter, of: member, host: peers)
    if view.kubernetes != nil { filter.externalNames = .all }
    // Allow DNS to the host, except in Kubernetes, which has no such exemption and runs DNS in
    // pods.
    if let dnsPort, !filter.egress.isEmpty, view.kubernetes == nil {
      let ports = [PolicyPortProtocol.udp, .tcp].map {
        FilterRule.Ports(transport: $0.number, range: dnsPort...dnsPort)
      }
      let resolver: IPv4Prefix = OverlayDNS.resolverAddresses
      let servers = (peers + [resolver.network...resolver.broadcast]).sorted {
        $0.lowerBound < $1.lowerBound
      }
      let rule = FilterRule(FilterRule.resolverRule, admits: true, peers: servers, ports: ports)
      filter.egress.prepend(rule)
    }
    return filter
  }

  /// Returns the filter that a container's own host builds, with the policies of that host's files.
  mutating func filter(of entry: ClusterView.ContainerEntry) -> PortFilter {
    let files: HostFiles = view.files.files(of: entry.peer)
    let host: [IPv4Address] = entry.hostRecord.addresses
    guard !entry.isLocal, files != view.files.own else {
      return filter(of: entry.member, host: host)
    }
    var theirs: ClusterView = view
    theirs.files.own = files
    var builder: ContainerFilterBuilder =
      remoteBuilders.removeValue(forKey: files)
      ?? ContainerFilterBuilder(theirs, namePort: dnsPort, workloadIndex: compiler.workloadIndex)
    defer { remoteBuilders[files] = builder }
    return builder.filter(of: entry.member, host: host)
  }

  /// Returns nil if no known container has the address.
  mutating func filter(at address: IPv4Address) -> PortFilter? {
    view.containerEntries[address].map { filter(of: $0) }
  }

  /// Returns the non-empty filters of the local containers.
  ///
  /// Containers that the same policies select share one filter, which is compiled once.
  mutating func filters() -> [PortIndex: PortFilter] {
    var filters = [PortIndex: PortFilter](minimumCapacity: view.ports.count)
    var shared: [PolicyCompiler.Selection: PortFilter] = [:]
    let omittedCount: Int = compiler.omitted.count
    ruleGroups = []
    // Sorted, so that the same policies are omitted each time.
    for port in view.ports.keys.sorted(by: { $0.number < $1.number }) {
      guard let member = view.ports[port] else { continue }
      let held: Set<FilterDirection> = view.held[port] ?? []
      var selection: PolicyCompiler.Selection? = held.isEmpty ? select(member, at: port) : nil
      if member.declaration?.hasPolicy == true { selection = nil }
      let known: PortFilter? = selection.flatMap { shared[$0] }
      let filter: PortFilter =
        known ?? self.filter(of: member, host: view.own.addresses, held: held)
      if !filter.ingress.isEmpty || !filter.egress.isEmpty { filters[port] = filter }
      guard known == nil else { continue }
      ruleGroups.formUnion(filter.ingress.groups + filter.egress.groups)
      // The compiler must see every container that has too many rules.
      if let selection, compiler.overRuleLimit.isEmpty { shared[selection] = filter }
    }
    // Earlier filters may contain rules of a policy that was omitted later.
    return compiler.omitted.count > omittedCount ? self.filters() : filters
  }

  /// Returns nil if the container's identity is unknown.
  private mutating func select(
    _ member: ContainerRecord, at port: PortIndex
  ) -> PolicyCompiler.Selection? {
    if let known = selections[port], known.member == member { return known.selection }
    guard let workload: Workload = view.workload(of: member) else {
      unidentified.insert(port)
      return nil
    }
    let selection: PolicyCompiler.Selection = compiler.selection(of: workload)
    selections[port] = (member, selection)
    return selection
  }

  /// Returns the directions in which policies restrict a container; empty if it is unidentified.
  mutating func restrictedDirections(of member: ContainerRecord) -> Set<FilterDirection> {
    view.workload(of: member).map { compiler.filter(of: $0).directions } ?? []
  }

  /// Returns the directions that a container's labels restrict, and no policy may.
  mutating func labelOnlyDirections(of member: ContainerRecord) -> Set<FilterDirection> {
    let labels: [String: String] = member.declaration?.labels ?? [:]
    let labelled: [FilterDirection] = FilterDirection.allCases.filter {
      labels[($0 == .ingress ? NetworkLabels.Key.allow : .egress).rawValue] != nil
    }
    guard !policies.isEmpty else { return Set(labelled) }
    return Set(labelled).subtracting(
      member.labels == nil ? possibleDirections(of: member) : restrictedDirections(of: member))
  }

  /// Returns the directions in which a policy could select an unidentified container.
  private func possibleDirections(of member: ContainerRecord) -> Set<FilterDirection> {
    let possible = policies.filter { member.pod?.hasPrefix("\($0.namespace)/") ?? true }
    var directions: Set<FilterDirection> = []
    if possible.contains(where: { $0.isolates(.ingress) }) { directions.insert(.ingress) }
    if possible.contains(where: { $0.isolates(.egress) }) { directions.insert(.egress) }
    return directions
  }

  /// Returns a filter that denies all traffic in `directions`, except ingress from the local host.
  private static func closed(
    _ directions: Set<FilterDirection>, as name: String, but host: [ClosedRange<IPv4Address>]
  ) -> PortFilter {
    let refusal = FilterRule(name, admits: false)
    let own = host.isEmpty ? [] : [FilterRule(PolicyCompiler.hostRule, admits: true, peers: host)]
    return PortFilter(
      ingress: directions.contains(.ingress) ? own + [refusal] : [],
      egress: directions.contains(.egress) ? [refusal] : [])
  }

  /// Resolves an address or workload name from a policy test request.
  func addresses(of text: String, field: String) throws(RequestValidationError) -> [IPv4Address] {
    if let address = IPv4Address(text) { return [address] }
    if let other = IPv6Address(text) {
      guard let prefix: ContainerIPv6Prefix = compiler.prefix else {
        throw RequestValidationError(
          "containers have no IPv6 addresses", field: field,
          accepted: PolicyTestRequest.accepted(field))
      }
      return [prefix.embedded(in: other) ?? IPv4Address(bits: 0)]
    }
    let name = view.short(text)
    let found = view.workloads.filter { $0.names.contains(name) || $0.fullName == name }
    if found.isEmpty, let service: String = MemberNames.service(in: name) {
      return try addresses(of: service, field: field)
    }
    guard !found.isEmpty else {
      throw RequestValidationError(
        "unknown name '\(TextTable.printable(String(text.prefix(128))))'", field: field,
        accepted: PolicyTestRequest.accepted(field))
    }
    return found.flatMap(\.addresses).sorted()
  }

  /// Evaluates the client's egress and the server's ingress filter for a connection. If `typed` has
  /// an address, the connection is evaluated as IPv6.
  package mutating func answer(
    from client: IPv4Address, to server: SocketAddress, transport: UInt8,
    typed: (client: IPv6Address?, server: IPv6Address?) = (nil, nil)
  ) -> PolicyTestResult {
    let ends = [client, server.address].map { address -> PortFilter in
      guard client != server.address else { return PortFilter() }
      if let held = view.held.first(where: {
        view.ports[$0.key]?.addresses.contains(address) == true
      }), let member = view.ports[held.key] {
        return filter(of: member, host: view.own.addresses, held: held.value)
      }
      if let one = view.containerEntries[address], !view.isForeignPod(one) {
        return filter(of: one)
      }
      return view.kubernetes?.pod(at: address).map { compiler.filter(of: $0) } ?? PortFilter()
    }
    let port = server.port
    // A node's traffic enters the overlay with its overlay address as the source.
    let seen: IPv4Address = compiler.nodes[client]?.first ?? client
    let verdict = PolicyVerdict(
      egress: .init(by: ends[0].egress, peer: server.address, transport: transport, port: port),
      ingress: .init(by: ends[1].ingress, peer: seen, transport: transport, port: port))
    var answer = PolicyTestResult(from: client, to: server, verdict: verdict)
    if typed.client != nil || typed.server != nil {
      // Without a prefix, containers have IPv6 only on their secondary interfaces.
      let prefix: ContainerIPv6Prefix? = compiler.prefix
      func ipv6(of address: IPv4Address) -> IPv6Address {
        prefix?.address(of: address) ?? UnderlayAddress(address).mapped
      }
      let from: IPv6Address = typed.client ?? ipv6(of: client)
      let to: IPv6Address =
        (server.address.bits == 0 ? typed.server : nil) ?? ipv6(of: server.address)
      let source: IPv6Address = compiler.ipv6Nodes[from]?.first.map(ipv6) ?? from
      answer.verdict = PolicyVerdict(
        egress: .init(by: ends[0].egress, peer: to, in: prefix, transport: transport, port: port),
        ingress: .init(
          by: ends[1].ingress, peer: source, in: prefix, transport: transport, port: port))
      (answer.fromIPv6, answer.toIPv6) = (from, to)
    }
    let names = KubernetesNamesByAddress(view)
    (answer.fromPod, answer.toPod) = (names.pod(at: client), names.pod(at: server.address))
    return applyResolvedNames(to: answer, egress: ends[0].egress, transport: transport)
  }
}
