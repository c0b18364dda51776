// SPDX-License-Identifier: Apache-2.0

import ControlPlaneTestSupport
import Dataplane
import Forwarding
import HostNetwork
import Inet
import Sealing
import Tables

@testable import ControlPlane
@testable import ControlTypes

/// The data plane of a played host: real workers without threads, whose ports are over memory.
///
/// Commands are carried out at once. A world has one thread, so nothing is locked.
final class SimulatedEngine: IdleEngine, @unchecked Sendable {
  /// A frame that left by an interface.
  struct Departure {
    let port: PortIndex
    let interface: Int32
    let bytes: [UInt8]
  }

  private struct Port {
    var interface: Int32
    var queueCount: Int
  }

  /// Pages for snapshots.
  static let pageCount = 512
  /// The longest frame of the interface to the other hosts.
  private static let underlayFrameLength = 1514

  /// Where workers read what the control plane publishes.
  let snapshot: SnapshotMemory
  private let keys = FrameKeys()
  private let workers: [SimulatedWorker]
  private var ports: [PortIndex: Port] = [:]
  /// UDP ports whose packets the underlay's program hands over, and those of sockets.
  private var overlayPorts: Set<UInt16> = []
  private var socketPorts: Set<UInt16> = []
  private var departures: [Departure] = []

  /// An engine without ports.
  init(workerCount: Int) throws(MemoryError) {
    snapshot = try SnapshotMemory(pageCount: Self.pageCount, entryCountMax: 4096)
    let handOver = workerCount > 1 ? try HandoffMemory(workerCount: workerCount) : nil
    var workers: [SimulatedWorker] = []
    for index in 0..<workerCount {
      workers.append(
        try SimulatedWorker(index: index, snapshot: snapshot, keys: keys, handOver: handOver))
    }
    self.workers = workers
  }

  var workerCount: Int { workers.count }

  // MARK: Frames

  /// A frame arrives at an interface; false if no port is open there, or it has no room.
  func arrive(_ bytes: [UInt8], at interface: Int32) -> Bool {
    guard let port = ports.first(where: { $0.value.interface == interface })?.key else {
      return false
    }
    return arrive(bytes, at: port)
  }

  /// A packet comes from another host: what is for the overlay goes to the underlay's port, and
  /// what came in several pieces, or while that port is closed, to a socket; false if nobody wants
  /// it.
  func arrive(outer bytes: [UInt8]) -> Bool {
    guard bytes.count >= 42 else { return false }
    let isEncrypted = bytes[23] == 50
    let port = UInt16(bytes[36]) << 8 | UInt16(bytes[37])
    if ports[.underlay] != nil, bytes.count <= Self.underlayFrameLength,
      isEncrypted || overlayPorts.contains(port)
    {
      return arrive(bytes, at: .underlay)
    }
    return !isEncrypted && socketPorts.contains(port) && arrive(bytes, at: .sockets)
  }

  /// Flows are spread over a port's queues.
  private func arrive(_ bytes: [UInt8], at port: PortIndex) -> Bool {
    guard let open = ports[port] else { return false }
    let flow = bytes.prefix(38).dropFirst(26).reduce(0) { $0 &+ Int($1) }
    return workers[flow % open.queueCount].arrive(bytes, at: port)
  }

  /// All workers breathe until none of them finds anything to do.
  func runIteration() {
    var count = 1
    while count > 0 {
      count = 0
      for worker in workers { count += worker.runIteration() }
      collect()
    }
  }

  private func collect() {
    for worker in workers {
      for departure in worker.takeDepartures() {
        departures.append(
          Departure(
            port: departure.port, interface: ports[departure.port]?.interface ?? 0,
            bytes: departure.bytes))
      }
    }
  }

  /// What left since the last call.
  func takeDepartures() -> [Departure] {
    defer { departures = [] }
    return departures
  }

  // MARK: Books

  /// Hints and reports so far.
  var newsCount: UInt64 { workers.reduce(0) { $0 + $1.newsCount } }

  /// Frames that were dropped so far, for whatever reason, by reason.
  var drops: [UInt64] {
    workers.compactMap(\.account).reduce(Array(repeating: 0, count: DropReason.allCases.count)) {
      zip($0, $1.dropped).map { $0 + $1 }
    }
  }

  /// What is wrong with the books of some worker after `runIteration`; nil if nothing is.
  var problem: String? {
    for (index, worker) in workers.enumerated() {
      if let problem = worker.problem { return "worker \(index): \(problem)" }
    }
    let accounts = workers.compactMap(\.account)
    let handedOver = accounts.reduce(0) { $0 + $1.handedOver }
    let takenOver = accounts.reduce(0) { $0 + $1.takenOver }
    return handedOver == takenOver
      ? nil : "\(handedOver) frames were handed over, and \(takenOver) taken over"
  }

  // MARK: The control plane's side

  func takeLearnEvents(_ body: (MACLearnEvent) -> Void) {
    for worker in workers { worker.takeLearnEvents().forEach(body) }
  }

  func takeControlFrames(_ body: (ControlFrame) -> Void) {
    for worker in workers { worker.takeControlFrames().forEach(body) }
  }

  func order(_ controlRequests: [ControlFrameRequest]) -> Bool { workers[0].order(controlRequests) }
  func addKey(_ key: FrameKey) -> UInt16? { keys.add(key) }
  func removeKey(_ place: UInt16) { keys.remove(place) }
  func counts(ofKey place: UInt16) -> KeyCounts { keys.counts(of: place) }

  func openPort(_ request: PortRequest) throws(EngineFailure) {
    let port = Port(
      interface: Int32(request.interfaceIndex), queueCount: request.queues.receive)
    try open(
      request.port, port, kind: request.kind,
      frameLengthMax: request.frameLengthMax)
    if request.kind == .underlay { overlayPorts = Set(request.overlayAddresses.map(\.port)) }
  }

  func openSockets(_ request: SocketPortRequest) throws(EngineFailure) {
    try open(
      request.port, Port(interface: 0, queueCount: workerCount), kind: .underlay,
      frameLengthMax: frameLengthMax)
    socketPorts = Set(request.udpPorts)
  }

  /// A worker without a queue of the port hands its frames over to the first one.
  private func open(
    _ index: PortIndex, _ port: Port, kind: PortKind, frameLengthMax: Int
  ) throws(EngineFailure) {
    guard ports[index] == nil else { throw EngineFailure("port \(index.number) is open") }
    ports[index] = port
    do throws(MemoryError) {
      for worker in workers.prefix(port.queueCount) {
        try worker.open(index, kind: kind, frameLengthMax: frameLengthMax)
      }
    } catch {
      throw EngineFailure("\(error)")
    }
    for worker in workers.dropFirst(port.queueCount) {
      worker.command(WorkerCommand(.startHandingOver, slot: 0, port: index))
    }
    collect()
  }

  func addUDPPort(_ udpPort: UInt16, port: PortIndex) throws(EngineFailure) {
    socketPorts.insert(udpPort)
  }

  func removeUDPPort(_ udpPort: UInt16, port: PortIndex) throws(EngineFailure) {
    socketPorts.remove(udpPort)
  }

  func closePort(_ port: PortIndex, keepsProgram: Bool) -> [EngineFailure] {
    guard let open = ports[port] else { return [] }
    // Whatever was handed over before leaves by the port.
    runIteration()
    for worker in workers.dropFirst(open.queueCount) {
      worker.command(WorkerCommand(.stopHandingOver, port: port))
    }
    for worker in workers { worker.close(port) }
    collect()
    ports[port] = nil
    return []
  }

  func setOverlayAddresses(
    _ addresses: [UnderlaySocketAddress], port: PortIndex
  ) throws(EngineFailure) {
    overlayPorts = Set(addresses.map(\.port))
  }

  /// The program of each port has the number of its interface.
  func status(of port: PortIndex) -> PortStatus? {
    guard let open = ports[port] else { return nil }
    var status = PortStatus(
      mode: .native, reason: "", programIdentifier: UInt32(open.interface), zeroCopy: false,
      queueCount: open.queueCount)
    status.transmitQueueCount = open.queueCount
    return status
  }

  func stop(keepsPrograms: Bool) -> [EngineFailure] {
    for port in ports.keys.sorted(by: { $0.number > $1.number }) {
      _ = closePort(port, keepsProgram: keepsPrograms)
    }
    return []
  }
}
