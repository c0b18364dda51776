// SPDX-License-Identifier: Apache-2.0

package import Forwarding
package import Inet
package import Sealing
package import Watching

/// The control plane's interface to the data plane. Calls block until the workers respond.
package protocol ForwardingEngine: Sendable {
  /// Readable when MAC learning events are pending. Call `clearLearnEventFD()` before draining
  /// them.
  var learnEventFD: Int32 { get }
  /// The number of workers that poll queues, which is also the queue count of new interfaces.
  var workerCount: Int { get }
  var scalingStatus: WorkerScalingStatus { get }
  /// The longest frame the data plane can hold.
  var frameLengthMax: Int { get }
  /// The longest frame that the fastest underlay receive path accepts.
  var underlayFrameLengthMax: Int { get }
  /// The kernel fast path, if there is one.
  var kernelTable: (any FastPathTable)? { get }

  func clearLearnEventFD()
  func takeLearnEvents(_ body: (MACLearnEvent) -> Void)
  func takeGroupEvents(_ body: (GroupEvent) -> Void)
  /// Drains the heartbeats and MTU probes received from neighbours.
  func takeControlFrames(_ body: (ControlFrame) -> Void)
  /// Queues control frames for neighbours, in order. Returns false if the queue is full.
  func order(_ orders: [ControlFrameRequest]) -> Bool
  /// Installs an encryption key and returns its slot, or nil if the key table is full.
  func addKey(_ key: FrameKey) -> UInt16?
  /// Frees a key slot. No snapshot in use may refer to it.
  func removeKey(_ place: UInt16)
  /// Gives up the key in a slot, and returns a copy with which another daemon can go on.
  func releaseKey(_ key: FrameKey, at place: UInt16) -> FrameKey?
  /// Makes the workers leave punted frames in their queues, or read those queues again. Returns
  /// false if a worker does not respond.
  func setPuntPathPaused(_ isPaused: Bool) -> Bool
  /// Waits briefly until the workers have forwarded the frames in their queues. Returns whether
  /// they have.
  func drain() -> Bool
  /// Returns a key's packet counters.
  func counts(ofKey place: UInt16) -> KeyUsageCounters
  func openPort(_ request: PortRequest) throws(EngineFailure)
  func openSockets(_ request: UDPUnderlayPortRequest) throws(EngineFailure)
  /// Adds a listening UDP port to an open socket port.
  func addUDPPort(_ udpPort: UInt16, port: PortIndex) throws(EngineFailure)
  func removeUDPPort(_ udpPort: UInt16, port: PortIndex) throws(EngineFailure)
  /// Selects what an open socket port sends from the lanes' source ports.
  func useLanePorts(_ use: LanePortUse, port: PortIndex)
  /// Closes a port and returns any teardown failures. With `keepsProgram`, a container's BPF
  /// program stays attached and drops all frames.
  func closePort(_ port: PortIndex, keepsProgram: Bool) -> [EngineFailure]
  /// Closes a memif port without disconnecting its client. Returns nil for any other port.
  func releaseMemifPort(_ port: PortIndex) -> ReleasedMemifPort?
  func setOverlayAddresses(
    _ addresses: [UnderlaySocketAddress], port: PortIndex) throws(EngineFailure)
  /// Replaces the security associations whose ESP packets the port receives.
  func setSecurityAssociations(
    _ associations: Set<InboundSAIdentifier>, port: PortIndex
  ) throws(EngineFailure)
  /// Sets fault injection on an open port, or disables it if nil.
  func setFaults(_ settings: FaultInjectionRates?, port: PortIndex) throws(EngineFailure)
  func status(of port: PortIndex) -> PortStatus?
  func workers() -> [WorkerStatus]
  /// Returns the data plane's memory use and limits.
  func budget() -> MemoryBudget
  /// The current time on the `TraceRecord.ticks` clock.
  var ticks: UInt64 { get }
  /// Makes each worker record the next `count` (1 to 1000) frames that match `filter`.
  func startTrace(_ filter: TraceFilter, count: Int) throws(EngineFailure)
  func takeTrace(_ body: (TraceRecord) -> Void)
  /// The total number of trace records lost because they were not drained in time.
  var traceLostCount: UInt64 { get }
  func stopTrace()
  /// Replaces the flow monitoring and capture targets of the workers and the kernel.
  func watch(_ watch: FlowAndCaptureSinks) throws(EngineFailure)
  /// The total number of captured frames lost because the kernel's ring was full.
  var captureLostCount: UInt64 { get }
  /// Returns the errors that DPDK has logged since the last call. Call each second.
  func takeDriverMessages() -> [String]
  /// Stops the data plane and returns any teardown failures. With `keepsPrograms`, container ports
  /// drop all frames until a new daemon takes over.
  func stop(keepsPrograms: Bool) -> [EngineFailure]
}

extension ForwardingEngine {
  package var underlayFrameLengthMax: Int { frameLengthMax }
  package var scalingStatus: WorkerScalingStatus { WorkerScalingStatus(ceiling: workerCount) }
  package var kernelTable: (any FastPathTable)? { nil }
  package var captureLostCount: UInt64 { 0 }

  package func releaseKey(_ key: FrameKey, at place: UInt16) -> FrameKey? { nil }
  package func setPuntPathPaused(_ isPaused: Bool) -> Bool { true }
  package func drain() -> Bool { true }
  package func takeDriverMessages() -> [String] { [] }
  package func useLanePorts(_ use: LanePortUse, port: PortIndex) {}
  package func releaseMemifPort(_ port: PortIndex) -> ReleasedMemifPort? { nil }
}

extension PortIndex {
  /// The host's own port, on the other end of weft0.
  package static let host = PortIndex(0)
  /// The interface to the other hosts.
  package static let underlay = PortIndex(1)
  /// The kernel's UDP sockets.
  package static let sockets = PortIndex(2000)
  /// The port numbers available to containers. Those above 2000 are `uplinks`.
  package static let containers: Range<UInt16> = 2..<2000
}
