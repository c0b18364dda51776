// SPDX-License-Identifier: Apache-2.0

package import APICore
package import Components
internal import Config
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
  private var bindings = PortBindingTracker()
  private var tables: ContainerTableEnforcer
  private var hostEnds: HostEndEnforcer
  private var replies: ReplyRouter
  private var fallback: DNSFallbackEnforcer
  /// Incomplete unless `wasFiltering`.
  private var containers: [HostEndFirewall.Container] = []
  private var egress = SecondaryEgressState()
  private var refusals = RefusalCollector()
  /// The bridges that `weft.bridges` opens for the container at each overlay port.
  private var openBridges: [PortIndex: Set<String>] = [:]
  /// The names of the runtimes' networks, by bridge interface.
  private var bridgeNames: [String: String] = [:]
  /// The ports whose containers have working `ReplyRoutes`, with their secondary addresses.
  private var replyPorts: [PortIndex: [IPv4Address]] = [:]
  private var filters: [PortIndex: PortFilter] = [:]
  private var isolation = IsolationRules()
  /// The first subnet of each isolated port.
  private var isolatedSubnets: Set<IPv4Prefix?> = []
  /// The value of `isFiltering` at the last compilation.
  private var wasFiltering: Bool = false
  private var hostAddresses: [UnderlayAddress] = []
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
    hostEnds = HostEndEnforcer(dependencies.host)
    replies = ReplyRouter(dependencies.host)
    fallback = DNSFallbackEnforcer(dependencies)
  }

  // MARK: Inputs

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    audits.observe(event)
    inventory.observe(event)
    switch event {
    case .configured(let options):
      if !isConfigured, let port = options.names?.config.port { egress.resolverPort = port }
      if !isConfigured, options.hasFirewall { fallback.options = options.names }
      (isConfigured, needsGrouping) = (true, true)
    case .attached, .detached: needsGrouping = true
    case .attachedContainer(let port, nil):
      replies.forget(port)
      egress.forget(port)
      needsGrouping = true
    case .filters(let new):
      egress.track(new)
      (filters, needsCompiling) = (new, true)
    case .isolation(let new):
      (isolation, needsCompiling) = (new, true)
      isolatedSubnets = new.ports.values.reduce(into: []) { $0.insert($1.addresses.first?.subnet) }
    case .resolvedAddressesReplaced(let port, let new):
      egress.setResolved(new, at: port)
      needsCompiling = true
    case .resolvedAddressesAdded(let port, let new): addResolved(new, at: port)
    case .hostChanged(let events):
      if events.contains(where: \.changesAddresses) { needsCompiling = true }
    case .second: tick()
    default: break
    }
  }

  private func tick() {
    replies.tick()
    if audits.isDue || replies.isFailing { inventory.scheduleAudit() }
    if tables.audit(inventory, isQuiet: !audits.isDue) { needsCompiling = true }
    if egress.age() { needsCompiling = true }
    if bindings.age() { needsCompiling = true }
    hostEnds.audit()
    fallback.tick()
    startingPorts.tick()
    refusals.tick()
  }

  /// Call when a VLAN attachment appears or changes, which emits no `attached` event.
  package func vlanAttachmentChanged() { needsGrouping = true }

  /// Records the ports that Docker publishes for the container at an overlay port.
  package func setBindings(_ new: [RuntimePortBinding], at port: PortIndex) {
    if bindings.set(new, at: port) { needsCompiling = true }
  }

  package func apply(_ view: ClusterView) {
    let new: [PortIndex: Set<String>] = view.ports.compactMapValues { $0.declaration?.openBridges }
      .filter { !$1.isEmpty }
    if new != openBridges { (openBridges, needsCompiling) = (new, true) }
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
    guard egress.resolverClients.insert(port).inserted, let filter = filters[port] else { return }
    if filter.externalNames != .all { needsCompiling = true }
  }

  package func setDockerServers(_ servers: [UnderlayAddress]) { fallback.dockerServers = servers }

  /// Sets the names whose queries bypass Docker's DNS server in each container.
  package func setInterceptedNames(_ names: [PortIndex: [String]]) {
    guard names != egress.interceptedNames else { return }
    egress.setInterceptedNames(names)
    needsCompiling = true
  }

  /// Allows further addresses immediately or, after an error, at the next `reconcile`.
  private func addResolved(_ new: ResolvedAddresses, at port: PortIndex) {
    for (ports, set) in egress.sets[port] ?? [] {
      guard let addresses = new[ports] else { continue }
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
    for id in inventory.takeDueScans() {
      if inventory.scan(id) { needsCompiling = true }
      if let found = inventory.namespaces[id], replies.route(id, found) { needsCompiling = true }
    }
    if needsCompiling { installAll() }
    let unprotected: [PortIndex] = starting.awaitedPorts.filter { filters[$0] != nil }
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
    for (id, before) in inventory.group(attachments) {
      let mayHaveTable: Bool = tables.forget(id)
      guard inventory.namespaces[id] == nil else {
        replies.reset(id, isInherited: !hasReconciled)
        continue
      }
      replies.states[id] = nil
      refusals.forget(id)
      if let before, before.isMultihomed, mayHaveTable { tables.uninstall(from: before.references) }
    }
    bindings.update(attachments, in: inventory, isInherited: !hasReconciled)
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

  /// Whether a policy or isolation may make one container's rules depend on the others.
  private var isFiltering: Bool {
    !filters.isEmpty
      || !isolatedSubnets.isEmpty && isolatedSubnets.union(inventory.bySubnet.keys).count > 1
  }

  /// On a host that filters nothing, leaves out the namespaces that neither have nor need a table.
  private func namespacesToCompile() -> [Int32: AttachedNamespace] {
    guard !isFiltering, !wasFiltering else { return inventory.multihomed }
    func needsTable(_ id: Int32) -> Bool {
      if replies.hasForwardedPorts, replies.states[id]?.routes != nil { return true }
      guard egress.hasRedirects, let ports = inventory.namespaces[id]?.ports else { return false }
      return egress.redirect(for: ports, from: nil) != nil
    }
    var due: [Int32: AttachedNamespace] = [:]
    for id in inventory.namespaces.keys where !tables.idsWithoutTable.contains(id) || needsTable(id)
    {
      if let namespace = inventory.namespaces[id], namespace.isMultihomed { due[id] = namespace }
    }
    return due
  }

  private func installAll() {
    fallback.update(inventory, filters: filters)
    let multihomed: [Int32: AttachedNamespace] = namespacesToCompile()
    wasFiltering = isFiltering
    guard !multihomed.isEmpty || starting.hasNamespaces else {
      (containers, replyPorts) = ([], [:])
      return hostEnds.enforce(HostEndFirewall())
    }
    if let prefixes = try? dependencies.host.underlayAddresses(of: nil) {
      hostAddresses = prefixes.map(\.address)
    }
    var compiler = ContainerFirewallCompiler(
      peers: multihomed.values.map(peer), hostAddresses: hostAddresses, filters: filters,
      isolation: isolation)
    compiler.resolved = egress.sets
    var firewalls: [Int32: ContainerFirewall] = [:]
    var host = HostEndFirewall()
    host.hostAddresses = hostAddresses
    for (id, namespace) in multihomed.sorted(by: { $0.key < $1.key }) {
      var firewall: ContainerFirewall = compile(namespace, with: &compiler, into: &host)
      firewall.exemptInterfaces = namespace.weftInterfaces + namespace.internalBridges
      firewall.dns = egress.redirect(for: namespace.ports, from: namespace.overlayAddresses.first)
      firewall.replies = replies.states[id]?.routes
      firewalls[id] = firewall
    }
    containers = host.containers
    hostEnds.enforce(host)
    tables.install(firewalls, in: inventory, replies: &replies) { id, netfilter in
      guard refusals.isWatched else { return }
      collectRefusals(of: id) { () throws(HostNetworkError) in try netfilter.refusals() }
    }
    replyPorts = tables.replyPorts(in: multihomed)
    starting.install { port, address in
      var firewall: ContainerFirewall = compiler.firewall(for: [port], trustsHost: false)
      firewall.dns = egress.redirect(for: [port], from: address)
      return firewall
    }
  }

  /// Adds a container to the host's tables, and returns the rules that apply at both ends.
  private func compile(
    _ namespace: AttachedNamespace, with compiler: inout ContainerFirewallCompiler,
    into host: inout HostEndFirewall
  ) -> ContainerFirewall {
    var container = HostEndFirewall.Container()
    var trustsHost: Bool = true
    for state in bindings.states(of: namespace) {
      switch state {
      case .known(let known): container.bindings = known
      case .awaited(_, isInherited: true): host.keepsPublishedPorts = true
      // The host may be relaying for a client that no rule has checked yet.
      case .awaited: trustsHost = false
      }
    }
    container.hostEnds = namespace.hostEnds
    container.overlayAddresses = namespace.overlayAddresses.map { UnderlayAddress($0) }
    container.secondaryAddresses = namespace.secondaryAddresses.filter {
      !hostAddresses.contains($0)
    }
    container.firewall = compiler.firewall(for: namespace.ports, trustsHost: trustsHost)
    compiler.openBridges(of: peer(namespace), in: &container.firewall)
    host.containers.append(container)
    if !container.firewall.isEmpty { host.filteredNamespaces += namespace.references }
    return container.firewall
  }

  private func peer(_ namespace: AttachedNamespace) -> ContainerFirewallCompiler.Peer {
    ContainerFirewallCompiler.Peer(
      overlay: namespace.overlayAddresses, secondary: namespace.secondaryAddresses,
      hostEnds: namespace.hostEnds,
      openBridges: Set(namespace.ports.flatMap { openBridges[$0] ?? [] }))
  }

  // MARK: Reports

  /// The containers that have a secondary interface, as of the last `reconcile`.
  package var multihomedContainers: [HostEndFirewall.Container] {
    guard !wasFiltering else { return containers }
    var compiler = ContainerFirewallCompiler(
      peers: [], hostAddresses: hostAddresses, filters: [:], isolation: isolation)
    var host = HostEndFirewall()
    for (_, namespace) in inventory.multihomed.sorted(by: { $0.key < $1.key }) {
      _ = compile(namespace, with: &compiler, into: &host)
    }
    return host.containers
  }

  package var problems: [Problem] {
    let found: [Problem] = tables.problems(in: inventory) + replies.problems(in: inventory)
    guard let error = hostEnds.error else { return found }
    return found + [
      Problem(
        .policiesNotEnforced,
        "cannot enforce policies and isolation on the host's bridges and published ports: \(error);"
          + " weftd needs nftables with the inet and bridge families")
    ]
  }

  package var secondaryAddresses: [UnderlayAddress] {
    inventory.namespaces.values.flatMap(\.secondaryAddresses)
  }

  package var isUpToDate: Bool { !needsCompiling }

  /// The ports with restricted or intercepted names whose namespace Docker has yet to create.
  package var portsAwaitingRedirect: [PortIndex] {
    starting.awaitedPorts.filter {
      filters[$0]?.externalNames ?? .all != .all || egress.interceptedNames[$0] != nil
    }
  }

  /// Returns the servers of a container's connections, each with whether any is still open.
  package func servers(of port: PortIndex) -> [UnderlayAddress: Bool] {
    inventory.multihomed(at: port).map { tables.servers(of: $0.value) } ?? [:]
  }

  /// Returns the connections that policies have refused since the last call. Call several times a
  /// second, as one call reads only some namespaces.
  package func takeRefusals() -> [RefusedConnection] {
    collectRefusals(of: nil) { () throws(HostNetworkError) in try hostEnds.refusals() }
    for id in refusals.nextRound(among: tables.idsWithPolicy) where tables.hasPolicy(id) {
      guard let namespace = inventory.namespaces[id] else { continue }
      collectRefusals(of: id) { () throws(HostNetworkError) in
        try tables.connect(to: namespace.references).refusals()
      }
    }
    return refusals.take()
  }

  private func collectRefusals(
    of id: Int32?, _ read: () throws(HostNetworkError) -> [RefusedPacket: Duration]
  ) {
    do { refusals.add(try read(), of: id, among: containers) } catch {
      // Normal while a container exits. The audit repairs a missing table.
      dependencies.logger.debug("cannot read refused packets", metadata: ["problem": "\(error)"])
    }
  }

  /// The containers that have recently tried to reach each other on a shared bridge, in vain.
  package var isolatedAttempts: Set<BridgeIsolation> {
    do {
      return BridgeIsolation.all(
        of: try hostEnds.isolatedPorts(), among: containers, names: bridgeNames)
    } catch {
      dependencies.logger.debug("cannot read isolated ports", metadata: ["problem": "\(error)"])
      return []
    }
  }

  package var networkNames: [String: String] { bridgeNames }
}
