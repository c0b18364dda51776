// SPDX-License-Identifier: Apache-2.0

internal import Config
internal import ControlEvents
internal import ControlTypes
package import Forwarding
internal import HostNetwork
internal import Inet
internal import Logging
internal import Mesh
package import Reports

/// The interface to the other hosts and the port on it, which is used where it can carry a program.
///
/// What others do to the interface is followed by comparing: what is there with what is in use.
struct UnderlayInterface {
  private let dependencies: Dependencies
  private var settings: UnderlaySettings
  /// The interface that the port is open on; nil while it is open on none.
  private(set) var link: Link?
  private var addresses = Addresses() {
    didSet {
      let families: Set<AddressFamily> = Set(addresses.prefixes.map(\.address.family))
      mtu.onlyFamily = families.count == 1 ? families.first : nil
    }
  }
  private var refusal = OpenFailure()
  private var pause = ReopenBackoff()
  private var mtu = OverlayMTU()
  /// The UDP ports that outer packets for us come to.
  private var ports: [UInt16] = []
  /// Why the kernel's sockets get all of them although the port is open; nil if they do not.
  private var receptionBlocker: String?
  /// The ESP packets that are for us.
  private var encryptedPackets: Set<SecurityAssociation> = []
  /// Whether the port's program knows them.
  private(set) var areEncryptedPacketsKnown = true
  /// The interface itself, if the kernel does not see the underlay.
  private var tap: Tap?

  /// The interface's own addresses.
  private struct Addresses {
    var prefixes: [UnderlayPrefix] = []
    /// Whether there was none since the start, as at boot.
    var areAwaited = false
    /// Whether the interface was up and had a carrier and an address when it was last looked at.
    var wereUsable = false
    /// Why packets to them are not handed over; nil if they are.
    var problem: String?
  }

  /// Why the port is not open.
  private struct OpenFailure {
    /// Why the kernel's sockets do its work; nil if they do not.
    var socketReason: String?
    /// What is wrong; nil if nothing is.
    var problem: String?
  }

  init(_ settings: UnderlaySettings, ports: [UInt16], _ dependencies: Dependencies) {
    self.settings = settings
    self.ports = ports
    self.dependencies = dependencies
  }

  // MARK: Start

  /// Finds the interface; the MTU of containers follows from it.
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
    addresses.areAwaited = settings.interface != nil && addresses.prefixes.isEmpty
    addresses.wereUsable = isUsable(found)
    mtu.settle(over: found, settings, dependencies.engine)
    return found
  }

  /// Begins to use it, or to wait until it is there and up.
  mutating func begin(
    on found: Link?, at now: MeshInstant, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) {
    if let name = settings.interface, found == nil { return recordMissing(name) }
    // What is down may come up, but what cannot go through AF_XDP never will.
    let isUnfit = found.flatMap { UnderlayModeSelector.blocker(toXDPOn: $0) } != nil
    guard found?.isUp != false || settings.mode == .xdp && isUnfit else { return }
    try open(found, at: now, &outbox)
  }

  /// Makes the interface that stands for the underlay, in the place of one that is gone.
  private mutating func makeTap() throws(HostNetworkError) {
    guard let tapped = settings.tapped, let name = settings.interface else { return }
    tap = nil
    tap = try dependencies.host.makeTap(
      Tap.Options(name: name, address: tapped.address, mac: tapped.firstMAC, mtu: tapped.mtu))
  }

  /// Removes what stands for an underlay that is closed.
  mutating func end() {
    guard tap.take() != nil else { return }
    dependencies.removeSocket(settings.tapped?.socket)
  }

  /// Takes over what a reload can change.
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

  // MARK: Following it

  /// Compares the interface in use with what is there now, and does what is missing.
  mutating func track(at now: MeshInstant, _ outbox: inout EventOutbox) {
    guard let name = settings.interface else { return }
    let found: Link?
    do { found = try dependencies.host.link(named: name) } catch {
      dependencies.logger.warning("underlay", metadata: ["problem": "\(error)"])
      return
    }
    if let interruption = conditionInUse?.interruption(by: found.map(conditionWithQueues)) {
      return close(because: interruption, at: now, &outbox)
    }
    if settings.tapped != nil, found == nil || tap == nil {
      // The kernel tells of the new one, which is used then.
      do { try makeTap() } catch { record(problem: error.description) }
      return
    }
    use(found, named: name, at: now, &outbox)
    recordArrival(of: found, &outbox)
  }

  /// Uses what has the interface's name now.
  private mutating func use(
    _ found: Link?, named name: String, at now: MeshInstant, _ outbox: inout EventOutbox
  ) {
    pause.record(index: found?.index.rawValue, isUp: found?.isUp ?? false)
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
    guard pause.isOver(at: now.seconds) else { return recordPause(of: found) }
    do {
      try open(found, at: now, &outbox)
    } catch {
      record(problem: error.description)
    }
  }

  /// Begins to use an interface, nil if none is configured: by a program if it can carry one and
  /// the configuration allows it, else through the kernel's sockets.
  private mutating func open(
    _ found: Link?, at now: MeshInstant, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) {
    let blocker: String? = UnderlayModeSelector.blocker(
      mode: settings.mode, interface: found.map(\.facts),
      hasFastPath: dependencies.engine.kernelTable != nil)
    if let blocker {
      guard settings.mode != .xdp else { throw .underlayUnfit(blocker) }
      return useSockets(because: blocker, over: found)
    }
    guard let found else { return }
    do throws(ControlPlaneError) {
      try openPort(on: found, at: now, &outbox)
    } catch {
      guard settings.mode == .automatic else { throw error }
      useSockets(
        because: "AF_XDP cannot be used on \(found.name): \(error.description)", over: found)
    }
  }

  private mutating func openPort(
    on found: Link, at now: MeshInstant, _ outbox: inout EventOutbox
  ) throws(ControlPlaneError) {
    let queues: QueueCounts
    let socket: MemifSocket?
    do throws(HostNetworkError) {
      queues = try dependencies.host.queues(of: found)
      socket = try (settings.tapped?.socket).map { (path) throws(HostNetworkError) in
        try dependencies.host.listen(at: path, in: nil)
      }
    } catch {
      throw .host(error)
    }
    defer { withExtendedLifetime(socket) {} }
    var request = PortRequest(
      port: .underlay, kind: .underlay, interface: found.name,
      interfaceIndex: UInt32(found.index.rawValue), queues: queues,
      recount: dependencies.recount(found), frameLengthMax: found.mtu + 14,
      overlayAddresses: overlayAddresses,
      securityAssociations: encryptedPackets, isRetry: pause.isRetry,
      needsNative: settings.mode != .xdp && found.facts.needsNative)
    if let socket { request.driver = .memif(listener: socket.descriptor) }
    if case .dpdk(let device)? = settings.tapped?.port {
      var port = DPDKPort(device, wantsTSO: false)
      port.mac = settings.tapped?.mac
      request.driver = .dpdk(port)
    }
    if settings.tapped != nil { (request.interfaceIndex, request.tap) = (0, tap?.descriptor) }
    do {
      try dependencies.engine.openPort(request)
    } catch {
      if error.mayFollowAttach { pause.begin(at: now.seconds) }
      throw .engine(error)
    }
    link = try withOwnMAC(found)
    refusal = OpenFailure()
    mtu.settleIfDue(over: found, settings, dependencies.engine)
    pause.recordOpening(of: found.index.rawValue, at: now.seconds)
    outbox.emit(.portOpened(.underlay, receivesFloods: false))
    let status = dependencies.engine.status(of: .underlay)
    dependencies.logger.info(
      "underlay",
      metadata: [
        "interface": "\(found.name)", "mode": "\(status?.mode.rawValue ?? "")",
        "reason": "\(status?.reason ?? "")", "mtu": "\(found.mtu)", "overlay_mtu": "\(mtu.value)",
      ])
  }

  /// Gives the tap the hardware address of the NIC that it stands for, as switches and clouds may
  /// take no other; the port is closed if that fails.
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

  /// Has the kernel's sockets do what the port would.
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
    pause.recordInterruption(at: now.seconds)
    link = nil
    addresses.problem = nil
    outbox.send(.tables(.portLeft(.underlay)))
    outbox.sendOncePublished(.event(.portClosing(.underlay)))
  }

  /// Says why an interface is left alone, unless that was said when it could not be opened.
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

  /// Does what is due when the interface comes, or comes back: peers are dialled at once.
  ///
  /// With its first address the MTU of containers is settled anew: who gives it one late, as at
  /// boot, may have changed its MTU as well.
  private mutating func recordArrival(of found: Link?, _ outbox: inout EventOutbox) {
    let wasUsable = addresses.wereUsable
    addresses.wereUsable = isUsable(found)
    if addresses.wereUsable, !wasUsable { outbox.send(.peers(.reachable)) }
    guard addresses.areAwaited, let found, !addresses.prefixes.isEmpty else { return }
    addresses.areAwaited = false
    mtu.settle(over: found, settings, dependencies.engine)
    dependencies.logger.notice(
      "underlay has its address", metadata: ["interface": "\(found.name)", "mtu": "\(found.mtu)"])
  }

  private func isUsable(_ found: Link?) -> Bool {
    found.map { $0.isUp && $0.hasCarrier && !addresses.prefixes.isEmpty } == true && !lacksLink
  }

  /// Whether the kernel does not see it, and nobody is at its other end.
  private var lacksLink: Bool {
    settings.tapped != nil && dependencies.engine.status(of: .underlay)?.isLinkUp == false
  }

  // MARK: What comes in

  /// Outer packets for us come to these UDP ports from now on.
  mutating func setPorts(_ ports: [UInt16]) {
    self.ports = ports
    emitAddresses()
  }

  /// For a reason, the port leaves them to the kernel's sockets from now on; with nil it takes
  /// them.
  mutating func setReceptionBlocker(_ reason: String?) {
    let isNew = (reason == nil) != (receptionBlocker == nil)
    receptionBlocker = reason
    if isNew { emitAddresses() }
  }

  /// Its own addresses.
  var ownAddresses: [UnderlayAddress] { addresses.prefixes.map(\.address) }

  /// The family in which other hosts can be dialled, if not in both.
  var onlyFamily: AddressFamily? {
    settings.socketAddress.isAny ? mtu.onlyFamily : settings.socketAddress.family
  }

  /// Where the port takes outer packets.
  private var overlayAddresses: [UnderlaySocketAddress] {
    receptionBlocker == nil ? settings.overlayAddresses(addresses.prefixes, ports: ports) : []
  }

  /// These ESP packets are for us from now on.
  mutating func setEncryptedPackets(_ associations: Set<SecurityAssociation>) {
    encryptedPackets = associations
    emitEncryptedPackets()
  }

  private mutating func readAddresses(of found: Link) {
    // It may be gone by now, which the next event tells.
    guard let prefixes = try? dependencies.host.underlayAddresses(of: found.index) else { return }
    guard prefixes != addresses.prefixes || addresses.problem != nil else { return }
    addresses.prefixes = prefixes
    emitAddresses()
  }

  /// Has the port's program hand over what is for us now.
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

  /// Has the port's program hand over the ESP packets that there are keys for.
  mutating func emitEncryptedPackets() {
    let wereKnown = areEncryptedPacketsKnown
    // Whoever opens the port tells them at once.
    areEncryptedPacketsKnown = true
    guard link != nil else { return }
    do throws(EngineFailure) {
      try dependencies.engine.setSecurityAssociations(encryptedPackets, port: .underlay)
    } catch {
      areEncryptedPacketsKnown = false
      if wereKnown {
        dependencies.logger.error(
          "cannot receive encrypted packets", metadata: ["problem": "\(error)"])
      }
    }
  }
}

// MARK: - Reports

extension UnderlayInterface {
  /// What containers get that are attached now, in bytes.
  var overlayMTU: Int { mtu.value }

  /// Times that it could not be used for a while.
  var interruptionCount: UInt64 { pause.interruptionCount }

  /// What it carries, in bytes; nil if none is configured or it is missing.
  var outerMTU: Int? {
    // Before Linux 6.6 AF_XDP takes less than a large MTU allows.
    let lengthMax = dependencies.engine.underlayFrameLengthMax - UnderlayLinkState.headerLength
    return link.map { min($0.mtu, lengthMax) } ?? configuredLink?.mtu
  }

  /// Why nothing is sent directly while the port is closed.
  var directRefusal: String {
    settings.interface.map { "the underlay \($0) is not in use" }
      ?? "there is no underlay interface"
  }

  /// The interface the configuration names as it is now; nil if it names none or there is none.
  private var configuredLink: Link? {
    settings.interface.flatMap { (try? dependencies.host.link(named: $0)) ?? nil }
  }

  /// Why nothing goes through AF_XDP now, so that other hosts are reached through the kernel's
  /// sockets if at all; nil if the port is open.
  var refusalReason: String? {
    guard link == nil else { return nil }
    return refusal.socketReason ?? refusal.problem
      ?? "\(settings.interface ?? "the interface") is down"
  }

  /// How it is now, and what is wrong, a sentence each, for containers with up to `longestMTU`.
  func report(longestMTU: Int) -> (underlay: UnderlayReport, problems: [String]) {
    let found = configuredLink
    let status = dependencies.engine.status(of: .underlay)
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
    let direct: UnderlayReport.Method =
      settings.tapped != nil
      ? settings.mode == .dpdk ? .dpdk : .memif : status?.mode == .segments ? .segments : .xdp
    var report = UnderlayReport(
      interface: settings.interface, method: refusal.socketReason == nil ? direct : .socket,
      methodReason: refusal.socketReason ?? "", mode: status.map { ProgramMode($0.mode) },
      reason: status.map { receptionBlocker ?? $0.reason } ?? "",
      zeroCopy: status?.zeroCopy ?? false,
      mtu: UInt32(clamping: found?.mtu ?? 0), addresses: addresses.prefixes.compactMap(\.ipv4),
      vxlanPort: settings.vxlanPort, state: state)
    let ipv6: [UnderlayPrefix] = addresses.prefixes.filter(\.address.isIPv6)
    if !ipv6.isEmpty { report.ipv6Addresses = ipv6 }
    return (report, problems(found, longestMTU: longestMTU))
  }

  private func problems(_ found: Link?, longestMTU: Int) -> [String] {
    let present = found.map {
      var condition = condition($0)
      condition.owner = owner(of: $0)
      return condition.problems(
        addresses: addresses.prefixes, overlayMTU: max(mtu.value, longestMTU),
        isEncrypted: settings.isEncrypted, isIPv6: mtu.isForIPv6(settings))
    }
    let own = [refusal.problem, addresses.problem, settings.listenProblem(dependencies.host)]
    let link: String? = lacksLink ? settings.tapped?.linkProblem : nil
    return (own + [link]).compactMap(\.self) + (present ?? [])
  }

  /// Who has the addresses and the traffic of an interface; nil if that is itself.
  private func owner(of link: Link) -> MasterInterface? {
    guard let index = link.masterIndex,
      let master = (try? dependencies.host.link(at: index)) ?? nil
    else { return nil }
    return MasterInterface(kind: master.kind, name: master.name)
  }

  private var conditionInUse: UnderlayLinkState? {
    link.map {
      var condition = condition($0)
      // A client's or a NIC's queues are not the tap's.
      guard settings.tapped == nil else { return condition }
      let status = dependencies.engine.status(of: .underlay)
      condition.program = status.flatMap { $0.programIdentifier > 0 ? $0.programIdentifier : nil }
      condition.queues = status?.queues
      return condition
    }
  }

  private func conditionWithQueues(_ link: Link) -> UnderlayLinkState {
    var condition = condition(link)
    // If it is gone by now, the next event tells.
    condition.queues = try? dependencies.host.queues(of: link)
    return condition
  }

  private func condition(_ link: Link) -> UnderlayLinkState {
    UnderlayLinkState(
      name: link.name, index: link.index.rawValue, mtu: link.mtu,
      program: link.program?.identifier, isUp: link.isUp, hasCarrier: link.hasCarrier)
  }
}

extension ProgramMode {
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
