// SPDX-License-Identifier: Apache-2.0

package import APICore
internal import Components
internal import ContainerRuntimeAPI
package import HostAPI
package import Inet
internal import Logging
internal import Policy

/// The part of the reconciler that follows Docker. It is level-triggered: an event only causes an
/// inspection, and everything else follows from the facts.
package final class DockerContainers {
  /// Begins the drivers' refusals, by which a failed start is later recognised as Weft's.
  package static let refusalPrefix: String = "weftd: "
  package static let auditInterval: Duration = .seconds(5)
  /// A stopped container without events for this long is no longer being set up by a tool.
  private static let restTime: Duration = .seconds(2)
  /// After this time, a container that has survived its stop signal is listed again.
  private static let stopTime: Duration = .seconds(60)

  let host: any ContainerHost
  let agenda: Agenda
  let inspections: InspectionQueue
  package let addresses: AddressBroker
  let recorder: AddressRecorder
  let names: ContainerNames
  let replicas: ReplicaTracker
  let linked: LinkedInterfaces
  let recovery: RestartRecovery

  package private(set) var isConnected: Bool = false
  /// The result of each container's last inspection.
  private(set) var known: [String: ContainerFacts] = [:]
  /// The known containers that have run, by the addresses that they ask for.
  private var applicants: [IPv4Address: Set<String>] = [:]
  /// The last error of each container that is to be reconciled again.
  private(set) var failures: [String: String] = [:]
  /// The declarations with labels, for starts during which Docker does not answer.
  var declarations: StoredRecords<ContainerDeclaration>
  /// The stops that wait for a replica's connections to end.
  var drains: [String: [Reply<[String]>]] = [:]
  /// The containers that have not been inspected since Docker was connected.
  private var unseen: Set<String> = []
  private var resting: Set<String> = []
  /// The containers that were removed since the last audit. A removal has several events.
  private var removed: Set<String> = []
  /// The containers whose endpoints are being replaced.
  private var commanded: Set<String> = []

  init(
    _ host: any ContainerHost, _ agenda: Agenda, _ replicas: ReplicaTracker,
    saved: SavedContainers, driver: String, links: any NamespaceLinks
  ) {
    (self.host, self.agenda, self.replicas) = (host, agenda, replicas)
    let statics = StaticAddresses(host, agenda)
    inspections = InspectionQueue(agenda)
    addresses = AddressBroker(host, agenda, inspections, statics)
    recorder = AddressRecorder(host: host, agenda: agenda, statics: statics)
    names = ContainerNames(host)
    linked = LinkedInterfaces(host, agenda, links, saved: saved.attachments)
    recovery = RestartRecovery(host, agenda, inspections, driver: driver)
    declarations = StoredRecords(all: saved.declarations, kind: .dockerLabels, host: host)
    audit()
  }

  // MARK: Events

  package func handle(_ event: RuntimeEvent) {
    switch event {
    case .connected(let existing):
      isConnected = true
      unseen = Set(existing).union(known.keys)
        .union(linked.records.all.keys).union(declarations.all.keys)
        .union(host.owners.compactMap(\.linkedContainer))
        .union(host.history.containers.filter { $0.database == nil }.map(\.id))
      for id in existing + unseen.subtracting(existing).sorted() { handle(.exited(id)) }
    case .disconnected: isConnected = false
    case .changed(let id):
      resting.remove(id)
      agenda.cancel(.inspection(id))
      inspections.request(id)
    case .exited(let id):
      agenda.cancel(.unlisted(id))
      handle(.changed(id))
    case .signalled(let id, let signal):
      // Other signals, as for a reload, change nothing.
      guard signal == "9" || signal == known[id]?.stopSignal ?? "15" else { return }
      replicas.drain(id)
      guard !agenda.isSet(.unlisted(id)) else { return }
      // Proxies avoid a container from its stop signal on, while it still answers.
      agenda.set(.unlisted(id), after: Self.stopTime) { [unowned self] in relist(id) }
      relist(id)
    }
  }

  package func setDefaultServers(_ servers: [UnderlayAddress]) { names.setDefaultServers(servers) }

  func relist(_ id: String) {
    agenda.effects.append(.relist(id: id, isStopping: agenda.isSet(.unlisted(id))))
  }

  private func audit() {
    agenda.set(.audit, after: Self.auditInterval) { [unowned self] in audit() }
    agenda.effects.append(.audit)
    recorder.statics.audit()
    removed = []
    guard isConnected else { return }
    if unseen.isEmpty { recorder.statics.releaseUnwanted() }
    for id in failures.keys.sorted() + host.takeDisplaced() { inspections.request(id) }
  }

  // MARK: Results of effects

  /// Facts of nil mean that the container does not exist.
  package func finishInspection(of id: String, _ result: Result<ContainerFacts?, ServiceError>) {
    linked.afterAttachment(of: id) { [unowned self] in
      defer { inspections.finish(id) }
      guard !inspections.isObsolete(id), !commanded.contains(id) else { return }
      do throws(ServiceError) {
        let facts: ContainerFacts? = try result.get()
        unseen.remove(id)
        if let facts { try apply(facts) } else { try forget(id) }
      } catch {
        fail(id, error)
      }
      relist(id)
    }
  }

  package func finishCommand(_ command: RuntimeCommand, of id: String, error: ServiceError?) {
    if case .start = command { return recovery.finishStart(of: id, error: error) }
    commanded.remove(id)
    inspections.discardRunning(of: id)
    guard let error else { return handle(.changed(id)) }
    fail(id, error)
    // The container may have started meanwhile, and needs another command then.
    if case .renewProxyEndpoint(_, disconnectsFirst: false) = command { inspections.request(id) }
  }

  package func finishAttachment(of id: String, _ result: Result<AttachmentReport, ServiceError>) {
    linked.finishAttachment(of: id, result)
    relist(id)
  }

  /// The next audit tries again.
  private func fail(_ id: String, _ error: ServiceError) {
    guard failures.updateValue(error.message, forKey: id) != error.message else { return }
    host.logger.warning(
      "container", metadata: ["container": "\(id)", "problem": "\(error.message)"])
  }

  private func send(_ command: RuntimeCommand, to id: String) {
    commanded.insert(id)
    resting.remove(id)
    agenda.effects.append(.command(command, id: id))
  }

  // MARK: Reconciliation

  private func apply(_ facts: ContainerFacts) throws(ServiceError) {
    let id: String = facts.id
    if let renewal = try linked.renewal(of: facts) {
      // Docker may accept the command without effect, which must not cause a busy loop.
      let isRepeated: Bool = known[id]?.phase == facts.phase
      setFacts(facts, of: id)
      return isRepeated && !resting.contains(id) ? inspectAtRest(id) : send(renewal, to: id)
    }
    if let original = known[id]?.proxyEndpoint?.container, original != facts.fullID {
      // The container may have started under the ID of its original.
      inspections.request(DockerName.short(original))
    }
    remember(facts)
    recovery.observe(facts)
    guard facts.phase == .running else { return apply(stopped: facts) }
    guard facts.sandbox != nil else { return failures[id] = nil }
    guard linked.attachment(of: id, inProcess: facts.process) == nil,
      let wanted = linked.wishes(of: id, try facts.linkAddresses.get())
    else { return apply(running: facts) }
    if facts.proxyEndpoint != nil { linked.expect(id, called: facts.name) }
    linked.attach(id, process: facts.process, wanted) { [unowned self] result in
      if case .failure(let error) = result { fail(id, error) } else { apply(running: facts) }
    }
  }

  private func setFacts(_ facts: ContainerFacts?, of id: String) {
    for address in known[id]?.endpoints.compactMap(\.wish.address) ?? [] {
      applicants[address]?.remove(id)
      if applicants[address]?.isEmpty == true { applicants[address] = nil }
    }
    known[id] = facts
    guard let facts, facts.hasRun else { return }
    for address in facts.endpoints.compactMap(\.wish.address) {
      applicants[address, default: []].insert(id)
    }
  }

  /// Whether the search for the sender of a request can leave out the containers that have run.
  package func isWantedOnlyByNewContainers(_ address: IPv4Address) -> Bool {
    guard isConnected, unseen.isEmpty, applicants[address] == nil,
      let entry = host.history.entries[address]
    else { return false }
    // The history knows of a start before the inspection does.
    return ([entry] + host.history.entries(with: .mark(address))).compactMap(\.container)
      .allSatisfy { $0.isProvisional == true }
  }

  func remember(_ facts: ContainerFacts) {
    setFacts(facts, of: facts.id)
    remember(facts.declaration, of: facts.id)
    let isOnOverlay: Bool = facts.proxyEndpoint != nil && !linked.isDetached(facts.id)
    names.setAsksThroughHost(facts.asksResolverFromBridge && !isOnOverlay, facts.id)
  }

  func remember(_ declaration: ContainerDeclaration?, of id: String) {
    declarations[id] = declaration?.hasLabels == true ? declaration : nil
  }

  func paths(of facts: ContainerFacts) -> [String] {
    [facts.sandbox, linked.path(facts.id)].compactMap(\.self)
  }

  func apply(running facts: ContainerFacts) {
    let (id, paths): (String, [String]) = (facts.id, paths(of: facts))
    let record: ManualAttachment? = linked.records[id]
    failures[id] = nil
    if record?.hosts != nil || facts.linkAddresses != .success(nil),
      let edit = linked.hostsEdit(of: facts.fullID, facts.hostsFile)
    {
      agenda.effects.append(.editHosts(edit))
    }
    replicas.record(facts, in: paths)
    if facts.bridges.count > 1, !host.attachments(in: paths).isEmpty {
      host.nameBridges(facts.bridges)
    }
    host.setNetworking(facts.networking, of: id, in: paths)
    host.setBindings(facts.bindings, in: paths)
    let left: Set<IPv4Address> = names.update(
      facts, linked: linked.addresses(of: id), chosen: record?.names)
    // Docker does not recognise an unmapped entry when the container leaves the network.
    if !left.isEmpty {
      let edit = HostsEdit(fullID: facts.fullID, file: facts.hostsFile, change: .remove(left))
      agenda.effects.append(.editHosts(edit))
    }
    host.setLabels(Labels.usable(facts.labels.merging(record?.labels ?? [:]) { $1 }), in: paths)
    recorder.record(running: facts, linked: host.addresses(of: linked.owner(id)))
  }

  private func apply(stopped facts: ContainerFacts) {
    let id: String = facts.id
    failures[id] = nil
    host.setNetworking(nil, of: id, in: [])
    replicas.forget(id)
    linked.releaseAddresses(of: facts)
    // Compose is about to start both containers at once, and the two must not share a wish then.
    for displaced in recorder.record(stopped: facts) {
      resting.insert(displaced)
      inspections.request(displaced)
    }
    // Docker sends no event when a restart fails, or when a stopped container is connected.
    guard facts.phase == .stopped, resting.contains(id) else { return inspectAtRest(id) }
    guard !recovery.isOwed(id) else { return }
    recorder.correctMarks(of: facts) { [unowned self] result in
      switch result {
      case .success(let command?): send(command, to: id)
      case .success(nil): inspections.request(id)
      case .failure(let error): fail(id, error)
      }
    }
  }

  /// Inspects a starting container after `restTime`, unless Docker sends an event for it first.
  ///
  /// Weft records a container's DNS names when the container joins a network. If the start then
  /// fails without an event, or the container is removed while Docker is not connected, the names
  /// would hide a namesake on another host.
  func inspectUnlessNotified(_ id: String) {
    guard !agenda.isSet(.inspection(id)) else { return }
    agenda.set(.inspection(id), after: Self.restTime) { [unowned self] in
      if isConnected { inspections.request(id) } else { inspectUnlessNotified(id) }
    }
  }

  private func inspectAtRest(_ id: String) {
    agenda.set(.inspection(id), after: Self.restTime) { [unowned self] in
      guard isConnected else { return }
      resting.insert(id)
      inspections.request(id)
    }
  }

  /// Releases the interface, addresses and records of a removed container.
  private func forget(_ id: String) throws(ServiceError) {
    host.setNetworking(nil, of: id, in: [])
    try linked.forget(id)
    // Weave Net's clients allocate addresses under the full container ID.
    if removed.insert(id).inserted {
      let owners: [Owner] =
        known[id].map { [.dockerContainer(id: $0.fullID)] }
        ?? host.owners.filter { $0.dockerID != nil && $0.shortID == id }
      for owner in owners { host.release(nil, of: owner) }
    }
    host.assign([], to: id, areAll: true)
    recorder.statics.set([], of: id)
    names.forget(id)
    replicas.forget(id)
    recovery.forget(id)
    resting.remove(id)
    for timer in [Agenda.Timer.inspection(id), .unlisted(id)] { agenda.cancel(timer) }
    setFacts(nil, of: id)
    (failures[id], declarations[id]) = (nil, nil)
  }
}
