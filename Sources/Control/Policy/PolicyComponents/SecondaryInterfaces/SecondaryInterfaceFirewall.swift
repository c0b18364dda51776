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
  /// Namespaces checked each second for changes that cause no event. A quiet host without policies
  /// checks one.
  private static let auditsPerSecond: Int = 4
  /// Bounds what one container can add to the tables of the others.
  private static let addressCountMax: Int = 256
  private static let bridgeCountMax: Int = 256
  private static let openConnectionCountMax: Int = 64
  /// How long Docker has to report a container's published ports.
  private static let bindingSecondsMax: Int = 10

  /// What is known of the ports that Docker publishes for a container.
  private enum Bindings: Equatable {
    /// Unreported for `seconds`. With `isInherited`, the previous daemon's rules still apply.
    case awaited(seconds: Int, isInherited: Bool)
    case known([RuntimePortBinding])
  }

  private struct Namespace {
    var ports: [PortIndex] = []
    var interfaces: [ContainerInterface] = []
    var vlanInterfaces: [InterfaceIndex] = []
    /// Bridges to nested containers or virtual machines.
    var internalBridges: [InterfaceIndex] = []
    var hostEnds: [HostEnd] = []
    /// Whether it has had a secondary interface, or Docker can add one while weftd is down.
    var isMultihomed: Bool = false
    /// Whether an interface comes from Weft's Docker network driver.
    var hasDriverEndpoint: Bool = false
    var secondaryAddresses: [UnderlayAddress] = []
    var replies = ReplyRoutingState()
    /// The rules in the namespace's nftables; nil if unknown, as after a restart.
    var installed: ContainerFirewall?
    /// The nftables generation ID after Weft's last change, to detect changes by others.
    var generation: UInt64?
    var error: HostNetworkError?
    /// Whether a retry has failed too. A single failure is normal while a container exits.
    var isFailing: Bool = false

    var weftInterfaces: [InterfaceIndex] { interfaces.compactMap(\.peer?.index) + vlanInterfaces }
    var overlayAddresses: [IPv4Address] { interfaces.flatMap(\.record.addresses).map(\.address) }
    var replyPorts: [PortIndex] {
      let routed: [InterfaceIndex] = installed?.replies?.interfaces ?? []
      return zip(ports, interfaces).filter { $1.peer.map { routed.contains($0.index) } == true }
        .map(\.0)
    }
    /// Attachments may name the namespace by different paths.
    var references: [NamespaceReference] {
      interfaces.map { .init(path: $0.record.namespacePath, inode: $0.record.namespaceInode) }
    }
  }

  /// A namespace into which Docker has yet to move Weft's first interface.
  private struct StartingContainer {
    let reference: NamespaceReference
    var address: IPv4Address?
    var installed = ContainerFirewall()
  }

  private let dependencies: Dependencies
  private var audits = AuditSchedule()
  /// The network namespaces of attached containers, by netnsid.
  private var namespaces: [Int32: Namespace] = [:]
  /// The interfaces from which `namespaces` was built, by netnsid.
  private var grouped: [Int32: [PortIndex: ContainerInterface]] = [:]
  private var starting: [PortIndex: StartingContainer] = [:]
  /// The ports whose namespace Docker has yet to create.
  private var awaitedPorts: [PortIndex] = []
  private var startingPorts = StartingPortGuard()
  /// The ports that Docker publishes for the container at each overlay port.
  private var bindings: [PortIndex: Bindings] = [:]
  private var hostEnds: HostEndEnforcer
  private var containers: [HostEndFirewall.Container] = []
  private var egress = SecondaryEgressState()
  private var refusals = RefusalCollector()
  /// The bridges that `weft.bridges` opens for the container at each overlay port.
  private var openBridges: [PortIndex: Set<String>] = [:]
  /// The names of the runtimes' networks, by bridge interface.
  private var bridgeNames: [String: String] = [:]
  /// Connections that add resolved addresses, by netnsid. Each keeps its namespace alive, and so
  /// closes after an idle second unless Docker will report the container's exit.
  private var resolving: [Int32: (netfilter: any ContainerNetfilter, isIdle: Bool)] = [:]
  private var hasReconciled: Bool = false
  /// Whether hosts may forward connections here with the client's address.
  private var keepsSource: Bool = false
  /// The ports that have been the target of such forwarding. A connection can outlast its export.
  private var forwardedPorts: Set<PortIndex> = []
  /// The ports whose containers have working `ReplyRoutes`, with their secondary addresses.
  private var replyPorts: [PortIndex: [IPv4Address]] = [:]
  private var filters: [PortIndex: PortFilter] = [:]
  private var isolation = IsolationRules()
  private var hostAddresses: [UnderlayAddress] = []
  /// Whether the stored policies have been evaluated. Until then, the old daemon's tables stay.
  private var isConfigured: Bool = false
  /// Whether attachments have changed, so that `namespaces` must be rebuilt.
  private var needsGrouping: Bool = false
  private var needsCompiling: Bool = false
  private var netnsidsToScan: Set<Int32> = []
  /// The netnsids still to be checked in this round for modified tables.
  private var pendingAudits: [Int32] = []
  /// Likewise for missed addresses and routes, at the pace of `audits`.
  private var pendingScans: [Int32] = []
  private var failedScans: Set<Int32> = []
  private var netnsidsToRetry: Set<Int32> = []

  package init(_ dependencies: Dependencies) {
    self.dependencies = dependencies
    hostEnds = HostEndEnforcer(dependencies.host)
  }

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    audits.observe(event)
    trackEgress(event)
    switch event {
    case .configured: (isConfigured, needsGrouping) = (true, true)
    case .attached, .detached: needsGrouping = true
    case .attachedContainer(let port, nil):
      forwardedPorts.remove(port)
      needsGrouping = true
    case .filters(let new): (filters, needsCompiling) = (new, true)
    case .isolation(let new): (isolation, needsCompiling) = (new, true)
    case .hostChanged(let events):
      if events.contains(where: \.changesAddresses) { needsCompiling = true }
      // The host's rules match host ends by name, so they must follow a rename.
      for case .linkChanged(let link) in events {
        guard let id = link.peerNamespace, let ends = namespaces[id]?.hostEnds,
          ends.contains(where: { $0.index == link.index && $0.name != link.name })
        else { continue }
        netnsidsToScan.insert(id)
      }
    case .containersChanged(let events):
      for event in events {
        switch event {
        case .changed(_, let id), .rerouted(let id): netnsidsToScan.insert(id)
        case .overflow: netnsidsToScan.formUnion(namespaces.keys)
        }
      }
    case .second:
      audit()
      hostEnds.audit()
      expireAwaitedBindings()
      startingPorts.tick()
      refusals.tick()
    default: break
    }
  }

  /// Call when a VLAN attachment appears or changes, which emits no `attached` event.
  package func vlanAttachmentChanged() { needsGrouping = true }

  /// Records the ports that Docker publishes for the container at an overlay port.
  package func setBindings(_ new: [RuntimePortBinding], at port: PortIndex) {
    if bindings.updateValue(.known(new), forKey: port) != .known(new) { needsCompiling = true }
  }

  package func apply(_ view: ClusterView) {
    let new: [PortIndex: Set<String>] = view.ports.compactMapValues { $0.declaration?.openBridges }
      .filter { !$1.isEmpty }
    if new != openBridges { (openBridges, needsCompiling) = (new, true) }
    guard keepsSource != (view.own.gateway != nil) else { return }
    keepsSource.toggle()
    if !keepsSource { forwardedPorts = [] }
    netnsidsToScan.formUnion(namespaces.filter(\.value.isMultihomed).keys)
  }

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
    for id in netnsidsToScan {
      scan(id)
      routeReplies(in: id)
    }
    if needsCompiling || !netnsidsToRetry.isEmpty { installAll() }
    let unprotected: [PortIndex] = awaitedPorts.filter { filters[$0] != nil }
    startingPorts.update(unprotected) { try? hostEnds.connect() }
    (needsGrouping, needsCompiling, netnsidsToScan, netnsidsToRetry) = (false, false, [], [])
    return replyPorts == earlierReplyPorts ? nil : replyPorts
  }

  /// Removes all tables, when the daemon stops and detaches its containers.
  package func removeAll() {
    group(AttachmentTable())
    startingPorts.update([]) { try? hostEnds.connect() }
    hostEnds.enforce(HostEndFirewall())
  }

  /// The containers that have a secondary interface, as of the last `reconcile`.
  package var multihomedContainers: [HostEndFirewall.Container] { containers }

  package var problems: [Problem] {
    guard let error = hostEnds.error else { return containerProblems + replyProblems }
    return containerProblems + replyProblems + [
      Problem(
        .policiesNotEnforced,
        "cannot enforce policies and isolation on the host's bridges and published ports: \(error);"
          + " weftd needs nftables with the inet and bridge families")
    ]
  }

  private var containerProblems: [Problem] {
    let failing: [Namespace] = namespaces.filter(\.value.isFailing).sorted { $0.key < $1.key }
      .map(\.value)
    let names: [String] = failing.map { $0.overlayAddresses.first?.description ?? "(no address)" }
    guard let error = failing.first?.error, let list = names.abridged else { return [] }
    return [
      Problem(
        .policiesNotEnforced,
        "cannot enforce policies and isolation on the non-Weft interfaces of \(list): \(error);"
          + " weftd needs nftables with conntrack, and access to the container's namespace path")
    ]
  }

  // MARK: Discovery

  private func group(_ attachments: AttachmentTable) {
    for (id, interfaces) in attachments.byNamespace where grouped[id] != interfaces {
      updateNamespace(id, from: attachments)
    }
    for id in grouped.keys where attachments.byNamespace[id] == nil {
      updateNamespace(id, from: attachments)
    }
    grouped = attachments.byNamespace
    needsCompiling = true
    bindings = bindings.filter { attachments[$0.key] != nil }
    for namespace in namespaces.values where namespace.isMultihomed {
      guard namespace.ports.allSatisfy({ bindings[$0] == nil }) else { continue }
      for port in namespace.ports where attachments[port]?.report.isDockerEndpoint == true {
        bindings[port] = .awaited(seconds: 0, isInherited: !hasReconciled)
      }
    }
    findStartingContainers(among: attachments.attachments(with: .awaited))
  }

  private func updateNamespace(_ id: Int32, from attachments: AttachmentTable) {
    let veths: [ContainerAttachment] = attachments.byNamespace[id, default: [:]]
      .filter { $1.record.isVeth && !$1.record.isAwaited }
      .keys.sorted { $0.number < $1.number }.compactMap { attachments[$0] }
    let overlay: [ContainerAttachment] = veths.filter { $0.vlan == nil }
    let previous: Namespace? = namespaces.removeValue(forKey: id)
    resolving[id] = nil
    guard !overlay.isEmpty else {
      refusals.forget(id)
      if let previous, previous.isMultihomed, previous.installed?.isEmpty != true {
        uninstall(from: previous.references)
      }
      return
    }
    var namespace = Namespace(ports: overlay.map(\.port), interfaces: overlay.map(\.interface))
    namespace.vlanInterfaces = veths.filter { $0.vlan != nil }.compactMap(\.interface.peer?.index)
    namespace.isMultihomed =
      previous?.isMultihomed == true || overlay.contains { $0.report.isDockerEndpoint }
    namespace.replies.hasRules = previous?.replies.hasRules ?? !hasReconciled
    namespace.hasDriverEndpoint = overlay.contains(where: \.isDockerEndpoint)
    namespaces[id] = namespace
    netnsidsToScan.insert(id)
  }

  /// Docker 28 creates the namespace before it joins a network, and starts the process afterwards.
  private func findStartingContainers(among awaited: [ContainerAttachment]) {
    let previous: [PortIndex: StartingContainer] = starting
    (starting, awaitedPorts) = ([:], [])
    for (port, record) in awaited.map({ ($0.port, $0.interface.record) })
    where record.isVeth && record.vlan == nil {
      guard let inode = try? dependencies.host.containerNamespace(at: record.namespacePath) else {
        awaitedPorts.append(port)
        continue
      }
      guard namespaceID(of: inode) == nil else { continue }
      let reference = NamespaceReference(path: record.namespacePath, inode: inode)
      starting[port] =
        previous[port]?.reference == reference ? previous[port] : .init(reference: reference)
      starting[port]?.address = record.addresses.first?.address
    }
    let filtered: [StartingContainer] = previous.values.filter { !$0.installed.isEmpty }
    removeOrphans(among: filtered.map(\.reference))
  }

  private func namespaceID(of inode: UInt64) -> Int32? {
    namespaces.first { $0.value.interfaces.first?.record.namespaceInode == inode }?.key
  }

  private func expireAwaitedBindings() {
    for case (let port, .awaited(let seconds, let isInherited)) in bindings {
      bindings[port] = .awaited(seconds: seconds + 1, isInherited: isInherited)
      if seconds == Self.bindingSecondsMax { setBindings([], at: port) }
    }
  }

  private func scan(_ id: Int32) {
    guard let namespace = namespaces[id] else { return }
    let found: SecondaryLinks
    do {
      found = try dependencies.host.secondaryLinks(
        inNamespace: id, excluding: namespace.weftInterfaces)
    } catch {
      // Assume a secondary interface; the audit scans again.
      failedScans.insert(id)
      found = SecondaryLinks(
        addresses: namespace.secondaryAddresses, internalBridges: namespace.internalBridges,
        hostEnds: namespace.hostEnds)
    }
    guard found.addresses != nil || namespace.isMultihomed else { return }
    let addresses: [UnderlayAddress] = Array((found.addresses ?? []).prefix(Self.addressCountMax))
    let bridges: [InterfaceIndex] = Array(found.internalBridges.prefix(Self.bridgeCountMax))
    let isUnchanged: Bool =
      addresses == namespace.secondaryAddresses && bridges == namespace.internalBridges
      && found.hostEnds == namespace.hostEnds
    if namespace.isMultihomed, isUnchanged { return }
    namespaces[id]?.internalBridges = bridges
    namespaces[id]?.hostEnds = found.hostEnds
    namespaces[id]?.isMultihomed = true
    namespaces[id]?.secondaryAddresses = addresses
    needsCompiling = true
  }

  private func scheduleScans() {
    netnsidsToScan.formUnion(exchange(&failedScans, with: []))
    guard audits.isDue || namespaces.values.contains(where: { $0.replies.lastingError != nil })
    else { return }
    if pendingScans.isEmpty { pendingScans = Array(namespaces.filter(\.value.isMultihomed).keys) }
    netnsidsToScan.formUnion(pendingScans.suffix(Self.auditsPerSecond))
    pendingScans = pendingScans.dropLast(Self.auditsPerSecond)
  }

  /// Schedules retries, and looks for missed addresses and for tables that were modified.
  private func audit() {
    for id in namespaces.keys { namespaces[id]?.replies.tick() }
    netnsidsToRetry = Set(namespaces.filter { $0.value.error != nil }.keys)
    if pendingAudits.isEmpty { pendingAudits = Array(namespaces.filter(\.value.isMultihomed).keys) }
    scheduleScans()
    let isThorough: Bool =
      audits.isDue || namespaces.values.contains { $0.installed?.hasPolicy == true }
    for _ in 0..<(isThorough ? Self.auditsPerSecond : 1) {
      guard let id = pendingAudits.popLast(), let namespace = namespaces[id] else { continue }
      guard namespace.installed?.isEmpty == false,
        let generation = try? connect(to: namespace.references).generation(),
        generation != namespace.generation
      else { continue }
      namespaces[id]?.installed = nil
      needsCompiling = true
    }
  }

  // MARK: Installation

  private func installAll() {
    let multihomed: [Int32: Namespace] = namespaces.filter(\.value.isMultihomed)
    guard !multihomed.isEmpty || !starting.isEmpty else {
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
      var container = HostEndFirewall.Container()
      var trustsHost: Bool = true
      for state in namespace.ports.compactMap({ bindings[$0] }) {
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
      firewalls[id] = container.firewall
      firewalls[id]?.dns = egress.redirect(
        for: namespace.ports, from: namespace.overlayAddresses.first)
      firewalls[id]?.replies = namespace.replies.routes
      host.containers.append(container)
      if !container.firewall.isEmpty { host.filteredNamespaces += namespace.references }
    }
    containers = host.containers
    hostEnds.enforce(host)
    install(firewalls)
    replyPorts = namespaces.values.reduce(into: [:]) { all, namespace in
      for port in namespace.replyPorts {
        all[port] = namespace.secondaryAddresses.compactMap(\.ipv4)
      }
    }
    for (port, container) in starting {
      var firewall: ContainerFirewall = compiler.firewall(for: [port], trustsHost: false)
      firewall.dns = egress.redirect(for: [port], from: container.address)
      guard firewall != container.installed else { continue }
      // A lasting error is reported once the interface has arrived.
      try? connect(to: [container.reference]).install(firewall)
      starting[port]?.installed = firewall
    }
  }

  private func peer(_ namespace: Namespace) -> ContainerFirewallCompiler.Peer {
    ContainerFirewallCompiler.Peer(
      overlay: namespace.overlayAddresses, secondary: namespace.secondaryAddresses,
      hostEnds: namespace.hostEnds,
      openBridges: Set(namespace.ports.flatMap { openBridges[$0] ?? [] }))
  }

  private func install(_ firewalls: [Int32: ContainerFirewall]) {
    var connections: [any ContainerNetfilter] = []
    defer { withExtendedLifetime(connections) {} }
    for (id, var firewall) in firewalls {
      guard var namespace = namespaces[id] else { continue }
      firewall.exemptInterfaces = namespace.weftInterfaces + namespace.internalBridges
      guard firewall != namespace.installed || namespace.error != nil else { continue }
      if connections.count == Self.openConnectionCountMax { connections = [] }
      do throws(HostNetworkError) {
        let netfilter: any ContainerNetfilter = try connect(to: namespace.references)
        connections.append(netfilter)
        if refusals.isWatched, namespace.installed?.hasPolicy == true {
          collectRefusals(of: id) { () throws(HostNetworkError) in try netfilter.refusals() }
        }
        do throws(HostNetworkError) { try netfilter.install(firewall) } catch {
          // A kernel that lacks a module for the reply routes must still filter.
          guard firewall.replies.take() != nil else { throw error }
          try netfilter.install(firewall)
          namespace.replies.giveUp(after: error)
        }
        namespace.generation = try netfilter.generation()
        (namespace.installed, namespace.error) = (firewall, nil)
      } catch {
        // An unrestricted container needs neither nftables nor a reachable namespace.
        firewall.replies = nil
        let isHarmless: Bool = firewall.isEmpty && namespace.installed?.isEmpty != false
        if isHarmless { namespace.installed = firewall }
        if isHarmless, namespace.replies.routes != nil { namespace.replies.fail(error) }
        namespace.error = isHarmless ? nil : error
      }
      if let error = namespace.error, netnsidsToRetry.contains(id), !namespace.isFailing {
        namespace.isFailing = true
        warn("cannot update container firewall", namespace.references, error)
      }
      if namespace.error == nil { namespace.isFailing = false }
      namespaces[id] = namespace
    }
  }

  /// Removes the table from each of these namespaces that has no overlay interface.
  private func removeOrphans(among references: [NamespaceReference]) {
    for reference in references
    where !starting.values.contains(where: { $0.reference == reference }) {
      let owner: Int32? = namespaceID(of: reference.inode)
      // The table needs updates even if the secondary interface has gone.
      if let owner { namespaces[owner]?.isMultihomed = true } else { uninstall(from: [reference]) }
    }
  }

  private func uninstall(from namespace: [NamespaceReference]) {
    do throws(HostNetworkError) {
      try connect(to: namespace).install(ContainerFirewall())
    } catch .namespaceMissing, .namespaceReplaced, .notANetworkNamespace {
      // The table went with the container.
    } catch {
      warn("cannot remove container firewall", namespace, error)
    }
  }

  private func connect(
    to namespace: [NamespaceReference]
  ) throws(HostNetworkError) -> any ContainerNetfilter {
    var failure: HostNetworkError = .namespaceMissing(path: "")
    for reference in namespace {
      do { return try dependencies.host.netfilter(in: reference) } catch { failure = error }
    }
    throw failure
  }

  private func warn(
    _ message: Logger.Message, _ namespace: [NamespaceReference], _ error: HostNetworkError
  ) {
    let path: String = namespace.first?.path ?? ""
    dependencies.logger.warning(message, metadata: ["netns": "\(path)", "problem": "\(error)"])
  }
}

// MARK: - Replies to forwarded clients

extension SecondaryInterfaceFirewall {
  /// Weft changes the routing only of the containers at these ports.
  package func addForwardedPorts(_ ports: Set<PortIndex>) {
    let new: Set<PortIndex> = ports.subtracting(forwardedPorts)
    guard !new.isEmpty else { return }
    forwardedPorts.formUnion(new)
    netnsidsToScan.formUnion(namespaces.filter { !new.isDisjoint(with: $0.value.ports) }.keys)
  }

  private func routeReplies(in id: Int32) {
    guard let namespace = namespaces[id], namespace.isMultihomed else { return }
    let isOn: Bool = !forwardedPorts.isDisjoint(with: namespace.ports)
    namespaces[id]?.replies.update(namespace.interfaces, isOn: isOn, host: dependencies.host)
    if namespaces[id]?.replies.routes != namespace.replies.routes { needsCompiling = true }
  }

  private var replyProblems: [Problem] {
    let failing: [Namespace] = namespaces.sorted { $0.key < $1.key }.map(\.value)
      .filter { $0.replies.lastingError != nil }
    let names: [String] = failing.compactMap { $0.overlayAddresses.first?.description }
    guard let error = failing.first?.replies.lastingError, let list = names.abridged else {
      return []
    }
    return [
      Problem(
        .clientAddressHidden,
        "\(list) will see a host in place of the clients of published ports: \(error); weftd needs"
          + " policy routing, nftables with nft_socket, and access to the container's namespace"
          + " path")
    ]
  }
}

// MARK: - Dropped connections

extension SecondaryInterfaceFirewall {
  /// Returns the connections that policies have refused since the last call. Call several times a
  /// second, as one call reads only some namespaces.
  package func takeRefusals() -> [RefusedConnection] {
    collectRefusals(of: nil) { () throws(HostNetworkError) in try hostEnds.refusals() }
    let due: [Int32] = refusals.nextRound(
      among: Array(namespaces.filter { $1.installed?.hasPolicy == true }.keys))
    for id in due {
      guard let namespace = namespaces[id], namespace.installed?.hasPolicy == true else { continue }
      collectRefusals(of: id) { () throws(HostNetworkError) in
        try connect(to: namespace.references).refusals()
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

  package func nameBridges(_ names: [String: String]) {
    if bridgeNames.count > Self.bridgeCountMax {
      let used: Set<String> = Set(containers.flatMap(\.hostEnds).compactMap(\.bridge))
      bridgeNames = bridgeNames.filter { used.contains($0.key) }
    }
    bridgeNames.merge(names) { $1 }
  }
}

// MARK: - Egress by name

extension SecondaryInterfaceFirewall {
  package var secondaryAddresses: [UnderlayAddress] {
    namespaces.values.flatMap(\.secondaryAddresses)
  }

  package var isUpToDate: Bool { !needsCompiling }

  /// The ports with restricted or intercepted names whose namespace Docker has yet to create.
  package var portsAwaitingRedirect: [PortIndex] {
    awaitedPorts.filter {
      filters[$0]?.externalNames ?? .all != .all || egress.interceptedNames[$0] != nil
    }
  }

  /// Makes the next `reconcile` cover the awaited namespaces that exist by now.
  package func findNewNamespaces(_ attachments: AttachmentTable) {
    for path in awaitedPorts.compactMap({ attachments[$0]?.interface.record.namespacePath })
    where (try? dependencies.host.containerNamespace(at: path)) != nil {
      needsGrouping = true
    }
  }

  private func trackEgress(_ event: Event) {
    switch event {
    case .configured(let options) where !isConfigured:
      if let port = options.names?.config.port { egress.resolverPort = port }
    case .filters(let new): egress.track(new)
    case .resolvedAddressesReplaced(let port, let new):
      egress.setResolved(new, at: port)
      needsCompiling = true
    case .resolvedAddressesAdded(let port, let new): addResolved(new, at: port)
    case .attachedContainer(let port, nil): egress.forget(port)
    case .second:
      if egress.age() { needsCompiling = true }
      resolving = resolving.filter { !$1.isIdle || namespaces[$0]?.hasDriverEndpoint == true }
        .mapValues { ($0.netfilter, true) }
    default: break
    }
  }

  /// Records that Docker forwards the DNS queries of a container to Weft's resolver.
  package func addResolverClient(at port: PortIndex) {
    guard egress.resolverClients.insert(port).inserted, let filter = filters[port] else { return }
    if filter.externalNames != .all { needsCompiling = true }
  }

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
      guard let (id, namespace) = multihomedNamespace(of: port) else { continue }
      hostEnds.add(addresses, to: set)
      if hostEnds.lacksAddresses { needsCompiling = true }
      do throws(HostNetworkError) {
        let netfilter: any ContainerNetfilter =
          if let open = resolving[id] { open.netfilter } else {
            try connect(to: namespace.references)
          }
        resolving[id] = (netfilter, false)
        try netfilter.add(addresses, to: set)
        namespaces[id]?.generation = namespace.generation.map { $0 + 1 }
      } catch {
        resolving[id] = nil
        namespaces[id]?.installed = nil
        if namespace.error == nil { needsCompiling = true }
      }
    }
  }

  /// Returns the servers of a container's connections, each with whether any is still open.
  package func servers(of port: PortIndex) -> [UnderlayAddress: Bool] {
    guard let (_, namespace) = multihomedNamespace(of: port) else { return [:] }
    do { return try connect(to: namespace.references).servers() } catch {
      warn("cannot read container's connections", namespace.references, error)
      return [:]
    }
  }

  private func multihomedNamespace(of port: PortIndex) -> (key: Int32, value: Namespace)? {
    namespaces.first { $1.isMultihomed && $1.ports.contains(port) }
  }
}
