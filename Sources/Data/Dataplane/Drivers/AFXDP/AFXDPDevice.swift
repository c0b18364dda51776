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
  /// What a new interface had sent before the port was open, such as the kernel's MLD reports.
  private let missedBeforeOpening = Atomic<UInt64>(0)

  /// The outcome of requesting zero-copy mode, which may differ between the underlay's queues.
  private struct ZeroCopy {
    /// The NIC's zero-copy state; nil if no queue uses zero-copy.
    var interface: ZeroCopyInterface?
    /// Why the first copy-mode queue fell back.
    var refusal: CopyModeReason?
  }

  /// On failure everything is undone except an access port's XDP program. That program drops all
  /// frames, keeping them from the host stack until the port is reopened or its interface deleted.
  init(_ port: OpenPort, engine: Engine) throws(EngineFailure) {
    var request = port.request
    try engine.requireChunks(for: request)
    let source: XDPModeSelection = port.takeModeSource()
    let settled = try engine.selectXDPMode(of: request, source)
    let loaded: XDPProgram
    do { loaded = try Self.loadProgram(for: request, engine) } catch { throw .program(error) }
    let program = try PortProgram(loaded, for: request, settled)
    request.queues = request.recount() ?? request.queues
    self.port = port
    self.program = program
    queues = request.queues
    do throws(EngineFailure) {
      try engine.requireChunks(for: request)
      let first: Int = request.firstWorker(of: engine.workerCount)
      for queue in 0..<request.queues.receive {
        let host: WorkerHandle = engine.hosts[(first + queue) % engine.workerCount]
        try port.add(openQueue(queue, of: request, on: host, engine), firstWorker: first)
      }
      try port.connectWorkers()
      if case .tested = source { missedBeforeOpening.store(missedCount, ordering: .relaxed) }
    } catch {
      _ = close(keepsProgram: true)
      throw error
    }
  }

  /// Loads the port's XDP program. For the underlay, also fills the maps that select overlay
  /// traffic.
  private static func loadProgram(
    for request: PortRequest, _ engine: Engine
  ) throws(ProgramError) -> XDPProgram {
    let isMultiBuffer = engine.frameLengthMax > UMEM.frameLengthMax
    guard request.kind == .underlay else {
      return try XDPProgram(.port, isMultiBuffer: isMultiBuffer)
    }
    let program = try XDPProgram(.underlay, isMultiBuffer: isMultiBuffer)
    try program.setOverlayAddresses(request.overlayAddresses.map(\.key))
    try program.setSecurityAssociations(request.securityAssociations)
    return program
  }

  /// The frames that the XDP program has dropped for lack of a socket.
  private var missedCount: UInt64 { (try? program.program.missedCount()) ?? 0 }

  var status: PortStatus {
    let found: ZeroCopy = zeroCopy.withLock { $0 }
    let reasons: [String?] = [found.refusal?.description, found.interface?.remark, program.reason]
    var status = PortStatus(
      mode: program.mode == .native ? .native : .generic,
      reason: reasons.compactMap { $0 }.joined(separator: "; "),
      programIdentifier: program.identifier, zeroCopy: false, queueCount: 0)
    status.transmitQueueCount = queues.transmit
    if port.request.kind == .station {
      let before: UInt64 = missedBeforeOpening.load(ordering: .relaxed)
      status.kernelDrops.missed = max(missedCount, before) - before
    } else if let interface = found.interface {
      status.kernelDrops.missed = interface.missedCount
    }
    return status
  }

  func setOverlayAddresses(_ addresses: [UnderlaySocketAddress]) throws(EngineFailure) {
    let keys: [SocketAddress] = addresses.map(\.key)
    do { try program.program.setOverlayAddresses(keys) } catch { throw .program(error) }
  }

  func setSecurityAssociations(_ associations: Set<InboundSAIdentifier>) throws(EngineFailure) {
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
    _ queue: Int, of request: PortRequest, on host: WorkerHandle, _ engine: Engine
  ) throws(EngineFailure) -> AFXDPQueueOwner {
    do {
      let socket = try bind(UInt32(queue), of: request, on: host, engine)
      let isBusyPolling: Bool =
        socket.isZeroCopy && recordZeroCopy(of: request, engine).isBusyPolled
      if isBusyPolling { try socket.preferBusyPolling(budget: Batch.capacity) }
      try program.program.setSocket(socket.descriptor, queue: UInt32(queue))
      return AFXDPQueueOwner(
        socket, of: request, sends: queue < request.sendingQueueCount,
        fillTarget: engine.firstFill(of: request, on: host),
        chunkCountMax: socket.isZeroCopy ? engine.zeroCopyShare(of: request, on: host) : .max,
        waker: DriverWaker(socket, isBusyPolling: isBusyPolling))
    } catch let error as XDPError {
      throw .socket(error)
    } catch let error as ProgramError {
      throw .program(error)
    } catch {
      throw error as? EngineFailure ?? .workerUnresponsive(host.index)
    }
  }

  /// Returns the interface's zero-copy state, configuring the interface on first use.
  private func recordZeroCopy(of request: PortRequest, _ engine: Engine) -> ZeroCopyInterface {
    zeroCopy.withLock { found in
      let interface: ZeroCopyInterface =
        found.interface ?? ZeroCopyInterface(request.interface, idle: engine.options.idle)
      found.interface = interface
      return interface
    }
  }

  /// Opens a queue's socket: in zero-copy mode if the underlay's driver supports it, otherwise in
  /// copy mode on the worker's shared UMEM.
  ///
  /// A zero-copy socket needs its own UMEM registration, because the first socket of a UMEM fixes
  /// the mode of all others.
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
      for isMultiBuffer in choices {
        do throws(XDPError) {
          let frames = try UMEM(memory: host.channels.frames, isMultiBuffer: isMultiBuffer)
          return try Self.bind(options, umem: frames, timeout)
        } catch {
          refusal = .refused(
            queue: Int(queue), number: error.number, needsMultiBuffer: isMultiBuffer)
        }
      }
      zeroCopy.withLock { $0.refusal = $0.refusal ?? refusal }
      options.zeroCopy = false
    }
    do {
      return try Self.bind(options, umem: try host.umem(), timeout)
    } catch let error as XDPError where error.number == EBADF {
      // The UMEM's first socket lost its interface, so the UMEM can no longer be shared.
      return try Self.bind(options, umem: try host.renewedUMEM(), timeout)
    }
  }

  /// Returns the multi-buffer settings to try, in order. Some drivers support zero-copy only
  /// without multi-buffer, which suffices if the port's frames fit one chunk.
  private static func zeroCopyChoices(_ request: PortRequest, _ engine: Engine) -> [Bool] {
    guard engine.frameLengthMax > UMEM.frameLengthMax else { return [false] }
    return request.frameLengthMax > UMEM.frameLengthMax ? [true] : [true, false]
  }

  /// Binds a socket, retrying on EBUSY: the kernel releases a closed socket's queue asynchronously.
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

final class AFXDPQueueOwner: QueueOwner {
  let socket: XDPSocket
  let capabilities: QueueCapabilities
  private let memory: QueueMemory<AFXDPQueue>

  init(
    _ socket: XDPSocket, of request: PortRequest, sends: Bool, fillTarget: Int,
    chunkCountMax: Int, waker: DriverWaker?
  ) {
    let limit = socket.isMultiBuffer ? Frame.lengthMax : UMEM.frameLengthMax
    self.socket = socket
    capabilities = QueueCapabilities(
      frameLengthMax: min(request.frameLengthMax, limit), descriptor: socket.descriptor,
      sends: sends, isZeroCopy: socket.isZeroCopy, keepsChunks: true)
    memory = QueueMemory(
      AFXDPQueue(
        rings: socket.socketHalf(), descriptor: socket.descriptor, kind: request.kind,
        frameLengthMax: capabilities.frameLengthMax, fillTarget: UInt32(fillTarget),
        chunkCountMax: UInt32(clamping: chunkCountMax), isMultiBuffer: socket.isMultiBuffer,
        waker: waker))
  }

  var driver: QueueDriverDispatch { .afXDP(memory.handle) }
  var kernelDrops: KernelDrops { socket.kernelDrops() }
  func close() { socket.close() }
}

extension PortRequest {
  /// The number of queues that both receive and transmit. At least 1: queue 0 can always send.
  var sendingQueueCount: Int { max(1, min(queues.transmit, queues.receive)) }

  /// Returns the worker of AF_XDP queue 0. Containers with fewer queues than there are workers
  /// start at different workers.
  func firstWorker(of workerCount: Int) -> Int {
    guard kind == .station, workerCount > max(queues.receive, MemoryBudget.containerQueueCountMax)
    else { return 0 }
    return Int(port.number) * queues.receive % workerCount
  }

  /// How long to retry binding to a queue that another socket still holds.
  var busyTimeoutMilliseconds: Int { isRetry ? 200 : 2000 }
}

extension UnderlaySocketAddress {
  /// The key of this address in the underlay program's BPF map.
  fileprivate var key: SocketAddress {
    SocketAddress(IPv4Address(bits: address.digest), port: port)
  }
}
