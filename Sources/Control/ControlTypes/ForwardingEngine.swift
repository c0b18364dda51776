// SPDX-License-Identifier: Apache-2.0

package import Forwarding
package import Inet
package import Sealing
package import Watching

/// The data plane, as the control plane knows it.
///
/// Calls block for as long as workers need to answer.
package protocol ForwardingEngine: Sendable {
  /// Readable after new hints; `clearLearnEventFD()` before taking them.
  var learnEventFD: Int32 { get }
  /// Workers, and so the queues of an interface that we make.
  var workerCount: Int { get }
  /// The longest frame the data plane can hold.
  var frameLengthMax: Int { get }
  /// The longest frame that comes in from the outer network by the fastest way there is.
  var underlayFrameLengthMax: Int { get }
  /// By what the kernel carries frames past the workers; nil if it carries none.
  var kernelTable: (any FastPathTable)? { get }

  func clearLearnEventFD()
  func takeLearnEvents(_ body: (MACLearnEvent) -> Void)
  /// Takes every report of frames that neighbours sent for the control plane.
  func takeControlFrames(_ body: (ControlFrame) -> Void)
  /// Has frames sent over links to neighbours, in order; false if too many wait to be sent.
  func order(_ orders: [ControlFrameRequest]) -> Bool
  /// Keeps a key; nil if there are too many.
  func addKey(_ key: FrameKey) -> UInt16?
  /// Forgets a key that no snapshot in use names any more.
  func removeKey(_ place: UInt16)
  /// What was done with a key.
  func counts(ofKey place: UInt16) -> KeyCounts
  func openPort(_ request: PortRequest) throws(EngineFailure)
  func openSockets(_ request: SocketPortRequest) throws(EngineFailure)
  /// Has an open port of sockets receive from one more UDP port, or from one less.
  func addUDPPort(_ udpPort: UInt16, port: PortIndex) throws(EngineFailure)
  func removeUDPPort(_ udpPort: UInt16, port: PortIndex) throws(EngineFailure)
  /// Gives what could not be done; all the rest was. A container's port drops all frames from then
  /// on if `keepsProgram`.
  func closePort(_ port: PortIndex, keepsProgram: Bool) -> [EngineFailure]
  func setOverlayAddresses(
    _ addresses: [UnderlaySocketAddress], port: PortIndex) throws(EngineFailure)
  /// Says which ESP packets are for us, instead of those before.
  func setSecurityAssociations(
    _ associations: Set<SecurityAssociation>, port: PortIndex
  ) throws(EngineFailure)
  /// Makes an open port bad on purpose, or good again with nil.
  func setFaults(_ settings: FaultSettings?, port: PortIndex) throws(EngineFailure)
  func status(of port: PortIndex) -> PortStatus?
  func workers() -> [WorkerStatus]
  /// What it holds and may hold.
  func budget() -> MemoryBudget
  /// The clock of `TraceRecord.ticks`, now.
  var ticks: UInt64 { get }
  /// Has every worker record the next `count` frames that pass `filter`, 1 to 1000.
  func startTrace(_ filter: TraceFilter, count: Int) throws(EngineFailure)
  /// Takes every record there is.
  func takeTrace(_ body: (TraceRecord) -> Void)
  /// Records lost since the start, because nobody took those before.
  var traceLostCount: UInt64 { get }
  func stopTrace()
  /// Has workers and kernel record this from now on, and nothing else.
  func watch(_ watch: MonitorTargets) throws(EngineFailure)
  /// Frames that the kernel could not capture, as its ring was full, since the start.
  var captureLostCount: UInt64 { get }
  /// Ends the data plane. Containers' ports keep dropping if `keepsPrograms`, until a successor
  /// takes them over. Gives what could not be done; all the rest was.
  func stop(keepsPrograms: Bool) -> [EngineFailure]
}

extension ForwardingEngine {
  package var underlayFrameLengthMax: Int { frameLengthMax }
  package var kernelTable: (any FastPathTable)? { nil }
  package var captureLostCount: UInt64 { 0 }
}

extension PortIndex {
  /// The host's own port, on the other end of weft0.
  package static let host = PortIndex(0)
  /// The interface to the other hosts, through AF_XDP.
  package static let underlay = PortIndex(1)
  /// The kernel's UDP sockets.
  package static let sockets = PortIndex(2000)
  /// Ports that containers may have; above 2000 are only `uplinks`.
  package static let containers: Range<UInt16> = 2..<2000
}
