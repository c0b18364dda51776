// SPDX-License-Identifier: Apache-2.0

package import Components
package import Forwarding
package import Inet
package import Sealing
package import Watching

/// A data plane that does nothing, for tests to replace a part of.
package protocol IdleEngine: ForwardingEngine {}

extension IdleEngine {
  package var learnEventFD: Int32 { -1 }
  package var workerCount: Int { 1 }
  package var frameLengthMax: Int { 3840 }
  package func clearLearnEventFD() {}
  package func takeLearnEvents(_ body: (MACLearnEvent) -> Void) {}
  package func takeGroupEvents(_ body: (GroupEvent) -> Void) {}
  package func takeControlFrames(_ body: (ControlFrame) -> Void) {}
  package func order(_ orders: [ControlFrameRequest]) -> Bool { true }
  package func setSecurityAssociations(
    _ associations: Set<InboundSAIdentifier>, port: PortIndex
  ) throws(EngineFailure) {}
  package func addKey(_ key: FrameKey) -> UInt16? { nil }
  package func removeKey(_ place: UInt16) {}
  package func counts(ofKey place: UInt16) -> KeyUsageCounters { KeyUsageCounters() }
  package func openSockets(_ request: UDPUnderlayPortRequest) throws(EngineFailure) {}
  package func addUDPPort(_ udpPort: UInt16, port: PortIndex) throws(EngineFailure) {}
  package func removeUDPPort(_ udpPort: UInt16, port: PortIndex) throws(EngineFailure) {}
  package func openPort(_ request: PortRequest) throws(EngineFailure) {}
  package func closePort(_ port: PortIndex, keepsProgram: Bool) -> [EngineFailure] { [] }
  package func setOverlayAddresses(
    _: [UnderlaySocketAddress], port: PortIndex
  ) throws(EngineFailure) {}
  package func setFaults(_ settings: FaultInjectionRates?, port: PortIndex) throws(EngineFailure) {}
  package func status(of port: PortIndex) -> PortStatus? { nil }
  package func workers() -> [WorkerStatus] { [] }
  package func budget() -> MemoryBudget { MemoryBudget() }
  package var ticks: UInt64 { 0 }
  package func startTrace(_ filter: TraceFilter, count: Int) throws(EngineFailure) {}
  package func watch(_ watch: FlowAndCaptureSinks) throws(EngineFailure) {}
  package func takeTrace(_ body: (TraceRecord) -> Void) {}
  package var traceLostCount: UInt64 { 0 }
  package func stopTrace() {}
  package func stop(keepsPrograms: Bool) -> [EngineFailure] { [] }
}
