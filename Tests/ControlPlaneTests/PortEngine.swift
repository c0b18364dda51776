// SPDX-License-Identifier: Apache-2.0

import ControlPlaneTestSupport
import Forwarding
import HostNetwork
import Inet
import Routing
import Synchronization

@testable import Components
@testable import ControlPlane

/// A fake engine that records underlay port requests and can be made to fail them.
final class PortEngine: IdleEngine {
  private struct State {
    var refusal: EngineFailure?
    var opened: PortRequest?
    var tries = 0
    var lastEmitted: [UnderlaySocketAddress]?
    var refusedUDP: Set<UInt16> = []
    var udpPorts: [UInt16] = []
    var queues: QueueCounts?
  }

  private let state: Mutex<State>
  private let program: UInt32
  private let whenAttached: @Sendable () throws -> Void

  /// `program` is the XDP program ID to report, or 0 for none. `whenAttached` simulates the NIC
  /// driver's reaction to the program.
  init(
    refusal: EngineFailure? = nil, program: UInt32 = 0,
    whenAttached: @escaping @Sendable () throws -> Void = {}
  ) {
    state = Mutex(State(refusal: refusal))
    self.program = program
    self.whenAttached = whenAttached
  }

  var opened: PortRequest? { state.withLock { $0.opened } }
  var tries: Int { state.withLock { $0.tries } }

  /// The addresses last passed to `setOverlayAddresses`.
  var lastEmitted: [UnderlaySocketAddress]? { state.withLock { $0.lastEmitted } }
  var udpPorts: [UInt16] { state.withLock { $0.udpPorts } }

  var underlayFrameLengthMax: Int { 3520 }

  func refuse(_ refusal: EngineFailure?) { state.withLock { $0.refusal = refusal } }
  func refuseUDP(_ ports: Set<UInt16>) { state.withLock { $0.refusedUDP = ports } }

  func setOverlayAddresses(
    _ addresses: [UnderlaySocketAddress], port: PortIndex
  ) throws(EngineFailure) {
    state.withLock { $0.lastEmitted = addresses }
  }

  func openSockets(_ request: UDPUnderlayPortRequest) throws(EngineFailure) {
    for port in request.udpPorts { try addUDPPort(port, port: request.port) }
  }

  func addUDPPort(_ udpPort: UInt16, port: PortIndex) throws(EngineFailure) {
    let isTaken = state.withLock { state in
      let isTaken = state.refusedUDP.contains(udpPort) || state.udpPorts.contains(udpPort)
      if !isTaken { state.udpPorts.append(udpPort) }
      return isTaken
    }
    if isTaken { throw EngineFailure("UDP port \(udpPort) is in use") }
  }

  func removeUDPPort(_ udpPort: UInt16, port: PortIndex) throws(EngineFailure) {
    state.withLock { $0.udpPorts.removeAll { $0 == udpPort } }
  }

  func openPort(_ request: PortRequest) throws(EngineFailure) {
    let refusal = state.withLock { state in
      state.tries += 1
      if state.refusal == nil { state.opened = request }
      return state.refusal
    }
    if let refusal { throw refusal }
    do { try whenAttached() } catch { throw EngineFailure("\(error)") }
    let queues = request.recount()
    state.withLock { $0.queues = queues }
  }

  func closePort(_ port: PortIndex, keepsProgram: Bool) -> [EngineFailure] {
    state.withLock { state in
      if port == .sockets { state.udpPorts = [] } else { state.opened = nil }
    }
    return []
  }

  func status(of port: PortIndex) -> PortStatus? {
    guard let opened, opened.port == port else { return nil }
    let queues = state.withLock { $0.queues } ?? opened.queues
    var status = PortStatus(
      mode: .generic, reason: "", programIdentifier: program, zeroCopy: false,
      queueCount: queues.receive)
    status.transmitQueueCount = queues.transmit
    return status
  }
}
