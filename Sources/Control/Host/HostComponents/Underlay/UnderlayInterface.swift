// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Config
internal import Forwarding
internal import HostNetwork
internal import Inet
internal import Logging
internal import Mesh

/// The underlay interface and its data plane port, which is opened if a BPF program can be
/// attached.
///
/// External changes are handled by reconciling the kernel's link state with the state in use.
struct UnderlayInterface {
  private let dependencies: Dependencies
  private var settings: UnderlaySettings
  /// The interface on which the underlay port is open; nil while the port is closed.
  private(set) var link: Link?
  private(set) var addresses = UnderlayAddresses() {
    didSet { mtu.onlyFamily = addresses.onlyFamily(settings) }
  }
  /// Whether the interface was up with a carrier and an address at the last check.
  private var wasUsable: Bool = false
  /// Whether the open port uses the tc programs, which do not depend on the number of queues.
  private var usesFastPath: Bool = false
  /// Whether the port that was opened last uses AF_XDP without zero-copy.
  private(set) var isXDPCopying: Bool = false
  private var refusal = UnderlayOpenFailure()
  /// The change in progress, during which the port counts as closed.
  private(set) var change: PortChange?
  private var backoff = ReopenBackoff()
  private var mtu = OverlayMTU()
  private var reception: UnderlayReception
  private var hostTap: UnderlayTap

  init(_ settings: UnderlaySettings, ports: [UInt16], _ dependencies: Dependencies) {
    self.settings = settings
    self.dependencies = dependencies
    reception = UnderlayReception(ports: ports, dependencies)
    hostTap = UnderlayTap(dependencies)
  }

  // MARK: Start

  /// Looks up the interface and derives the container MTU from it.
  mutating func find() throws(ControlPlaneError) -> Link? {
    let found: Link?
    do {
      try hostTap.make(settings)
      found = try settings.interface.flatMap { (name) throws(HostNetworkError) in
        try dependencies.host.link(named: name)
      }
      if let found { addresses.prefixes = try dependencies.host.underlayAddresses(of: found.index) }
    } catch {
      throw .host(error)
    }
    readRoutedAddresses()
    addresses.recordStart(hasInterface: settings.interface != nil)
    wasUsable = isUsable(found)
    mtu.settle(over: found, settings, dependencies.engine)
    return found
  }

  /// Opens the port if the interface is present and up. Otherwise `track` opens it later.
  mutating func begin(
    on found: Link?, at now: MeshInstant, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) {
    if let name = settings.interface, found == nil { return recordMissing(name) }
    // Wait for a link that is down, but fail at once if it can never support the required AF_XDP.
    let blocker: String? = found.flatMap {
      UnderlayModeSelector.blocker(toXDPOn: $0, isGeneric: settings.isXDPGeneric)
    }
    guard found?.isUp != false || settings.mode == .xdp && blocker != nil else { return }
    try open(found, mayBlock: true, at: now, &outbox)
  }

  /// Call after the port has been closed.
  mutating func end() { hostTap.remove(settings) }

  /// Applies reloaded settings.
  mutating func adopt(_ settings: UnderlaySettings) {
    if (settings.overlayMTU, settings.namesIPv6) != (
      self.settings.overlayMTU, self.settings.namesIPv6
    ) {
      mtu.invalidate()
    }
    self.settings = settings
    guard link != nil || refusal.socketReason != nil else { return }
    mtu.settleIfDue(over: configuredLink, settings, dependencies.engine)
  }

  // MARK: Reconciliation

  /// Whether `track` has something to retry, or must notice changes that cause no netlink event.
  var needsPolling: Bool { link == nil || !usesFastPath || reception.addressProblem != nil }

  /// Reconciles the port with the interface's current state.
  mutating func track(at now: MeshInstant, _ outbox: inout EventOutbox) {
    guard let name = settings.interface, change == nil else { return }
    let found: Link?
    do { found = try dependencies.host.link(named: name) } catch {
      dependencies.logger.warning("underlay", metadata: ["problem": "\(error)"])
      return
    }
    if let interruption = conditionInUse?.interruption(by: found.map(conditionWithQueues)) {
      return close(because: interruption, at: now, &outbox)
    }
    if settings.tapped != nil, found == nil || tap == nil {
      // The netlink event for the new tap triggers the next step.
      do { try hostTap.make(settings) } catch { record(problem: error.description) }
      return
    }
    use(found, named: name, at: now, &outbox)
    recordArrival(of: found, &outbox)
  }

  /// Adopts the link that currently has the configured name.
  private mutating func use(
    _ found: Link?, named name: String, at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
    backoff.record(index: found?.index.rawValue, isUp: found?.isUp ?? false)
    guard let found else { return recordMissing(name) }
    if link != nil {
      link = found
    } else if found.isUp {
      reopen(found, at: now, &outbox)
    } else {
      // Some drivers give zero-copy only to an interface that is up.
      refusal.problem = nil
    }
    readAddresses(of: found)
  }

  private mutating func reopen(_ found: Link, at now: MeshInstant, _ outbox: inout EventOutbox) {
    guard backoff.isOver(at: now.seconds) else { return recordPause(of: found) }
    do {
      try open(found, mayBlock: !usesXDP, at: now, &outbox)
    } catch {
      record(problem: error.description)
    }
  }

  /// Opens the port with a BPF program if the link and the configuration allow it, and otherwise
  /// falls back to kernel sockets. `found` is nil if no interface is configured.
  private mutating func open(
    _ found: Link?, mayBlock: Bool, at now: MeshInstant, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) {
    let blocker: String? = UnderlayModeSelector.blocker(
      mode: settings.mode, interface: found.map(\.facts),
      hasFastPath: dependencies.engine.kernelTable != nil, isGeneric: settings.isXDPGeneric)
    if let blocker {
      guard settings.mode != .xdp else { throw .underlayUnfit(blocker) }
      return useSockets(because: blocker, over: found)
    }
    guard let found else { return }
    do throws(ControlPlaneError) {
      try openPort(on: found, mayBlock: mayBlock, at: now, &outbox)
    } catch {
      try fallBack(after: error, on: found)
    }
  }

  private mutating func fallBack(
    after error: ControlPlaneError, on found: Link
  ) throws(ControlPlaneError) {
    guard settings.mode == .automatic else { throw error }
    let means: String = usesXDP ? "AF_XDP" : "tc"
    useSockets(because: "\(means) cannot be used on \(found.name): \(error)", over: found)
  }

  private var usesXDP: Bool {
    settings.tapped == nil && dependencies.engine.kernelTable?.hasTCUnderlay != true
  }

  /// Closes the port, to which no snapshot may forward any more.
  mutating func closePort(_ outbox: inout EventOutbox) {
    guard usesXDP else { return dependencies.closePort(.underlay) }
    change = PortChange(opening: nil, &outbox) { [dependencies] in
      dependencies.closePort(.underlay)
    }
  }

  /// Adopts the result of `change`. Returns false if the port could not be opened.
  mutating func finishChange(at now: MeshInstant, _ outbox: inout EventOutbox) -> Bool {
    guard let done: PortChange = change.take(), let found: Link = done.link else { return true }
    do throws(ControlPlaneError) {
      try finishOpening(of: found, failure: done.failure, at: now, &outbox)
    } catch {
      do { try fallBack(after: error, on: found) } catch { record(problem: error.description) }
      readAddresses(of: found)
      return false
    }
    emitAddresses()
    return true
  }

  private mutating func openPort(
    on found: Link, mayBlock: Bool, at now: MeshInstant, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) {
    let queues: QueueCounts
    let memif: (listener: MemifSocket, client: MemifConnection?)?
    do throws(HostNetworkError) {
      queues = try dependencies.host.queues(of: found)
      memif = try (settings.tapped?.socket).map { (path) throws(HostNetworkError) in
        try dependencies.listenForMemif(at: path, in: nil, named: HandedPorts.underlayName)
      }
    } catch {
      throw .host(error)
    }
    let socket: MemifSocket? = memif?.listener
    defer { withExtendedLifetime(socket) {} }
    var request = PortRequest(
      port: .underlay, kind: .underlay, interface: found.name,
      interfaceIndex: UInt32(found.index.rawValue), queues: queues,
      recount: dependencies.recount(found), frameLengthMax: found.mtu + 14,
      overlayAddresses: reception.overlayAddresses(among: addresses.prefixes, settings),
      securityAssociations: reception.associations, isRetry: backoff.isRetry,
      needsNative: settings.mode != .xdp && found.facts.needsNative)
    request.tag = settings.tapped?.vlan ?? 0
    if let socket { request.driver = .memif(listener: socket.descriptor) }
    if case .dpdk(var port)? = settings.tapped?.port {
      port.mac = settings.tapped?.mac
      request.driver = .dpdk(port)
    }
    if settings.tapped != nil { (request.interfaceIndex, request.tap) = (0, tap?.descriptor) }
    request.memifClient = memif?.client
    guard mayBlock else {
      change = PortChange(opening: found, &outbox) {
        [engine = dependencies.engine, request] () throws(EngineFailure) in
        try engine.openPort(request)
      }
      return
    }
    var failure: EngineFailure?
    do { try dependencies.engine.openPort(request) } catch { failure = error }
    try finishOpening(of: found, failure: failure, at: now, &outbox)
  }

  private mutating func finishOpening(
    of found: Link, failure: EngineFailure?, at now: MeshInstant, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) {
    if let failure {
      if failure.mayFollowAttach { backoff.begin(at: now.seconds) }
      throw .engine(failure)
    }
    if settings.tapped?.socket != nil {
      dependencies.inherited.finishMemif(named: HandedPorts.underlayName)
    }
    link = try hostTap.withOwnMAC(found)
    refusal = UnderlayOpenFailure()
    mtu.settleIfDue(over: found, settings, dependencies.engine)
    backoff.recordOpening(of: found.index.rawValue, at: now.seconds)
    outbox.emit(.portOpened(.underlay, receivesFloods: false))
    let status = dependencies.engine.status(of: .underlay)
    usesFastPath = status?.mode == .segments
    isXDPCopying = (status?.mode == .native || status?.mode == .generic) && status?.zeroCopy != true
    dependencies.logger.info(
      "underlay",
      metadata: [
        "interface": "\(found.name)", "mode": "\(status?.mode.rawValue ?? "")",
        "reason": "\(status?.reason ?? "")", "mtu": "\(found.mtu)", "overlay_mtu": "\(mtu.value)",
      ])
  }

  /// Falls back to kernel sockets and logs the reason once.
  private mutating func useSockets(because reason: String, over found: Link?) {
    refusal.problem = nil
    mtu.settleIfDue(over: found, settings, dependencies.engine)
    guard refusal.socketReason != reason else { return }
    refusal.socketReason = reason
    dependencies.logger.info(
      "underlay",
      metadata: [
        "interface": "\(found?.name ?? "")", "mode": "socket", "reason": "\(reason)",
        "mtu": "\(found?.mtu ?? 0)", "overlay_mtu": "\(mtu.value)",
      ])
  }

  private mutating func close(
    because reason: String, at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
    dependencies.logger.warning("underlay interrupted", metadata: ["reason": "\(reason)"])
    backoff.recordInterruption(at: now.seconds)
    link = nil
    reception.recordClosing()
    outbox.send(.tables(.portLeft(.underlay)))
    outbox.sendOncePublished(.event(.portClosing(.underlay)))
  }

  /// Reports that the port is in backoff, unless an error has already been reported.
  private mutating func recordPause(of found: Link) {
    guard refusal.socketReason == nil, refusal.problem == nil else { return }
    let reason = "AF_XDP on \(found.name) repeatedly failed right after starting"
    guard settings.mode == .automatic else { return record(problem: reason) }
    useSockets(because: reason, over: found)
  }

  private mutating func recordMissing(_ name: String) {
    record(
      problem:
        "interface \(name) is \(addresses.areAwaited ? "not there yet" : "gone"); waiting for it")
  }

  private mutating func record(problem: String) {
    refusal.socketReason = nil
    guard problem != refusal.problem else { return }
    refusal.problem = problem
    addresses.prefixes = []
    dependencies.logger.error("underlay", metadata: ["problem": "\(problem)"])
  }

  /// Redials peers when the interface becomes usable.
  ///
  /// Its first address also recomputes the container MTU, because late configuration, as at boot,
  /// may have changed the link MTU too.
  private mutating func recordArrival(of found: Link?, _ outbox: inout EventOutbox) {
    let isUsable: Bool = isUsable(found)
    if isUsable, !wasUsable { outbox.send(.peers(.reachable)) }
    wasUsable = isUsable
    guard let found, addresses.takeArrival() else { return }
    mtu.settle(over: found, settings, dependencies.engine)
    dependencies.logger.notice(
      "underlay has its address", metadata: ["interface": "\(found.name)", "mtu": "\(found.mtu)"])
  }

  private func isUsable(_ found: Link?) -> Bool {
    found.map { $0.isUp && $0.hasCarrier && !addresses.prefixes.isEmpty } == true && !lacksLink
  }

  /// Whether a memif or DPDK underlay has no link.
  private var lacksLink: Bool {
    settings.tapped != nil && dependencies.engine.status(of: .underlay)?.isLinkUp == false
  }

  // MARK: Receiving

  /// Sets the local UDP ports for tunnel packets.
  mutating func setPorts(_ ports: [UInt16]) {
    reception.ports = ports
    emitAddresses()
  }

  /// Moves reception to the kernel sockets for `reason`, or back to the port if nil.
  mutating func setReceptionBlocker(_ reason: String?) {
    let isNew = (reason == nil) != (reception.blocker == nil)
    reception.blocker = reason
    if isNew { emitAddresses() }
  }

  mutating func readRoutedAddresses() {
    addresses.routed = settings.interface.map { dependencies.host.routedAddresses(over: $0) } ?? []
  }

  /// The only address family in which hosts can be dialled, or nil for both.
  var onlyFamily: AddressFamily? {
    settings.listenAddress.isAny ? mtu.onlyFamily : settings.listenAddress.family
  }

  private mutating func readAddresses(of found: Link) {
    // If the link has just disappeared, the next event handles that.
    guard let prefixes = try? dependencies.host.underlayAddresses(of: found.index) else { return }
    guard prefixes != addresses.prefixes || reception.addressProblem != nil else { return }
    addresses.prefixes = prefixes
    emitAddresses()
  }

  /// Passes the current addresses and ports to the BPF program.
  private mutating func emitAddresses() {
    if link != nil { reception.installAddresses(among: addresses.prefixes, settings) }
  }

  /// Passes the inbound security associations to the BPF program; nil passes the last ones again.
  mutating func installAssociations(_ new: Set<InboundSAIdentifier>?) {
    if let new { reception.associations = new }
    reception.installAssociations(isPortOpen: link != nil)
  }
}

// MARK: - Reports

extension UnderlayInterface {
  var tap: Tap? { hostTap.tap }

  var areAssociationsInstalled: Bool { reception.areAssociationsInstalled }

  /// The MTU for newly attached containers.
  var overlayMTU: Int { mtu.value }

  /// How often an interface change has closed the port.
  var interruptionCount: UInt64 { backoff.interruptionCount }

  /// The usable underlay MTU, or nil if the interface is unconfigured or missing.
  var outerMTU: Int? {
    // Before Linux 6.6, AF_XDP cannot receive frames as long as a jumbo MTU allows.
    let lengthMax = dependencies.engine.underlayFrameLengthMax - UnderlayLinkState.headerLength
    return link.map { min($0.mtu, lengthMax) } ?? configuredLink?.mtu
  }

  /// Why nothing is sent directly while the port is closed.
  var directRefusal: String {
    settings.interface.map { "the underlay \($0) is not in use" }
      ?? "there is no underlay interface"
  }

  /// The configured interface, read from the kernel. Nil if unconfigured or missing.
  private var configuredLink: Link? {
    settings.interface.flatMap { (try? dependencies.host.link(named: $0)) ?? nil }
  }

  var status: UnderlayStatus {
    UnderlayStatus(
      settings: settings, link: configuredLink,
      port: change == nil ? dependencies.engine.status(of: .underlay) : nil,
      isChanging: change != nil, lacksLink: lacksLink, failure: refusal, addresses: addresses,
      reception: reception, mtu: mtu)
  }

  private var conditionInUse: UnderlayLinkState? {
    link.map {
      var condition = condition($0)
      // The tap's queues are unrelated to those of the memif client or NIC.
      guard settings.tapped == nil else { return condition }
      let status = dependencies.engine.status(of: .underlay)
      condition.program = status.flatMap { $0.programIdentifier > 0 ? $0.programIdentifier : nil }
      condition.queues = status?.queues
      return condition
    }
  }

  private func conditionWithQueues(_ link: Link) -> UnderlayLinkState {
    var condition = condition(link)
    // If the link has just disappeared, the next event handles that.
    condition.queues = try? dependencies.host.queues(of: link)
    return condition
  }

  private func condition(_ link: Link) -> UnderlayLinkState {
    UnderlayLinkState(link, program: usesFastPath ? nil : link.program?.identifier)
  }
}
