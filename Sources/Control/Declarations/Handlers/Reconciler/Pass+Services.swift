// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Config
internal import HostNetwork
internal import IPAM
internal import Inet
internal import Replication
internal import ServiceAPI
internal import ServiceComponents

/// A service's record that a pass is about to write.
struct ServiceWrite {
  let intent: Intent
  let service: BalancedService
  let prefix: IPv4Prefix
  /// Whether the service lacks a record or moves, so that its address needs an ARP probe.
  let needsProbe: Bool
  /// Nil for a command.
  let turn: ServiceTurn?
}

extension Pass {
  func provide(_ declared: DeclaredService, for intent: Intent) throws(ControlPlaneError) {
    let known: BalancedService? = host.view.services[declared.name]
    var turn: ServiceTurn?
    if let one: Declaration = intent.declaration {
      turn = try takeTurn(declared, of: one, known: known)
      guard turn != nil else { return }
    } else {
      if intent.exists, known == nil { throw .noService(declared.name) }
      try host.check(declared.definition)
    }
    // A range leaves out the ports that are in use.
    for one in declared.definition.publish
    where one.scope == nil && !one.isRange
      && (intent.isCommand || known?.publish.contains(one) != true)
    {
      try host.checkUnbound(one.ports, isUDP: one.isUDP)
    }
    let wanted: AddressArgument = try wantedAddress(of: declared, known: known, for: intent)
    let settled: IPv4Prefix? = known.flatMap { settledAddress(of: $0, wanted) }
    let prefix: IPv4Prefix
    if let settled { prefix = settled } else { prefix = try address(wanted, of: declared, intent) }
    let service: BalancedService = declared.service(at: prefix)
    if intent.isCommand, known == nil { try host.check(service) }
    services.append(
      ServiceWrite(
        intent: intent, service: service, prefix: prefix, needsProbe: settled == nil, turn: turn))
  }

  /// A command keeps the address of a service, and puts a new service into its replicas' subnet. A
  /// file does not look at the replicas that happen to run.
  private func wantedAddress(
    of declared: DeclaredService, known: BalancedService?, for intent: Intent
  ) throws(ControlPlaneError) -> AddressArgument {
    let service: BalancedService = declared.definition
    if intent.isCommand, known != nil {
      return try host.cluster.balancer.replacement(service, mayDiffer: intent.exists).address
    }
    if intent.isCommand, service.address == .defaultSubnet,
      let usual: IPv4Prefix = host.options.allocation?.settings.defaultSubnet,
      let subnet: IPv4Prefix = try host.cluster.balancer.subnet(
        for: service, defaultSubnet: usual, ranges: host.allocationRanges)
    {
      return .subnet(subnet)
    }
    return try argument(for: declared.address)
  }

  /// Returns the address of a recorded service if that needs neither the allocator nor a probe.
  private func settledAddress(of known: BalancedService, _ wanted: AddressArgument) -> IPv4Prefix? {
    if let prefix: IPv4Prefix = known.prefix, wanted.isMet(by: prefix) { return prefix }
    // Two services that exchange their addresses would wait for each other.
    return wanted.certain.flatMap { fixedServiceAddresses.contains($0.address) ? $0 : nil }
  }

  func listFixedServiceAddresses() -> Set<IPv4Address> {
    let view: ClusterView = host.view
    let fixed: [DeclaredService] = view.files.own.services.values.filter { $0.fixedAddress != nil }
    return Set(fixed.compactMap { view.services[$0.name]?.prefix?.address })
  }

  /// A file prefers the address that the service had before its record was lost.
  private func address(
    _ wanted: AddressArgument, of declared: DeclaredService, _ intent: Intent
  ) throws(ControlPlaneError) -> IPv4Prefix {
    let owner: Owner = .service(declared.name)
    if wanted.certain == nil, let last = intent.declaration.flatMap({ ledger.applied[$0.subject] }),
      let prefix = last.address?.certain, wanted.isMet(by: prefix)
    {
      var granted: IPv4Prefix?
      do { granted = try obtain(.address(prefix), as: owner, isLenient: false, for: intent) } catch
      {
        if case .pending = error { throw error }
      }
      // If the claim or the probe fails, the next attempt takes another address.
      record(last.content, yields: last.yields == true)
      if let granted { return granted }
    }
    return try obtain(wanted, as: owner, for: intent)
  }

  func commitServices() {
    dropServicesInUse()
    let known: ShardedDictionary<String, BalancedService> = host.view.services
    for one in services {
      record(one.intent, at: .address(one.prefix), yields: one.turn?.yields == true)
      strayServices[one.service.name] = nil
    }
    saveProgress()
    // A file's new record yields to one that this host has not heard of, whose address clients
    // know. Only a change to the files, or a command, may replace a change of which it is unaware.
    let groups: [Bool: [ServiceWrite]] = Dictionary(grouping: services) { one in
      one.turn.map { known[one.service.name] == nil || !$0.isChange } ?? false
    }
    for yields in [false, true] {
      guard let some: [ServiceWrite] = groups[yields] else { continue }
      var bodies: [String: String] = [:]
      for one in some {
        let form = one.intent.isCommand ? one.service.forRecord : one.service.forRecordOfFiles
        bodies[one.service.name] = ReplicatedRecord.body(form)
      }
      do { try host.write(.service, bodies, yields: yields) } catch {
        for one in some { fail(one.intent, with: error) }
      }
    }
  }

  /// Probes all new addresses at once, since a probe takes its whole timeout.
  private func dropServicesInUse() {
    while services.contains(where: \.needsProbe) {
      do { return try host.checkUnused(services.filter(\.needsProbe).map(\.prefix.address)) } catch
      {
        guard case .addressTaken(let claim, _) = error,
          let index = services.firstIndex(where: { $0.prefix.address == claim.address })
        else { return }
        fail(services.remove(at: index).intent, with: error)
      }
    }
  }
}

extension DeclaredService {
  var fixedAddress: IPv4Address? {
    if case .given(.address(let prefix)) = address { prefix.address } else { nil }
  }
}
