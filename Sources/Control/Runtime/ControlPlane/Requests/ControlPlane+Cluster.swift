// SPDX-License-Identifier: Apache-2.0

internal import APICore
package import Components
internal import DNSComponents
internal import Forwarding
internal import HostAPI
internal import HostComponents
internal import HostNetwork
internal import IPAM
internal import IPAMAPI
internal import IPAMComponents
internal import Inet
package import KubernetesAPI
internal import Logging
internal import Mesh
package import Policy
internal import PolicyComponents
internal import Replication
package import ServiceAPI
internal import ServiceComponents
internal import Store

// Policy, label and cluster service requests. Changes are applied locally and persisted before
// returning; replication is asynchronous.
extension ControlPlane {
  /// Activates replication and waits up to 1 s for all host records, so that the first policy does
  /// not deny containers that are not yet known. Weave Net peers never respond.
  func activateReplication() async throws(ControlPlaneError) {
    if isStopping { throw .stopping }
    guard dispatcher.options.mesh != nil else { throw .noMesh }
    guard dispatcher.cluster.directory.needsWaking else { return }
    notify { $0.cluster.directory.wake(.everybody, &$1) }
    for _ in 0..<50 where !dispatcher.cluster.directory.hasAllHostRecords {
      try? await Task.sleep(for: .milliseconds(20))
    }
    try change { dispatcher.send(.directory(.directoryDue)) }
  }

  // MARK: Policies

  package func policyReports() -> [PolicyReport] { dispatcher.cluster.policies.reports }

  /// Atomically creates or replaces policies.
  ///
  /// `reportOnly` policies deny nothing and do not replace enforced ones.
  package func apply(
    _ policies: [NetworkPolicy], reportOnly: Bool = false
  ) async throws(ControlPlaneError) -> [PolicyReport] {
    try await activateReplication()
    do { try dispatcher.cluster.policies.checkRoom(for: policies) } catch { throw .request(error) }
    let bodies = Dictionary(policies.map { ($0.fullName, ReplicatedRecord.body($0)) }) { $1 }
    let names: Set<String> = Set(bodies.keys)
    try await keep { () throws(ControlPlaneError) in
      try dispatcher.write(reportOnly ? .reportOnly : .policy, bodies)
      // Enforcing a policy removes its report-only version.
      let tried: [PolicyReport] = dispatcher.cluster.policies.reports(
        of: .reportOnly, called: names)
      guard !reportOnly, !tried.isEmpty else { return }
      try dispatcher.write(.reportOnly, Dictionary(tried.map { ($0.policy.fullName, "") }) { $1 })
    }
    await awaitPacketFilter()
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
    guard let found = all.first else { throw .noPolicy(name) }
    try await keep { () throws(ControlPlaneError) in
      try dispatcher.write(found.source == .weft ? .policy : .reportOnly, [name: ""])
    }
    return found
  }

  /// Evaluates a hypothetical connection against the policies.
  package func test(
    _ question: PolicyTestRequest
  ) async throws(ControlPlaneError) -> [PolicyTestResult] {
    try await activateReplication()
    return try dispatcher.cluster.answers(to: question)
  }

  // MARK: Kubernetes

  /// Replaces the cached Kubernetes state.
  package func set(_ state: KubernetesState) async throws(ControlPlaneError) {
    try await keep { dispatcher.send(.directory(.kubernetes(state))) }
  }

  /// Applies a Kubernetes delta of `length` bytes. Returns false on a revision mismatch.
  package func apply(_ change: KubernetesDelta, length: Int) async throws(ControlPlaneError) -> Bool
  {
    guard dispatcher.cluster.directory.kubernetesRevision == change.revision else { return false }
    try await keep { dispatcher.send(.directory(.kubernetesChanged(change, length: length))) }
    return true
  }

  /// Returns the Services sorted by name. The list may be large, so it is built off the actor.
  package nonisolated func kubernetesServices() async -> [KubernetesServiceReport] {
    await kubernetesNames().services
  }

  private func kubernetesNames() -> KubernetesNamesByAddress {
    dispatcher.cluster.directory.kubernetesNames
  }

  /// Waits up to 10 s until the firewall stops masquerading external clients of a new pod. Until
  /// then policies would mistake them for the node.
  func awaitPacketFilter(for report: AttachmentReport) async {
    for _ in 0..<2000 {
      let isPending = report.addresses.contains {
        dispatcher.firewall?.isPending(pod: $0.address) == true
      }
      guard isPending, !isStopping, (try? await Task.sleep(for: .milliseconds(5))) != nil
      else { return }
    }
  }

  // MARK: Labels

  /// Updates a container's labels and returns the resulting set.
  package func label(_ request: LabelRequest) async throws(ControlPlaneError) -> [String: String] {
    if request.labels.isEmpty, request.remove.isEmpty { return try dispatcher.label(request) }
    return try await keep { () throws(ControlPlaneError) in try dispatcher.label(request) }
  }

  /// Sets the labels of the Docker container with these namespace paths.
  package func introduce(_ namespaces: [String], labels: [String: String]) {
    guard !isStopping else { return }
    for port in dispatcher.containers.ports(inNamespaces: namespaces) {
      dispatcher.pass(.introduced(port, ContainerIdentity(labels: labels)))
    }
    settle()
  }

  // MARK: Services

  package func balancedServices() -> [BalancedServiceReport] { dispatcher.cluster.balancer.reports }

  package func balancedService(_ name: String) throws(ControlPlaneError) -> BalancedServiceReport {
    try dispatcher.cluster.balancer.service(called: name)
  }

  /// Creates or updates a service. Creating an identical service again succeeds.
  package func set(
    _ service: BalancedService, isNew: Bool
  ) async throws(ControlPlaneError) -> BalancedServiceReport {
    try await activateReplication()
    try dispatcher.check(service)
    for one in service.publish { try checkPortUnbound(port: one.port, isUDP: one.isUDP) }
    if isNew, (try? balancedService(service.name)) == nil {
      try await create(service)
    } else {
      try change { () throws(ControlPlaneError) in
        try dispatcher.replace(service, mayDiffer: !isNew)
      }
    }
    await awaitPacketFilter()
    try await keep {}
    return try balancedService(service.name)
  }

  private func create(_ service: BalancedService) async throws(ControlPlaneError) {
    var wanted: (addresses: [IPv4Prefix], subnets: [IPv4Prefix?])
    do { wanted = try AddressListValidator.sorted([service.address]) } catch {
      throw .request(error)
    }
    if service.address == .defaultSubnet, let settings = dispatcher.options.allocation?.settings,
      let subnet: IPv4Prefix = try dispatcher.cluster.balancer.subnet(
        for: service, defaultSubnet: settings.defaultSubnet, range: settings.range)
    {
      wanted.subnets = [subnet]
    }
    try await use(
      wanted.addresses, wanted.subnets, for: AddressOwnerReport.service(service.name),
      timeout: .seconds(AttachRequest.defaultWaitSeconds)
    ) { (addresses, _) throws(ControlPlaneError) in
      defer { self.settle() }
      try self.dispatcher.create(service, at: addresses[0])
    }
  }

  /// Removes a load-balanced service and returns it.
  package func removeBalanced(
    _ name: String
  ) async throws(ControlPlaneError) -> BalancedServiceReport {
    let report = try balancedService(name)
    guard report.published == nil else {
      throw .serviceInTheWay("the label weft.service declares \(name); stop its containers instead")
    }
    try change { () throws(ControlPlaneError) in try dispatcher.write(.service, [name: ""]) }
    await awaitPacketFilter()
    try await keep {}
    return report
  }

  /// Assigns the host an address in a service's subnet. The status reports it as missing until
  /// then.
  func expose(forServicesIn subnet: IPv4Prefix) async {
    do { _ = try await assignHostAddresses(.forOwnUse([.subnet(subnet)])) } catch {
      dependencies.logger.warning("not exposed", metadata: ["problem": "\(error)"])
    }
  }
}

extension Dispatcher {
  var clusterProblems: [String] {
    cluster.problems(at: dependencies.clock(), hasFirewall: firewall != nil)
  }

  /// Writes replicated records (see `ClusterStateReplicator.write`).
  func write(
    _ kind: ReplicatedRecord.Kind, _ bodies: [String: String]
  ) throws(ControlPlaneError) {
    try run { outbox throws(ControlPlaneError) in try cluster.directory.write(kind, bodies, &outbox)
    }
  }

  /// Sets a newly attached container's names and labels. Docker reports its labels later.
  func introduce(_ report: AttachmentReport, as request: AttachRequest) throws(ControlPlaneError) {
    // One pass, so that the filters are computed once for names and labels.
    try run { outbox throws(ControlPlaneError) in
      try names?.give(request.names, to: report, isReplacing: false, &outbox)
      guard !report.isDockerEndpoint else { return }
      // All interfaces share the labels; otherwise an extra interface could bypass policies.
      let ports: [PortIndex] = containers.ports(ofContainerBehind: report.hostInterface)
      let identity: ContainerIdentity = cluster.directory.containerIdentity(for: request, at: ports)
      for port in ports { outbox.emit(.introduced(port, identity)) }
    }
  }

  /// Updates the labels on all of a container's interfaces and returns the resulting set.
  func label(_ request: LabelRequest) throws(ControlPlaneError) -> [String: String] {
    let ports = try containers.ports(called: request.container, among: cluster.directory.members)
    guard !request.labels.isEmpty || !request.remove.isEmpty else {
      return cluster.directory.labels(at: ports)
    }
    let isDockerEndpoint: Bool = ports.contains {
      containers.report(of: $0)?.isDockerEndpoint == true
    }
    var outbox = EventOutbox()
    let labels = try cluster.directory.label(
      request, at: ports, isDockerEndpoint: isDockerEndpoint, &outbox)
    pass(&outbox)
    return labels
  }

  /// Throws if the service conflicts with a cluster-wide or host-local service.
  func check(_ service: BalancedService) throws(ControlPlaneError) {
    try cluster.balancer.check(service)
    try firewall?.checkRoom(for: service)
  }

  /// Creates a service at its allocated address.
  func create(_ service: BalancedService, at prefix: IPv4Prefix) throws(ControlPlaneError) {
    var made: BalancedService = service
    made.address = .address(prefix)
    // A concurrent request may have created the service during allocation.
    if (try? cluster.balancer.service(called: made.name)) != nil {
      return try replace(made, mayDiffer: false)
    }
    try checkUnused(prefix.address)
    try check(made)
    try write(.service, [made.name: ReplicatedRecord.body(made)])
  }

  /// Updates an existing service (see `LoadBalancerController.replacement`).
  func replace(_ service: BalancedService, mayDiffer: Bool) throws(ControlPlaneError) {
    let next: BalancedService = try cluster.balancer.replacement(service, mayDiffer: mayDiffer)
    try write(.service, [next.name: ReplicatedRecord.body(next)])
  }

  /// Throws if the address is used locally or an ARP probe for it is answered.
  func checkUnused(_ address: IPv4Address) throws(ControlPlaneError) {
    let own = hostPort.addresses.contains(address) ? hostPort.mac : nil
    if let mac = containers.all.holder(of: address)?.interface.record.mac ?? own {
      throw .addressTaken(
        ARPClaim(address: address, mac: mac),
        "\(address) is in use on this host; give another address")
    }
    try checkAnswers(to: sendQuery([address]), except: nil)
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
