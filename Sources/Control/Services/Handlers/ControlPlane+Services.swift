// SPDX-License-Identifier: Apache-2.0

internal import DNSComponents
internal import DNS
package import Components
internal import Config
internal import HostComponents
internal import HostNetwork
internal import IPAMComponents
internal import Inet
internal import Replication
package import ServiceAPI
internal import ServiceComponents

extension ControlPlane {
  private static let hostAddressTimeout: Duration = .seconds(10)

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
    try dispatcher.declarations.checkUndeclared("service", service.name)
    let declared = DeclaredService(definition: service, address: .given(service.address))
    try await perform(.declarable(.service(declared)), exists: !isNew)
    await waitForHostAddress(toPublish: try balancedService(service.name).service)
    try await waitForFirewall()
    try await waitUntilSaved()
    return try balancedService(service.name)
  }

  /// Published ports refuse connections until the host has an address in the service's subnet.
  /// A timeout is no error: the service exists, and the status reports the missing address.
  private func waitForHostAddress(toPublish service: BalancedService) async {
    guard !service.publish.isEmpty, let subnet: IPv4Prefix = service.prefix?.subnet else { return }
    try? await wait(for: "the host's address in \(subnet)", timeout: Self.hostAddressTimeout) {
      !$0.hostAddresses.isAllocating(in: subnet)
    }
  }

  /// Removes a load-balanced service and returns it.
  package func removeBalanced(
    _ name: String
  ) async throws(ControlPlaneError) -> BalancedServiceReport {
    try dispatcher.declarations.checkUndeclared("service", name)
    let report = try balancedService(name)
    guard report.published == nil else {
      throw .refused(
        .conflict, "the label weft.service declares \(name); stop its containers instead")
    }
    try change { dispatcher, _ throws(ControlPlaneError) in
      try dispatcher.write(.service, [name: ""])
    }
    try await waitForFirewall()
    try await waitUntilSaved()
    return report
  }
}

extension Dispatcher {
  func hostName(of peer: PeerName) -> String {
    var host: PeerReference = reference(to: peer)
    if host.nickname.isEmpty { host.nickname = addresses?.nickname(of: peer) ?? "" }
    return host.title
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

  /// Names the hosts that lack a feature of Weft 0.6.0 which is in use.
  var outdatedHostProblems: [Problem] {
    guard let hosts = cluster.replicator.outdatedPeers.map(hostName).sorted().abridged else {
      return []
    }
    let services: [BalancedService] = cluster.balancer.reports.map(\.service)
    let imports: [String] = cluster.replicator.currentView.imports.records.map(\.request)
      .filter { $0.mapping?.isRange == true }.map(\.name)
    let effects: [String?] = [
      (services.filter(\.hasRanges).map(\.name) + imports).abridged.map {
        "the port ranges of \($0) are closed"
      },
      services.filter { $0.reset == .failing }.map(\.name).abridged.map {
        "connections to failing replicas of \($0) are not reset"
      },
      names?.table.hasAnsweredMembers == true ? "tasks.NAME does not resolve" : nil,
    ]
    return effects.compactMap(\.self).map {
      "\($0) at \(hosts), with Weft before 0.6.0; upgrade there"
    }.coded(.peerOutdated)
  }

  /// Throws if the service exceeds a limit, or wants what another owner has.
  func check(_ service: BalancedService) throws(ControlPlaneError) {
    try cluster.balancer.checkEntries(of: service)
    try cluster.admit(service.claims)
  }

  /// Throws if an address is used locally or an ARP probe for it is answered.
  func checkUnused(_ addresses: [IPv4Address]) throws(ControlPlaneError) {
    for address in addresses {
      let own = hostPort.addresses.contains(address) ? hostPort.mac : nil
      if let mac = containers.all.holder(of: address)?.interface.record.mac ?? own {
        throw .addressTaken(
          ARPClaim(address: address, mac: mac),
          "\(address) is in use on this host; give another address")
      }
    }
    try checkAnswers(to: sendQuery(addresses), except: nil)
  }
}
