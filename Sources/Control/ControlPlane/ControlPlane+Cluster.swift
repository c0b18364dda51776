// SPDX-License-Identifier: Apache-2.0

internal import HostNetwork
internal import Inet
internal import Logging
internal import Mesh
package import Policy
package import Reports
internal import Store

// Policies, labels and the services of all hosts. What is done holds here and is on the disk when
// the answer comes; other hosts have it a moment later.
extension ControlPlane {
  /// Has hosts tell of their containers if they do not, so that a first policy refuses nobody for
  /// being unknown; routers of Weave Net never answer.
  private func wakeDirectory() async throws(ControlPlaneError) {
    if isStopping { throw .stopping }
    guard dispatcher.options.mesh != nil else { throw .noMesh }
    guard !dispatcher.cluster.directory.isAwake else { return }
    var outbox = Outbox()
    dispatcher.cluster.directory.wake(.everybody, &outbox)
    dispatcher.pass(&outbox)
    settle()
    for _ in 0..<50 where !dispatcher.cluster.directory.hasHeardAll {
      try? await Task.sleep(for: .milliseconds(20))
    }
    try await keep { dispatcher.pass(.directoryDue) }
  }

  // MARK: Policies

  /// All policies.
  package func policyReports() -> [PolicyReport] { dispatcher.cluster.policies.reports }

  /// Has policies hold, all or none, in the place of those with their names.
  package func apply(_ policies: [NetworkPolicy]) async throws(ControlPlaneError) -> [PolicyReport]
  {
    try await wakeDirectory()
    let bodies = Dictionary(policies.map { ($0.fullName, Document.body($0)) }) { $1 }
    try await keep { () throws(ControlPlaneError) in try dispatcher.write(.policy, bodies) }
    return policyReports().filter { $0.source == .weft && bodies[$0.policy.fullName] != nil }
  }

  /// Removes a policy, by `namespace/name`; returns what it was.
  package func removePolicy(_ name: String) async throws(ControlPlaneError) -> PolicyReport {
    let found = policyReports().first { $0.source == .weft && $0.policy.fullName == name }
    guard let found else { throw .noPolicy(name) }
    try await keep { () throws(ControlPlaneError) in try dispatcher.write(.policy, [name: ""]) }
    return found
  }

  /// What would become of a connection.
  package func test(_ question: PolicyQuestion) async throws(ControlPlaneError) -> [PolicyAnswer] {
    try await wakeDirectory()
    let frontends = dispatcher.cluster.balancer.frontends
    do { return try dispatcher.cluster.policies.answers(to: question, frontends: frontends) } catch
    {
      throw .request(error)
    }
  }

  /// Replaces what is known of Kubernetes; it is encoded beside the queue, as it may be long.
  package nonisolated func set(_ state: ClusterState) async throws(ControlPlaneError) {
    try await set(state, StoreChange(.kubernetes, SavedCluster.stateName, state))
  }

  private func set(_ state: ClusterState, _ change: StoreChange) async throws(ControlPlaneError) {
    try await keep {
      dispatcher.pass(.kubernetes(state))
      dispatcher.pass(.note([change]))
    }
  }

  /// Returns when a new pod sees its clients from outside, after 10 s at most: until then they
  /// would pass for its node.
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

  /// Changes the labels of a container; returns all that it has.
  package func label(_ request: LabelRequest) async throws(ControlPlaneError) -> [String: String] {
    try await keep { () throws(ControlPlaneError) in try dispatcher.label(request) }
  }

  /// Says which labels the container of Docker has that some paths lead to.
  package func introduce(_ namespaces: [String], labels: [String: String]) {
    guard !isStopping else { return }
    for (port, one) in dispatcher.containers.all
    where namespaces.contains(one.interface.record.namespacePath) {
      dispatcher.pass(.introduced(port, Badge(labels: labels)))
    }
    settle()
  }

  // MARK: Services

  /// All services of the cluster, by name.
  package func balancedServices() -> [BalancedServiceReport] { dispatcher.cluster.balancer.reports }

  /// One of them.
  package func balancedService(_ name: String) throws(ControlPlaneError) -> BalancedServiceReport {
    guard let found = balancedServices().first(where: { $0.service.name == name }) else {
      throw .noService(name)
    }
    return found
  }

  /// Makes a service, or replaces the one of its name; the same one may be made again.
  package func set(
    _ service: BalancedService, isNew: Bool
  ) async throws(ControlPlaneError) -> BalancedServiceReport {
    try await wakeDirectory()
    try dispatcher.check(service)
    // The rule would take its clients away, such as the operator from sshd.
    for one in service.publish where packetFilter?.isTaken(port: one.port, isUDP: one.isUDP) == true
    {
      throw .serviceInTheWay(
        "a program of this host has port \(one.port), as `ss -lntup` shows; give another one")
    }
    if isNew, (try? balancedService(service.name)) == nil {
      try await create(service)
    } else {
      try await keep { () throws(ControlPlaneError) in try replace(service, mayDiffer: !isNew) }
    }
    await awaitPacketFilter()
    return try balancedService(service.name)
  }

  private func create(_ service: BalancedService) async throws(ControlPlaneError) {
    let wanted: (addresses: [IPv4Prefix], subnets: [IPv4Prefix?])
    do { wanted = try AddressList.sorted([service.address]) } catch { throw .request(error) }
    try await use(
      wanted.addresses, wanted.subnets, for: HolderReport.service(service.name),
      patience: .seconds(AttachRequest.usualWaitSeconds)
    ) { (addresses, _) throws(ControlPlaneError) in
      defer { self.settle() }
      var made = service
      made.address = .address(addresses[0])
      // Somebody may have been quicker while the address was waited for.
      if (try? self.balancedService(made.name)) != nil {
        return try self.replace(made, mayDiffer: false)
      }
      try self.dispatcher.checkUnused(addresses[0].address)
      try self.dispatcher.check(made)
      try self.dispatcher.write(.service, [made.name: Document.body(made)])
    }
    try await keep {}
  }

  private func replace(_ service: BalancedService, mayDiffer: Bool) throws(ControlPlaneError) {
    let known = try balancedService(service.name).service
    var next = service
    let fits = known.prefix.map { service.address.means($0, defaultSubnet: nil) } == true
    if fits || service.address == .defaultSubnet { next.address = known.address }
    guard next.address == known.address, mayDiffer || next == known else {
      throw .serviceInTheWay(
        "there is a service \(known.name); `weft service update` changes all but its address")
    }
    try dispatcher.write(.service, [next.name: Document.body(next)])
  }

  /// Removes a service; returns what it was.
  package func removeBalanced(
    _ name: String
  ) async throws(ControlPlaneError) -> BalancedServiceReport {
    let report = try balancedService(name)
    try await keep { () throws(ControlPlaneError) in try dispatcher.write(.service, [name: ""]) }
    await awaitPacketFilter()
    return report
  }

  /// Gives the host an address that a service needs; the status says so until it has one.
  func expose(forServicesIn subnet: IPv4Prefix) async {
    do { _ = try await expose(ExposeRequest(addresses: [.subnet(subnet)])) } catch {
      surroundings.logger.warning("not exposed", metadata: ["problem": "\(error)"])
    }
  }
}

extension Dispatcher {
  /// Throws if this host has an address, or anybody answers for it.
  fileprivate mutating func checkUnused(_ address: IPv4Address) throws(ControlPlaneError) {
    let own = hostPort.addresses.contains(address) ? hostPort.mac : nil
    if let mac = containers.all.holder(of: address)?.interface.record.mac ?? own {
      throw .addressTaken(
        AddressClaim(address: address, mac: mac),
        "\(address) is in use on this host; give another address")
    }
    try checkAnswers(to: ask([address]), except: nil)
  }
}
