// SPDX-License-Identifier: Apache-2.0

public import Forwarding
internal import Glibc
public import Inet
internal import Synchronization
internal import Tables
internal import Telemetry
internal import XDP

extension Engine {
  /// Opens a port: program, a socket on every queue, served by the workers when this returns.
  ///
  /// If any step fails nothing is left behind, but for a station's program: it drops all frames, so
  /// that the host does not take them, until the port is opened again or its interface deleted.
  public func openPort(_ request: PortRequest) throws(EngineFailure) {
    guard request.vlanRole != .uplink else { return try openSegments(request) }
    closeAbandoned()
    if let silent = abandoned.withLock({ $0.first?.worker }) { throw .workerSilent(silent) }
    try requireChunks(for: request)
    let settled = try settledMode(of: request)
    let loaded: XDPProgram
    do { loaded = try loadProgram(for: request) } catch { throw .program(error) }
    let program = try PortProgram(loaded, for: request, settled)
    var request = request
    request.queues = request.recount() ?? request.queues
    var queues: [OpenPort.Queue] = []
    do throws(EngineFailure) {
      try requireChunks(for: request)
      for queue in 0..<request.queues.receive {
        queues.append(try openQueue(UInt32(queue), of: request, program))
      }
      try startHandingOver(request)
    } catch {
      _ = stopHandingOver(request)
      // What cannot be closed now is abandoned; the reason for all of it is `error`.
      for queue in 0..<request.queues.receive {
        try? program.program.removeSocket(queue: UInt32(queue))
      }
      _ = closeAll(queues)
      if request.kind == .underlay { _ = program.detach() }
      throw error
    }
    let open = OpenPort(request, program: program, queues: queues)
    ports.withLock { $0[request.port] = open }
  }

  /// Loads a port's program; an underlay's knows before it is attached which packets are for us.
  private func loadProgram(for request: PortRequest) throws(ProgramError) -> XDPProgram {
    let isMultiPiece = frameLengthMax > UMEM.frameLengthMax
    guard request.kind == .underlay else {
      return try XDPProgram(.port, isMultiPiece: isMultiPiece)
    }
    let program = try XDPProgram(.underlay, isMultiPiece: isMultiPiece)
    try program.setOverlayAddresses(request.overlayAddresses)
    try program.setSecurityAssociations(request.securityAssociations)
    return program
  }

  /// Closes a port and takes every frame back.
  ///
  /// Its interface is left without a program, unless it is a station's and `keepsProgram`. Gives
  /// what could not be done; all the rest was.
  @discardableResult
  public func closePort(_ port: PortIndex, keepsProgram: Bool = false) -> [EngineFailure] {
    closeAbandoned()
    guard let open = ports.withLock({ $0.removeValue(forKey: port) }) else { return [] }
    var errors = stopHandingOver(open.request)
    for queue in open.queues {
      do { try open.program?.program.removeSocket(queue: queue.number) } catch {
        errors.append(.program(error))
      }
    }
    errors += closeAll(open.queues)
    if !keepsProgram || open.request.kind == .underlay {
      if let error = open.program?.detach() { errors.append(error) }
    }
    return errors
  }

  /// What is known of a port; nil if it is not open.
  public func status(of port: PortIndex) -> PortStatus? {
    guard let open = ports.withLock({ $0[port] }) else { return nil }
    var status = PortStatus(
      mode: open.mode, reason: open.reason, programIdentifier: open.program?.identifier ?? 0,
      zeroCopy: open.queues.allSatisfy(\.socket.isZeroCopy), queueCount: open.queues.count,
      faults: open.faults.withLock { $0 })
    for queue in open.queues {
      let block = hosts[queue.worker].ends.portCounters(slot: queue.slot)
      for counter in PortCounter.allCases {
        status.counters[counter.rawValue] += block.value(at: counter.rawValue)
      }
      status.kernelDrops.add(queue.socket.kernelDrops())
    }
    status.kernelDrops.transmitDropped += status.counters[PortCounter.droppedFrames.rawValue]
    guard let program = open.program else { return status }
    status.transmitQueueCount = open.request.queues.transmit
    if open.request.kind == .station {
      status.kernelDrops.missed = (try? program.program.missedCount()) ?? 0
    }
    return status
  }

  /// Replaces the addresses whose packets the underlay's program hands to us.
  public func setOverlayAddresses(
    _ addresses: [SocketAddress], port: PortIndex
  ) throws(EngineFailure) {
    guard let open = ports.withLock({ $0[port] })?.program else { return }
    do { try open.program.setOverlayAddresses(addresses) } catch { throw .program(error) }
  }

  /// Replaces the associations whose ESP packets the underlay's program hands to us.
  ///
  /// Those that stay are in force all the time, and new ones are before others go: packets of a new
  /// key arrive when this returns. Fails if the port is not an open underlay with a program; a port
  /// of UDP sockets never sees ESP.
  public func setSecurityAssociations(
    _ associations: Set<SecurityAssociation>, port: PortIndex
  ) throws(EngineFailure) {
    guard let open = ports.withLock({ $0[port] }), open.request.kind == .underlay,
      let held = open.program
    else { throw .noProgramForESP(port) }
    do { try held.program.setSecurityAssociations(associations) } catch { throw .program(error) }
  }

  /// Binds one queue and has its worker serve it.
  private func openQueue(
    _ queue: UInt32, of request: PortRequest, _ program: PortProgram
  ) throws(EngineFailure) -> OpenPort.Queue {
    let worker = Int(queue) % workerCount
    let host = hosts[worker]
    guard let slot = host.takeSlot() else { throw .tooManyPorts(limit: PortTable.capacity) }
    let socket: XDPSocket
    do {
      socket = try bind(queue, of: request, on: host)
      try program.program.setSocket(socket.descriptor, queue: queue)
    } catch let error as XDPError {
      host.giveSlot(slot)
      throw .socket(error)
    } catch let error as ProgramError {
      host.giveSlot(slot)
      throw .program(error)
    } catch {
      host.giveSlot(slot)
      throw error as? EngineFailure ?? .workerSilent(worker)
    }
    start(slot, of: host, request, socket, sends: queue < request.sendingQueueCount)
    let open = OpenPort.Queue(number: queue, worker: worker, slot: slot, socket: .packet(socket))
    return try start(open)
  }

  /// Has a queue's worker serve its slot, which is filled.
  func start(_ queue: OpenPort.Queue) throws(EngineFailure) -> OpenPort.Queue {
    do {
      try hosts[queue.worker].command(WorkerCommand(.startQueue, slot: queue.slot))
    } catch {
      // The worker may still come to the command.
      abandoned.withLock { $0.append(queue) }
      throw error
    }
    return queue
  }

  /// Opens the socket of one queue: without copying where the underlay's driver can, otherwise as
  /// one of the worker's copying sockets.
  ///
  /// A zero-copy socket needs a registration of the frames of its own, because the first socket of
  /// a registration fixes the mode of all others.
  private func bind(
    _ queue: UInt32, of request: PortRequest, on host: WorkerHost
  ) throws -> XDPSocket {
    var options = XDPSocket.Options(
      interface: request.interface, queue: queue, ringCapacity: UMEM.ringCapacity)
    let patience = request.busyPatienceMilliseconds
    if request.kind == .underlay, self.options.underlayMode != .generic {
      options.zeroCopy = true
      for isMultiPiece in zeroCopyChoices(request) {
        if let frames = try? UMEM(memory: host.ends.frames, isMultiPiece: isMultiPiece),
          let socket = try? bind(options, umem: frames, patience)
        {
          return socket
        }
      }
      options.zeroCopy = false
    }
    do {
      return try bind(options, umem: try host.umem(), patience)
    } catch let error as XDPError where error.number == EBADF {
      // The registration's first socket lost its interface, and nobody can share it any more.
      return try bind(options, umem: try host.renewedUMEM(), patience)
    }
  }

  /// Whether a zero-copy socket asks for frames in several pieces, in the order to try: some
  /// drivers have only those in one, which will do if none of the port's frames is longer.
  private func zeroCopyChoices(_ request: PortRequest) -> [Bool] {
    guard frameLengthMax > UMEM.frameLengthMax else { return [false] }
    return request.frameLengthMax > UMEM.frameLengthMax ? [true] : [true, false]
  }

  /// Binds, and waits for a queue whose last socket was closed only just now: the kernel frees it a
  /// moment later.
  private func bind(
    _ options: XDPSocket.Options, umem: UMEM, _ patienceMilliseconds: Int
  ) throws(XDPError) -> XDPSocket {
    for _ in 0..<(patienceMilliseconds / 5) {
      do throws(XDPError) {
        return try XDPSocket(umem: umem, options: options)
      } catch {
        guard error.number == EBUSY else { throw error }
        usleep(5000)
      }
    }
    return try XDPSocket(umem: umem, options: options)
  }

  private func start(
    _ slot: UInt16, of host: WorkerHost, _ request: PortRequest, _ socket: XDPSocket,
    sends: Bool
  ) {
    let limit = socket.isMultiPiece ? Frame.lengthMax : UMEM.frameLengthMax
    var options = PortQueue.Options(
      port: request.port, kind: request.kind, backing: .socket(socket.descriptor),
      frameLengthMax: min(request.frameLengthMax, limit),
      fillTarget: UInt32(firstFill(request, of: host)))
    options.isMultiPiece = socket.isMultiPiece
    options.sends = sends
    options.vlanRole = request.vlanRole
    let counters = host.freshCounters(of: slot)
    host.ends.ports.fill(
      slot, with: PortQueue(options, rings: socket.socketHalf(), counters: counters))
  }

  /// Chunks that a queue's fill ring begins with while there are plenty.
  private func firstFill(_ request: PortRequest, of host: WorkerHost) -> Int {
    let all = options.frameCount
    let more = longFrameFill(request)
    guard request.kind == .underlay else {
      return FrameBudget.stationFill(free: all, of: all) + more
    }
    let own = (request.queues.receive - host.index + workerCount - 1) / workerCount
    return FrameBudget.underlayFill(queueCount: own, of: all) + more
  }

  /// Chunks on the fill ring of a port's queue besides, as its frames have several pieces.
  private func longFrameFill(_ request: PortRequest) -> Int {
    // Sockets, which have no interface, make pieces themselves.
    let limit =
      request.interfaceIndex == 0 ? Engine.socketFrameLengthMax : frameLengthMax
    return FrameBudget.longFrameFill(frameLengthMax: min(request.frameLengthMax, limit))
  }

  /// The most queues of a port that one worker has.
  private func perWorker(_ request: PortRequest) -> Int {
    (request.queues.receive + workerCount - 1) / workerCount
  }

  /// Chunks that the worker with the most queues has on fill rings for long frames.
  var longFrameFill: Int {
    portsWithChunks.reduce(0) { $0 + longFrameFill($1.request) * perWorker($1.request) }
  }

  /// The ports that keep chunks on fill rings.
  var portsWithChunks: [OpenPort] { ports.withLock { $0.values.filter { $0.mode != .segments } } }

  /// Throws if a worker would have too few chunks left with one more port.
  func requireChunks(for request: PortRequest) throws(EngineFailure) {
    var all = portsWithChunks.map { (kind: $0.request.kind, queueCount: $0.queues.count) }
    all.append((kind: request.kind, queueCount: request.queues.receive))
    let budget = Budget(
      options: options, ports: all, snapshotBytes: 0,
      longFrameFill: longFrameFill + longFrameFill(request) * perWorker(request))
    guard !budget.frames.isSound else { return }
    throw .tooFewChunks(portCount: all.count - 1, chunkCount: options.frameCount)
  }

  /// Workers that have no queue of the interface to send by: others carry their frames to it.
  private func workersWithoutSender(_ request: PortRequest) -> Range<Int> {
    min(request.sendingQueueCount, workerCount)..<workerCount
  }

  private func startHandingOver(_ request: PortRequest) throws(EngineFailure) {
    for worker in workersWithoutSender(request) {
      let carrier = UInt16(worker % request.sendingQueueCount)
      try hosts[worker].command(
        WorkerCommand(.startHandingOver, slot: carrier, port: request.port))
    }
  }

  private func stopHandingOver(_ request: PortRequest) -> [EngineFailure] {
    var errors: [EngineFailure] = []
    for worker in workersWithoutSender(request) {
      do {
        try hosts[worker].command(WorkerCommand(.stopHandingOver, port: request.port))
      } catch {
        errors.append(error)
      }
    }
    return errors
  }

  /// Takes queues from their workers, closes their sockets, takes the kernel's frames back.
  ///
  /// A worker that does not answer may still use the rings: they are kept for later.
  func closeAll(_ queues: [OpenPort.Queue]) -> [EngineFailure] {
    var errors: [EngineFailure] = []
    for queue in queues {
      do {
        try close(queue)
      } catch {
        abandoned.withLock { $0.append(queue) }
        errors.append(error)
      }
    }
    return errors
  }

  private func close(_ queue: OpenPort.Queue) throws(EngineFailure) {
    let host = hosts[queue.worker]
    // For a slot that is served no more this is no command at all, so it may be repeated.
    try host.command(WorkerCommand(.stopQueue, slot: queue.slot))
    host.ends.ports.empty(queue.slot)
    queue.socket.close()
    // Commands keep their order: the slot is not served again before its frames are back.
    try? host.command(WorkerCommand(.reclaimQueue, slot: queue.slot))
    host.giveSlot(queue.slot)
  }

  /// Closes what could not be closed while a worker did not answer, if it does now.
  func closeAbandoned() {
    let (ready, rest) = abandoned.withLock { queues in
      defer { queues.removeAll() }
      return (
        queues.filter { hosts[$0.worker].hasAnswered },
        queues.filter { !hosts[$0.worker].hasAnswered }
      )
    }
    abandoned.withLock { $0 += rest }
    _ = closeAll(ready)
  }
}

extension PortRequest {
  /// Its queues that both receive and send; at least one, as every interface can send by the first.
  var sendingQueueCount: Int { max(1, min(queues.transmit, queues.receive)) }

  /// How long a queue is waited for that another socket has, which the kernel may be freeing.
  var busyPatienceMilliseconds: Int { isRetry ? 200 : 2000 }
}
