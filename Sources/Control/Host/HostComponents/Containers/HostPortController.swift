// SPDX-License-Identifier: Apache-2.0

package import APICore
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
  private var audits = AuditSchedule()
  private var random: any RandomNumberGenerator & Sendable
  private var faults: PortFaultInjection
  /// The MAC address that full members expect of a limited host; nil on any other host.
  private let fixedMAC: MACAddress?
  /// Whether the name server has a macvlan on weft0.
  private let hasResolver: Bool
  private var overlayMTU = 0
  /// The weft0 veth pair; nil until it is set up and after its deletion.
  private var pair: HostVethPair?
  /// Why the port is not open; nil if it is.
  private var problem: String?
  /// The ARP socket on weft0; nil while weft0 is missing or the socket cannot be opened.
  private var listener: (any ARPListener)?
  private var neighbourTables = NeighbourTableWatch()

  package init(
    _ options: ControlPlaneOptions, random: any RandomNumberGenerator & Sendable,
    _ dependencies: Dependencies
  ) {
    self.dependencies = dependencies
    self.random = random
    fixedMAC = options.isLimited ? MACAddress.zero.withPrefix(options.macPrefix) : nil
    hasResolver = options.names != nil && options.mesh != nil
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
    audits.observe(event)
    switch event {
    case .underlay(let facts): overlayMTU = facts.overlayMTU
    case .faults(let wanted):
      faults.set(wanted)
      applyFaults()
    case .portOpened(.host, _): applyFaults()
    case .hostChanged(let events):
      if events.contains(where: isConcern) { track(&outbox) }
    case .portClosing(.host):
      dependencies.closePort(.host)
      track(&outbox)
    case .second:
      if audits.isDue || problem != nil { track(&outbox) }
      listen()
      let claims = listener?.claims(waitingFor: 0) ?? []
      if !claims.isEmpty { outbox.send(.containers(.claims(claims))) }
    case .minute: neighbourTables.record(dependencies.host.neighbourTables())
    default: break
    }
  }

  package func handle(_ request: HostPortRequest, _ outbox: inout EventOutbox) {
    switch request {
    case .transmit(let frames):
      listen()
      for frame in frames { try? listener?.send(frame) }
    case .groupsWanted:
      guard let groups = pair.flatMap({ try? dependencies.host.groups(of: $0.host) }) else { break }
      outbox.send(.listeners(.kernelGroups(.host, groups)))
    case .askFor(let addresses): for address in addresses { try? listener?.sendQuery(address) }
    }
  }

  private func isConcern(_ event: NetworkEvent) -> Bool {
    let ends = pair.map { [$0.host.index, $0.switchEnd.index] } ?? []
    return switch event {
    case .linkRemoved(let index, _): ends.contains(index)
    case .linkChanged(let link): ends.contains(link.index)
    case .overflow: true
    case .addressChanged, .neighbourChanged, .routeChanged, .ruleChanged, .filterChanged,
      .ipv6Changed:
      false
    }
  }

  /// Restores the port if its veth pair or BPF program is gone.
  private func track(_ outbox: inout EventOutbox) {
    let found = pair.flatMap { (try? dependencies.host.link(at: $0.switchEnd.index)) ?? nil }
    let own: Link? = pair.flatMap { (try? dependencies.host.link(at: $0.host.index)) ?? nil }
    if let own { reportFlags(of: own, &outbox) }
    let status = dependencies.engine.status(of: .host)
    if let found, let status, status.hasProgram(xdp: found.program?.identifier) { return }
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
      options.mac = fixedMAC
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
    reportFlags(of: found.host, &outbox)
    outbox.sendOncePublished(.hostAddresses(.linkReady(found.host)))
  }

  private func reportFlags(of link: Link, _ outbox: inout EventOutbox) {
    outbox.send(.listeners(.takesAllFloods(.host, link.takesAllFloods(hasMacvlan: hasResolver))))
  }

  private func applyFaults() {
    faults.apply(to: .host, configuredAs: FaultInjectionRule.host, interface: interfaceName)
  }

  // MARK: Address conflicts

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

  package var problems: [Problem] {
    neighbourTables.problems(dependencies.host.neighbourTables()).coded(.neighbourTableFull)
  }

  package var interfaceName: String { pair?.host.name ?? "" }

  /// weft0, or nil while it is missing.
  package var link: Link? { pair?.host }

  /// Whether weft0 existed before this daemon started.
  package var wasReused: Bool { pair?.wasReused == true }

  /// Describes weft0 as an attachment. Returns nil while it is missing.
  package func attachment(with exposed: [IPv4Prefix]) -> AttachmentReport? {
    guard let pair, let mac = pair.host.mac else { return nil }
    var report = AttachmentReport(
      hostInterface: pair.switchEnd.name, interface: pair.host.name, netns: AttachmentReport.host,
      mac: mac, addresses: exposed, state: .attached)
    report.mirror(in: dependencies.prefix)
    return report
  }

  package var mac: MACAddress? { pair?.host.mac }

  /// All IPv4 addresses of weft0, read from the kernel.
  package var addresses: [IPv4Address] { prefixes.map(\.address) }

  package var prefixes: [IPv4Prefix] {
    guard let index = pair?.host.index else { return [] }
    return (try? dependencies.host.addresses(of: index)) ?? []
  }
}
