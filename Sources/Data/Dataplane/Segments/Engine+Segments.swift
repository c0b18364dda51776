// SPDX-License-Identifier: Apache-2.0

internal import CLinux
public import Forwarding
internal import Synchronization
internal import Tables
internal import Telemetry
internal import XDP

/// The engine's record of the detour.
struct OpenPuntPath: Sendable {
  /// By worker.
  var sockets: [PuntSockets] = []
  /// Whether the kernel takes large segments of UDP.
  var takesUDP: Bool = false
  /// By lane: what sockets dropped that were replaced.
  var droppedBefore: [UInt64] = [0, 0]

  func droppedCount(of lane: Int) -> UInt64 {
    sockets.reduce(droppedBefore[lane]) { $0 + $1.droppedCount(of: lane) }
  }
}

/// Ports of segments: their frames come by one interface for all, the detour, and leave by packet
/// sockets (docs/dataplane.md).
extension Engine {
  /// Has the workers read what is sent out of an interface with the mark of a port, instead of what
  /// they read before; returns whether that may be large segments of UDP.
  public func openPuntPath(at interface: Int32, underlay: PortIndex) throws(EngineFailure) -> Bool {
    let rings: MemoryRings
    do { rings = try MemoryRings(capacity: 2) } catch { throw .memory(error) }
    let opened = try PuntSockets.open(at: interface, underlay: underlay, workerCount: workerCount)
    var open = detour.withLock { $0 }
    let isFirst = open.sockets.isEmpty
    open.takesUDP = clinux_takes_udp_segments(opened[0][0], interface)
    open.droppedBefore = open.droppedBefore.indices.map(open.droppedCount)
    var results: [CInt] = []
    if isFirst {
      open.sockets = opened.map { PuntSockets($0, idleRings: rings) }
    } else {
      results = zip(open.sockets.flatMap(\.descriptors), opened.joined()).map {
        clinux_replace_socket($0, $1)
      }
    }
    detour.withLock { $0 = open }
    for (host, sockets) in zip(hosts, open.sockets) {
      if isFirst {
        host.ends.ports.detour = sockets.reader
        try host.command(WorkerCommand(.startPuntPath))
      }
      results += sockets.descriptors.map {
        clinux_poller_add(host.ends.ports.poller, $0, UInt32(PortTable.none))
      }
    }
    if let failure = results.first(where: { $0 < 0 }) { throw PuntSockets.failure(-failure) }
    return open.takesUDP
  }

  /// Frames and large segments of the underlay, or of all stations, for which the detour had no
  /// room.
  public func detourDrops(of kind: PortKind) -> UInt64 {
    detour.withLock { $0.droppedCount(of: kind == .underlay ? 0 : 1) }
  }

  /// Each ends one socket at the detour, from any thread; its worker finds nothing there any more.
  public var puntPathClosers: [@Sendable () -> Void] {
    detour.withLock { $0.sockets }.flatMap { sockets in
      sockets.descriptors.indices.map { lane in
        { @Sendable in _ = clinux_replace_socket(sockets.descriptors[lane], clinux_event()) }
      }
    }
  }

  /// Opens a port of segments, which `closePort` closes; if it fails nothing is left behind.
  public func openSegments(_ request: PortRequest) throws(EngineFailure) {
    closeAbandoned()
    if let silent = abandoned.withLock({ $0.first?.worker }) { throw .workerSilent(silent) }
    var detour = detour.withLock { $0 }
    if request.vlanRole == .uplink {
      detour.sockets = try PuntSockets.open(uplink: request, workerCount: workerCount)
    }
    guard !detour.sockets.isEmpty else { throw EngineFailure("the engine has no detour") }
    var request = request
    request.queues = QueueCounts(receive: workerCount, transmit: workerCount)
    var queues: [OpenPort.Queue] = []
    do throws(EngineFailure) {
      for host in hosts { queues.append(try openQueue(request, on: host, detour)) }
    } catch {
      _ = closeAll(queues)
      throw error
    }
    let open = OpenPort(request, program: nil, queues: queues)
    ports.withLock { $0[request.port] = open }
  }

  private func openQueue(
    _ request: PortRequest, on host: WorkerHost, _ detour: OpenPuntPath
  ) throws(EngineFailure) -> OpenPort.Queue {
    let part: SegmentQueue
    do {
      part = try SegmentQueue(request, detour.sockets[host.index], joinsUDP: detour.takesUDP)
    } catch {
      throw .memory(error)
    }
    guard let slot = host.takeSlot() else { throw .tooManyPorts(limit: PortTable.capacity) }
    host.ends.ports.fill(slot, with: part.queue(request, counters: host.freshCounters(of: slot)))
    return try start(
      OpenPort.Queue(
        number: UInt32(host.index), worker: host.index, slot: slot, socket: .segments(part)))
  }
}
