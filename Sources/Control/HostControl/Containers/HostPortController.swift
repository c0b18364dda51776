// SPDX-License-Identifier: Apache-2.0

internal import Config
package import ControlEvents
package import ControlTypes
internal import Forwarding
package import HostNetwork
package import Inet
internal import Logging
package import Mesh
package import Reports

/// The host's own interface on the overlay, weft0, and the port behind it.
///
/// Owns the port `host`. As weft0 is on the segment of all containers, it is also where others are
/// asked for their addresses, and heard.
package final class HostPortController: Component {
  /// A question for addresses that are about to be used.
  package struct AddressProbe {
    /// The addresses.
    let addresses: [IPv4Address]
    /// Until when answers are waited for.
    let until: MeshInstant
  }

  /// How long an answer may take; an attachment is made meanwhile.
  private static let timeout = Duration.milliseconds(50)

  private let dependencies: Dependencies
  private var random: any RandomNumberGenerator & Sendable
  private var faults: PortFaultInjection
  private var overlayMTU = 0
  private var pair: HostVethPair?
  private var problem: String?
  /// Addresses that the host was given and gets again whenever weft0 is made anew.
  private var exposed: [IPv4Prefix] = []
  /// The addresses of weft0 that others know of.
  private var reportedAddresses: [IPv4Address] = []
  /// Hears who has which address; nil while weft0 is missing.
  private var listener: (any ARPListener)?

  package init(
    _ options: ControlPlaneOptions, random: any RandomNumberGenerator & Sendable,
    _ dependencies: Dependencies
  ) {
    self.dependencies = dependencies
    self.random = random
    faults = PortFaultInjection(options.config.faults, dependencies)
  }

  /// Opens the port, on a pair that is made if it is not there.
  package func open(overlayMTU: Int, _ outbox: inout EventOutbox) throws(ControlPlaneError) {
    self.overlayMTU = overlayMTU
    try open(&outbox)
  }

  /// Deletes the pair.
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
      emitAddresses(&outbox)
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
    case .addressChanged, .neighbourChanged, .routeChanged, .ipv6Changed: false
    }
  }

  /// Compares the port with what is there now, and does what is missing.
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
      // A pair that was there may carry frames of the host already.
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
    outbox.emit(.hostStation(mac))
    outbox.sendOncePublished(.hostPort(.exposed(exposed)))
  }

  private func applyFaults() {
    faults.apply(to: .host, configuredAs: FaultInjectionRule.host, interface: interfaceName)
  }

  // MARK: Addresses

  /// Gives the host addresses, for as long as weftd serves it.
  package func expose(_ prefixes: [IPv4Prefix]) throws(ControlPlaneError) {
    guard let end = pair?.host else { throw .host(.interfaceMissing(name: "weft0")) }
    for prefix in prefixes where !addresses.contains(prefix.address) {
      do { try dependencies.host.give(prefix, to: end) } catch { throw .host(error) }
      dependencies.logger.info("exposed", metadata: ["address": "\(prefix)"])
    }
    exposed += prefixes.filter { !exposed.contains($0) }
  }

  /// Takes addresses from the host, all that it was given if none is named; returns which.
  package func hide(_ prefixes: [IPv4Prefix]) throws(ControlPlaneError) -> [IPv4Prefix] {
    let hidden =
      prefixes.isEmpty
      ? exposed : exposed.filter { one in prefixes.contains { $0.address == one.address } }
    guard !hidden.isEmpty || prefixes.isEmpty else {
      throw .request(
        RequestError(
          "\(prefixes[0].address) was not given to this host by `weft expose`",
          accepted: "an exposed address, or none for all"))
    }
    for prefix in hidden {
      if let end = pair?.host {
        do { try dependencies.host.take(prefix, from: end) } catch { throw .host(error) }
      }
      exposed.removeAll { $0 == prefix }
    }
    return hidden
  }

  /// The host as if it were a container; nil while weft0 is missing.
  package var attachment: AttachmentReport? {
    guard let pair, let mac = pair.host.mac else { return nil }
    var report = AttachmentReport(
      hostInterface: pair.switchEnd.name, interface: pair.host.name, netns: AttachmentReport.host,
      mac: mac, addresses: exposed, state: .attached)
    report.mirror(in: dependencies.prefix)
    return report
  }

  /// Gives the host again what it had.
  private func exposeAgain(_ prefixes: [IPv4Prefix]) {
    do throws(ControlPlaneError) { try expose(prefixes) } catch {
      dependencies.logger.error("not exposed", metadata: ["problem": "\(error)"])
    }
  }

  /// Tells others if the host has other addresses than they know.
  private func emitAddresses(_ outbox: inout EventOutbox) {
    let addresses = addresses
    guard addresses != reportedAddresses else { return }
    reportedAddresses = addresses
    outbox.emit(.overlayAddresses(addresses))
  }

  private func listen() {
    guard let end = pair?.host, listener?.interface != end.index else { return }
    do throws(HostNetworkError) {
      listener = try dependencies.host.listenToAddresses(on: end)
    } catch {
      listener = nil
      dependencies.logger.debug("cannot listen for ARP", metadata: ["problem": "\(error)"])
    }
  }

  /// Asks everybody on the overlay for addresses; there is nothing to wait for if nobody `exists`.
  package func sendQuery(_ addresses: [IPv4Address], isAnybodyThere: Bool) -> AddressProbe {
    listen()
    // What was said before is no answer.
    _ = listener?.claims(waitingFor: 0)
    for address in addresses { try? listener?.sendQuery(address) }
    let timeout = listener != nil && isAnybodyThere ? HostPortController.timeout : .zero
    return AddressProbe(
      addresses: addresses, until: dependencies.clock().advanced(by: timeout))
  }

  /// Who other than `mac` has answered by now, or does in what is left of the time.
  package func answer(to question: AddressProbe, except mac: MACAddress?) -> ARPClaim? {
    guard let listener else { return nil }
    // The first question, or its answer, may have been lost.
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

  /// Why containers get no addresses of IPv6 although there is a prefix; nil if they do.
  package var ipv6Problem: String? {
    guard dependencies.prefix != nil, 1..<ClusterPrefix.mtuMin ~= overlayMTU else { return nil }
    return
      "IPv6 is disabled for containers: it needs an MTU of \(ClusterPrefix.mtuMin), and the "
      + "overlay has \(overlayMTU); raise overlay.mtu or remove ipam.ipv6_prefix"
  }

  /// The name of the host's end, or nothing while there is none.
  package var interfaceName: String { pair?.host.name ?? "" }

  /// Whether the pair was there before this process.
  package var wasReused: Bool { pair?.wasReused == true }

  /// What it was given.
  package var exposedAddresses: [IPv4Prefix] { exposed }

  /// The hardware address of the host's end; nil while there is none.
  package var mac: MACAddress? { pair?.host.mac }

  /// The host's own addresses on the overlay.
  package var addresses: [IPv4Address] {
    guard let index = pair?.host.index else { return [] }
    return (try? dependencies.host.addresses(of: index).map(\.address)) ?? []
  }
}
