// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Glibc
internal import Inet
internal import Synchronization
internal import Tables
internal import XDP

/// A port on an interface: an XDP program, and an AF_XDP socket on every queue.
final class AFXDPDevice: PortDevice {
  let port: OpenPort
  let program: PortProgram
  private let queues: QueueCounts
  private let zeroCopy: Mutex<ZeroCopy> = Mutex(ZeroCopy())

  /// What came of asking an underlay's queues for zero-copy; some may have it and others not.
  private struct ZeroCopy {
    var interface: ZeroCopyInterface?
    /// Of the first queue that copies.
    var refusal: CopyModeReason?
  }

  /// If any step fails nothing is left behind, but for a station's program: it drops all frames, so
  /// that the host does not take them, until the port is opened again or its interface deleted.
  init(_ port: OpenPort, engine: Engine) throws(EngineFailure) {
    var request = port.request
    try engine.requireChunks(for: request)
    let settled = try engine.settledMode(of: request, port.takeModeSource())
    let loaded: XDPProgram
    do { loaded = try Self.loadProgram(for: request, engine) } catch { throw .program(error) }
    let program = try PortProgram(loaded, for: request, settled)
    request.queues = request.recount() ?? request.queues
    self.port = port
    self.program = program
    queues = request.queues
    do throws(EngineFailure) {
      try engine.requireChunks(for: request)
      for queue in 0..<request.queues.receive {
        try port.add(openQueue(queue, of: request, engine))
      }
      try port.connectWorkers()
    } catch {
      _ = close(keepsProgram: true)
      throw error
    }
  }

  /// Loads a port's program; an underlay's knows before it is attached which packets are for us.
  private static func loadProgram(
    for request: PortRequest, _ engine: Engine
  ) throws(ProgramError) -> XDPProgram {
    let isMultiPiece = engine.frameLengthMax > UMEM.frameLengthMax
    guard request.kind == .underlay else {
      return try XDPProgram(.port, isMultiPiece: isMultiPiece)
    }
    let program = try XDPProgram(.underlay, isMultiPiece: isMultiPiece)
    try program.setOverlayAddresses(request.overlayAddresses.map(\.key))
    try program.setSecurityAssociations(request.securityAssociations)
    return program
  }

  var status: PortStatus {
    let found: ZeroCopy = zeroCopy.withLock { $0 }
    let reasons: [String?] = [found.refusal?.description, found.interface?.remark, program.reason]
    var status = PortStatus(
      mode: program.mode == .native ? .native : .generic,
      reason: reasons.compactMap { $0 }.joined(separator: "; "),
      programIdentifier: program.identifier, zeroCopy: false, queueCount: 0)
    status.transmitQueueCount = queues.transmit
    if port.request.kind == .station {
      status.kernelDrops.missed = (try? program.program.missedCount()) ?? 0
    } else if let interface = found.interface {
      status.kernelDrops.missed = interface.missedCount
    }
    return status
  }

  func setOverlayAddresses(_ addresses: [UnderlaySocketAddress]) throws(EngineFailure) {
    let keys: [SocketAddress] = addresses.map(\.key)
    do { try program.program.setOverlayAddresses(keys) } catch { throw .program(error) }
  }

  func setSecurityAssociations(_ associations: Set<SecurityAssociation>) throws(EngineFailure) {
    guard port.request.kind == .underlay else { throw .noProgramForESP(port.request.port) }
    do { try program.program.setSecurityAssociations(associations) } catch { throw .program(error) }
  }

  func close(keepsProgram: Bool) -> [EngineFailure] {
    var errors: [EngineFailure] = []
    for queue in 0..<UInt32(queues.receive) {
      do { try program.program.removeSocket(queue: queue) } catch { errors.append(.program(error)) }
    }
    errors += port.stop()
    zeroCopy.withLock { $0.interface.take() }?.close()
    if !keepsProgram || port.request.kind == .underlay, let error = program.detach() {
      errors.append(error)
    }
    return errors
  }

  // MARK: Queues

  private func openQueue(
    _ queue: Int, of request: PortRequest, _ engine: Engine
  ) throws(EngineFailure) -> AFXDPQueueOwner {
    let host = engine.hosts[queue % engine.workerCount]
    do {
      let socket = try bind(UInt32(queue), of: request, on: host, engine)
      let isBusyPolling: Bool =
        socket.isZeroCopy && recordZeroCopy(of: request, engine).isBusyPolled
      if isBusyPolling { try socket.preferBusyPolling(budget: Batch.capacity) }
      try program.program.setSocket(socket.descriptor, queue: UInt32(queue))
      return AFXDPQueueOwner(
        socket, of: request, sends: queue < request.sendingQueueCount,
        fillTarget: engine.firstFill(of: request, on: host),
        waker: DriverWaker(socket, isBusyPolling: isBusyPolling))
    } catch let error as XDPError {
      throw .socket(error)
    } catch let error as ProgramError {
      throw .program(error)
    } catch {
      throw error as? EngineFailure ?? .workerSilent(host.index)
    }
  }

  /// The interface, which is set up when its first zero-copy socket is there.
  private func recordZeroCopy(of request: PortRequest, _ engine: Engine) -> ZeroCopyInterface {
    zeroCopy.withLock { found in
      let interface: ZeroCopyInterface =
        found.interface ?? ZeroCopyInterface(request.interface, idle: engine.options.idle)
      found.interface = interface
      return interface
    }
  }

  /// Opens the socket of one queue: without copying where the underlay's driver can, otherwise as
  /// one of the worker's copying sockets.
  ///
  /// A zero-copy socket needs a registration of the frames of its own, because the first socket of
  /// a registration fixes the mode of all others.
  private func bind(
    _ queue: UInt32, of request: PortRequest, on host: WorkerHandle, _ engine: Engine
  ) throws -> XDPSocket {
    var options = XDPSocket.Options(
      interface: request.interface, queue: queue, ringCapacity: UMEM.ringCapacity)
    let timeout = request.busyTimeoutMilliseconds
    if request.kind == .underlay {
      var refusal: CopyModeReason = .genericMode
      let choices: [Bool] = program.mode == .native ? Self.zeroCopyChoices(request, engine) : []
      options.zeroCopy = true
      for isMultiPiece in choices {
        do throws(XDPError) {
          let frames = try UMEM(memory: host.ends.frames, isMultiPiece: isMultiPiece)
          return try Self.bind(options, umem: frames, timeout)
        } catch {
          refusal = .refused(queue: Int(queue), number: error.number, needsPieces: isMultiPiece)
        }
      }
      zeroCopy.withLock { $0.refusal = $0.refusal ?? refusal }
      options.zeroCopy = false
    }
    do {
      return try Self.bind(options, umem: try host.umem(), timeout)
    } catch let error as XDPError where error.number == EBADF {
      // The registration's first socket lost its interface, and nobody can share it any more.
      return try Self.bind(options, umem: try host.renewedUMEM(), timeout)
    }
  }

  /// Whether a zero-copy socket asks for frames in several pieces, in the order to try: some
  /// drivers have only those in one, which will do if none of the port's frames is longer.
  private static func zeroCopyChoices(_ request: PortRequest, _ engine: Engine) -> [Bool] {
    guard engine.frameLengthMax > UMEM.frameLengthMax else { return [false] }
    return request.frameLengthMax > UMEM.frameLengthMax ? [true] : [true, false]
  }

  /// Binds, and waits for a queue whose last socket was closed only just now: the kernel frees it a
  /// moment later.
  private static func bind(
    _ options: XDPSocket.Options, umem: UMEM, _ timeoutMilliseconds: Int
  ) throws(XDPError) -> XDPSocket {
    for _ in 0..<(timeoutMilliseconds / 5) {
      do throws(XDPError) {
        return try XDPSocket(umem: umem, options: options)
      } catch {
        guard error.number == EBUSY else { throw error }
        usleep(5000)
      }
    }
    return try XDPSocket(umem: umem, options: options)
  }
}

/// One AF_XDP socket of a port.
final class AFXDPQueueOwner: QueueOwner {
  let socket: XDPSocket
  let capabilities: QueueCapabilities
  private let memory: QueueMemory<AFXDPQueue>

  init(
    _ socket: XDPSocket, of request: PortRequest, sends: Bool, fillTarget: Int, waker: DriverWaker?
  ) {
    let limit = socket.isMultiPiece ? Frame.lengthMax : UMEM.frameLengthMax
    self.socket = socket
    capabilities = QueueCapabilities(
      frameLengthMax: min(request.frameLengthMax, limit), descriptor: socket.descriptor,
      sends: sends, isZeroCopy: socket.isZeroCopy, keepsChunks: true)
    memory = QueueMemory(
      AFXDPQueue(
        rings: socket.socketHalf(), descriptor: socket.descriptor, kind: request.kind,
        frameLengthMax: capabilities.frameLengthMax, fillTarget: UInt32(fillTarget),
        isMultiPiece: socket.isMultiPiece, waker: waker))
  }

  var driver: QueueDriver { .afXDP(memory.handle) }
  var kernelDrops: KernelDrops { socket.kernelDrops() }
  func close() { socket.close() }
}

extension PortRequest {
  /// Its queues that both receive and send; at least one, as every interface can send by the first.
  var sendingQueueCount: Int { max(1, min(queues.transmit, queues.receive)) }

  /// How long a queue is waited for that another socket has, which the kernel may be freeing.
  var busyTimeoutMilliseconds: Int { isRetry ? 200 : 2000 }
}

extension UnderlaySocketAddress {
  /// As the underlay's program knows it.
  fileprivate var key: SocketAddress {
    SocketAddress(IPv4Address(bits: address.digest), port: port)
  }
}
