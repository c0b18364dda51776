// SPDX-License-Identifier: Apache-2.0

internal import CLinux
public import Forwarding
internal import Glibc
public import Inet
public import Tables
internal import Telemetry

/// Owns one worker's sockets and buffers for a UDP socket port.
///
/// Sockets are opened and closed only while the queue, and all that borrow them, are stopped.
///
/// Proof of safety: the queue and its buffers live as long as this object, which must be retained
/// until its slot is emptied. Apart from read-only state, the worker has exclusive access while it
/// polls the slot, and the owner otherwise.
@safe
public final class UDPQueueOwner: QueueOwner, @unchecked Sendable {
  public struct Options: Sendable {
    public var port: PortIndex
    /// The bind address. 0.0.0.0 means any IPv4 or IPv6 address.
    public var address: UnderlayAddress
    /// Whether to use UDP GRO and GSO if the kernel supports them.
    public var hasSegmentation = true
    /// Whether the port's first queue receives everything, and the others send through its sockets.
    public var sharesSockets: Bool = false

    public init(port: PortIndex, address: UnderlayAddress) {
      self.port = port
      self.address = address
    }
  }

  public static let udpPortCountMax = 32
  /// The size of each socket's send and receive buffers, in bytes.
  private static let waitingLength: UInt32 = 4 << 20

  public let options: Options
  let lanes: LaneSockets
  /// A copy of the sockets that this object owns, readable at any time.
  private var sockets: [UDPSocket]
  /// The owner of the sockets and receive buffers, if they are borrowed.
  private let lender: UDPQueueOwner?
  private let memory: QueueMemory<UDPQueue>
  private let epollFD: CInt
  private let counters: CounterBlock
  private let buffers: MappedMemory
  /// The storage of `counters`.
  private let words: UnsafeMutablePointer<UInt64>
  /// Kernel drops accumulated by closed sockets.
  private var droppedBefore: UInt64 = 0
  private var isClosed = false
  /// The open queues that borrow the sockets.
  private var borrowerCount: Int = 0

  /// Allocates the buffers but opens no sockets. `first` is the port's first queue.
  public init(_ options: Options, beside first: UDPQueueOwner? = nil) throws(MemoryError) {
    self.options = options
    lanes = if let first { first.lanes } else { try LaneSockets() }
    if options.sharesSockets, let first {
      (lender, buffers, epollFD, sockets) = (first, first.buffers, -1, [])
      first.borrowerCount += 1
    } else {
      lender = nil
      buffers = try MappedMemory(length: UDPReceiveBuffer.length, name: "weft-datagrams")
      epollFD = clinux_poller()
      guard epollFD >= 0 else { throw MemoryError(call: "epoll_create1", number: -epollFD) }
      sockets = Array(repeating: .none, count: UDPQueueOwner.udpPortCountMax)
    }
    let wordCount = CounterBlock.wordCount(for: UDPCounter.allCases.count)
    unsafe words = .allocate(capacity: wordCount)
    unsafe words.initialize(repeating: 0, count: wordCount)
    counters = unsafe CounterBlock(words: words, count: UDPCounter.allCases.count)
    memory = QueueMemory(
      UDPQueue(
        inbox: unsafe UDPReceiveBuffer(buffers: buffers.base, counters: counters),
        outbox: UDPTransmitter(counters: counters), lanes: lanes.table, receives: lender == nil))
  }

  deinit {
    close()
    unsafe words.deallocate()
  }

  var driver: QueueDriverDispatch { .udp(memory.handle) }
  var capabilities: QueueCapabilities {
    QueueCapabilities(
      descriptor: lender == nil ? epollFD : nil, receives: lender == nil, keepsChunks: true)
  }

  /// Returns the queue for a standalone worker without an `Engine`. This object must outlive it.
  public func queue(for slot: UInt16, of ends: WorkerResources) -> PortQueue {
    PortQueue(driver, capabilities, port: options.port, kind: .underlay, slot: slot, of: ends)
  }

  /// The open UDP ports. The first also sends frames whose source port has no socket.
  public var udpPorts: [UInt16] { sockets.filter { $0.descriptor >= 0 }.map(\.udpPort) }

  /// Applies a change to the queue's own sockets, or adopts the lender's. The queue must be
  /// stopped.
  func changeSockets(
    _ change: (UDPQueueOwner) throws(EngineFailure) -> Void
  ) throws(EngineFailure) {
    guard let lender else { return try change(self) }
    for (place, socket) in lender.sockets.enumerated() {
      memory.handle.queue.sockets.set(socket, at: place)
    }
  }

  /// Applies to all queues of the port, which may be running.
  public func useLanePorts(_ use: LanePortUse) {
    lanes.apply(use) { try? Self.bind($0, options, isShared: false, isDeaf: true) }
  }

  /// Binds a socket to a UDP port unless one exists. The queue must be stopped.
  public func open(_ udpPort: UInt16) throws(EngineFailure) {
    guard !udpPorts.contains(udpPort) else { return }
    guard let place = sockets.firstIndex(where: { $0.descriptor < 0 }) else {
      throw .tooManyUDPPorts(limit: UDPQueueOwner.udpPortCountMax)
    }
    try open(udpPort, isBound: true, at: place)
  }

  /// Replaces a UDP port's socket. Unless `isBound`, the new one is send-only and uses an ephemeral
  /// port.
  ///
  /// The queue must be stopped.
  func reopen(_ udpPort: UInt16, isBound: Bool) throws(EngineFailure) {
    guard let place = memory.handle.queue.sockets.place(of: udpPort) else { return }
    try open(udpPort, isBound: isBound, at: place)
  }

  /// Opens a socket and closes the one it replaces.
  private func open(_ udpPort: UInt16, isBound: Bool, at place: Int) throws(EngineFailure) {
    func check(_ result: CInt) throws(EngineFailure) {
      guard result < 0 else { return }
      throw .datagramSocket(address: options.address, udpPort: udpPort, number: -result)
    }
    let local: UInt16 = isBound ? udpPort : 0
    let descriptor: CInt = try Self.bind(local, options, isShared: isBound, isDeaf: !isBound)
    let isCut: Bool = options.hasSegmentation && clinux_cuts_datagrams(descriptor)
    var socket = UDPSocket(descriptor: descriptor, udpPort: udpPort, hasSegmentation: isCut)
    do throws(EngineFailure) {
      try check(clinux_poller_add(epollFD, descriptor, 0))
      if options.sharesSockets {
        if isBound { try check(clinux_receive_on_first(descriptor)) }
        socket.fragmentingDescriptor =
          try Self.bind(local, options, isShared: isBound, isDeaf: true)
        try check(clinux_set_fragmentation(socket.fragmentingDescriptor, true))
      }
    } catch {
      Self.close(socket)
      throw error
    }
    closeSocket(at: place)
    memory.handle.queue.sockets.set(socket, at: place)
    sockets[place] = socket
  }

  /// Closes the socket of a UDP port other than the first. The queue must be stopped.
  public func close(_ udpPort: UInt16) {
    guard udpPort != udpPorts.first else { return }
    for place in sockets.indices where sockets[place].udpPort == udpPort { closeSocket(at: place) }
  }

  /// Closes all sockets, once no other queue borrows them. The queue must be stopped permanently.
  public func close() {
    guard !isClosed else { return }
    isClosed = true
    lender?.borrowerCount -= 1
    (lender ?? self).closeIfUnused()
  }

  private func closeIfUnused() {
    guard isClosed, borrowerCount == 0 else { return }
    for place in sockets.indices { closeSocket(at: place) }
    Glibc.close(epollFD)
  }

  /// Whether a socket has an event that would wake a sleeping worker.
  package var wouldWake: Bool {
    var number: UInt32 = 0
    return unsafe clinux_poller_ready(epollFD, &number, 1, 0) > 0
  }

  /// Datagrams dropped on receive, rejected on send, or dropped by a full interface queue.
  public var kernelDrops: KernelDrops {
    var drops = KernelDrops()
    drops.receiveDropped =
      droppedBefore + counters.value(at: UDPCounter.receiveDropped.rawValue)
    for socket in sockets { drops.receiveDropped += Self.dropped(by: socket.descriptor) }
    drops.transmitInvalid = counters.value(at: UDPCounter.transmitInvalid.rawValue)
    drops.transmitRefused = counters.value(at: UDPCounter.transmitRefused.rawValue)
    drops.transmitDropped = counters.value(at: UDPCounter.transmitDropped.rawValue)
    return drops
  }

  /// Throws if the UDP port is in use.
  ///
  /// SO_REUSEPORT lets a user's sockets share a port silently, so this probes with an exclusive
  /// bind. A bind that happens after the probe is not detected.
  public static func requireFree(
    _ udpPort: UInt16, _ address: UnderlayAddress
  ) throws(EngineFailure) {
    let options = Options(port: PortIndex(0), address: address)
    Glibc.close(try bind(udpPort, options, isShared: false, isDeaf: false))
  }

  private static func bind(
    _ udpPort: UInt16, _ options: Options, isShared: Bool, isDeaf: Bool
  ) throws(EngineFailure) -> CInt {
    var wanted = clinux_datagram_options(
      address: options.address.isAny ? clinux_address() : clinux_address(options.address),
      port: udpPort, is_shared: isShared,
      is_joined: options.hasSegmentation, is_deaf: isDeaf, buffer_length: waitingLength)
    let descriptor = unsafe clinux_open_datagrams(&wanted)
    guard descriptor >= 0 else {
      throw .datagramSocket(address: options.address, udpPort: udpPort, number: -descriptor)
    }
    return descriptor
  }

  private func closeSocket(at place: Int) {
    guard sockets[place].descriptor >= 0 else { return }
    droppedBefore += Self.dropped(by: sockets[place].descriptor)
    Self.close(sockets[place])
    sockets[place] = .none
    memory.handle.queue.sockets.set(UDPSocket.none, at: place)
  }

  private static func close(_ socket: UDPSocket) {
    if socket.fragmentingDescriptor >= 0 { Glibc.close(socket.fragmentingDescriptor) }
    Glibc.close(socket.descriptor)
  }

  /// Returns the socket's receive drop count.
  private static func dropped(by descriptor: CInt) -> UInt64 {
    var count: UInt32 = 0
    guard descriptor >= 0, unsafe clinux_dropped_datagrams(descriptor, &count) == 0 else {
      return 0
    }
    return UInt64(count)
  }
}

/// Per-queue counters specific to the UDP socket driver.
enum UDPCounter: Int, CaseIterable {
  /// Datagrams that were oversized or timed out waiting for chunks.
  case receiveDropped
  /// Frames that were not well-formed datagrams.
  case transmitInvalid
  /// Datagrams that the kernel refused.
  case transmitRefused
  /// Datagrams dropped because the interface's queue was full.
  case transmitDropped
}
