// SPDX-License-Identifier: Apache-2.0

package import APICore
package import Components
internal import Config
package import DNS
package import Forwarding
package import HostComponents
package import HostNetwork
package import Inet
internal import Logging
package import Mesh
internal import Policy
package import Replication
internal import Routing

/// Enforces policies and isolation on container interfaces that bypass the data plane, such as the
/// one on Docker's bridge, with nftables in the container's network namespace and on the host. The
/// container's table also keeps replies to forwarded clients off those interfaces (`ReplyRoutes`).
///
/// Events only mark work. `reconcile` does it once they have settled, so that a table never holds
/// an intermediate state (docs/internals/decisions/036-secondary-interfaces.md).
package final class SecondaryInterfaceFirewall: Component {
  private static let bridgeNameCountMax: Int = 256

  private let dependencies: Dependencies
  private var audits = AuditSchedule()
  private var inventory: NamespaceInventory
  private var starting: StartingContainers
  private var startingPorts = StartingPortGuard()
  private var tables: ContainerTableEnforcer
  private var hostEnds: HostEndEnforcer
  private var replies: ReplyRouter
  private var fallback: DNSFallbackEnforcer
  private var inputs = FirewallInputs()
  private var compiled = CompiledFirewalls()
  private var connections = ConnectionCollector()
  private var reportOnlyPolicies: [NetworkPolicy] = []
  /// The names of the runtimes' networks, by bridge interface.
  private var bridgeNames: [String: String] = [:]
  /// The ports whose containers have working `ReplyRoutes`, with their secondary addresses.
  private var replyPorts: [PortIndex: [IPv4Address]] = [:]
  private var needsHostAddresses: Bool = false
  /// Whether the stored policies have been evaluated. Until then, the old daemon's tables stay.
  private var isConfigured: Bool = false
  /// Whether attachments have changed, so that `inventory` must be rebuilt.
  private var needsGrouping: Bool = false
  private var needsCompiling: Bool = false
  private var hasReconciled: Bool = false

  package init(_ dependencies: Dependencies) {
    self.dependencies = dependencies
    inventory = NamespaceInventory(dependencies.host)
    starting = StartingContainers(dependencies.host)
    tables = ContainerTableEnforcer(dependencies)
    hostEnds = HostEndEnforcer(dependencies.host, dependencies.logger)
    replies = ReplyRouter(dependencies.host)
    fallback = DNSFallbackEnforcer(dependencies)
  }

  // MARK: Inputs

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    audits.observe(event)
    inventory.observe(event)
    switch event {
    case .configured(let options):
      if !isConfigured, let port = options.names?.config.port { inputs.egress.resolverPort = port }
      if !isConfigured, options.hasFirewall { fallback.options = options.names }
      (isConfigured, needsGrouping) = (true, true)
    case .attached, .detached: needsGrouping = true
    case .attachedContainer(let port, nil):
      replies.forget(port)
      inputs.egress.forget(port)
      needsGrouping = true
    case .filters(let new):
      inputs.egress.track(new)
      (inputs.filters, needsCompiling) = (new, true)
    case .isolation(let new): (inputs.isolation, needsCompiling) = (new, true)
    case .resolvedAddressesReplaced(let port, let new):
      inputs.egress.setResolved(new, at: port)
      needsCompiling = true
    case .resolvedAddressesAdded(let port, let new): addResolved(new, at: port)
    case .hostChanged(let events):
      if events.contains(where: \.changesAddresses) {
        (needsHostAddresses, needsCompiling) = (true, true)
      }
    case .second: tick(at: now)
    default: break
    }
  }

  private func tick(at now: MeshInstant) {
    replies.tick()
    if audits.isDue || replies.isFailing { inventory.scheduleAudit() }
    if tables.audit(inventory, isQuiet: !audits.isDue) { needsCompiling = true }
    if inputs.egress.age() { needsCompiling = true }
    if inputs.bindings.age() { needsCompiling = true }
    hostEnds.audit()
    fallback.tick()
    startingPorts.tick()
    connections.tick(at: now)
    followRecording()
  }

  private func followRecording() {
    guard inputs.isRecordingFlows != connections.isWatched else { return }
    inputs.isRecordingFlows = connections.isWatched
    needsCompiling = true
  }

  /// Call when a VLAN attachment appears or changes, which emits no `attached` event.
  package func vlanAttachmentChanged() { needsGrouping = true }

  /// Records the ports that Docker publishes for the container at an overlay port.
  package func setBindings(_ new: [RuntimePortBinding], at port: PortIndex) {
    if inputs.bindings.set(new, at: port) { needsCompiling = true }
  }

  package func apply(_ view: ClusterView) {
    let new: [PortIndex: Set<String>] = view.ports.compactMapValues { $0.declaration?.openBridges }
      .filter { !$1.isEmpty }
    if new != inputs.openBridges { (inputs.openBridges, needsCompiling) = (new, true) }
    if view.reportOnlyPolicies != reportOnlyPolicies { connections.reportAgain() }
    reportOnlyPolicies = view.reportOnlyPolicies
    guard replies.setKeepsSource(view.own.gateway != nil) else { return }
    inventory.scheduleScans(where: \.isMultihomed)
  }

  /// Weft changes the routing only of the containers at these ports.
  package func addForwardedPorts(_ ports: Set<PortIndex>) {
    let new: Set<PortIndex> = replies.addForwardedPorts(ports)
    if !new.isEmpty { inventory.scheduleScans { !new.isDisjoint(with: $0.ports) } }
  }

  /// Makes the next `reconcile` cover the awaited namespaces that exist by now.
  package func findNewNamespaces(_ attachments: AttachmentTable) {
    if starting.hasNewNamespace(attachments) { needsGrouping = true }
  }

  package func nameBridges(_ names: [String: String]) {
    if bridgeNames.count > Self.bridgeNameCountMax {
      let used: Set<String> = Set(multihomedContainers.flatMap(\.hostEnds).compactMap(\.bridge))
      bridgeNames = bridgeNames.filter { used.contains($0.key) }
    }
    bridgeNames.merge(names) { $1 }
  }

  /// Records that Docker forwards the DNS queries of a container to Weft's resolver.
  package func addResolverClient(at port: PortIndex) {
    guard inputs.egress.resolverClients.insert(port).inserted else { return }
    if inputs.egress.hasRedirects { needsCompiling = true }
  }

  package func setDockerServers(_ servers: [UnderlayAddress]) { fallback.dockerServers = servers }

  package func setClusterNames(_ names: ClusterNames) { fallback.setNames(names) }

  /// Sets the names whose queries bypass Docker's DNS server in each container.
  package func setInterceptedNames(_ names: [PortIndex: [String]]) {
    guard names != inputs.egress.interceptedNames else { return }
    inputs.egress.setInterceptedNames(names)
    needsCompiling = true
  }

  /// Allows further addresses immediately or, after an error, at the next `reconcile`.
  private func addResolved(_ new: ResolvedAddresses, at port: PortIndex) {
    for allowed in inputs.egress.sets[port] ?? [] {
      guard let addresses = new[allowed.ports] else { continue }
      let set: ResolvedAddressSet = allowed.addresses
      set.insert(addresses)
      guard let (id, namespace) = inventory.multihomed(at: port) else { continue }
      hostEnds.add(addresses, to: set)
      if hostEnds.lacksAddresses { needsCompiling = true }
      if tables.add(addresses, to: set, in: id, namespace) { needsCompiling = true }
    }
  }

  // MARK: Reconciliation

  /// Brings all tables up to date with the events so far.
  ///
  /// Returns the ports whose containers can reply to forwarded clients, with their secondary
  /// addresses, if those have changed.
  @discardableResult
  package func reconcile(_ attachments: AttachmentTable) -> [PortIndex: [IPv4Address]]? {
    guard isConfigured else { return nil }
    let earlierReplyPorts: [PortIndex: [IPv4Address]] = replyPorts
    if needsGrouping { group(attachments) }
    if !hasReconciled { removeOrphans(among: hostEnds.inheritedNamespaces()) }
    hasReconciled = true
    var rerouted: [Int32] = []
    for id in inventory.takeDueScans() {
      if inventory.scan(id) { needsCompiling = true }
      if let found = inventory.namespaces[id], replies.route(id, found) { rerouted.append(id) }
    }
    if needsCompiling || !rerouted.isEmpty { installChanges(rerouted: rerouted) }
    let unprotected: [PortIndex] = starting.awaitedPorts.filter { inputs.filters[$0] != nil }
    startingPorts.update(unprotected) { try? hostEnds.connect() }
    (needsGrouping, needsCompiling) = (false, false)
    return replyPorts == earlierReplyPorts ? nil : replyPorts
  }

  /// Removes the tables that no remaining container needs, when the daemon stops.
  package func stop(keepsAttachments: Bool) {
    fallback.stop(keepsAttachments: keepsAttachments)
    guard !keepsAttachments else { return }
    group(AttachmentTable())
    startingPorts.update([]) { try? hostEnds.connect() }
    hostEnds.enforce(HostEndFirewall())
  }

  private func group(_ attachments: AttachmentTable) {
    let changes: [(id: Int32, before: AttachedNamespace?)] = inventory.group(attachments)
    for (id, before) in changes {
      let mayHaveTable: Bool = tables.forget(id)
      guard inventory.namespaces[id] == nil else {
        replies.reset(id, isInherited: !hasReconciled)
        continue
      }
      replies.states[id] = nil
      connections.forget(id)
      if let before, before.isMultihomed, mayHaveTable { tables.uninstall(from: before.references) }
    }
    let rebuilt: [AttachedNamespace] = changes.compactMap { inventory.namespaces[$0.id] }
    inputs.bindings.update(attachments, rebuilt: rebuilt, isInherited: !hasReconciled)
    removeOrphans(among: starting.update(attachments, beside: inventory))
    needsCompiling = true
  }

  /// Removes the table from each of these namespaces that has no overlay interface.
  private func removeOrphans(among references: [NamespaceReference]) {
    for reference in references where !starting.contains(reference) {
      let owner: Int32? = inventory.id(ofInode: reference.inode)
      // The table needs updates even if the secondary interface has gone.
      if let owner { inventory.markMultihomed(owner) } else { tables.uninstall(from: [reference]) }
    }
  }

  private func installChanges(rerouted: [Int32]) {
    var changed: Set<Int32> = inventory.takeChanges()
    fallback.update(changed, in: inventory, filters: inputs.filters)
    changed.formUnion(compiled.outdated(by: inputs, in: inventory))
    changed.formUnion(tables.idsToRepair.union(rerouted))
    readHostAddresses(for: changed)
    let firewalls: [Int32: ContainerFirewall] = compiled.update(
      changed, in: inventory, inputs: inputs, replies: replies)
    hostEnds.enforce(compiled.host)
    tables.install(firewalls, in: inventory, replies: &replies) { id, old, netfilter in
      guard connections.isWatched else { return }
      collect(from: id) { () throws(HostNetworkError) in try netfilter.packetLog(of: old) }
    }
    replyPorts = tables.replyPorts(in: inventory)
    starting.install { compiled.startingTable(at: $0, address: $1) }
  }

  /// Asks the kernel only if a table or a report may depend on the answer.
  private func readHostAddresses(for changed: Set<Int32>) {
    guard
      compiled.hasRestrictions || starting.hasNamespaces
        || inputs.isRecordingFlows && !compiled.containers.isEmpty
        || needsHostAddresses && !compiled.containers.isEmpty
        || changed.contains(where: { inventory.namespaces[$0]?.isMultihomed == true }),
      let prefixes = try? dependencies.host.underlayAddresses(of: nil)
    else { return }
    (inputs.hostAddresses, needsHostAddresses) = (prefixes.map(\.address), false)
  }

  // MARK: Reports

  /// The containers that have a secondary interface, as of the last `reconcile`.
  package var multihomedContainers: [HostEndFirewall.Container] { compiled.containers }

  var compilationCount: Int { compiled.compilationCount }

  /// Compiles every firewall without earlier results, for tests to compare with what is installed.
  func fullCompilation() -> (all: CompiledFirewalls, tables: [Int32: ContainerFirewall]) {
    var all = CompiledFirewalls()
    let tables: [Int32: ContainerFirewall] = all.update(
      Set(inventory.namespaces.keys), in: inventory, inputs: inputs, replies: replies)
    return (all, tables)
  }

  package var problems: [Problem] {
    var found: [Problem] = tables.problems(in: inventory) + replies.problems(in: inventory)
    if let refusalProblem { found.append(refusalProblem) }
    guard let error = hostEnds.error else { return found }
    return found + [
      Problem(
        .policiesNotEnforced,
        "cannot enforce policies and isolation on the host's bridges and published ports: \(error);"
          + " weftd needs nftables with the inet and bridge families")
    ]
  }

  /// Set while flows are recorded and a table has no room for further refusals.
  package var refusalProblem: Problem? { connections.problem }

  package var secondaryAddresses: [UnderlayAddress] {
    inventory.namespaces.values.flatMap(\.secondaryAddresses)
  }

  package var isUpToDate: Bool { !needsCompiling }

  /// The ports with restricted or intercepted names whose namespace Docker has yet to create.
  package var portsAwaitingRedirect: [PortIndex] {
    starting.awaitedPorts.filter {
      inputs.filters[$0]?.externalNames ?? .all != .all || inputs.egress.interceptedNames[$0] != nil
    }
  }

  /// Returns the servers of a container's connections, each with whether any is still open.
  package func servers(of port: PortIndex) -> [UnderlayAddress: Bool] {
    inventory.multihomed(at: port).map { tables.servers(of: $0.value) } ?? [:]
  }

  /// Returns the connections on secondary interfaces since the last call. Call several times a
  /// second, as one call reads only some namespaces.
  ///
  /// While the calls go on, `reconcile` makes the tables log the connections that pass, too.
  package func takeConnections() -> (connections: [LoggedConnection], lostCount: UInt64) {
    collect(from: nil) { () throws(HostNetworkError) in try hostEnds.packetLog() }
    for id in connections.nextRound(among: tables.idsWithLog) {
      guard let namespace = inventory.namespaces[id], let firewall = tables.loggingFirewall(of: id)
      else { continue }
      collect(from: id) { () throws(HostNetworkError) in
        try tables.connect(to: namespace.references).packetLog(of: firewall)
      }
    }
    defer { followRecording() }
    return connections.take()
  }

  private func collect(from id: Int32?, _ read: () throws(HostNetworkError) -> PacketLog) {
    do {
      connections.add(
        try read(), of: id, among: compiled.containers, hostAddresses: inputs.hostAddresses,
        at: dependencies.clock())
    } catch {
      // Normal while a container exits. The audit repairs a missing table.
      dependencies.logger.debug("cannot read logged packets", metadata: ["problem": "\(error)"])
    }
  }

  /// The containers that have recently tried to reach each other on a shared bridge, in vain.
  package var isolatedAttempts: Set<BridgeIsolation> {
    do {
      return BridgeIsolation.all(
        of: try hostEnds.isolatedPorts(), among: compiled.containers, names: bridgeNames)
    } catch {
      dependencies.logger.debug("cannot read isolated ports", metadata: ["problem": "\(error)"])
      return []
    }
  }

  package var networkNames: [String: String] { bridgeNames }
}
