// SPDX-License-Identifier: Apache-2.0

internal import Components
internal import Config
package import Forwarding
package import ForwardingAPI
internal import HostAPI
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
  private var addresses = Addresses() {
    didSet {
      let routable: [UnderlayAddress] = ownAddresses.filter { !$0.isAuxiliary }
      let usesAll: Bool = routable.isEmpty || settings.namesAuxiliaryAddress
      let families: Set<AddressFamily> = Set((usesAll ? ownAddresses : routable).map(\.family))
      mtu.onlyFamily = families.count == 1 ? families.first : nil
    }
  }
  /// The loopback's addresses that are routed over the interface.
  private var routedAddresses: [UnderlayAddress] = []
  /// Whether the open port uses the tc programs, which do not depend on the number of queues.
  private var usesFastPath: Bool = false
  private var refusal = OpenFailure()
  /// The change in progress, during which the port counts as closed.
  private(set) var change: PortChange?
  private var backoff = ReopenBackoff()
  private var mtu = OverlayMTU()
  /// The local UDP ports for tunnel packets.
  private var ports: [UInt16] = []
  /// Why tunnel packets are received through kernel sockets although the port is open, if they are.
  private var receptionBlocker: String?
  /// The inbound security associations.
  var encryptedPackets: Set<InboundSAIdentifier> = []
  /// Whether the port's BPF program has the current security associations.
  private(set) var areAssociationsInstalled = true
  /// The tap that represents a memif or DPDK underlay to the kernel.
  private(set) var tap: Tap?

  private struct Addresses {
    var prefixes: [UnderlayPrefix] = []
    /// Whether the interface has had no address since startup, as during boot.
    var areAwaited = false
    /// Whether the container MTU was derived before the interface had a routable address.
    var lackedRoutable = false
    /// Whether the interface was up with a carrier and an address at the last check.
    var wereUsable = false
    /// The error from passing the addresses to the BPF program, if any.
    var problem: String?
  }

  /// Why the port is not open.
  private struct OpenFailure {
    /// The reason for falling back to kernel sockets, if they are used.
    var socketReason: String?
    /// The error to report in the status, if any.
    var problem: String?
  }

  init(_ settings: UnderlaySettings, ports: [UInt16], _ dependencies: Dependencies) {
    self.settings = settings
    self.ports = ports
    self.dependencies = dependencies
  }

  // MARK: Start

  /// Looks up the interface and derives the container MTU from it.
  mutating func find() throws(ControlPlaneError) -> Link? {
    let found: Link?
    do {
      try makeTap()
      found = try settings.interface.flatMap { (name) throws(HostNetworkError) in
        try dependencies.host.link(named: name)
      }
      if let found { addresses.prefixes = try dependencies.host.underlayAddresses(of: found.index) }
    } catch {
      throw .host(error)
    }
    readRoutedAddresses()
    addresses.areAwaited = settings.interface != nil && addresses.prefixes.isEmpty
    addresses.lackedRoutable = lacksRoutableAddress
    addresses.wereUsable = isUsable(found)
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

  /// Inherits, creates or recreates the tap of a memif or DPDK underlay.
  private mutating func makeTap() throws(HostNetworkError) {
    guard let tapped = settings.tapped, let name = settings.interface else { return }
    tap = nil
    let options = Tap.Options(
      name: name, address: tapped.address, mac: tapped.firstMAC, mtu: tapped.mtu)
    if let released: Tap.Released = dependencies.inherited.takeTap() {
      do { try released.snapshot?.restore() } catch {
        dependencies.logger.error(
          "\(name) is not as it was before the handover; check its addresses and routes",
          metadata: ["problem": "\(error)"])
      }
      tap = try Tap.adopt(released, options)
    }
    if tap == nil { tap = try dependencies.host.makeTap(options) }
  }

  /// Removes the tap and the memif socket after the port has been closed.
  mutating func end() {
    guard tap.take() != nil else { return }
    dependencies.removeSocket(settings.tapped?.socket)
  }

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
  var needsPolling: Bool { link == nil || !usesFastPath || addresses.problem != nil }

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
      do { try makeTap() } catch { record(problem: error.description) }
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
      overlayAddresses: overlayAddresses,
      securityAssociations: encryptedPackets, isRetry: backoff.isRetry,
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
    link = try withOwnMAC(found)
    refusal = OpenFailure()
    mtu.settleIfDue(over: found, settings, dependencies.engine)
    backoff.recordOpening(of: found.index.rawValue, at: now.seconds)
    outbox.emit(.portOpened(.underlay, receivesFloods: false))
    let status = dependencies.engine.status(of: .underlay)
    usesFastPath = status?.mode == .segments
    dependencies.logger.info(
      "underlay",
      metadata: [
        "interface": "\(found.name)", "mode": "\(status?.mode.rawValue ?? "")",
        "reason": "\(status?.reason ?? "")", "mtu": "\(found.mtu)", "overlay_mtu": "\(mtu.value)",
      ])
  }

  /// Gives the tap the NIC's MAC address, as switches and clouds may reject others. Closes the port
  /// on failure.
  private func withOwnMAC(_ found: Link) throws(ControlPlaneError) -> Link {
    guard let tap, let mac = dependencies.engine.status(of: .underlay)?.mac, mac != found.mac else {
      return found
    }
    do throws(HostNetworkError) {
      try tap.setMAC(mac)
      return try dependencies.host.link(at: found.index) ?? found
    } catch {
      dependencies.closePort(.underlay)
      throw .host(error)
    }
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
    addresses.problem = nil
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
    let wasUsable = addresses.wereUsable
    addresses.wereUsable = isUsable(found)
    if addresses.wereUsable, !wasUsable { outbox.send(.peers(.reachable)) }
    guard let found, !addresses.prefixes.isEmpty,
      addresses.areAwaited || addresses.lackedRoutable && !lacksRoutableAddress
    else { return }
    (addresses.areAwaited, addresses.lackedRoutable) = (false, lacksRoutableAddress)
    mtu.settle(over: found, settings, dependencies.engine)
    dependencies.logger.notice(
      "underlay has its address", metadata: ["interface": "\(found.name)", "mtu": "\(found.mtu)"])
  }

  private var lacksRoutableAddress: Bool { ownAddresses.allSatisfy(\.isAuxiliary) }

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
    self.ports = ports
    emitAddresses()
  }

  /// Moves reception to the kernel sockets for `reason`, or back to the port if nil.
  mutating func setReceptionBlocker(_ reason: String?) {
    let isNew = (reason == nil) != (receptionBlocker == nil)
    receptionBlocker = reason
    if isNew { emitAddresses() }
  }

  var networks: [UnderlayPrefix] { addresses.prefixes }

  var ownAddresses: [UnderlayAddress] { addresses.prefixes.map(\.address) }

  /// The addresses at which other hosts should reach this one.
  var advertisedAddresses: [UnderlayAddress] {
    let replaced: [AddressFamily] = routedAddresses.map(\.family)
    return routedAddresses + ownAddresses.filter { !replaced.contains($0.family) }
  }

  mutating func readRoutedAddresses() {
    routedAddresses = settings.interface.map { dependencies.host.routedAddresses(over: $0) } ?? []
  }

  /// The only address family in which hosts can be dialled, or nil for both.
  var onlyFamily: AddressFamily? {
    settings.listenAddress.isAny ? mtu.onlyFamily : settings.listenAddress.family
  }

  /// The addresses and ports at which the BPF program intercepts tunnel packets.
  private var overlayAddresses: [UnderlaySocketAddress] {
    receptionBlocker == nil ? settings.overlayAddresses(addresses.prefixes, ports: ports) : []
  }

  private mutating func readAddresses(of found: Link) {
    // If the link has just disappeared, the next event handles that.
    guard let prefixes = try? dependencies.host.underlayAddresses(of: found.index) else { return }
    guard prefixes != addresses.prefixes || addresses.problem != nil else { return }
    addresses.prefixes = prefixes
    emitAddresses()
  }

  /// Passes the current addresses and ports to the BPF program.
  private mutating func emitAddresses() {
    let before = addresses.problem
    addresses.problem = nil
    guard link != nil else { return }
    do throws(EngineFailure) {
      try dependencies.engine.setOverlayAddresses(overlayAddresses, port: .underlay)
      let text = addresses.prefixes.map(\.description).joined(separator: " ")
      dependencies.logger.info("underlay addresses", metadata: ["addresses": "\(text)"])
    } catch {
      addresses.problem = error.description
      if before != addresses.problem {
        dependencies.logger.error("underlay addresses", metadata: ["problem": "\(error)"])
      }
    }
  }

  /// Passes the inbound security associations to the BPF program.
  mutating func emitEncryptedPackets() {
    let wereKnown = areAssociationsInstalled
    // A closed port receives them when it is opened.
    areAssociationsInstalled = true
    guard link != nil else { return }
    do throws(EngineFailure) {
      try dependencies.engine.setSecurityAssociations(encryptedPackets, port: .underlay)
    } catch {
      areAssociationsInstalled = false
      if wereKnown {
        dependencies.logger.error(
          "cannot receive encrypted packets", metadata: ["problem": "\(error)"])
      }
    }
  }
}

// MARK: - Reports

extension UnderlayInterface {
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

  /// Why the port is closed, leaving only kernel sockets, or nil if it is open.
  var refusalReason: String? {
    guard link == nil else { return nil }
    return refusal.socketReason ?? refusal.problem
      ?? "\(settings.interface ?? "the interface") is down"
  }

  /// Returns the underlay status and problems. `longestMTU` is the largest container MTU.
  func report(longestMTU: Int) -> (underlay: UnderlayReport, problems: [Problem]) {
    let found = configuredLink
    let status = change == nil ? dependencies.engine.status(of: .underlay) : nil
    let isServed = status != nil || refusal.socketReason != nil
    let state: UnderlayReport.State =
      if let found {
        if !found.isUp || !found.hasCarrier || lacksLink {
          .down
        } else {
          isServed ? .up : .closed
        }
      } else {
        settings.interface == nil ? .up : .missing
      }
    let direct: UnderlayReport.UnderlayIOMethod =
      settings.tapped != nil
      ? settings.mode == .dpdk ? .dpdk : .memif : status?.mode == .segments ? .segments : .xdp
    var report = UnderlayReport(
      interface: settings.interface, method: refusal.socketReason == nil ? direct : .socket,
      methodReason: refusal.socketReason ?? "", mode: status.map { PortIOMode($0.mode) },
      reason: status.map { receptionBlocker ?? $0.reason }
        ?? (change == nil || isServed ? "" : "reopening"),
      zeroCopy: status?.zeroCopy ?? false,
      mtu: UInt32(clamping: found?.mtu ?? 0), addresses: addresses.prefixes.compactMap(\.ipv4),
      vxlanPort: settings.vxlanPort, state: state)
    let ipv6: [UnderlayPrefix] = addresses.prefixes.filter(\.address.isIPv6)
    if !ipv6.isEmpty { report.ipv6Addresses = ipv6 }
    report.vlan = settings.tapped?.vlan
    if !routedAddresses.isEmpty { report.routedAddresses = routedAddresses }
    if case .dpdk(let port)? = settings.tapped?.port, let bond: DPDKBond = port.bond {
      report.bond = BondReport(
        mode: bond.mode.rawValue, members: status?.members.map(\.report) ?? [])
    }
    let ofMembers: [Problem] = status?.members.compactMap(\.problem) ?? []
    return (report, problems(found, longestMTU: longestMTU) + ofMembers)
  }

  private func problems(_ found: Link?, longestMTU: Int) -> [Problem] {
    let present = found.map {
      var condition = condition($0)
      condition.owner = owner(of: $0)
      return condition.problems(
        addresses: addresses.prefixes + routedAddresses.map { UnderlayPrefix($0, clamping: 128) },
        overlayMTU: max(mtu.value, longestMTU),
        isEncrypted: settings.isEncrypted, isIPv6: mtu.isForIPv6(settings))
    }
    let link: String? = lacksLink ? settings.tapped?.linkProblem : nil
    let own: [Problem] = Problem.present([
      .underlayUnusable: refusal.problem, .underlayAddress: addresses.problem,
      .listenAddressMissing: settings.listenProblem(dependencies.host), .underlayDown: link,
    ])
    return own + (present ?? [])
  }

  /// Returns the link's master, such as a bridge or bond, if it has one.
  private func owner(of link: Link) -> MasterInterface? {
    guard let index = link.masterIndex,
      let master = (try? dependencies.host.link(at: index)) ?? nil
    else { return nil }
    return MasterInterface(kind: master.kind, name: master.name)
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
    UnderlayLinkState(
      name: link.name, index: link.index.rawValue, mtu: link.mtu,
      program: usesFastPath ? nil : link.program?.identifier, isUp: link.isUp,
      hasCarrier: link.hasCarrier)
  }
}

extension PortIOMode {
  package init(_ mode: PortMode) {
    self =
      switch mode {
      case .native: .native
      case .generic: .generic
      case .sockets: .sockets
      case .segments: .segments
      case .memif: .memif
      case .dpdk: .dpdk
      }
  }
}
