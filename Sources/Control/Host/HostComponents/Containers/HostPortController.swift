// SPDX-License-Identifier: Apache-2.0

package import Components
internal import Config
internal import Forwarding
package import HostAPI
package import HostNetwork
package import Inet
internal import Logging
package import Mesh

/// Manages weft0, the host's own overlay interface, and its port.
///
/// weft0 shares a segment with all containers, so it also sends ARP probes and detects address
/// conflicts.
package final class HostPortController: Component {
  /// A pending ARP probe for addresses that are about to be assigned.
  package struct AddressProbe {
    let addresses: [IPv4Address]
    /// The deadline for replies.
    let until: MeshInstant
  }

  /// The ARP probe timeout, which overlaps with creating the interface.
  private static let timeout = Duration.milliseconds(50)

  private let dependencies: Dependencies
  private var random: any RandomNumberGenerator & Sendable
  private var faults: PortFaultInjection
  private var overlayMTU = 0
  /// The weft0 veth pair; nil until it is set up and after its deletion.
  private var pair: HostVethPair?
  /// Why the port is not open; nil if it is.
  private var problem: String?
  /// The addresses assigned by Weft, restored whenever weft0 is recreated.
  private var exposed: [IPv4Prefix] = []
  /// The subnets of named networks outside the allocation range.
  private var outsideSubnets: [IPv4Prefix] = []
  /// The last value sent in `Event.routeCollisions`.
  private var collisions: [IPv4Prefix: String] = [:]
  /// The addresses that are kept off weft0 because of `collisions`.
  private var withdrawn: [IPv4Prefix] = []
  /// The last value sent in `Event.overlayAddresses`.
  private var reportedAddresses: [IPv4Prefix] = []
  /// The ARP socket on weft0; nil while weft0 is missing or the socket cannot be opened.
  private var listener: (any ARPListener)?

  package init(
    _ options: ControlPlaneOptions, random: any RandomNumberGenerator & Sendable,
    _ dependencies: Dependencies
  ) {
    self.dependencies = dependencies
    self.random = random
    faults = PortFaultInjection(options.config.faults, dependencies)
  }

  /// Opens the host port, creating the weft0 veth pair if needed.
  package func open(overlayMTU: Int, _ outbox: inout EventOutbox) throws(ControlPlaneError) {
    self.overlayMTU = overlayMTU
    try open(&outbox)
  }

  /// Deletes the weft0 veth pair.
  package func remove() throws(HostNetworkError) {
    if pair != nil { try dependencies.host.removeHostPair() }
    pair = nil
  }

  package func handle(_ event: Event, at now: MeshInstant, _ outbox: inout EventOutbox) {
    switch event {
    case .underlay(let facts): overlayMTU = facts.overlayMTU
    case .faults(let wanted):
      faults.set(wanted)
      applyFaults()
    case .portOpened(.host, _): applyFaults()
    case .hostChanged(let events):
      if events.contains(where: isConcern) { track(&outbox) }
      if events.contains(where: mayChangeCollisions) { yieldToRoutes(&outbox) }
      emitAddresses(&outbox)
    case .outsideSubnets(let subnets):
      let former: [IPv4Prefix] = outsideSubnets
      outsideSubnets = subnets
      yieldToRoutes(leaving: former.filter { !outsideSubnets.contains($0) }, &outbox)
    case .minute: yieldToRoutes(&outbox)
    case .portClosing(.host):
      dependencies.closePort(.host)
      track(&outbox)
    case .second:
      track(&outbox)
      listen()
      let claims = listener?.claims(waitingFor: 0) ?? []
      if !claims.isEmpty { outbox.send(.containers(.claims(claims))) }
    default: break
    }
  }

  package func handle(_ request: HostPortRequest, _ outbox: inout EventOutbox) {
    switch request {
    case .exposed(let prefixes):
      exposeAgain(prefixes)
      outbox.emit(.hostAddresses(exposed))
      emitAddresses(&outbox)
    case .askFor(let addresses): for address in addresses { try? listener?.sendQuery(address) }
    }
  }

  private func isConcern(_ event: NetworkEvent) -> Bool {
    let ends = pair.map { [$0.host.index, $0.switchEnd.index] } ?? []
    return switch event {
    case .linkRemoved(let index, _): ends.contains(index)
    case .linkChanged(let link): ends.contains(link.index)
    case .overflow: true
    case .addressChanged, .neighbourChanged, .routeChanged, .ruleChanged, .ipv6Changed: false
    }
  }

  /// Restores the port if its veth pair or BPF program is gone.
  private func track(_ outbox: inout EventOutbox) {
    let found = pair.flatMap { (try? dependencies.host.link(at: $0.switchEnd.index)) ?? nil }
    let status = dependencies.engine.status(of: .host)
    if let found, let status, found.program?.identifier ?? 0 == status.programIdentifier { return }
    guard status == nil else {
      dependencies.logger.warning(
        "weft0 interrupted", metadata: ["reason": "its veth pair or BPF program is gone"])
      outbox.send(.tables(.portLeft(.host)))
      return outbox.sendOncePublished(.event(.portClosing(.host)))
    }
    do {
      try open(&outbox)
      dependencies.logger.notice(
        "weft0 was restored; addresses not assigned by Weft may need to be added again")
    } catch {
      let problem = "the host's own interface weft0: \(error.description)"
      if problem != self.problem {
        dependencies.logger.error("weft0", metadata: ["problem": "\(error)"])
      }
      self.problem = problem
    }
  }

  private func open(_ outbox: inout EventOutbox) throws(ControlPlaneError) {
    let found: HostVethPair
    let sender: TestFrameSender?
    do {
      var options = HostVethPair.Options(
        queueCount: dependencies.engine.workerCount, mtu: overlayMTU)
      options.keepsOffloads = dependencies.engine.kernelTable != nil
      found = try dependencies.host.makeHostPair(options)
      pair = found
      // Skip the self-test on an existing pair, which may already carry traffic.
      sender = found.wasReused ? nil : try dependencies.host.testFrameSender(of: found)
    } catch {
      throw .host(error)
    }
    try dependencies.openPort(
      .host, on: found.switchEnd,
      choosingModeBy: sender.map {
        .tested($0, cookie: UInt64.random(in: .min ... .max, using: &random))
      } ?? .present, isRetry: problem != nil)
    problem = nil
    outbox.emit(.portOpened(.host, receivesFloods: true))
    outbox.emit(.hostMAC(mac))
    outbox.sendOncePublished(.hostPort(.exposed(exposed)))
  }

  private func applyFaults() {
    faults.apply(to: .host, configuredAs: FaultInjectionRule.host, interface: interfaceName)
  }

  // MARK: Addresses

  /// Adds addresses to weft0 and keeps them assigned.
  package func expose(_ prefixes: [IPv4Prefix]) throws(ControlPlaneError) {
    guard let end = pair?.host else { throw .host(.interfaceMissing(name: "weft0")) }
    for prefix in prefixes {
      guard let route: String = collision(with: prefix) else { continue }
      throw .refused(
        .subnetUnavailable,
        "this host takes no address in \(prefix.subnet), which overlaps \(route): remove the "
          + "route, or create the network again with another subnet")
    }
    for prefix in prefixes where !addresses.contains(prefix.address) {
      let isOutside: Bool = outsideSubnets.contains { $0.contains(prefix.address) }
      do { try dependencies.host.give(prefix, to: end, isFallback: isOutside) } catch {
        throw .host(error)
      }
      dependencies.logger.info("exposed", metadata: ["address": "\(prefix)"])
    }
    exposed += prefixes.filter { !exposed.contains($0) }
  }

  /// Removes exposed addresses from weft0, or all of them if empty. Returns those removed.
  package func hide(_ prefixes: [IPv4Prefix]) throws(ControlPlaneError) -> [IPv4Prefix] {
    let hidden: [IPv4Prefix] = (exposed + withdrawn).filter { one in
      prefixes.isEmpty || prefixes.contains { $0.address == one.address }
    }
    guard !hidden.isEmpty || prefixes.isEmpty else {
      throw .request(
        RequestValidationError(
          "\(prefixes[0].address) was not given to this host by `weft expose`",
          accepted: "an exposed address, or none for all"))
    }
    for prefix in hidden {
      if let end = pair?.host {
        do { try dependencies.host.take(prefix, from: end) } catch { throw .host(error) }
      }
      exposed.removeAll { $0 == prefix }
      withdrawn.removeAll { $0 == prefix }
    }
    return hidden
  }

  /// weft0 described as an attachment, or nil while it is missing.
  package var attachment: AttachmentReport? {
    guard let pair, let mac = pair.host.mac else { return nil }
    var report = AttachmentReport(
      hostInterface: pair.switchEnd.name, interface: pair.host.name, netns: AttachmentReport.host,
      mac: mac, addresses: exposed, state: .attached)
    report.mirror(in: dependencies.prefix)
    return report
  }

  /// Restores previously exposed addresses and logs any failure.
  private func exposeAgain(_ prefixes: [IPv4Prefix]) {
    let colliding: [IPv4Prefix] = prefixes.filter { collision(with: $0) != nil }
    withdrawn += colliding.filter { !withdrawn.contains($0) }
    remove(colliding)
    do throws(ControlPlaneError) { try expose(prefixes.filter { !colliding.contains($0) }) } catch {
      dependencies.logger.error("not exposed", metadata: ["problem": "\(error)"])
    }
  }

  /// Removes addresses from weft0 and logs any failure.
  private func remove(_ prefixes: [IPv4Prefix]) {
    exposed.removeAll(where: prefixes.contains)
    guard let end = pair?.host else { return }
    for prefix in prefixes {
      do { try dependencies.host.take(prefix, from: end) } catch {
        dependencies.logger.error("not hidden", metadata: ["problem": "\(error)"])
      }
    }
  }

  // MARK: Subnets outside the allocation range

  private func collision(with prefix: IPv4Prefix) -> String? {
    collisions.first { $0.key.contains(prefix.address) }?.value
  }

  private func mayChangeCollisions(_ event: NetworkEvent) -> Bool {
    switch event {
    case .routeChanged(let route, _): outsideSubnets.contains(where: route.overlaps)
    // The kernel does not report the routes that it removes with a link or an address.
    case .linkChanged, .linkRemoved, .addressChanged: !collisions.isEmpty
    case .overflow: true
    case .neighbourChanged, .ruleChanged, .ipv6Changed: false
    }
  }

  /// Withdraws the addresses whose route would hide another route of the host, and restores those
  /// whose route no longer would. Addresses in the `former` subnets are removed for good.
  private func yieldToRoutes(leaving former: [IPv4Prefix] = [], _ outbox: inout EventOutbox) {
    var found: [IPv4Prefix: String] = collisions.filter { outsideSubnets.contains($0.key) }
    do throws(HostNetworkError) {
      if !outsideSubnets.isEmpty {
        found = try dependencies.host.routes(overlapping: outsideSubnets)
      }
    } catch {
      dependencies.logger.error("cannot read routes", metadata: ["problem": "\(error)"])
    }
    guard found != collisions || !former.isEmpty else { return }
    if found != collisions { outbox.emit(.routeCollisions(found)) }
    collisions = found
    let all: [IPv4Prefix] = exposed + withdrawn
    guard !all.isEmpty else { return }
    let obsolete: [IPv4Prefix] = all.filter { one in former.contains { $0.contains(one.address) } }
    withdrawn = []
    remove(obsolete)
    handle(.exposed(all.filter { !obsolete.contains($0) }), &outbox)
  }

  /// Emits `Event.overlayAddresses` if the addresses of weft0 changed.
  private func emitAddresses(_ outbox: inout EventOutbox) {
    let addresses: [IPv4Prefix] = prefixes
    guard addresses != reportedAddresses else { return }
    reportedAddresses = addresses
    outbox.emit(.overlayAddresses(addresses))
  }

  private func listen() {
    guard let end = pair?.host, listener?.interface != end.index else { return }
    do throws(HostNetworkError) {
      listener = try dependencies.host.openARPListener(on: end)
    } catch {
      listener = nil
      dependencies.logger.debug("cannot listen for ARP", metadata: ["problem": "\(error)"])
    }
  }

  /// Sends ARP probes. Without remote hosts (`hasRemoteHosts` is false), the timeout is zero.
  package func sendQuery(_ addresses: [IPv4Address], hasRemoteHosts: Bool) -> AddressProbe {
    listen()
    // Discard claims received before the probe.
    _ = listener?.claims(waitingFor: 0)
    for address in addresses { try? listener?.sendQuery(address) }
    let timeout = listener != nil && hasRemoteHosts ? HostPortController.timeout : .zero
    return AddressProbe(
      addresses: addresses, until: dependencies.clock().advanced(by: timeout))
  }

  /// Blocks until the probe's deadline and returns the first reply not from `mac`.
  package func answer(to question: AddressProbe, except mac: MACAddress?) -> ARPClaim? {
    guard let listener else { return nil }
    // Resend, in case the first probe or its reply was lost.
    for address in question.addresses { try? listener.sendQuery(address) }
    var left = Duration.zero
    repeat {
      left = max(.zero, dependencies.clock().duration(to: question.until))
      let claims = listener.claims(waitingFor: Int32(left / .milliseconds(1)))
      let answer = claims.first { question.addresses.contains($0.address) && $0.mac != mac }
      if let answer { return answer }
    } while left > .zero
    return nil
  }
}

// MARK: - Reports

extension HostPortController {
  /// Why the port is not open; nil if it is.
  package var report: String? { problem }

  /// A status message if IPv6 is configured but the overlay MTU is too small for it.
  package var ipv6Problem: String? {
    guard dependencies.prefix != nil, 1..<ContainerIPv6Prefix.mtuMin ~= overlayMTU else {
      return nil
    }
    return
      "IPv6 is disabled for containers: it needs an MTU of \(ContainerIPv6Prefix.mtuMin), and the "
      + "overlay has \(overlayMTU); raise overlay.mtu or remove ipam.ipv6_prefix"
  }

  package var interfaceName: String { pair?.host.name ?? "" }

  /// weft0, or nil while it is missing.
  package var link: Link? { pair?.host }

  /// Whether weft0 existed before this daemon started.
  package var wasReused: Bool { pair?.wasReused == true }

  /// The addresses that Weft has assigned to weft0.
  package var exposedAddresses: [IPv4Prefix] { exposed }

  package var mac: MACAddress? { pair?.host.mac }

  /// All IPv4 addresses of weft0, read from the kernel.
  package var addresses: [IPv4Address] { prefixes.map(\.address) }

  package var prefixes: [IPv4Prefix] {
    guard let index = pair?.host.index else { return [] }
    return (try? dependencies.host.addresses(of: index)) ?? []
  }
}
