// SPDX-License-Identifier: Apache-2.0

package import Components
internal import Config
internal import HostAPI
internal import HostComponents
internal import HostNetwork
internal import IPAM
internal import IPAMAPI
internal import IPAMComponents
internal import Inet
internal import Logging
internal import Replication
package import ServiceAPI
internal import ServiceComponents

extension ControlPlane {
  package func balancedServices() -> [BalancedServiceReport] {
    let view: ClusterView = dispatcher.cluster.replicator.currentView
    return dispatcher.cluster.balancer.reports.map { report in
      var report: BalancedServiceReport = report
      for (index, replica) in report.replicas.enumerated() {
        report.replicas[index].host = view.containerEntries[replica.address].flatMap {
          $0.isLocal ? dispatcher.options.mesh?.nickname : dispatcher.hostName(of: $0.peer)
        }
      }
      return report
    }
  }

  package func balancedService(_ name: String) throws(ControlPlaneError) -> BalancedServiceReport {
    try dispatcher.cluster.balancer.service(called: name)
  }

  /// Creates or updates a service. Creating an identical service again succeeds.
  package func set(
    _ service: BalancedService, isNew: Bool
  ) async throws(ControlPlaneError) -> BalancedServiceReport {
    try await activateReplication()
    try dispatcher.check(service)
    if isNew { try dispatcher.cluster.imports.checkRoom(forName: service.name) }
    for one in service.publish where one.scope == nil {
      try checkPortUnbound(port: one.port, isUDP: one.isUDP)
    }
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
        for: service, defaultSubnet: settings.defaultSubnet, ranges: allocationRanges)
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
      throw .serviceConflict("the label weft.service declares \(name); stop its containers instead")
    }
    try change { () throws(ControlPlaneError) in try dispatcher.write(.service, [name: ""]) }
    await awaitPacketFilter()
    try await keep {}
    return report
  }

  /// Assigns the host an address in a service's subnet. The status reports it as missing until
  /// then.
  func expose(forServicesIn subnet: IPv4Prefix) async {
    guard !isStopping else { return }
    do { _ = try await assignHostAddresses(.forOwnUse([.subnet(subnet)])) } catch {
      dependencies.logger.warning("not exposed", metadata: ["problem": "\(error)"])
    }
  }

  func allocate(service id: String, in subnet: IPv4Prefix) async {
    let holder: String = AddressOwnerReport.service(id)
    do throws(ControlPlaneError) {
      try await use([], [subnet], for: holder, timeout: .seconds(AttachRequest.defaultWaitSeconds))
      {
        (addresses, _) throws(ControlPlaneError) in
        defer { self.settle() }
        // Another host may have announced the service meanwhile, or the replica may have stopped.
        if (try? self.balancedService(id)) == nil {
          try self.dispatcher.checkUnused(addresses[0].address)
        }
        self.send(.replicator(.serviceAllocated(id, .success(addresses[0]))))
        if (try? self.balancedService(id))?.service.prefix != addresses[0] {
          _ = try self.dispatcher.release(addresses[0].address, of: holder)
        }
      }
    } catch {
      send(.replicator(.serviceAllocated(id, .failure(error))))
    }
  }

  func hide(forServicesIn subnet: IPv4Prefix) async {
    let own: [IPv4Prefix] = dispatcher.hostPort.exposedAddresses.filter {
      $0.network == subnet.network && $0.length == subnet.length
    }
    guard !own.isEmpty, !isStopping, !dispatcher.mayForwardPorts(through: subnet) else { return }
    _ = try? await hide(own)
  }

  /// Gives back the host addresses that only imports and private ports need, for a stop. The next
  /// daemon may be a version before 0.5.0, which is a gateway wherever it has an address.
  func hideForDowngrade() {
    guard let firewall = dispatcher.firewall else { return }
    let view: ClusterView = dispatcher.cluster.replicator.currentView
    let balancer: LoadBalancerController = dispatcher.cluster.balancer
    let subnets: Set<IPv4Prefix> = dispatcher.cluster.imports.requiredSubnets
      .union(balancer.requiredSubnets())
      .filter { view.isExposedOnDemand(in: $0) && !dispatcher.mayForwardPorts(through: $0) }
      .subtracting(balancer.requiredSubnets(forPrivatePorts: false))
      .subtracting(firewall.gatewaySubnets)
    let routers: [IPv4Address] = dispatcher.attachmentReports().compactMap(\.gateway)
    let needless: [IPv4Prefix] = dispatcher.hostPort.exposedAddresses.filter {
      subnets.contains($0.subnet) && !routers.contains($0.address)
    }
    guard !needless.isEmpty else { return }
    do throws(ControlPlaneError) { _ = try dispatcher.hide(needless) } catch {
      dependencies.logger.warning("not hidden", metadata: ["problem": "\(error)"])
    }
    settle()
  }
}

extension Dispatcher {
  func hostName(of peer: PeerName) -> String {
    var host: PeerReference = reference(to: peer)
    if host.nickname.isEmpty { host.nickname = addresses?.nickname(of: peer) ?? "" }
    return host.title
  }

  /// Whether an export or a one-port import may depend on the host's address in a subnet.
  func mayForwardPorts(through subnet: IPv4Prefix) -> Bool {
    (firewall?.services ?? []).contains {
      $0.service.direction == .import || $0.addresses.isEmpty
        || $0.addresses.contains(where: subnet.contains)
    }
  }

  /// Names the hosts that are too old to open the private ports that are meant for them.
  var privatePortProblems: [Problem] {
    cluster.replicator.hostsWithoutPrivatePorts.compactMap { host in
      cluster.balancer.privateServices(at: host.isNamed).abridged.map {
        Problem(
          .peerOutdated,
          "the private ports of \($0) are closed at \(reference(to: host.peer).title), which runs "
            + "Weft before 0.5.0; upgrade that host")
      }
    }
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
    try write(.service, [made.name: ReplicatedRecord.body(made.forRecord)])
  }

  /// Updates an existing service (see `LoadBalancerController.replacement`).
  func replace(_ service: BalancedService, mayDiffer: Bool) throws(ControlPlaneError) {
    let next: BalancedService = try cluster.balancer.replacement(service, mayDiffer: mayDiffer)
    try write(.service, [next.name: ReplicatedRecord.body(next.forRecord)])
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
