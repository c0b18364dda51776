// SPDX-License-Identifier: Apache-2.0

package import Claims
package import Components
package import HostNetwork
package import Inet
internal import Logging
package import Mesh
package import Replication
package import ServiceAPI

/// Serves the imports for networks; see docs/internals/decisions/056-imports.md.
///
/// Every host resolves their names and reserves their addresses. An importing host also translates
/// an address in nftables, and answers ARP for it while it is the active one.
package final class ImportController: Component, ClaimSource {
  /// How long a fault lasts before the status reports it.
  private static let graceSeconds: Int = 5

  private enum Fault: Hashable {
    case outdated(PeerName)
    /// No host is active for the `ImportedName` with this ID.
    case unserved(String)
  }

  private let dependencies: Dependencies
  private let localPeer: PeerName
  private let nickname: String
  private let hasFirewall: Bool
  private let isEphemeral: Bool
  private var view = ClusterView()
  private var haveClaimsChanged: Bool = false
  private var keeper = ImportAddressKeeper()
  /// The MAC address of weft0; nil until known.
  private var mac: MACAddress?
  private var hasFirewallFailed: Bool = false
  private var socketProblem: String?
  /// One for each address that this host is able to serve.
  private var elections: [IPv4Address: AddressElection] = [:]
  private var faultSeconds: [Fault: Int] = [:]
  /// The rules last sent to the firewall.
  private var rules: [FirewallRules.Import] = []
  /// The last value of `ReplicatorRequest.importStates`.
  private var states: [String: Bool] = [:]

  package init(
    name: PeerName, nickname: String, hasFirewall: Bool, isEphemeral: Bool,
    _ dependencies: Dependencies
  ) {
    (self.dependencies, self.isEphemeral) = (dependencies, isEphemeral)
    (localPeer, self.nickname, self.hasFirewall) = (name, nickname, hasFirewall)
  }

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch event {
    case .hostMAC(let mac): self.mac = mac
    case .enforced(let result): hasFirewallFailed = result.failure != nil
    case .second where !view.imports.records.isEmpty: return tick(&outbox)
    default: return
    }
    if !view.imports.records.isEmpty { reconcile(&outbox) }
  }

  package func apply(_ new: ClusterView, _ outbox: inout EventOutbox) {
    let old: ClusterImports = view.imports
    guard !new.imports.records.isEmpty || !old.records.isEmpty else { return }
    view = new.imports.records.isEmpty ? ClusterView() : new
    if (new.imports.records, new.imports.names) != (old.records, old.names) {
      haveClaimsChanged = true
      outbox.send(.claimsChanged)
    }
    var moved: [String: IPv4Prefix?] = [:]
    for id in Set(old.names.keys).union(new.imports.names.keys) {
      let address: IPv4Prefix? = new.imports.names[id]?.address.prefix
      guard address != old.names[id]?.address.prefix else { continue }
      moved.updateValue(address, forKey: ImportAddressKeeper.owner(of: id))
    }
    if !moved.isEmpty {
      outbox.emit(.serviceAddressesChanged(moved))
      let names = Dictionary(grouping: new.imports.names.values, by: \.name)
      outbox.sendOncePublished(.names(.imports(names.mapValues { $0.map(\.address.prefix) })))
    }
    reconcile(&outbox)
  }

  /// Takes the result of `Message.addressWanted`. Returns false if the address must be released.
  package func finishAllocation(
    for owner: String, _ result: Result<IPv4Prefix, ControlPlaneError>, _ outbox: inout EventOutbox
  ) -> Bool {
    let isWanted: Bool = keeper.finishAllocation(for: owner, result)
    reconcile(&outbox)
    // Another host may have announced the same address meanwhile.
    return isWanted || (try? result.get()).flatMap { view.imports.name(at: $0.address) } != nil
  }

  /// Takes the packets that `Effect.exchangeARP` listens for.
  package func receive(_ messages: [ARPMessage], _ outbox: inout EventOutbox) {
    guard let mac else { return }
    let replies: [ARPMessage] = messages.compactMap {
      elections[elections[$0.senderAddress] == nil ? $0.targetAddress : $0.senderAddress]?
        .receive($0, at: mac)
    }
    if !replies.isEmpty { exchange(replies, &outbox) }
  }

  /// Takes the result of `Effect.exchangeARP`; nil for success.
  package func setSocketProblem(_ problem: String?) { socketProblem = problem }

  private func tick(_ outbox: inout EventOutbox) {
    faultSeconds = Dictionary(
      uniqueKeysWithValues: faults.map { ($0, faultSeconds[$0, default: 0] + 1) })
    if keeper.tick() { updateRecords(&outbox) }
    guard let mac, !elections.isEmpty else { return }
    exchange(Array(elections.keys).flatMap { elections[$0]?.tick(from: mac) ?? [] }, &outbox)
    announceStates(&outbox)
  }

  private func exchange(_ messages: [ARPMessage], _ outbox: inout EventOutbox) {
    outbox.perform(.exchangeARP(messages, listeningFor: Set(elections.keys)))
  }

  // MARK: Claims

  package func updateClaims(in catalog: inout ClaimCatalog) {
    guard haveClaimsChanged else { return }
    haveClaimsChanged = false
    catalog.set(view.imports.records.map(\.claim), ofAll: .importRecord)
    catalog.set(view.imports.names.values.flatMap(\.claims), ofAll: .importedName)
  }

  /// A plan denies only ports, and imports claim none.
  package func apply(_ plan: ClaimPlan, _ outbox: inout EventOutbox) {}

  /// The host routes replies to the clients, and so needs an address in their subnet.
  package var hostAddressClaims: [HostAddressClaim] {
    view.imports.subnets(servedBy: localPeer).map {
      .take(in: $0, isRestricted: true, isPrivate: true)
    }
  }

  // MARK: This host's imports

  private var ownRecords: [ImportRecord] { view.imports.records.filter { $0.host == localPeer } }

  private func reconcile(_ outbox: inout EventOutbox) {
    updateRecords(&outbox)
    let before = (rules: rules, elections: elections)
    (rules, elections) = ([], [:])
    for (_, name) in view.imports.names.sorted(by: { $0.key < $1.key }) {
      let prefix: IPv4Prefix = name.address.prefix
      guard let rank = name.importers.firstIndex(where: { $0.host == localPeer }),
        view.hostPrefixes.reaches(prefix), let rule = rule(name.importers[rank].request, at: prefix)
      else { continue }
      rules.append(rule)
      guard hasFirewall, !hasFirewallFailed else { continue }
      var election = before.elections[prefix.address] ?? AddressElection(prefix.address)
      election.predecessors = name.importers[..<rank].compactMap(\.mac)
      elections[prefix.address] = election
    }
    if rules != before.rules { outbox.send(.firewall(.imports(rules))) }
    if Set(elections.keys) != Set(before.elections.keys) { exchange([], &outbox) }
    announceStates(&outbox)
  }

  private func updateRecords(_ outbox: inout EventOutbox) {
    let known: [ImportRecord] = ownRecords
    let updated: [ImportRecord] = keeper.update(
      known, in: view.imports, wallClock: dependencies.wallClock(), &outbox)
    var bodies: [String: String] = [:]
    for (old, var new) in zip(known, updated) {
      (new.mac, new.nickname) = (mac ?? old.mac, nickname)
      if new != old { bodies[new.recordName] = ReplicatedRecord.body(new) }
    }
    if !bodies.isEmpty { outbox.send(.replicator(.importsChanged(bodies))) }
  }

  private func rule(_ request: ImportRequest, at prefix: IPv4Prefix) -> FirewallRules.Import? {
    guard let target = IPv4Address(request.host) else { return nil }
    let local: [IPv4Prefix] = view.ports.values.flatMap(\.prefixes)
    let named: [IPv4Prefix] = view.imports.networks?.values.flatMap(\.self) ?? []
    var rule = FirewallRules.Import(prefix, to: target, besides: named + local.map(\.subnet))
    rule.port = request.mapping.map {
      .init($0.port, to: $0.target, count: $0.count, isUDP: $0.isUDP)
    }
    if view.isExposedOnDemand(in: prefix.subnet) {
      rule.routedClients = local.map(\.address).filter(prefix.contains).sorted()
    }
    return rule
  }

  private func announceStates(_ outbox: inout EventOutbox) {
    var current: [String: Bool] = [:]
    for (id, name) in view.imports.names {
      current[id] = elections[name.address.prefix.address]?.isActive
    }
    for (id, isActive) in current where isActive != states[id] {
      dependencies.logger.notice(
        isActive ? "import is active" : "import is on standby", metadata: ["import": "\(id)"])
    }
    if current != states { outbox.send(.replicator(.importStates(current))) }
    states = current
  }

  private var faults: [Fault] {
    let unserved: [String] = view.imports.names.filter { _, name in
      !name.importers.contains { view.state(of: $0, for: name) == .active }
    }.map(\.key)
    return view.imports.outdatedHosts.map(Fault.outdated) + unserved.map(Fault.unserved)
  }
}

// MARK: - Requests

extension ImportController {
  /// Returns the record that adds or replaces an import of this host.
  package func record(for request: ImportRequest) throws(ControlPlaneError) -> ImportRecord {
    if var known = ownRecords.first(where: { $0.request.name == request.name }) {
      known.request = request
      return known
    }
    guard ownRecords.count < ImportRequest.countMax else {
      throw .refused(
        .limitReached,
        "this host has \(ImportRequest.countMax) imports for networks; remove one first")
    }
    // A later import is a standby, whatever this host's clock says.
    let last: Int = records(called: request.name).map(\.createdAt).max() ?? 0
    var record = ImportRecord(
      request, host: localPeer, nickname: nickname,
      createdAt: max(dependencies.wallClock(), min(last, .max - 1) + 1))
    if isEphemeral { record.isEphemeral = true }
    return record
  }

  /// Returns the import of the host with a nickname or peer name, or of this host for nil.
  package func record(
    called name: String, on host: String?
  ) throws(ControlPlaneError) -> ImportRecord {
    let all: [ImportRecord] = records(called: name)
    guard !all.isEmpty else { throw .noService(name) }
    let found: [ImportRecord] = all.filter {
      $0.nickname == host || "\($0.host)" == host ?? "\(localPeer)"
    }
    guard found.count == 1 else {
      let hosts: String = all.map { "\($0.nickname) (\($0.host))" }.joined(separator: ", ")
      throw .refused(.conflict, "\(name) is imported by \(hosts); name one with --host")
    }
    return found[0]
  }

  private func records(called name: String) -> [ImportRecord] {
    view.imports.records.filter { $0.request.name == name }
  }
}

// MARK: - Reports

extension ImportController {
  /// Whether an import of this host is not ready yet in a network that exists.
  package func isPending(_ request: ImportRequest) -> Bool {
    request.networks.flatMap(view.imports.subnets(of:)).contains {
      states[LabelService.id(request.name, in: $0)] == nil
    }
  }

  package var reports: [ImportReport] { view.imports.records.map(report(of:)) }

  package func report(of record: ImportRecord) -> ImportReport {
    let networks: [ImportReport.Network] = record.request.networks.flatMap { network in
      let names: [ImportedName?] = record.addresses.filter { $0.network == network }.map {
        view.imports.names[LabelService.id(record.request.name, in: $0.prefix.subnet)]
      }
      return (names.isEmpty ? [nil] : names).map {
        ImportReport.Network(
          network, address: $0?.address.prefix, state: view.state(of: record, for: $0))
      }
    }
    return ImportReport(
      record.request, host: record.nickname, local: record.host == localPeer, networks: networks)
  }

  /// `title` returns a host's name.
  package func problems(title: (PeerName) -> String) -> [Problem] {
    guard let names = Set(view.imports.records.map(\.request.name)).sorted().abridged else {
      return []
    }
    var (outdated, unserved): ([String], [String]) = ([], [])
    for fault in faults where faultSeconds[fault, default: 0] >= Self.graceSeconds {
      switch fault {
      case .outdated(let peer): outdated.append(title(peer))
      case .unserved(let id): unserved.append(id)
      }
    }
    let problems: [Problem] = Problem.present([
      .peerOutdated: outdated.sorted().abridged.map {
        "hosts with an older version neither serve nor resolve the imports \(names): \($0); "
          + "upgrade those hosts"
      },
      .importUnserved: unserved.sorted().abridged.map {
        "no host serves the imports \($0); see `weft service ls`, and `weft status` on their hosts"
      },
      .importSocketFailed: socketProblem.map {
        "this host cannot answer ARP for its imports: \($0)"
      },
      .firewallDisabled: hasFirewall || ownRecords.isEmpty
        ? nil : "this host serves no imports; set firewall.enabled = true",
    ])
    return problems + keeper.problems.sorted().prefix(8)
  }
}
