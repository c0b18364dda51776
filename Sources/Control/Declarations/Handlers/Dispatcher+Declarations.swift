// SPDX-License-Identifier: Apache-2.0

internal import APICore
internal import Components
internal import Config
internal import DNSAPI
internal import DNSComponents
internal import HostComponents
internal import IPAMAPI
internal import IPAMComponents
internal import Inet
internal import Logging
internal import Mesh
internal import MeshComponents
internal import Replication
internal import ServiceAPI
internal import ServiceComponents
internal import Store

// Compares the declarations with what exists, and makes the requests that commands would make.
//
// A pass never waits. A step that lacks something throws, and is tried again in a later pass. So
// the result depends neither on the order of the files nor on where an earlier daemon was stopped.
extension Dispatcher {
  /// How many networks may seek a subnet at once.
  private static let proposalCountMax: Int = 64

  /// Takes the declarations from `options`, at the start and after a reload.
  func adoptDeclarations() {
    declarations.adopt(options.config.declarations(on: options.hostName))
    let requests: [NetworkRequest] = declarations.wanted.compactMap {
      if case .network(let request) = $0.content { request } else { nil }
    }
    let ended: [String] = declarations.applied.filter {
      $0.kind == "network" && declarations.bySubject[$0]?.content != $1.content
    }.map(\.key.name)
    if !requests.isEmpty || !ended.isEmpty {
      run { networks?.setDeclared(requests, ended: Set(ended), at: dependencies.clock(), &$0) }
    }
    applyDeclarations()
  }

  /// Makes a pass if a timer asks for one.
  func advanceDeclarations(after event: Event) {
    switch event {
    case .second:
      let wasInformed: Bool = knowsCluster
      declarations.seconds += 1
      if addresses?.hasRing != false { declarations.secondsWithRing += 1 }
      guard hasDeclarations else { return }
      let isSettled: Bool =
        wasInformed && declarations.obstacles.isEmpty && declarations.strayServices.isEmpty
        && !declarations.placeholderEnds.values.contains(declarations.seconds)
      if !isSettled || declarations.surroundings != surroundings { applyDeclarations() }
    case .due:
      if let deadline = declarations.deadline, deadline <= dependencies.clock() {
        applyDeclarations()
      }
    default: break
    }
  }

  private var hasDeclarations: Bool {
    !declarations.wanted.isEmpty || !declarations.applied.isEmpty || !declarations.obstacles.isEmpty
      || !declarations.strayServices.isEmpty
      || !cluster.replicator.currentView.files.recordedServices.isEmpty
      || !undeclaredImports.isEmpty
  }

  private var surroundings: DeclarationProgress.Surroundings {
    let view: ClusterView = cluster.replicator.currentView
    return DeclarationProgress.Surroundings(
      services: view.services, files: view.files, imports: view.imports.records,
      hostAddresses: hostAddresses.addresses,
      networkSubnets: Set(networks?.reports.map(\.subnet) ?? []))
  }

  /// Whether the peers have had time to say what exists. Weave Net routers never do.
  var knowsCluster: Bool {
    declarations.secondsWithRing >= 5
      || declarations.secondsWithRing >= 2 && cluster.replicator.hasAllHostRecords
  }

  /// Throws until this host may change what all hosts share.
  func requireCluster() throws(ControlPlaneError) {
    try checkNotRemoved()
    guard !knowsCluster else { return }
    guard addresses?.hasRing == false else { throw .pending("the state of the other hosts") }
    try members?.checkMayCreateRing()
    throw .addressAwaited("the hosts have not yet divided the address range")
  }

  private func applyDeclarations() {
    declarations.deadline = nil
    guard !declarations.isEnded, hasDeclarations else { return }
    declarations.surroundings = surroundings
    var batch = DeclarationBatch()
    batch.changedNames = declarations.changedNames
    withdrawEnded(&batch)
    batch.claimedNetworks = networks?.declaredSubnets ?? [:]
    let first: ArraySlice<Declaration> = declarations.wanted.prefix { $0.subject.kind == "network" }
    networks?.beginBatch()
    apply(first, &batch)
    saveProgress(&batch)
    run { networks?.endBatch(&$0) }
    apply(declarations.wanted.dropFirst(first.count), &batch)
    saveProgress(&batch)
    commitNames(&batch)
    commitServices(&batch)
    commitForwards(&batch)
    if !declarations.areImportsNamed { declarations.areImportsNamed = (try? nameImports()) != nil }
    endOrders(except: batch.ordering)
    removeUndeclaredServices(&batch)
    saveProgress(&batch)
    announceYielding()
    declarations.strayServices = batch.strayServices
    recordObstacles(batch.errors)
    if addresses?.hasRing == false, batch.errors.values.contains(where: \.awaitsAddress) {
      run { addresses?.establish(at: dependencies.clock(), &$0) }
    }
  }

  private func apply(_ some: ArraySlice<Declaration>, _ batch: inout DeclarationBatch) {
    for one in some {
      do { try apply(one, &batch) } catch { batch.errors[one.subject] = error }
    }
  }

  private func apply(_ one: Declaration, _ batch: inout DeclarationBatch) throws(ControlPlaneError)
  {
    switch one.content {
    case .network(let request):
      let yields: Bool = declarations.yields(one)
      defer {
        let isClaimed: Bool = batch.claimedNetworks[request.name] != nil
        record(one.content, yields: yields && !isClaimed, &batch)
      }
      guard batch.claimedNetworks[request.name] == nil else { return }
      if yields { try checkUnopposed(request) }
      try claim(request, &batch)
    case .expose(let exposed): try expose(exposed, &batch)
    case .name(let name, let address):
      _ = try requireNames()
      try checkUnopposed(one, &batch)
      record(one.content, &batch)
      guard !declarations.confirmed.contains(one.subject) else { return }
      batch.names.append((name, address))
    case .service(let service): try provide(service, of: one, &batch)
    case .forward, .import:
      try checkUnopposed(one, &batch)
      try forward(one, &batch)
    case .policy: break
    }
  }

  /// Undoes what the files no longer declare. Services end in `removeUndeclaredServices`.
  private func withdrawEnded(_ batch: inout DeclarationBatch) {
    let ended = declarations.applied.filter {
      $0.key.kind != "service" && declarations.bySubject[$0.key] == nil
    }
    for (subject, entry) in ended.sorted(by: { $0.key < $1.key }) {
      do throws(ControlPlaneError) {
        switch entry.content {
        case .expose: try hide(entry)
        case .name(let name, let address): batch.endedNames.append((name, address))
        case .forward, .import: try endForward(entry.content, &batch)
        case .network, .service, .policy: break
        }
        forget(subject, &batch)
      } catch { batch.errors[subject] = error }
    }
    // Cannot fail: a tombstone needs no room.
    for record in undeclaredImports { try? write(.import, [record.recordName: ""]) }
    commitEndedNames(&batch)
    commitForwards(&batch)
    saveProgress(&batch)
  }

  private func claim(
    _ request: NetworkRequest, _ batch: inout DeclarationBatch
  ) throws(ControlPlaneError) {
    guard let networks else { throw .noAllocation(options.allocationBlocker) }
    try requireCluster()
    let (name, now): (String, MeshInstant) = (request.name, dependencies.clock())
    var awaited: String?
    do throws(ControlPlaneError) {
      if let subnet: IPv4Prefix = request.subnet ?? networks.network(named: name)?.subnet {
        awaited = try advanceProposal(of: subnet, for: name).get()
        if awaited == nil {
          batch.claimedNetworks[name] = try run { outbox throws(ControlPlaneError) in
            try networks.claim(name, at: subnet, at: now, &outbox)
          }
        }
      } else if batch.proposalCount < Self.proposalCountMax {
        batch.claimedNetworks[name] = try advanceClaim(ofNetwork: name).get()
      }
    } catch {
      run { networks.abandon(name, &$0) }
      throw error
    }
    guard batch.claimedNetworks[name] == nil else { return }
    if awaited == nil {
      batch.proposalCount += 1
      declarations.schedule(after: .milliseconds(100), from: now)
    }
    throw .pending("the hosts to agree on its subnet" + (awaited.map { ": \($0)" } ?? ""))
  }

  private func commitEndedNames(_ batch: inout DeclarationBatch) {
    guard !batch.endedNames.isEmpty else { return }
    _ = run { names?.setExternal(batch.endedNames, exist: false, &$0) }
    batch.endedNames = []
  }

  private func commitNames(_ batch: inout DeclarationBatch) {
    commitEndedNames(&batch)
    guard let names, !batch.names.isEmpty else { return }
    let errors: [ControlPlaneError?] = run { names.setExternal(batch.names, exist: true, &$0) }
    for ((name, address), error) in zip(batch.names, errors) {
      let subject = DeclarationSubject(.name(name, address))
      if let error { batch.errors[subject] = error } else { declarations.confirmed.insert(subject) }
    }
  }

  // MARK: Progress

  func record(
    _ content: Declaration.Content, at address: AddressArgument? = nil, yields: Bool = false,
    _ batch: inout DeclarationBatch
  ) {
    let subject = DeclarationSubject(content)
    var entry = AppliedDeclaration(content: content, address: address)
    if yields || batch.standIns.contains(subject) { entry.yields = true }
    if let change = declarations.record(entry, for: subject) { batch.saves.append(change) }
  }

  func forget(_ subject: DeclarationSubject, _ batch: inout DeclarationBatch) {
    if let change = declarations.record(nil, for: subject) { batch.saves.append(change) }
  }

  func saveProgress(_ batch: inout DeclarationBatch) {
    if !batch.saves.isEmpty { run { $0.save(batch.saves) } }
    batch.saves = []
  }

  private func recordObstacles(_ errors: [DeclarationSubject: ControlPlaneError]) {
    let earlier: [DeclarationSubject: DeclarationProgress.Obstacle] = declarations.obstacles
    declarations.obstacles = [:]
    for (subject, error) in errors {
      declarations.obstacles[subject] = .init(
        error: error, since: earlier[subject]?.since ?? declarations.seconds)
      guard !error.isWait, earlier[subject]?.error.isWait != false else { continue }
      dependencies.logger.warning(
        "not applied", metadata: ["declaration": "\(subject)", "problem": "\(error)"])
    }
  }
}

extension ControlPlaneError {
  fileprivate var awaitsAddress: Bool { if case .addressAwaited = self { true } else { false } }

  /// Whether the error is expected to pass by itself.
  var isWait: Bool { if case .pending = self { true } else { awaitsAddress } }
}
