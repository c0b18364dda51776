// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Config
internal import DNSAPI
internal import IPAMComponents
internal import MeshComponents
internal import Replication
internal import ServiceAPI
internal import ServiceComponents
internal import Store

// What only files need: they apply together, and what they no longer declare is undone.
extension Pass {
  func reconcileFiles() {
    ledger.recordSurroundings()
    (changedNames, areImportsUnnamed) = (ledger.changedNames, !ledger.areImportsNamed)
    var obstacles: [DeclarationSubject: ControlPlaneError] = undoEnded()
    let registry: NetworkController? = host.networks
    claimedNetworks = registry?.declaredSubnets ?? [:]
    let networks = ledger.declared.prefix { $0.declaration?.subject.kind == "network" }
    registry?.beginBatch()
    for intent in networks { apply(intent) }
    saveProgress()
    host.run { registry?.endBatch(&$0) }
    for intent in ledger.declared.dropFirst(networks.count) {
      apply(intent)
      endFormerVersion(of: intent)
    }
    ledger.areImportsNamed = commit() == nil && ledger.seconds > 0
    for intent in ledger.declared {
      if !ordering.contains(ObjectIdentifier(intent)) { endOrders(of: intent) }
      if let one = intent.declaration { obstacles[one.subject] = errors[ObjectIdentifier(intent)] }
    }
    obstacles.merge(removeUndeclaredServices()) { $1 }
    saveProgress()
    let yielding: [Declaration] = ledger.wanted.filter(ledger.yields)
    let topics: [String] = Set(yielding.compactMap(\.content.topic)).sorted()
    if topics != host.cluster.replicator.yieldingTopics {
      host.run { host.cluster.replicator.announce(yieldingTopics: topics, &$0) }
    }
    ledger.strayServices = strayServices
    ledger.recordObstacles(obstacles)
    if host.addresses?.hasRing == false, obstacles.values.contains(where: \.awaitsAddress) {
      // If this host may not create the ring, the next pass fails with that reason.
      try? host.establishRing()
    }
  }

  /// Undoes what the files no longer declare, and returns what has failed. Services end in
  /// `removeUndeclaredServices`.
  private func undoEnded() -> [DeclarationSubject: ControlPlaneError] {
    var failures: [DeclarationSubject: ControlPlaneError] = [:]
    let ended = ledger.applied.filter {
      $0.key.kind != "service" && ledger.bySubject[$0.key] == nil
    }
    for (subject, entry) in ended.sorted(by: { $0.key < $1.key }) {
      do throws(ControlPlaneError) {
        if case .expose = entry.content { try hide(entry) } else { try end(entry.content) }
        forget(subject)
      } catch { failures[subject] = error }
    }
    for record in ledger.undeclaredImports {
      do throws(ControlPlaneError) {
        try endImport(called: record.request.name)
      } catch { failures[DeclarationSubject(.import(record.request))] = error }
    }
    commitNames()
    commitForwards()
    saveProgress()
    return failures
  }

  /// The former version of an export or import must not keep open what the files no longer name.
  private func endFormerVersion(of intent: Intent) {
    guard errors[ObjectIdentifier(intent)]?.isWait == false, let one = intent.declaration,
      let last = ledger.applied[one.subject], last.content != one.content
    else { return }
    do { try end(last.content) } catch { fail(intent, with: error) }
  }

  /// Ends a name, an export or an import.
  func end(_ content: Declaration.Content) throws(ControlPlaneError) {
    switch content {
    case .name(let name, let address):
      endedNames.append(DNSRecordRequest(hostname: name, addresses: [address]))
    case .import(let request): try endImport(called: request.name)
    case .forward(let request):
      // Without a firewall, the request is in the store all the same.
      if !host.options.hasFirewall || host.cluster.portForwards.request(called: request.name) != nil
      {
        forwards.updateValue(nil, forKey: request.name)
      }
    case .network, .expose, .service, .policy: break
    }
  }

  /// Throws until this host's files may change what all hosts share.
  func requireCluster() throws(ControlPlaneError) {
    try host.checkNotRemoved()
    guard !ledger.knowsCluster else { return }
    guard host.addresses?.hasRing == false else { throw .pending("the state of the other hosts") }
    try host.members?.checkMayCreateRing()
    throw .addressAwaited("the hosts have not yet divided the address range")
  }

  // MARK: Progress

  /// Records that a declaration is applied. What a command makes needs no such record.
  func record(_ intent: Intent, at address: AddressArgument? = nil, yields: Bool = false) {
    if let one: Declaration = intent.declaration {
      record(one.content, at: address, yields: yields)
    }
  }

  func record(_ content: Declaration.Content, at address: AddressArgument? = nil, yields: Bool) {
    let subject = DeclarationSubject(content)
    var entry = AppliedDeclaration(content: content, address: address)
    if yields || standIns.contains(subject) { entry.yields = true }
    if let change = ledger.record(entry, for: subject) { saves.append(change) }
  }

  func forget(_ subject: DeclarationSubject) {
    if let change = ledger.record(nil, for: subject) { saves.append(change) }
  }

  func saveProgress() {
    if !saves.isEmpty { host.run { $0.save(saves) } }
    saves = []
  }
}
