// SPDX-License-Identifier: Apache-2.0

package import Components
internal import Config
package import Forwarding
package import HostAPI
package import HostNetwork
internal import Inet
package import Mesh

/// Manages the underlay: its interface, the kernel UDP sockets and the path to each remote host.
///
/// Owns the `underlay` and `sockets` ports, and reconciles periodically in case an event was
/// missed.
package final class UnderlayController: Component {
  private let dependencies: Dependencies
  private var audits = AuditSchedule()
  private var settings: UnderlaySettings
  private var interface: UnderlayInterface
  private var gateway: UnderlayGateway
  private var sockets: UDPSockets
  private var underlayPaths: NextHopCache
  /// Additional UDP ports used by peers.
  private var meshPorts: [UInt16] = []
  /// The UDP ports last passed to the interface and the path MTU watcher.
  private var reportedPorts: [UInt16]
  private var lastEmitted: UnderlayProperties?
  /// The plan that the open sockets follow.
  private var flowPlan: SocketFlowPlan?
  private var faults: PortFaultInjection

  package init(_ options: ControlPlaneOptions, _ dependencies: Dependencies) {
    self.dependencies = dependencies
    settings = UnderlaySettings(options)
    reportedPorts = settings.udpPorts(besides: [])
    interface = UnderlayInterface(settings, ports: reportedPorts, dependencies)
    gateway = UnderlayGateway(options.config.underlay, dependencies)
    sockets = UDPSockets(at: settings.listenAddress, dependencies)
    underlayPaths = NextHopCache(dependencies)
    faults = PortFaultInjection(options.config.faults, dependencies)
  }

  /// Looks up the underlay interface and derives the container MTU from it.
  package func find() throws(ControlPlaneError) -> Link? { try interface.find() }

  /// Opens the UDP sockets and, if the interface is present and up, the underlay port.
  package func begin(
    on found: Link?, at now: MeshInstant, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) {
    try interface.begin(on: found, at: now, &outbox)
    syncRoutes()
    syncIPsec(isRead: true, &outbox)
    record(try sockets.open(reportedPorts), &outbox)
    outbox.perform(.watchPathMTU(Set(reportedPorts)))
    emitProperties(&outbox)
  }

  /// Ensures that no other thread is using the engine, so that it can be stopped.
  package func cancelPortChange() { interface.change?.cancel() }

  /// The host's interface to a memif or DPDK underlay.
  package var hostTap: Tap? { interface.tap }

  /// Releases the managed neighbour entries and the tap. The port must already be closed.
  package func end() throws(HostNetworkError) {
    defer { interface.end() }
    // A tap's entries end with the tap, or spare the next daemon an ARP request.
    guard interface.tap == nil else { return }
    try dependencies.host.forgetNeighbours(except: [], on: nil)
  }

  // MARK: Events

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    audits.observe(event)
    switch event {
    case .configured(let options):
      settings.adopt(options)
      interface.adopt(settings)
      gateway.adopt(options.config.underlay)
      syncRoutes()
      syncPorts(&outbox)
      emitProperties(&outbox)
    case .faults(let wanted):
      faults.set(wanted)
      for port in [PortIndex.underlay, .sockets] { applyFaults(to: port) }
    case .portOpened(.underlay, _): applyFaults(to: .underlay)
    case .portOpened(.sockets, _):
      applyFaults(to: .sockets)
      flowPlan = nil
      syncFlowPlan()
    case .hostChanged(let events):
      let concerns = PendingChecks(events, link: interface.link, name: settings.interface)
      if concerns.interface || concerns.underlayPaths { track(at: now, &outbox) }
      if concerns.interface || concerns.routes { syncRoutes() }
      refreshPaths(&outbox)
      if concerns.underlayPaths { outbox.send(.peers(.reachable)) }
    case .second:
      if audits.isDue || interface.needsPolling { track(at: now, &outbox) }
      if audits.isDue || gateway.failure != nil { syncRoutes() }
      if underlayPaths.isIncomplete { refreshPaths(&outbox) }
      syncPorts(&outbox)
      if !interface.areAssociationsInstalled { emitEncryptedPackets(nil, &outbox) }
    case .minute: underlayPaths.forgetOthers(on: interface.link)
    case .portClosing(.underlay):
      interface.closePort(&outbox)
      // The interface may already be usable again, or have been replaced.
      track(at: now, &outbox)
    case .portClosing(.sockets): dependencies.closePort(.sockets)
    default: break
    }
    switch event {
    case .minute: syncIPsec(isRead: true, &outbox)
    case .second: syncIPsec(isRead: underlayPaths.ipsec.failure != nil, &outbox)
    case .configured, .hostChanged: syncIPsec(isRead: false, &outbox)
    default: break
    }
  }

  package func handle(_ request: UnderlayRequest, _ outbox: inout EventOutbox) {
    switch request {
    case .reach(let hosts, let destination): want(hosts, for: destination, &outbox)
    case .encryptedPackets(let identifiers): emitEncryptedPackets(identifiers, &outbox)
    case .meshPorts(let ports):
      if ports != meshPorts { outbox.send(.firewall(.meshPorts(ports))) }
      meshPorts = ports
      syncPorts(&outbox)
      syncIPsec(isRead: false, &outbox)
    case .ipsecChanged: syncIPsec(isRead: true, &outbox)
    case .portChanged:
      let now: MeshInstant = dependencies.clock()
      guard interface.finishChange(at: now, &outbox) else { return emitProperties(&outbox) }
      // Catch up with what has changed meanwhile.
      emitEncryptedPackets(nil, &outbox)
      track(at: now, &outbox)
      syncIPsec(isRead: false, &outbox)
      refreshPaths(&outbox)
    }
  }

  /// The checks that a batch of netlink events requires.
  private struct PendingChecks {
    /// Whether the underlay interface may have changed.
    var interface = false
    /// Whether previously unreachable hosts may now be reachable.
    var underlayPaths = false
    /// Whether a route through the underlay interface may have been removed.
    var routes = false

    init(_ events: [NetworkEvent], link: Link?, name: String?) {
      for event in events {
        switch event {
        case .linkRemoved(let index, let removed):
          if index == link?.index || removed == name { interface = true }
        case .linkChanged(let changed):
          let isOurs = changed.isNamed(name)
          if isOurs || changed.index == link?.index { interface = true }
          // A new bridge always reports a carrier, so its first port shows up only as a link
          // change.
          if isOurs, changed.hasCarrier { underlayPaths = true }
        case .addressChanged(let address, let presence):
          // While the port is closed its ifindex is unknown, so any interface may be relevant.
          if link.map({ $0.index == address.interface }) ?? true { interface = true }
          // A /32 address adds no connected route, and container hosts have many of them.
          if presence == .present, address.prefix.length < 32 { underlayPaths = true }
        case .routeChanged(let route, .present) where route.isDefault: underlayPaths = true
        case .routeChanged(let route, _) where route.outInterface == link?.index: routes = true
        case .ipv6Changed(let index, let addsReachability):
          if index == nil { routes = true }
          if let index, link.map({ $0.index == index }) ?? true { interface = true }
          if addsReachability { underlayPaths = true }
        case .overflow: (interface, underlayPaths) = (true, true)
        case .neighbourChanged, .routeChanged, .ruleChanged, .filterChanged: break
        }
      }
    }
  }

  private func track(at now: MeshInstant, _ outbox: inout EventOutbox) {
    let wasOpen = interface.link != nil
    interface.readRoutedAddresses()
    interface.track(at: now, &outbox)
    // Hosts switch between the direct path and sockets.
    if wasOpen != (interface.link != nil) {
      syncRoutes()
      refreshPaths(&outbox)
    }
    emitProperties(&outbox)
  }

  /// The tap of a memif or DPDK underlay, while its port is open.
  private var tap: Link? { settings.tapped == nil ? nil : interface.link }

  private func syncRoutes() {
    if let tap { gateway.sync(on: tap) }
  }

  private func emitProperties(_ outbox: inout EventOutbox) {
    let facts = facts
    guard facts != lastEmitted else { return }
    lastEmitted = facts
    outbox.emit(.underlay(facts))
  }

  // MARK: Receiving

  /// Updates the receiving UDP ports and retries those that were in use.
  private func syncPorts(_ outbox: inout EventOutbox) {
    let ports = settings.udpPorts(besides: meshPorts)
    let bound: [UInt16] = sockets.ports
    record(sockets.track(ports), &outbox)
    if sockets.ports != bound { syncFlowPlan() }
    guard ports != reportedPorts else { return }
    reportedPorts = ports
    interface.setPorts(ports)
    outbox.perform(.watchPathMTU(Set(ports)))
  }

  private func record(_ change: UDPSockets.Change?, _ outbox: inout EventOutbox) {
    switch change {
    case .opened?: outbox.emit(.portOpened(.sockets, receivesFloods: false))
    case .closed?:
      outbox.send(.tables(.portLeft(.sockets)))
      outbox.sendOncePublished(.event(.portClosing(.sockets)))
    case nil: break
    }
  }

  private func emitEncryptedPackets(_ new: Set<InboundSAIdentifier>?, _ outbox: inout EventOutbox) {
    interface.installAssociations(new)
    outbox.send(.peers(.encryptedPacketsKnown(interface.areAssociationsInstalled)))
  }

  private func applyFaults(to port: PortIndex) {
    faults.apply(to: port, configuredAs: settings.interface, interface: interfaceName(of: port))
  }

  // MARK: Sending

  private func want(
    _ hosts: Set<UnderlayAddress>, for destination: NextHopClient, _ outbox: inout EventOutbox
  ) {
    let hasLeft = underlayPaths.want(
      hosts, for: destination, over: interface.link, refusal: interface.directRefusal)
    syncReception()
    syncFlowPlan()
    outbox.emit(.underlayPaths(underlayPaths.known))
    if hasLeft { underlayPaths.forgetOthers(on: interface.link) }
  }

  private func refreshPaths(_ outbox: inout EventOutbox) {
    if underlayPaths.refresh(over: interface.link, refusal: interface.directRefusal) {
      outbox.emit(.underlayPaths(underlayPaths.known))
    }
    syncFlowPlan()
  }

  private func syncFlowPlan() {
    let plan = SocketFlowPlan(underlayPaths, settings, boundPorts: sockets.ports)
    guard plan != flowPlan else { return }
    flowPlan = plan
    dependencies.engine.useLanePorts(plan.lanePorts, port: .sockets)
    dependencies.engine.kernelTable?.setUplinkSources(plan.sources)
  }

  // MARK: Host IPsec

  /// Re-evaluates the IPsec policies for the current addresses and ports. `isRead` reloads them
  /// first.
  private func syncIPsec(isRead: Bool, _ outbox: inout EventOutbox) {
    let before = underlayPaths.ipsec
    if isRead { underlayPaths.ipsec.read(from: dependencies.host) }
    underlayPaths.ipsec.addresses = interface.addresses.own
    underlayPaths.ipsec.ports = settings.udpPortsOfBothEnds(besides: meshPorts)
    guard underlayPaths.ipsec != before else { return }
    syncReception()
    refreshPaths(&outbox)
  }

  /// The BPF program does not check senders, so a policy for one host moves all reception to
  /// sockets.
  private func syncReception() {
    let ipsec = underlayPaths.ipsec
    let judged = underlayPaths.known.keys.filter { ipsec.needsSockets(for: $0) }.min()
    interface.setReceptionBlocker(
      judged.map { "receiving through the kernel's sockets because of the IPsec policy for \($0)" })
  }
}

// MARK: - Reports

extension UnderlayController {
  package var facts: UnderlayProperties {
    var facts = UnderlayProperties(
      overlayMTU: interface.overlayMTU, outerMTU: interface.outerMTU,
      onlyFamily: interface.onlyFamily,
      addresses: settings.listenAddress.isAny
        ? interface.addresses.advertised : [settings.listenAddress],
      networks: interface.addresses.prefixes, interface: interface.link?.name)
    facts.isXDPCopying = interface.isXDPCopying
    return facts
  }

  /// The MTU for newly attached containers.
  package var overlayMTU: Int { interface.overlayMTU }

  /// How often an interface change has closed the underlay port.
  package var interruptionCount: UInt64 { interface.interruptionCount }

  package func interfaceName(of port: PortIndex) -> String {
    port == .sockets ? "UDP sockets" : interface.link?.name ?? settings.interface ?? ""
  }

  /// Returns the underlay status and problems. `longestMTU` is the largest container MTU.
  package func report(longestMTU: Int) -> (underlay: UnderlayReport, problems: [Problem]) {
    let status: UnderlayStatus = interface.status
    var report: UnderlayReport = status.report
    var problems: [Problem] = status.problems(longestMTU: longestMTU, dependencies.host)
    report.gateway = gateway.address
    if let problem: Problem = tap.flatMap(gateway.problem) { problems.append(problem) }
    return (report, problems + Problem.present([.ipsecUnreadable: underlayPaths.ipsec.failure]))
  }
}
