// SPDX-License-Identifier: Apache-2.0

import ControlPlaneTestSupport
import Dataplane
import Forwarding
import HostNetwork
import Inet
import Sealing
import Tables

@testable import Components
@testable import ControlPlane

/// A data plane of real workers with in-memory ports and no threads.
///
/// Commands run synchronously. The simulation is single-threaded, so no locks are needed.
final class SimulatedEngine: IdleEngine, @unchecked Sendable {
  /// A transmitted frame.
  struct Departure {
    let port: PortIndex
    let interface: Int32
    let bytes: [UInt8]
  }

  private struct Port {
    var interface: Int32
    var queueCount: Int
  }

  static let pageCount = 512
  /// The underlay's maximum frame length.
  private static let underlayFrameLength = 1514

  let snapshot: SnapshotMemory
  let keys = FrameKeys()
  private(set) var installedKeys: [UInt16: FrameKey] = [:]
  private let workers: [SimulatedWorker]
  private var ports: [PortIndex: Port] = [:]
  /// UDP ports that the underlay's BPF program punts to workers.
  private var overlayPorts: Set<UInt16> = []
  private var socketPorts: Set<UInt16> = []
  private var departures: [Departure] = []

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

  /// Injects a frame. Returns false if the port is closed or full.
  func arrive(_ bytes: [UInt8], at interface: Int32) -> Bool {
    guard let port = ports.first(where: { $0.value.interface == interface })?.key else {
      return false
    }
    return arrive(bytes, at: port)
  }

  /// Injects an underlay packet, through a socket if it is fragmented or the underlay port is
  /// closed. Returns false if it is not accepted.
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

  func setTime(nanoseconds: UInt64) {
    for worker in workers { worker.setTime(nanoseconds: nanoseconds) }
  }

  /// Runs all workers until idle.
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

  func takeDepartures() -> [Departure] {
    defer { departures = [] }
    return departures
  }

  // MARK: Accounting

  /// The total of MAC learning events and punted frames.
  var newsCount: UInt64 { workers.reduce(0) { $0 + $1.newsCount } }

  /// Drop counts, indexed by reason.
  var drops: [UInt64] {
    workers.compactMap(\.account).reduce(Array(repeating: 0, count: DropReason.allCases.count)) {
      zip($0, $1.dropped).map { $0 + $1 }
    }
  }

  /// The first accounting error after `runIteration`, if any.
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

  func takeGroupEvents(_ body: (GroupEvent) -> Void) {
    for worker in workers { worker.takeGroupEvents(body) }
  }

  func takeControlFrames(_ body: (ControlFrame) -> Void) {
    for worker in workers { worker.takeControlFrames().forEach(body) }
  }

  func order(_ controlRequests: [ControlFrameRequest]) -> Bool { workers[0].order(controlRequests) }
  func addKey(_ key: FrameKey) -> UInt16? {
    guard let place = keys.add(key) else { return nil }
    installedKeys[place] = key
    return place
  }
  func removeKey(_ place: UInt16) {
    keys.remove(place)
    installedKeys[place] = nil
  }
  func counts(ofKey place: UInt16) -> KeyUsageCounters { keys.counts(of: place) }

  func openPort(_ request: PortRequest) throws(EngineFailure) {
    let port = Port(
      interface: Int32(request.interfaceIndex), queueCount: request.queues.receive)
    try open(
      request.port, port, kind: request.kind,
      frameLengthMax: request.frameLengthMax)
    if request.kind == .underlay { overlayPorts = Set(request.overlayAddresses.map(\.port)) }
  }

  func openSockets(_ request: UDPUnderlayPortRequest) throws(EngineFailure) {
    try open(
      request.port, Port(interface: 0, queueCount: workerCount), kind: .underlay,
      frameLengthMax: frameLengthMax)
    socketPorts = Set(request.udpPorts)
  }

  /// Workers without a queue on the port hand their frames off to worker 0.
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
    // Flush pending handoffs first.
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

  /// Uses the interface index as the BPF program ID.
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
