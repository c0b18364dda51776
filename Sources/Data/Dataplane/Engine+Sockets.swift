// SPDX-License-Identifier: Apache-2.0

public import Forwarding
internal import Inet
internal import Synchronization
internal import Tables
internal import Telemetry
internal import XDP

extension Engine {
  /// The longest frame that a port of UDP sockets carries.
  public static var socketFrameLengthMax: Int { Frame.lengthMax }

  /// Opens a port whose frames travel through the kernel's UDP sockets, in this process's network
  /// namespace; served by the workers when this returns.
  ///
  /// Every worker has sockets of its own, among which the kernel spreads flows. A UDP port that
  /// somebody else has is refused (`SocketPort.requireFree`). If any step fails nothing is left
  /// behind. `closePort` closes it.
  public func openSockets(_ request: SocketPortRequest) throws(EngineFailure) {
    closeAbandoned()
    if let silent = abandoned.withLock({ $0.first?.worker }) { throw .workerSilent(silent) }
    // What it has in common with ports of interfaces: an underlay with a queue for each worker.
    let common = PortRequest(
      port: request.port, kind: .underlay, interface: "", interfaceIndex: 0,
      queues: QueueCounts(receive: workerCount, transmit: workerCount),
      frameLengthMax: Engine.socketFrameLengthMax)
    try requireChunks(for: common)
    for udpPort in request.udpPorts { try SocketPort.requireFree(udpPort, request.address) }
    var queues: [OpenPort.Queue] = []
    do throws(EngineFailure) {
      for host in hosts { queues.append(try openQueue(request, on: host)) }
    } catch {
      // What cannot be closed now is abandoned; the reason for all of it is `error`.
      _ = closeAll(queues)
      throw error
    }
    let open = OpenPort(common, program: nil, queues: queues)
    ports.withLock { $0[request.port] = open }
  }

  /// Has an open port of sockets receive from one more UDP port, and send from it what has that
  /// source port.
  ///
  /// Each worker stops serving the port for as long as it takes to bind a socket, and drops what it
  /// would send through it meanwhile. If it fails, nothing has changed.
  public func addUDPPort(_ udpPort: UInt16, port: PortIndex) throws(EngineFailure) {
    guard let open = ports.withLock({ $0[port] }), let first = open.sockets.first,
      !first.udpPorts.contains(udpPort)
    else { return }
    try SocketPort.requireFree(udpPort, first.options.address)
    do throws(EngineFailure) {
      try changeSockets(of: open) { socket throws(EngineFailure) in try socket.open(udpPort) }
    } catch {
      try? changeSockets(of: open) { $0.close(udpPort) }
      throw error
    }
  }

  /// Has a port of sockets receive from a UDP port no more; its first one stays.
  ///
  /// Each worker stops serving the port meanwhile, as for `addUDPPort`.
  public func removeUDPPort(_ udpPort: UInt16, port: PortIndex) throws(EngineFailure) {
    guard let open = ports.withLock({ $0[port] }), let first = open.sockets.first,
      first.udpPorts.dropFirst().contains(udpPort)
    else { return }
    try changeSockets(of: open) { $0.close(udpPort) }
  }

  /// Changes the sockets of a port's parts, each while its worker does not serve it.
  private func changeSockets(
    of open: OpenPort, _ change: (SocketPort) throws(EngineFailure) -> Void
  ) throws(EngineFailure) {
    for queue in open.queues {
      guard case .datagrams(let socket) = queue.socket else { continue }
      let host = hosts[queue.worker]
      // A worker that has a command before it may be using what is about to change.
      guard host.hasAnswered else { throw .workerSilent(queue.worker) }
      try host.command(WorkerCommand(.stopQueue, slot: queue.slot))
      let result = Result { () throws(EngineFailure) in try change(socket) }
      try host.command(WorkerCommand(.startQueue, slot: queue.slot))
      try result.get()
    }
  }

  /// Binds a worker's sockets and has it serve them.
  private func openQueue(
    _ request: SocketPortRequest, on host: WorkerHost
  ) throws(EngineFailure) -> OpenPort.Queue {
    guard let slot = host.takeSlot() else { throw .tooManyPorts(limit: PortTable.capacity) }
    let socket: SocketPort
    do throws(EngineFailure) { socket = try makePart(request, of: host) } catch {
      host.giveSlot(slot)
      throw error
    }
    let counters = host.freshCounters(of: slot)
    host.ends.ports.fill(
      slot,
      with: socket.queue(
        frameLengthMax: Engine.socketFrameLengthMax, fillTarget: firstSocketFill,
        counters: counters))
    let open = OpenPort.Queue(
      number: UInt32(host.index), worker: host.index, slot: slot, socket: .datagrams(socket))
    return try start(open)
  }

  /// A worker's part of a port, with all its sockets.
  private func makePart(
    _ request: SocketPortRequest, of host: WorkerHost
  ) throws(EngineFailure) -> SocketPort {
    let options = SocketPort.Options(port: request.port, address: request.address)
    let socket: SocketPort
    do throws(MemoryError) { socket = try SocketPort(options, frames: host.ends.frames) } catch {
      throw .memory(error)
    }
    for udpPort in request.udpPorts { try socket.open(udpPort) }
    return socket
  }

  /// Chunks that a queue's fill ring begins with: no more than the budget has for an underlay's.
  private var firstSocketFill: UInt32 {
    let usual = FrameBudget.underlayFill(queueCount: 1, of: options.frameCount)
    let more = FrameBudget.longFrameFill(frameLengthMax: Engine.socketFrameLengthMax)
    return min(SocketPort.fillTarget, UInt32(usual + more))
  }
}
