// SPDX-License-Identifier: Apache-2.0

package import Components
import Dispatch
package import Forwarding
import HostNetwork
package import Inet
package import Sealing
import Synchronization
package import Watching

// Forwards frames between learned MAC addresses in the kernel (docs/internals/dataplane.md).
//
// `FastPath` wraps the engine and intercepts its port operations. Each port gets one of the
// `TCPrograms`, which sends the frames that it cannot forward to the `PuntPath`. `FastPathPorts`
// and `FastPathTunnels` maintain the BPF maps, and `DecapDevice` strips outer headers.
// `VXLANOffloadSockets` makes the kernel and NICs treat our UDP ports as VXLAN. `FastPath+Table` is
// the interface for the control plane. The programs outlive the process, and `FastPath+Handover`
// takes over from an old daemon through its `InheritedMaps`.

/// A forwarding engine that adds the tc BPF fast path to the userspace workers.
package final class FastPath: ForwardingEngine {
  /// The state written to the BPF programs' lease map.
  struct LeaseSettings {
    var puntPath: PuntPath
    /// The error from recreating the punt path, if it is missing.
    var problem: String?
    /// Whether the configuration disables kernel forwarding.
    var isOff: Bool = false
    /// Whether kernel forwarding is paused for a trace.
    var isTraced: Bool = false
    /// How long the maps stay valid after the last renewal.
    var leaseSeconds: Int = ControlPlaneOptions.defaultLeaseSeconds
    /// The lease expiry, in nanoseconds of the kernel's monotonic clock.
    var end: UInt64 = 0
    /// Without a heartbeat, the programs assume that the process is alive.
    var hasHeartbeat: Bool = false
    var isStopped: Bool = false
    /// Whether filters and maps are left in place for a new daemon on stop.
    var isRetired: Bool = false
    /// Whether the workers are stopping while the programs keep running.
    var isLeaving: Bool = false

    /// The kernel time until which this process counts as alive, or 0 for indefinitely.
    var livenessDeadline: UInt64 {
      guard hasHeartbeat else { return 0 }
      return isLeaving ? DispatchTime.now().uptimeNanoseconds : FastPath.livenessDeadline
    }
  }

  let engine: any PuntPathEngine
  let programs: TCPrograms
  let ports: Mutex<FastPathPorts>
  let paths: Mutex<FastPathTunnels>
  let uplinks: Mutex<UplinkFilters>
  let terms: Mutex<LeaseSettings>
  let watched: Mutex<FlowAndCaptureSinks> = Mutex(FlowAndCaptureSinks())
  /// Whether the underlay uses AF_XDP instead of a tc program.
  let isUnderlayOnXDP: Bool
  /// The old daemon's programs; nil once its filters have been replaced.
  let predecessor: Mutex<PreviousPrograms?>

  /// Creates the punt path, and throws if the kernel does not support it.
  ///
  /// The filters of `predecessor` stay attached until `takeOver()`.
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
    uplinks = Mutex(UplinkFilters(programs))
    terms = Mutex(LeaseSettings(puntPath: puntPath))
    renewLease()
  }

  /// Ends an old daemon's lease and removes its underlay filter and devices.
  ///
  /// Container filters stay: they keep frames out of the host stack, and XDP runs before them.
  package static func removeLeftovers(underlay: String?) {
    InheritedMaps(alsoExpired: true)?.end()
    if let underlay { removeFilter(from: underlay) }
    removeDevices()
  }

  /// Deletes an old daemon's punt path, decap devices and uplink filters.
  package static func removeDevices() {
    UplinkFilters.removeLeftovers(withHooks: false)
    PuntPath.removeAll()
    DecapDevice.removeDevices()
  }

  /// Detaches Weft's tc filter from an interface, if present.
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

  /// Adapts a port request for tc and the punt path. Returns nil if the port cannot use them, for
  /// example because the XDP program of an earlier weftd would take its frames first.
  private func forPuntPath(_ wanted: PortRequest) -> PortRequest? {
    guard wanted.driver == .afXDP || wanted.driver == .afPacket else { return nil }
    // A VLAN uplink has its own sockets and no BPF program.
    guard wanted.vlanRole != .uplink else { return nil }
    guard wanted.kind == .station || !isUnderlayOnXDP else { return nil }
    guard var netlink = try? NetlinkSocket(), let link = try? netlink.link(named: wanted.interface)
    else { return wanted }
    // AF_PACKET allows the extra 4 bytes only for frames with a VLAN tag.
    var request = wanted
    request.frameLengthMax = min(wanted.frameLengthMax, link.mtu + 14)
    // Weft's program on an underlay ends with its process.
    guard wanted.kind == .station, let program: AttachedProgram = link.program else {
      return request
    }
    return TCPrograms.isForeign(program.identifier) ? request : nil
  }

  package func closePort(_ port: PortIndex, keepsProgram: Bool) -> [EngineFailure] {
    if port == .sockets {
      uplinks.withLock { $0.removeAll() }
      paths.withLock { $0.setSocketAddress(nil) }
    }
    ports.withLock { _ = $0.close(port) }
    return engine.closePort(port, keepsProgram: keepsProgram)
  }

  package func openSockets(_ request: UDPUnderlayPortRequest) throws(EngineFailure) {
    try engine.openSockets(request)
    paths.withLock { $0.setSocketAddress(request.address) }
  }

  package func removeUDPPort(_ udpPort: UInt16, port: PortIndex) throws(EngineFailure) {
    paths.withLock { $0.closeTunnel(at: udpPort) }
    try engine.removeUDPPort(udpPort, port: port)
  }

  package func setSecurityAssociations(
    _ associations: Set<InboundSAIdentifier>, port: PortIndex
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

  package func setFaults(_ settings: FaultInjectionRates?, port: PortIndex) throws(EngineFailure) {
    try engine.setFaults(settings, port: port)
    ports.withLock { $0.setCarried(settings == nil, port: port) }
  }

  package func status(of port: PortIndex) -> PortStatus? {
    guard let own = engine.status(of: port) else { return nil }
    var status = ports.withLock { $0.status(own, of: port) }
    if port == .sockets {
      status.kernelDrops.missed += ports.withLock { $0.missedCount(of: port) }
      status.reason += uplinks.withLock { $0.remark }
      if engine.status(of: .underlay) == nil {
        status.kernelDrops.receiveDropped += engine.puntPathDrops(of: .underlay)
      }
    }
    guard status.mode == .segments, !PortIndex.uplinks.contains(port.number) else { return status }
    if terms.withLock({ $0.isOff }) { status.reason = Self.offReason }
    if port == .underlay {
      status.kernelDrops.receiveDropped +=
        engine.puntPathDrops(of: .underlay) + paths.withLock { $0.lostCount }
      if let problem = paths.withLock({ $0.tunnelSocketError }) { status.reason += "; \(problem)" }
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
      terms.isStopped = true
      return (terms.puntPath, terms.isRetired)
    }
    // If the new daemon has failed, the programs must take over from the workers immediately.
    writeLease { if isRetired { $0.isLeaving = true } else { $0.end = 0 } }
    uplinks.withLock { $0.removeAll() }
    let kept: [PortIndex] =
      isRetired ? [] : ports.withLock { $0.closeAll() }.filter { keepsPrograms && $0 != .underlay }
    paths.withLock { $0.abandonTunnels() }
    // Each close blocks about 15 ms in the kernel. Run them in parallel to shorten the restart.
    let ending = DispatchGroup()
    for end in engine.puntPathClosers + [{ @Sendable in puntPath.remove() }] {
      DispatchQueue(label: "weft.stop").async(group: ending, execute: end)
    }
    let failures = engine.stop(keepsPrograms: keepsPrograms)
    ending.wait()
    // Otherwise the kernel deletes the decap device shortly after this process exits.
    if kept.isEmpty, !isRetired { paths.withLock { $0.end() } }
    return failures
  }
}

// MARK: - Delegated to the engine

extension FastPath {
  package var learnEventFD: Int32 { engine.learnEventFD }
  package var workerCount: Int { engine.workerCount }
  package var scalingStatus: WorkerScalingStatus { engine.scalingStatus }
  package var frameLengthMax: Int { engine.frameLengthMax }
  package var underlayFrameLengthMax: Int { engine.underlayFrameLengthMax }
  package var ticks: UInt64 { engine.ticks }
  package var traceLostCount: UInt64 { engine.traceLostCount }

  package func clearLearnEventFD() { engine.clearLearnEventFD() }
  package func takeLearnEvents(_ body: (MACLearnEvent) -> Void) { engine.takeLearnEvents(body) }
  package func takeGroupEvents(_ body: (GroupEvent) -> Void) { engine.takeGroupEvents(body) }
  package func takeControlFrames(_ body: (ControlFrame) -> Void) { engine.takeControlFrames(body) }
  package func takeTrace(_ body: (TraceRecord) -> Void) { engine.takeTrace(body) }
  package func order(_ orders: [ControlFrameRequest]) -> Bool { engine.order(orders) }
  package func addKey(_ key: FrameKey) -> UInt16? { engine.addKey(key) }
  package func removeKey(_ place: UInt16) { engine.removeKey(place) }
  package func counts(ofKey place: UInt16) -> KeyUsageCounters { engine.counts(ofKey: place) }
  package func workers() -> [WorkerStatus] { engine.workers() }
  package func budget() -> MemoryBudget { engine.budget() }

  package func useLanePorts(_ use: LanePortUse, port: PortIndex) {
    engine.useLanePorts(use, port: port)
  }

  package func addUDPPort(_ udpPort: UInt16, port: PortIndex) throws(EngineFailure) {
    try engine.addUDPPort(udpPort, port: port)
  }
}

// Flow monitoring and packet capture in the kernel fast path (`bpf/watch.h`).
extension FastPath {
  package func watch(_ watch: FlowAndCaptureSinks) throws(EngineFailure) {
    // Update the kernel first, so that it stops recording old targets even if a later step fails.
    let isTaken: Bool = watched.withLock { before in
      defer { before = watch }
      let hasTerms: Bool = watch.capture?.storeTerms(in: programs.captureTerms) ?? 0 == 0
      // Each update blocks until no running program uses the old map.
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

  package func takeDriverMessages() -> [String] { engine.takeDriverMessages() }

  private static func entry(_ descriptor: Int32?) -> UInt32? {
    descriptor.flatMap { UInt32(exactly: $0) }
  }
}
