// SPDX-License-Identifier: Apache-2.0

package import APICore
package import Components
internal import Config
package import Forwarding
package import HostAPI
internal import HostNetwork
package import Inet
internal import Logging
package import Mesh
internal import Presence

/// Manages the containers attached to the switch and their ports (indices 2 and up).
///
/// `AttachmentRecovery` finds those of the previous daemon. `InterfaceReconciler` compares each
/// interface with its record on any relevant event, and when `AttachmentAudit` says so.
/// `AttachmentRemover` closes the ports and deletes the interfaces.
package final class AttachmentController: Component {
  private let dependencies: Dependencies
  private let recovery: AttachmentRecovery
  private var audit = AttachmentAudit()
  private var reconciler: InterfaceReconciler
  private var remover: AttachmentRemover
  private var factory: InterfaceFactory
  private var faults: PortFaultInjection
  private var overlayMTU = 0
  private var attachments = AttachmentTable()
  private var conflicts = AddressConflicts()
  private var connectionScanner = ExistingConnectionScanner()
  private var announcements = RepeatedAnnouncements()

  package init(
    _ options: ControlPlaneOptions, random: any RandomNumberGenerator & Sendable,
    _ dependencies: Dependencies
  ) {
    self.dependencies = dependencies
    recovery = AttachmentRecovery(devices: options.config.ports.compactMap(\.dpdk), dependencies)
    reconciler = InterfaceReconciler(
      resolver: options.names.map { _ in OverlayDNS.resolverAddresses }, dependencies)
    remover = AttachmentRemover(dependencies)
    factory = InterfaceFactory(
      random: random, isEncrypted: options.mesh?.isEncrypted == true, macPrefix: options.macPrefix,
      dependencies)
    faults = PortFaultInjection(options.config.faults, dependencies)
    connectionScanner.adoptsPods =
      options.config.store.owner != nil && dependencies.engine.kernelTable?.inheritance == nil
  }

  // MARK: Events

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    audit.observe(event, attachments)
    switch event {
    case .underlay(let facts): overlayMTU = facts.overlayMTU
    case .faults(let wanted):
      faults.set(wanted)
      for port in attachments.byPort.keys { applyFaults(to: port) }
    case .portOpened(let port, _): if attachments[port] != nil { applyFaults(to: port) }
    case .portClosing(let port): close(port, at: now, &outbox)
    case .attachedContainer(let port, nil): announcements.remove(port)
    case .presence(let change):
      let limited: [PeerName: UInt64] = change.table.limited
      announcements.hasPeers = !change.table.connected.isEmpty || !limited.isEmpty
      if !change.found.isEmpty || limited.contains(where: { change.previous.limited[$0] != $1 }) {
        announcements.peerConnected()
      }
    case .hostChanged(let events):
      reconcile(at: events.flatMap(attachments.ports(concernedBy:)), at: now, &outbox)
    case .containersChanged(let events):
      reconcile(at: events.flatMap(attachments.ports(concernedBy:)), at: now, &outbox)
      for port in Set(events.flatMap(attachments.ports(reroutedBy:))) { readRoutes(port, &outbox) }
    case .attached(let report):
      if let port = port(behind: report.hostInterface) { readRoutes(port, &outbox) }
    case .filters(let filters):
      connectionScanner.track(Set(filters.keys), attachments, dependencies, &outbox)
    case .minute:
      for port in ports where attachments[port]?.bandwidthError != nil {
        attachments[port]?.limit(dependencies)
      }
    case .second:
      connectionScanner.isAsking = true
      reconcile(at: audit.takeDuePorts(attachments, dependencies), at: now, &outbox)
      for one in announcements.tick().compactMap({ attachments[$0] }) where one.vlan == nil {
        // Best effort: neighbours can still use ARP.
        try? dependencies.host.announce(one.interface)
      }
      guard !conflicts.addressConflicts.isEmpty else { return }
      let held = Set(
        attachments.byPort.values.flatMap { $0.interface.record.addresses.map(\.address) })
      let due = conflicts.track(held: held.contains, now: now.seconds)
      if !due.isEmpty { outbox.send(.hostPort(.askFor(due))) }
    default: break
    }
  }

  package func handle(
    _ request: AttachmentsRequest, at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
    switch request {
    case .recheck(let ports): reconcile(at: ports, at: now, &outbox)
    case .groupsWanted(let port):
      // If the namespace cannot be entered, the answers to the queries must suffice.
      guard
        let groups = attachments[port].flatMap({ try? dependencies.host.groups(of: $0.interface) })
      else { break }
      outbox.send(.listeners(.kernelGroups(port, groups)))
    case .limit(let port, let bandwidth):
      attachments[port]?.bandwidth = bandwidth
      attachments[port]?.limit(dependencies)
    case .claims(let claims):
      for claim in claims {
        guard let holder = attachments.holder(of: claim.address),
          claim.mac != holder.interface.record.mac
        else { continue }
        outbox.send(.tables(.claimed(claim, holder: holder.port)))
      }
    case .addressConflict(let claim): record(claim, at: now)
    }
  }

  private func applyFaults(to port: PortIndex) {
    faults.apply(
      to: port, configuredAs: FaultInjectionRule.containers, interface: interfaceName(of: port))
  }

  /// Refreshes a container's routes. If its namespace path is gone, they count as empty.
  private func readRoutes(_ port: PortIndex, _ outbox: inout EventOutbox) {
    guard let attachment = attachments[port], attachment.departure == nil else { return }
    let routes = (try? dependencies.host.routes(of: attachment.interface)) ?? DefaultRouteRole()
    attachments[port]?.routes = routes
    if routes.gateway != attachment.routes.gateway { attachment.mirror(dependencies) }
    guard routes.isSoleEgress != attachment.routes.isSoleEgress else { return }
    outbox.send(.soleEgress(port, routes.isSoleEgress))
  }

  // MARK: Start

  /// Restores the previous daemon's attachments and deletes incomplete ones.
  ///
  /// Throws if they cannot be listed, because continuing would discard their labels and addresses.
  package func takeOver(_ outbox: inout EventOutbox) throws(ControlPlaneError) {
    for (interface, before) in try recovery.interfaces() {
      // Keep port indices, which the old BPF programs and conntrack entries refer to.
      let kept: PortIndex? = before.flatMap { attachments[$0] == nil ? $0 : nil }
      guard let port = kept ?? attachments.freePort else { return }
      let attachment: ContainerAttachment = recovery.attachment(of: interface, at: port)
      attachments[port] = attachment
      dependencies.logger.notice("attachment taken over", metadata: attachment.metadata)
      attachment.emit(&outbox)
      takeOver(attachment, &outbox)
    }
  }

  private func takeOver(_ attachment: ContainerAttachment, _ outbox: inout EventOutbox) {
    do {
      if try dependencies.host.wasMoved(attachment.interface) {
        return leave(attachment.port, attachment.departureAfterMove, &outbox)
      }
    } catch {
      attachment.warn(of: error, dependencies)
    }
    attachments[attachment.port]?.offloads = .unknown
    attachment.lead(to: reconciler.resolver, dependencies)
    // Open the port only after its isolation rules are published.
    outbox.sendOncePublished(.containers(.recheck([attachment.port])))
  }

  // MARK: Reconciliation

  private func reconcile(
    at ports: [PortIndex], at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
    for port in Set(ports).sorted(by: { $0.number < $1.number }) {
      reconcile(at: port, at: now, &outbox)
    }
  }

  /// Inspects a container's interface and acts on its state.
  private func reconcile(
    at port: PortIndex, at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
    guard var attachment = attachments[port] else { return }
    // Retry a failed deletion.
    if let departure = attachment.departure { return leave(port, departure, &outbox) }
    switch reconciler.reconcile(&attachment, at: now, &outbox) {
    case .unknown: break
    case .departed(let departure): leave(port, departure, &outbox)
    case .updated: attachments[port] = attachment
    case .arrived:
      attachments[port] = attachment
      announcements.add(port)
    }
  }

  // MARK: Removal

  /// Starts removing a container: stops forwarding to it, closes its port, then deletes the veth
  /// pair. Its frames are dropped in between.
  private func leave(
    _ port: PortIndex, _ departure: ContainerAttachment.CloseAction, _ outbox: inout EventOutbox
  ) {
    attachments[port]?.departure = departure
    attachments[port]?.isOpen = false
    outbox.send(.tables(.portLeft(port)))
    outbox.sendOncePublished(.event(.portClosing(port)))
  }

  private func close(
    _ port: PortIndex, at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
    guard var attachment = attachments[port], let departure = attachment.departure else { return }
    let isRemoved: Bool = remover.close(&attachment, for: departure)
    attachments[port] = isRemoved ? nil : attachment
    if departure == .reopen { reconcile(at: port, at: now, &outbox) }
    guard isRemoved else { return }
    conflicts.recordEnd(of: attachment.interface.record.mac, now: now.seconds)
    outbox.emit(.attachedContainer(port, nil))
    guard attachment.vlan == nil else { return }
    outbox.emit(.detached(attachment.report, isWanted: departure == .detach))
  }

  // MARK: Address conflicts

  private func record(_ claim: ARPClaim, at now: MeshInstant) {
    guard let holder = attachments.holder(of: claim.address) else { return }
    let addressConflict = AddressConflicts.ConflictingOwner(mac: claim.mac, seenAt: now.seconds)
    guard conflicts.record(claim.address, addressConflict) else { return }
    dependencies.logger.warning(
      "address is used twice",
      metadata: holder.metadata.merging(
        ["address": "\(claim.address)", "also_at": "\(claim.mac)"]) { $1 })
  }

  // MARK: Requests

  /// Adds addresses to a container, rolling back on failure.
  package func add(
    _ addresses: [IPv4Prefix], at port: PortIndex, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) {
    guard var attachment = attachments[port] else { return }
    var added: [IPv4Prefix] = []
    do throws(HostNetworkError) {
      for address in addresses {
        try dependencies.host.change(&attachment.interface, .add(address))
        added.append(address)
      }
    } catch {
      for address in added {
        try? dependencies.host.change(&attachment.interface, .remove(address))
      }
      throw .host(error)
    }
    attachment.mirror(dependencies)
    attachments[port] = attachment
    attachment.emit(&outbox)
  }

  /// Creates a container's veth pair and opens its port while both ends are down.
  package func prepare(
    _ request: AttachRequest.Validated, for endpoint: DockerEndpoint? = nil, mtu: Int? = nil
  ) throws(ControlPlaneError) -> InterfaceFactory.PendingInterface {
    guard let port = attachments.freePort else { throw .tablesFull }
    let wanted: Int = mtu ?? overlayMTU
    return try factory.prepare(
      request, at: port, mtu: request.vlan == nil ? min(wanted, overlayMTU) : wanted, for: endpoint)
  }

  /// Undoes `prepare`.
  package func discard(_ preparation: InterfaceFactory.PendingInterface) {
    factory.discard(preparation)
  }

  /// Brings a prepared interface up and connects it to the switch.
  package func finish(
    _ preparation: InterfaceFactory.PendingInterface, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) -> PortIndex {
    let attachment = try factory.finish(preparation)
    attachment.lead(to: reconciler.resolver, dependencies)
    let port = attachment.port
    attachments[port] = attachment
    outbox.emit(.portOpened(port, receivesFloods: attachment.vlan == nil))
    attachment.emit(&outbox)
    return port
  }

  /// Sends gratuitous ARP for a container's addresses.
  package func announce(_ port: PortIndex) throws(ControlPlaneError) {
    guard let attachment = attachments[port] else { return }
    announcements.add(port)
    do { try dependencies.host.announce(attachment.interface) } catch { throw .host(error) }
    dependencies.logger.info("attached", metadata: attachment.metadata)
  }

  /// Removes addresses from a container (all if empty), and starts detaching it if none remain.
  ///
  /// Reports the removed addresses, or returns nil if none matched.
  package func detach(
    _ addresses: [IPv4Prefix], at port: PortIndex, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) -> AttachmentReport? {
    guard var attachment = attachments[port] else { return nil }
    let held = attachment.interface.record.addresses
    let wanted =
      addresses.isEmpty
      ? held : held.filter { one in addresses.contains { $0.address == one.address } }
    // A container that has lost all its addresses can still be detached.
    guard !wanted.isEmpty || addresses.isEmpty else { return nil }
    var report = attachment.report
    report.addresses = wanted
    guard wanted.count < held.count else {
      leave(port, .detach, &outbox)
      return report
    }
    do throws(HostNetworkError) {
      for address in wanted {
        try dependencies.host.change(&attachment.interface, .remove(address))
      }
    } catch {
      throw .host(error)
    }
    attachment.mirror(dependencies)
    attachments[port] = attachment
    attachment.emit(&outbox)
    return report
  }

  /// Throws the error that prevented a detach from completing, if any.
  package func confirmDetached(_ port: PortIndex) throws(ControlPlaneError) {
    if let refusal = remover.takeFailure(at: port) { throw .host(refusal) }
  }

  /// See `AttachmentRemover.closeExclusivePorts`.
  package func closeExclusivePorts(keepsMemif: Bool) {
    remover.closeExclusivePorts(of: attachments, keepsMemif: keepsMemif)
  }

  /// Closes all ports and deletes their veth pairs. Continues after errors and returns them.
  package func removeAll() -> [(what: String, problem: String)] {
    defer { attachments = AttachmentTable() }
    return remover.removeAll(ports.compactMap { attachments.byPort[$0] })
  }
}

// MARK: - Reports

extension AttachmentController {
  package var isEmpty: Bool { attachments.byPort.isEmpty }

  package var ports: [PortIndex] { attachments.byPort.keys.sorted { $0.number < $1.number } }

  package var all: AttachmentTable { attachments }

  /// The memif ports, by the names of their interfaces on the host.
  package var memifPorts: [String: PortIndex] {
    attachments.byPort.reduce(into: [:]) { ports, entry in
      if entry.value.memif != nil { ports[entry.value.interface.hostEnd] = entry.key }
    }
  }

  package var problems: [Problem] {
    let all: [String] = attachments.byPort.values.compactMap { one in
      one.bandwidthError.map { "cannot apply the label weft.bandwidth to \(one.place): \($0)" }
    }
    return all.sorted().prefix(8).coded(.bandwidthNotApplied)
  }

  /// The largest MTU of any overlay container.
  package var longestMTU: Int {
    attachments.byPort.values.filter { $0.vlan == nil }.map(\.mtu).max() ?? 0
  }

  /// Attachments and addresses removed externally since startup.
  package var lossCounts: (attachments: UInt64, addresses: UInt64) {
    (remover.lostCount, reconciler.lostAddressCount)
  }

  /// Returns the port of the named host-side veth.
  package func port(behind hostEnd: String) -> PortIndex? {
    attachments.ports(with: .hostEndName(hostEnd)).first
  }

  /// Returns the name of a port's host-side veth.
  package func interfaceName(of port: PortIndex) -> String {
    attachments[port]?.interface.hostEnd ?? ""
  }

  package func namespacePath(of port: PortIndex) -> String? {
    attachments[port]?.interface.record.namespacePath
  }

  package func report(of port: PortIndex) -> AttachmentReport? {
    guard var report = attachments[port]?.report(in: dependencies.prefix) else { return nil }
    if report.memif != nil || report.dpdk != nil {
      let isLinkUp: Bool = dependencies.engine.status(of: port)?.isLinkUp == true
      report.memif?.connected = isLinkUp
      report.dpdk?.connected = isLinkUp
    }
    return report
  }

  /// Describes the container with this MAC address for use in messages.
  package func place(of mac: MACAddress) -> String? {
    attachments.attachments(with: .mac(mac)).first?.place
  }

  /// The current address conflicts, each with the local owner and the conflicting MAC address.
  package var addressConflicts: [(address: IPv4Address, holder: String, mac: MACAddress)] {
    conflicts.addressConflicts.sorted { $0.key.bits < $1.key.bits }.compactMap {
      address, addressConflict in
      attachments.holder(of: address).map { (address, $0.place, addressConflict.mac) }
    }
  }
}

// MARK: - Requests

extension AttachmentController {
  /// Returns all non-Docker ports of the container that has this host-side veth.
  package func ports(ofContainerBehind hostEnd: String) -> [PortIndex] {
    let own: ContainerAttachment? = port(behind: hostEnd).flatMap { all[$0] }
    guard let namespace = own?.interface.record.container else { return [] }
    return all.attachments(with: .container(namespace)).filter { !$0.isDockerEndpoint }.map(\.port)
  }

  /// Returns the ports of the containers with these namespace paths.
  package func ports(inNamespaces paths: [String]) -> [PortIndex] {
    paths.flatMap { all.ports(with: .namespacePath($0)) }
  }

  /// Throws if any container is attached to the overlay rather than a VLAN.
  package func checkNoneIsOnOverlay() throws(ControlPlaneError) {
    guard all.byPort.values.allSatisfy({ $0.vlan != nil }) else {
      throw .refused(
        .inUse,
        "containers on this host still have addresses; detach them first (see `weft ps`), or run "
          + "`weft reset --force`")
    }
  }

  /// Throws if a container has one of these addresses.
  package func checkNoneHas(_ prefixes: [IPv4Prefix]) throws(ControlPlaneError) {
    for prefix in prefixes {
      if let holder = all.holder(of: prefix.address) {
        throw .refused(.addressTaken, "\(prefix.address) is in use: \(holder.place) has it")
      }
    }
  }
}
