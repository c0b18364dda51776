// SPDX-License-Identifier: Apache-2.0

internal import Config
package import ControlEvents
package import ControlTypes
package import Forwarding
internal import HostNetwork
package import Inet
internal import Logging
package import Mesh
package import Reports

/// The containers on the switch, and the port of each.
///
/// Owns the ports from 2 on. What others do to the interfaces is followed by comparing: upon any
/// event that may concern one, and slowly without one, what is there is compared with its record
/// (`ContainerFindings`), and what is missing is done.
package final class Containers: Part {
  /// Containers that are looked at in a second without a reason, one after the other.
  private static let looksPerSecond = 8

  private let surroundings: Surroundings
  /// Those of the file as it was at the start, for ports that are taken over.
  private let devices: [DPDKDevice]
  /// Nil if containers have no names.
  private let resolver: IPv4Prefix?
  private var maker: ContainerMaker
  private var faults: PortFaults
  private var overlayMTU = 0
  private var attachments: [PortIndex: Attachment] = [:]
  /// Where the slow look at all containers goes on.
  private var nextLook: UInt16 = 0
  private var conflicts = AddressConflicts()
  /// Why a pair that was to be detached is still there, by port.
  private var refusals: [PortIndex: HostNetworkError] = [:]
  private var losses = Losses()
  private var firstFilters: FirstFilters = FirstFilters()

  /// What was taken from us since the start.
  private struct Losses {
    var attachments: UInt64 = 0
    var addresses: UInt64 = 0
  }

  package init(
    _ options: ControlPlaneOptions, random: any RandomNumberGenerator & Sendable,
    _ surroundings: Surroundings
  ) {
    self.surroundings = surroundings
    devices = options.config.ports.compactMap(\.dpdk)
    resolver = options.names.map { _ in NamesReport.resolverAddresses }
    maker = ContainerMaker(random: random, surroundings)
    faults = PortFaults(options.config.faults, surroundings)
  }

  // MARK: Events

  package func hear(_ event: Event, at now: MeshInstant, _ outbox: inout Outbox) {
    switch event {
    case .underlay(let facts): overlayMTU = facts.overlayMTU
    case .faults(let wanted):
      faults.set(wanted)
      for port in attachments.keys { applyFaults(to: port) }
    case .portOpened(let port, _): if attachments[port] != nil { applyFaults(to: port) }
    case .portClosing(let port): close(port, at: now, &outbox)
    case .hostChanged(let events):
      look(at: events.flatMap(attachments.ports(concernedBy:)), at: now, &outbox)
    case .containersChanged(let events):
      look(at: events.flatMap(attachments.ports(concernedBy:)), at: now, &outbox)
      for port in Set(events.flatMap(attachments.ports(reroutedBy:))) { readRoutes(port, &outbox) }
    case .attached(let report):
      if let port = port(behind: report.hostInterface) { readRoutes(port, &outbox) }
    case .filters(let filters):
      firstFilters.follow(Set(filters.keys), attachments, surroundings, &outbox)
    case .second:
      firstFilters.isAsking = true
      lookAround(at: now, &outbox)
      guard !conflicts.rivals.isEmpty else { return }
      let held = Set(attachments.values.flatMap { $0.interface.record.addresses.map(\.address) })
      let due = conflicts.follow(held: held.contains, now: now.seconds)
      if !due.isEmpty { outbox.send(.hostPort(.askFor(due))) }
    default: break
    }
  }

  package func handle(_ request: ContainersRequest, at now: MeshInstant, _ outbox: inout Outbox) {
    switch request {
    case .look(let ports): look(at: ports, at: now, &outbox)
    case .claims(let claims):
      for claim in claims {
        guard let holder = attachments.holder(of: claim.address),
          claim.mac != holder.interface.record.mac
        else { continue }
        outbox.send(.tables(.claimed(claim, holder: holder.port)))
      }
    case .rival(let claim): note(claim, at: now)
    }
  }

  private func applyFaults(to port: PortIndex) {
    faults.apply(
      to: port, configuredAs: PortFault.containers, interface: interfaceName(of: port))
  }

  /// Routes that cannot be read, as the namespace's path is gone, count as none.
  private func readRoutes(_ port: PortIndex, _ outbox: inout Outbox) {
    guard let attachment = attachments[port], attachment.departure == nil else { return }
    let routes = (try? surroundings.host.routes(of: attachment.interface)) ?? ContainerRoutes()
    attachments[port]?.routes = routes
    if routes.gateway != attachment.routes.gateway { attachment.mirror(surroundings) }
    guard routes.isOnlyWayOut != attachment.routes.isOnlyWayOut else { return }
    outbox.send(.onlyWayOut(port, routes.isOnlyWayOut))
  }

  // MARK: Start

  /// Serves again what a predecessor that died, or was told to keep its attachments, left behind,
  /// and removes what it left half made.
  ///
  /// Throws if it cannot be listed: to go on would be to forget their labels and addresses.
  package func takeOver(_ outbox: inout Outbox) throws(ControlPlaneError) {
    let logger = surroundings.logger
    let listing: AttachmentListing
    do { listing = try surroundings.host.attachments() } catch { throw .host(error) }
    do {
      for name in try surroundings.host.removeUnfinished(of: listing) {
        logger.notice("incomplete interface removed", metadata: ["interface": "\(name)"])
      }
    } catch {
      logger.error("cannot remove incomplete interfaces", metadata: ["problem": "\(error)"])
    }
    // A predecessor's programs, and its entries of conntrack, know ports by their numbers.
    let known: [UInt32: PortIndex] = surroundings.engine.kernelTable?.inheritance?.ports ?? [:]
    let numbered: [(interface: ContainerInterface, port: PortIndex?)] = listing.attachments.map {
      ($0, known[UInt32($0.hostEndIndex.rawValue)])
    }
    for (interface, before) in numbered.filter({ $0.port != nil })
      + numbered.filter({ $0.port == nil })
    {
      guard let port = before ?? attachments.freePort else { return }
      var attachment = Attachment(interface, at: port)
      attachment.device = devices.first { $0.path == interface.record.namespacePath }
      attachments[port] = attachment
      logger.notice("attachment taken over", metadata: attachment.metadata)
      attachment.tell(&outbox)
      takeOver(attachment, &outbox)
    }
    for ignored in listing.ignored {
      logger.warning(
        "interface with a damaged record",
        metadata: ["interface": "\(ignored.interface)", "reason": "\(ignored.reason)"])
    }
  }

  private func takeOver(_ attachment: Attachment, _ outbox: inout Outbox) {
    do {
      if try surroundings.host.wasMoved(attachment.interface) {
        return leave(attachment.port, .moved, &outbox)
      }
    } catch {
      warn(of: attachment, error)
    }
    attachments[attachment.port]?.offloads = .unknown
    attachment.lead(to: resolver, surroundings)
    // Its port opens when a snapshot says what it may send.
    outbox.sendOncePublished(.containers(.look([attachment.port])))
  }

  // MARK: Following

  /// Looks at some containers that nothing was heard of, in case that something was missed, and at
  /// those that have trouble.
  private func lookAround(at now: MeshInstant, _ outbox: inout Outbox) {
    // Ports are given out lowest first, so a window of numbers has about as many of them.
    let count = Containers.looksPerSecond
    let window =
      attachments.count <= count ? PortIndex.containers : nextLook..<nextLook + UInt16(count)
    nextLook = attachments.keys.contains { $0.number >= window.upperBound } ? window.upperBound : 0
    var due: [PortIndex] = []
    for (port, one) in attachments {
      let isTurn = window.contains(port.number) && one.mayChangeUnheard(surroundings)
      if isTurn || one.trouble != nil || one.mtu != one.servedMTU { due.append(port) }
    }
    look(at: due, at: now, &outbox)
  }

  private func look(
    at ports: [PortIndex], at now: MeshInstant, _ outbox: inout Outbox
  ) {
    for port in Set(ports).sorted(by: { $0.number < $1.number }) {
      look(at: port, at: now, &outbox)
    }
  }

  /// Looks at a container and does what follows from how it is found.
  private func look(
    at port: PortIndex, at now: MeshInstant, _ outbox: inout Outbox
  ) {
    guard let attachment = attachments[port] else { return }
    // What could not be deleted is tried again.
    if let departure = attachment.departure { return leave(port, departure, &outbox) }
    do {
      switch try surroundings.host.inspect(attachment.interface) {
      case nil: return
      case .gone: leave(port, .gone, &outbox)
      case .moved: leave(port, attachment.isDockers ? .detach : .moved, &outbox)
      case .awaited(let hostEnd): wait(attachment, on: hostEnd, at: now, &outbox)
      case .arrived(let presence): arrive(attachment, presence, at: now, &outbox)
      case .present where attachment.isAbandoned(surroundings): leave(port, .abandoned, &outbox)
      case .present(let presence): follow(attachment, presence, at: now, &outbox)
      }
    } catch {
      warn(of: attachment, error)
    }
  }

  /// Keeps the port of an interface open that somebody else is to move into its container.
  private func wait(
    _ attachment: Attachment, on hostEnd: Link, at now: MeshInstant, _ outbox: inout Outbox
  ) {
    var attachment = attachment
    attachment.mtu = hostEnd.mtu
    attachment.trouble =
      attachment.serve(on: hostEnd, at: now, surroundings, &outbox) ?? "waiting for its container"
    attachments[attachment.port] = attachment
  }

  /// An interface has come to its container.
  private func arrive(
    _ attachment: Attachment, _ presence: ContainerCondition.Presence, at now: MeshInstant,
    _ outbox: inout Outbox
  ) {
    var attachment = attachment
    do throws(HostNetworkError) {
      attachment.interface = try surroundings.host.adopt(attachment.interface, presence)
    } catch {
      return warn(of: attachment, error)
    }
    attachment.trouble = nil
    attachment.lead(to: resolver, surroundings)
    attachments[attachment.port] = attachment
    surroundings.logger.info("attached", metadata: attachment.metadata)
    attachment.tell(&outbox)
    // Who cannot be told, as the namespace's path is hidden from us, asks in time.
    try? surroundings.host.announce(attachment.interface, nil)
    // It may have been given further addresses just now.
    var presence = presence
    presence.addresses = attachment.interface.record.addresses
    follow(attachment, presence, at: now, &outbox)
  }

  private func follow(
    _ attachment: Attachment, _ presence: ContainerCondition.Presence, at now: MeshInstant,
    _ outbox: inout Outbox
  ) {
    var attachment = attachment
    let lostBefore = attachment.lostCount
    let findings = ContainerFindings(
      attachment.interface.record, ContainerFindings.Ends(presence))
    attachment.interface.noteHostEnd(presence.hostEnd.name)
    let unrecorded = attachment.record(findings, surroundings)
    losses.addresses += UInt64(attachment.lostCount - lostBefore)
    attachment.mtu = findings.mtu
    let trouble =
      attachment.serve(on: presence.hostEnd, at: now, surroundings, &outbox) ?? findings.trouble
      ?? unrecorded
    attachment.finishFrames(surroundings)
    attachment.follow(presence.containerEnd.mac, &outbox)
    if trouble != attachment.trouble {
      attachment.trouble = trouble
      if trouble == nil { attachment.lead(to: resolver, surroundings) }
      surroundings.logger.notice(
        "container",
        metadata: attachment.metadata.merging(["problem": "\(trouble ?? "none any more")"]) { $1 })
    }
    attachments[attachment.port] = attachment
    if attachment.lostCount > lostBefore { attachment.tell(&outbox) }
  }

  private func warn(of attachment: Attachment, _ error: HostNetworkError) {
    surroundings.logger.warning(
      "container", metadata: attachment.metadata.merging(["problem": "\(error)"]) { $1 })
  }

  // MARK: Leaving

  /// Takes a container off the switch: first nothing is sent there any more, then the port is
  /// closed, and the pair deleted, whose frames are dropped in between.
  private func leave(
    _ port: PortIndex, _ departure: Attachment.Departure, _ outbox: inout Outbox
  ) {
    attachments[port]?.departure = departure
    attachments[port]?.isOpen = false
    outbox.send(.tables(.portLeft(port)))
    outbox.sendOncePublished(.event(.portClosing(port)))
  }

  private func close(
    _ port: PortIndex, at now: MeshInstant, _ outbox: inout Outbox
  ) {
    guard let attachment = attachments[port], let departure = attachment.departure else { return }
    switch departure {
    case .reopen:
      surroundings.closePort(port)
      attachments[port]?.departure = nil
      return look(at: port, at: now, &outbox)
    case .gone:
      surroundings.closePort(port)
      noteLoss(of: attachment, because: "its interface is gone")
    case .moved, .abandoned, .detach:
      surroundings.closePort(port, keepsProgram: true)
      do {
        try surroundings.host.delete(attachment.interface)
      } catch {
        return keep(attachment, error)
      }
      if departure == .moved {
        noteLoss(of: attachment, because: "its interface was moved to another namespace")
      } else if departure == .abandoned {
        noteLoss(of: attachment, because: "its namespace is gone from its path, and its client too")
      }
    }
    surroundings.removeSocket(attachment.memif)
    attachments[port] = nil
    conflicts.noteEnd(of: attachment.interface.record.mac, now: now.seconds)
    outbox.tell(.occupant(port, nil))
    guard attachment.vlan == nil else { return }
    outbox.tell(.detached(attachment.report, isWanted: departure == .detach))
  }

  /// If a pair cannot be deleted the attachment stays, to be looked at again.
  private func keep(_ attachment: Attachment, _ error: HostNetworkError) {
    var kept = attachment
    kept.trouble = "\(attachment.interface.hostEnd) cannot be deleted: \(error)"
    if kept.departure == .detach {
      kept.departure = nil
      refusals[attachment.port] = error
    } else {
      warn(of: attachment, error)
    }
    attachments[attachment.port] = kept
  }

  private func noteLoss(of attachment: Attachment, because reason: String) {
    losses.attachments += 1
    surroundings.logger.notice(
      "container lost", metadata: attachment.metadata.merging(["reason": "\(reason)"]) { $1 })
  }

  // MARK: Addresses that are used twice

  private func note(_ claim: AddressClaim, at now: MeshInstant) {
    guard let holder = attachments.holder(of: claim.address) else { return }
    let rival = AddressConflicts.Rival(mac: claim.mac, seenAt: now.seconds)
    guard conflicts.note(claim.address, rival) else { return }
    surroundings.logger.warning(
      "address is used twice",
      metadata: holder.metadata.merging(
        ["address": "\(claim.address)", "also_at": "\(claim.mac)"]) { $1 })
  }

  // MARK: Requests

  /// Gives a container more addresses; if that fails it has none of them.
  package func add(
    _ addresses: [IPv4Prefix], at port: PortIndex, _ outbox: inout Outbox
  ) throws(ControlPlaneError) {
    guard var attachment = attachments[port] else { return }
    var added: [IPv4Prefix] = []
    do throws(HostNetworkError) {
      for address in addresses {
        try surroundings.host.change(&attachment.interface, .add(address))
        added.append(address)
      }
    } catch {
      for address in added {
        try? surroundings.host.change(&attachment.interface, .remove(address))
      }
      throw .host(error)
    }
    attachment.mirror(surroundings)
    attachments[port] = attachment
    attachment.tell(&outbox)
  }

  /// Makes a container's pair and opens its port while both ends are down.
  package func prepare(
    _ request: AttachRequest.Validated, for endpoint: DockerEndpoint? = nil, mtu: Int? = nil
  ) throws(ControlPlaneError) -> ContainerMaker.Preparation {
    guard let port = attachments.freePort else { throw .tablesFull }
    let wanted: Int = mtu ?? overlayMTU
    return try maker.prepare(
      request, at: port, mtu: request.vlan == nil ? min(wanted, overlayMTU) : wanted, for: endpoint)
  }

  /// Gives a prepared pair up.
  package func discard(_ preparation: ContainerMaker.Preparation) { maker.discard(preparation) }

  /// Brings both ends up, and the container onto the switch.
  package func finish(
    _ preparation: ContainerMaker.Preparation, _ outbox: inout Outbox
  ) throws(ControlPlaneError) -> PortIndex {
    let attachment = try maker.finish(preparation)
    attachment.lead(to: resolver, surroundings)
    let port = attachment.port
    attachments[port] = attachment
    outbox.tell(.portOpened(port, receivesFloods: attachment.vlan == nil))
    attachment.tell(&outbox)
    return port
  }

  /// Tells the segment where a container's addresses are, now that it can be reached.
  package func announce(_ port: PortIndex) throws(ControlPlaneError) {
    guard let attachment = attachments[port] else { return }
    do { try surroundings.host.announce(attachment.interface, nil) } catch { throw .host(error) }
    surroundings.logger.info("attached", metadata: attachment.metadata)
  }

  /// Takes addresses from a container, and begins to take it off the switch with the last of them.
  ///
  /// No addresses means all. Returns what is taken, nil if it has none of them.
  package func detach(
    _ addresses: [IPv4Prefix], at port: PortIndex, _ outbox: inout Outbox
  ) throws(ControlPlaneError) -> AttachmentReport? {
    guard var attachment = attachments[port] else { return nil }
    let held = attachment.interface.record.addresses
    let wanted =
      addresses.isEmpty
      ? held : held.filter { one in addresses.contains { $0.address == one.address } }
    // One whose addresses somebody took away is detached as well.
    guard !wanted.isEmpty || addresses.isEmpty else { return nil }
    var report = attachment.report
    report.addresses = wanted
    guard wanted.count < held.count else {
      leave(port, .detach, &outbox)
      return report
    }
    do throws(HostNetworkError) {
      for address in wanted {
        try surroundings.host.change(&attachment.interface, .remove(address))
      }
    } catch {
      throw .host(error)
    }
    attachment.mirror(surroundings)
    attachments[port] = attachment
    attachment.tell(&outbox)
    return report
  }

  /// Throws why a container is still on the switch that was to be taken off it.
  package func confirmDetached(_ port: PortIndex) throws(ControlPlaneError) {
    if let refusal = refusals.removeValue(forKey: port) { throw .host(refusal) }
  }

  /// Closes the ports that no two daemons can have at once: all but those with a filter of tc.
  package func closeExclusivePorts() {
    for (port, attachment) in attachments where attachment.isOpen {
      let hasFilter: Bool =
        attachment.interface.record.isVeth
        && surroundings.engine.status(of: port)?.mode == .segments
      if !hasFilter { surroundings.closePort(port, keepsProgram: true) }
    }
  }

  /// Closes all ports and deletes the pairs, whatever fails; gives what is left behind.
  package func removeAll() -> [(what: String, problem: String)] {
    var left: [(String, String)] = []
    for attachment in attachments.values.sorted(by: { $0.port.number < $1.port.number }) {
      for failure in surroundings.engine.closePort(attachment.port, keepsProgram: true) {
        left.append(("a port", "\(failure)"))
      }
      surroundings.removeSocket(attachment.memif)
      do {
        try surroundings.host.delete(attachment.interface)
      } catch {
        left.append((attachment.interface.hostEnd, "\(error)"))
      }
    }
    attachments = [:]
    return left
  }
}

// MARK: - Reports

extension Containers {
  /// Whether there is none.
  package var isEmpty: Bool { attachments.isEmpty }

  /// The ports of all containers, in order.
  package var ports: [PortIndex] { attachments.keys.sorted { $0.number < $1.number } }

  /// All of them, by port.
  package var all: [PortIndex: Attachment] { attachments }

  /// The longest packet that some container may send on the overlay.
  package var longestMTU: Int { attachments.values.filter { $0.vlan == nil }.map(\.mtu).max() ?? 0 }

  /// What was lost since the start: attachments, and addresses.
  package var lossCounts: (attachments: UInt64, addresses: UInt64) {
    (losses.attachments, losses.addresses)
  }

  /// The port of a host's end; nil if there is none.
  package func port(behind hostEnd: String) -> PortIndex? {
    attachments.values.first { $0.interface.hostEnd == hostEnd }?.port
  }

  /// The host's end of a container's pair.
  package func interfaceName(of port: PortIndex) -> String {
    attachments[port]?.interface.hostEnd ?? ""
  }

  /// A container's namespace.
  package func namespacePath(of port: PortIndex) -> String? {
    attachments[port]?.interface.record.namespacePath
  }

  package func report(of port: PortIndex) -> AttachmentReport? {
    guard var report = attachments[port]?.report(in: surroundings.prefix) else { return nil }
    if report.memif != nil || report.dpdk != nil {
      let isLinkUp: Bool = surroundings.engine.status(of: port)?.isLinkUp == true
      report.memif?.connected = isLinkUp
      report.dpdk?.connected = isLinkUp
    }
    return report
  }

  /// A container by its hardware address, for people.
  package func place(of mac: MACAddress) -> String? {
    attachments.values.first { $0.interface.record.mac == mac }?.place
  }

  /// Addresses that somebody else uses, too: who of ours has each, and who else.
  package var rivals: [(address: IPv4Address, holder: String, mac: MACAddress)] {
    conflicts.rivals.sorted { $0.key.bits < $1.key.bits }.compactMap { address, rival in
      attachments.holder(of: address).map { (address, $0.place, rival.mac) }
    }
  }
}

// MARK: - Requests

extension Containers {
  /// The ports of the container that has this host interface, without those of Docker.
  package func ports(ofContainerBehind hostEnd: String) -> [PortIndex] {
    let own: Attachment? = port(behind: hostEnd).flatMap { all[$0] }
    guard let namespace = own?.interface.record.container else { return [] }
    return Array(all.filter { $1.matches(namespace) && !$1.isDockers }.keys)
  }

  /// The ports of the containers that some paths lead to.
  package func ports(inNamespaces paths: [String]) -> [PortIndex] {
    all.compactMap { paths.contains($1.interface.record.namespacePath) ? $0 : nil }
  }

  /// Throws if a container is attached otherwise than to a VLAN.
  package func checkNoneIsOnOverlay() throws(ControlPlaneError) {
    guard all.values.allSatisfy({ $0.vlan != nil }) else {
      throw .alreadyAttached(
        "containers on this host still have addresses; detach them first (see `weft ps`), or run "
          + "`weft reset --force`")
    }
  }

  /// Throws if a container has one of these addresses.
  package func checkNoneHas(_ prefixes: [IPv4Prefix]) throws(ControlPlaneError) {
    for prefix in prefixes {
      if let holder = all.holder(of: prefix.address) {
        throw .alreadyAttached("\(prefix.address) is in use: \(holder.place) has it")
      }
    }
  }
}
