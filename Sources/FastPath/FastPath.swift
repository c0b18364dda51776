// SPDX-License-Identifier: Apache-2.0

package import ControlPlane
package import Forwarding
package import HostNetwork
package import Inet
package import Sealing
import Synchronization

// Has the kernel carry frames between stations that the engine has found (docs/fast-path.md).
//
// `FastPath` stands where the engine would, and hands on to it all that is not about ports. A port
// is opened on a `Detour` instead of on its own interface, which gets one of the `TrafficPrograms`.
// `CarriedPorts` and `CarriedWays` keep those programs' maps, and the `Opener` takes outer headers
// off. `FastPath+Table` is the side that the control plane's tables see.

/// The engine, with the kernel beside it.
package final class FastPath: ForwardingEngine {
  private let engine: any ForwardingEngine
  let programs: TrafficPrograms
  let ports: Mutex<CarriedPorts>
  let ways: Mutex<CarriedWays>
  /// Whether all frames go through the engine for now, as somebody traces them.
  let isPaused: Atomic<Bool> = Atomic(false)

  /// Loads the programs and tries all that is needed of the kernel.
  package init(beside engine: any ForwardingEngine) throws(HostNetworkError) {
    let programs = try TrafficPrograms()
    let opener = try Opener(programs)
    // A killed predecessor's filters lead to detours by its numbers of ports, which are given anew.
    // Ours drops until its port is open.
    for pair in try AttachmentListing.read().attachments
    where TrafficPrograms.isAttached(to: pair.hostEndIndex.rawValue) {
      try? programs.attach(.station, to: pair.hostEndIndex.rawValue, named: "a container's pair")
    }
    self.engine = engine
    self.programs = programs
    ports = Mutex(CarriedPorts(programs))
    ways = Mutex(CarriedWays(programs, opener))
    writeLease()
  }

  /// Takes a killed predecessor's filter off the underlay's interface, and its detours away unless
  /// they are `needed` again.
  ///
  /// Containers' filters stay: they let nothing into the host, and XDP comes before them.
  package static func removeLeftovers(underlay: String?, areDetoursNeeded needed: Bool) {
    if let underlay, var netlink = try? NetlinkSocket(),
      let link = try? netlink.link(named: underlay)
    {
      TrafficPrograms.detach(from: link.index.rawValue)
    }
    if !needed { Detour.remove(except: [], atMost: .max) }
  }

  package var kernelTable: (any KernelTable)? { self }

  // MARK: Ports

  package func openPort(_ request: PortRequest) throws(EngineFailure) {
    guard
      let detour = try Self.explaining({ () throws(HostNetworkError) in try detour(for: request) })
    else { return try engine.openPort(request) }
    try engine.openPort(detour.request(insteadOf: request))
    do throws(EngineFailure) {
      if request.kind == .underlay { ways.withLock { $0.setAddresses(request.overlayAddresses) } }
      try Self.explaining { () throws(HostNetworkError) in
        try ports.withLock { (ports) throws(HostNetworkError) in try ports.open(request, detour) }
      }
    } catch {
      _ = closePort(request.port, keepsProgram: true)
      throw error
    }
  }

  /// Nil for a port that stays the engine's alone.
  ///
  /// Those are the host's own, where the kernel gains nothing by a way into another namespace, and
  /// one with an XDP program, which would take all frames first. Before Linux 6.6 it is also one
  /// with frames that a veth pair hands to no socket.
  private func detour(for request: PortRequest) throws(HostNetworkError) -> Detour? {
    guard request.port != .host else { return nil }
    var netlink = try NetlinkSocket()
    let link = try netlink.existingLink(named: request.interface)
    guard link.program == nil,
      request.kind == .station || request.frameLengthMax <= engine.underlayFrameLengthMax
    else { return nil }
    return try Detour(of: request.port, mtu: link.mtu, queueCount: engine.workerCount, programs)
  }

  private static func explaining<Value>(
    _ body: () throws(HostNetworkError) -> Value
  ) throws(EngineFailure) -> Value {
    do { return try body() } catch {
      throw EngineFailure("the fast path: \(error); datapath = \"engine\" does without it")
    }
  }

  package func closePort(_ port: PortIndex, keepsProgram: Bool) -> [EngineFailure] {
    let hadDetour = ports.withLock { $0.close(port) }
    // A station's detour goes on dropping, and serves the next port of that number.
    return engine.closePort(port, keepsProgram: keepsProgram || hadDetour)
  }

  package func setOverlayAddresses(
    _ addresses: [SocketAddress], port: PortIndex
  ) throws(EngineFailure) {
    try engine.setOverlayAddresses(addresses, port: port)
    ways.withLock { $0.setAddresses(addresses) }
  }

  package func setFaults(_ settings: FaultSettings?, port: PortIndex) throws(EngineFailure) {
    try engine.setFaults(settings, port: port)
    ports.withLock { $0.setCarried(settings == nil, port: port) }
  }

  package func status(of port: PortIndex) -> PortStatus? {
    engine.status(of: port).map { status in ports.withLock { $0.status(status, of: port) } }
  }

  package func startTrace(_ filter: TraceFilter, count: Int) throws(EngineFailure) {
    try engine.startTrace(filter, count: count)
    isPaused.store(true, ordering: .relaxed)
    writeLease()
  }

  package func stopTrace() {
    engine.stopTrace()
    isPaused.store(false, ordering: .relaxed)
    writeLease()
  }

  package func stop(keepsPrograms: Bool) -> [EngineFailure] {
    let kept = ports.withLock { $0.closeAll() }.filter { keepsPrograms && $0 != .underlay }
    ways.withLock { $0.end() }
    let failures = engine.stop(keepsPrograms: keepsPrograms)
    Detour.remove(except: Set(kept), atMost: .max)
    return failures
  }
}

// MARK: - The engine's alone

extension FastPath {
  package var hintEvent: Int32 { engine.hintEvent }
  package var workerCount: Int { engine.workerCount }
  package var frameLengthMax: Int { engine.frameLengthMax }
  package var underlayFrameLengthMax: Int { engine.underlayFrameLengthMax }
  package var ticks: UInt64 { engine.ticks }
  package var traceLostCount: UInt64 { engine.traceLostCount }

  package func clearHintEvent() { engine.clearHintEvent() }
  package func takeHints(_ body: (Hint) -> Void) { engine.takeHints(body) }
  package func takeControlFrames(_ body: (ControlFrame) -> Void) { engine.takeControlFrames(body) }
  package func takeTrace(_ body: (TraceRecord) -> Void) { engine.takeTrace(body) }
  package func order(_ orders: [ControlOrder]) -> Bool { engine.order(orders) }
  package func addKey(_ key: FrameKey) -> UInt16? { engine.addKey(key) }
  package func removeKey(_ place: UInt16) { engine.removeKey(place) }
  package func counts(ofKey place: UInt16) -> KeyCounts { engine.counts(ofKey: place) }
  package func workers() -> [WorkerStatus] { engine.workers() }
  package func budget() -> MemoryBudget { engine.budget() }

  package func openSockets(_ request: SocketPortRequest) throws(EngineFailure) {
    try engine.openSockets(request)
  }

  package func addUDPPort(_ udpPort: UInt16, port: PortIndex) throws(EngineFailure) {
    try engine.addUDPPort(udpPort, port: port)
  }

  package func removeUDPPort(_ udpPort: UInt16, port: PortIndex) throws(EngineFailure) {
    try engine.removeUDPPort(udpPort, port: port)
  }

  package func setSecurityAssociations(
    _ associations: Set<SecurityAssociation>, port: PortIndex
  ) throws(EngineFailure) {
    try engine.setSecurityAssociations(associations, port: port)
  }
}
