// SPDX-License-Identifier: Apache-2.0

package import ControlTypes
import Dispatch
package import Forwarding
import HostNetwork
package import Inet
package import Sealing
import Synchronization
package import Watching

// Has the kernel carry frames between stations that the engine has found
// (docs/internals/dataplane.md).
//
// `FastPath` stands where the engine would, and hands on to it all that is not about ports. A port
// gets one of the `TCPrograms`, which sends what it does not carry on the `PuntPath`.
// `FastPathPorts` and `FastPathTunnels` keep those programs' maps, and the `DecapDevice` takes
// outer headers off. `TunnelSockets` have the kernel and NICs treat our UDP ports as VXLAN's.
// `FastPath+Table` is the side that the control plane's tables see. The programs outlive the
// process, and `FastPath+Succession` takes over from those of a predecessor by its `InheritedMaps`.

/// The engine, with the kernel beside it.
package final class FastPath: ForwardingEngine {
  /// What the programs' lease says.
  struct LeaseSettings {
    var puntPath: PuntPath
    /// Why there is no punt path any more; nil if there is one.
    var problem: String?
    /// Whether the configuration has the workers carry all frames.
    var isOff: Bool = false
    /// Whether they do for now, as somebody traces them.
    var isTraced: Bool = false
    /// How long the table holds after it was last renewed.
    var leaseSeconds: Int = ControlPlaneOptions.defaultLeaseSeconds
    /// Until when it holds, in nanoseconds of the kernel's clock.
    var end: UInt64 = 0
    /// Shows the programs that this process runs; nil if they are to take that for granted.
    var pulse: (any DispatchSourceTimer)?
    /// Whether filters and maps are left as they are at the end, for a successor.
    var isRetired: Bool = false
    /// Whether the workers are about to end, and the programs go on.
    var isLeaving: Bool = false

    /// Until when this process counts as running, by the kernel's clock; 0: for ever.
    var membershipDeadline: UInt64 {
      guard pulse != nil else { return 0 }
      return isLeaving ? DispatchTime.now().uptimeNanoseconds : FastPath.membershipDeadline
    }
  }

  let engine: any PuntPathEngine
  let programs: TCPrograms
  let ports: Mutex<FastPathPorts>
  let paths: Mutex<FastPathTunnels>
  let terms: Mutex<LeaseSettings>
  /// What the programs record.
  let watched: Mutex<MonitorTargets> = Mutex(MonitorTargets())
  /// Whether the underlay is read by AF_XDP all the same.
  let isUnderlayOnXDP: Bool
  /// Nil once its filters are replaced.
  let predecessor: Mutex<PreviousPrograms?>

  /// Tries all that ports on packet sockets need of the kernel.
  ///
  /// The filters of a `predecessor` stay until `takeOver()`.
  package init(
    _ programs: TCPrograms, beside engine: any PuntPathEngine, isUnderlayOnXDP: Bool,
    after predecessor: PreviousPrograms? = nil
  ) throws(EngineFailure) {
    let puntPath = try PuntPath(programs, engine)
    self.engine = engine
    self.programs = programs
    self.isUnderlayOnXDP = isUnderlayOnXDP
    self.predecessor = Mutex(predecessor)
    ports = Mutex(FastPathPorts(programs, after: predecessor))
    paths = Mutex(FastPathTunnels(programs, engine))
    terms = Mutex(LeaseSettings(puntPath: puntPath))
    renewLease()
  }

  /// Ends a predecessor's lease, and takes its filter off the underlay and its devices away.
  ///
  /// Containers' filters stay: they let nothing into the host, and XDP comes before them.
  package static func removeLeftovers(underlay: String?) {
    InheritedMaps(alsoExpired: true)?.end()
    if let underlay { removeFilter(from: underlay) }
    removeDevices()
  }

  /// Deletes the interfaces that a predecessor had for its workers.
  package static func removeDevices() {
    PuntPath.removeAll()
    DecapDevice.removeDevices()
  }

  /// Takes our filter off an interface, if both are there.
  package static func removeFilter(from interface: String) {
    guard var netlink = try? NetlinkSocket(), let link = try? netlink.link(named: interface) else {
      return
    }
    TCPrograms.detach(from: link.index.rawValue)
  }

  package var kernelTable: (any FastPathTable)? { self }

  // MARK: Ports

  package func openPort(_ request: PortRequest) throws(EngineFailure) {
    guard var request = forPuntPath(request) else { return try engine.openPort(request) }
    request.driver = .afPacket
    try engine.openPort(request)
    if request.kind == .underlay {
      paths.withLock {
        $0.setAddresses(request.overlayAddresses)
        $0.setAssociations(request.securityAssociations)
      }
    }
    do throws(HostNetworkError) {
      try ports.withLock { (ports) throws(HostNetworkError) in try ports.open(request) }
    } catch {
      _ = closePort(request.port, keepsProgram: true)
      throw EngineFailure("the fast path: \(error); set datapath = \"engine\" to run without it")
    }
  }

  /// Nil for a port that is read by AF_XDP: one with an XDP program, which would take all frames
  /// first, or such an underlay.
  private func forPuntPath(_ wanted: PortRequest) -> PortRequest? {
    guard wanted.driver == .afXDP || wanted.driver == .afPacket else { return nil }
    // An uplink has sockets of its own, and no program.
    guard wanted.vlanRole != .uplink else { return nil }
    guard wanted.kind == .station || !isUnderlayOnXDP else { return nil }
    guard var netlink = try? NetlinkSocket(), let link = try? netlink.link(named: wanted.interface)
    else { return wanted }
    // A packet socket gives the room of a tag to no frame without one.
    var request = wanted
    request.frameLengthMax = min(wanted.frameLengthMax, link.mtu + 14)
    return link.program == nil ? request : nil
  }

  package func closePort(_ port: PortIndex, keepsProgram: Bool) -> [EngineFailure] {
    if port == .sockets { paths.withLock { $0.setSocketAddress(nil) } }
    ports.withLock { _ = $0.close(port) }
    return engine.closePort(port, keepsProgram: keepsProgram)
  }

  package func openSockets(_ request: SocketPortRequest) throws(EngineFailure) {
    try engine.openSockets(request)
    paths.withLock { $0.setSocketAddress(request.address) }
  }

  package func removeUDPPort(_ udpPort: UInt16, port: PortIndex) throws(EngineFailure) {
    paths.withLock { $0.closeTunnel(at: udpPort) }
    try engine.removeUDPPort(udpPort, port: port)
  }

  package func setSecurityAssociations(
    _ associations: Set<SecurityAssociation>, port: PortIndex
  ) throws(EngineFailure) {
    guard engine.status(of: port)?.mode == .segments else {
      return try engine.setSecurityAssociations(associations, port: port)
    }
    paths.withLock { $0.setAssociations(associations) }
  }

  package func setOverlayAddresses(
    _ addresses: [UnderlaySocketAddress], port: PortIndex
  ) throws(EngineFailure) {
    try engine.setOverlayAddresses(addresses, port: port)
    paths.withLock { $0.setAddresses(addresses) }
  }

  package func setFaults(_ settings: FaultSettings?, port: PortIndex) throws(EngineFailure) {
    try engine.setFaults(settings, port: port)
    ports.withLock { $0.setCarried(settings == nil, port: port) }
  }

  package func status(of port: PortIndex) -> PortStatus? {
    guard let own = engine.status(of: port) else { return nil }
    var status = ports.withLock { $0.status(own, of: port) }
    if port == .sockets { status.kernelDrops.missed += ports.withLock { $0.missedCount(of: port) } }
    guard status.mode == .segments, !PortIndex.uplinks.contains(port.number) else { return status }
    if terms.withLock({ $0.isOff }) { status.reason = Self.offReason }
    if port == .underlay {
      status.kernelDrops.receiveDropped +=
        engine.puntPathDrops(of: .underlay) + paths.withLock { $0.lostCount }
      if let problem = paths.withLock({ $0.tunnelTrouble }) { status.reason += "; \(problem)" }
    }
    return status
  }

  package func startTrace(_ filter: TraceFilter, count: Int) throws(EngineFailure) {
    try engine.startTrace(filter, count: count)
    writeLease { $0.isTraced = true }
  }

  package func stopTrace() {
    engine.stopTrace()
    writeLease { $0.isTraced = false }
  }

  package func stop(keepsPrograms: Bool) -> [EngineFailure] {
    let (puntPath, isRetired): (PuntPath, Bool) = terms.withLock { terms in
      terms.pulse?.cancel()
      return (terms.puntPath, terms.isRetired)
    }
    // After a successor that has failed the programs stand in at once.
    writeLease { if isRetired { $0.isLeaving = true } else { $0.end = 0 } }
    let kept: [PortIndex] =
      isRetired ? [] : ports.withLock { $0.closeAll() }.filter { keepsPrograms && $0 != .underlay }
    paths.withLock { $0.abandonTunnels() }
    // Each of these waits for the kernel some 15 ms, while kept containers wait for a successor.
    let ending = DispatchGroup()
    for end in engine.puntPathClosers + [{ @Sendable in puntPath.remove() }] {
      DispatchQueue(label: "weft.stop").async(group: ending, execute: end)
    }
    let failures = engine.stop(keepsPrograms: keepsPrograms)
    ending.wait()
    // Else the kernel deletes the decap device, a moment after this process.
    if kept.isEmpty, !isRetired { paths.withLock { $0.end() } }
    return failures
  }
}

// MARK: - The engine's alone

extension FastPath {
  package var learnEventFD: Int32 { engine.learnEventFD }
  package var workerCount: Int { engine.workerCount }
  package var frameLengthMax: Int { engine.frameLengthMax }
  package var underlayFrameLengthMax: Int { engine.underlayFrameLengthMax }
  package var ticks: UInt64 { engine.ticks }
  package var traceLostCount: UInt64 { engine.traceLostCount }

  package func clearLearnEventFD() { engine.clearLearnEventFD() }
  package func takeLearnEvents(_ body: (MACLearnEvent) -> Void) { engine.takeLearnEvents(body) }
  package func takeControlFrames(_ body: (ControlFrame) -> Void) { engine.takeControlFrames(body) }
  package func takeTrace(_ body: (TraceRecord) -> Void) { engine.takeTrace(body) }
  package func order(_ orders: [ControlFrameRequest]) -> Bool { engine.order(orders) }
  package func addKey(_ key: FrameKey) -> UInt16? { engine.addKey(key) }
  package func removeKey(_ place: UInt16) { engine.removeKey(place) }
  package func counts(ofKey place: UInt16) -> KeyCounts { engine.counts(ofKey: place) }
  package func workers() -> [WorkerStatus] { engine.workers() }
  package func budget() -> MemoryBudget { engine.budget() }

  package func addUDPPort(_ udpPort: UInt16, port: PortIndex) throws(EngineFailure) {
    try engine.addUDPPort(udpPort, port: port)
  }
}

// Flows and captures of what the kernel carries (`bpf/watch.h`).
extension FastPath {
  package func watch(_ watch: MonitorTargets) throws(EngineFailure) {
    // First, so that whatever fails nobody records what is no longer wanted.
    let isTaken: Bool = watched.withLock { before in
      defer { before = watch }
      let hasTerms: Bool = watch.capture?.storeTerms(in: programs.captureTerms) ?? 0 == 0
      // Each change waits until no program runs with the map before.
      if watch.flows !== before.flows {
        programs.flowTable[0] = Self.entry(watch.flows?.descriptor)
      }
      if watch.capture !== before.capture {
        programs.captureRing[0] = Self.entry(watch.capture?.descriptor)
      }
      return hasTerms && (watch.flows == nil || programs.flowTable[0] != nil)
        && (watch.capture == nil || programs.captureRing[0] != nil)
    }
    try engine.watch(watch)
    guard isTaken else {
      throw EngineFailure(
        "cannot create BPF maps for flows or capture; datapath = \"af_packet\" does not need them")
    }
  }

  package var captureLostCount: UInt64 { programs.captureLosses[0] ?? 0 }

  private static func entry(_ descriptor: Int32?) -> UInt32? {
    descriptor.flatMap { UInt32(exactly: $0) }
  }
}
