// SPDX-License-Identifier: Apache-2.0

internal import CLinux
public import Forwarding
internal import Glibc
public import Inet
public import Tables
internal import Telemetry

/// Owns one worker's sockets and buffers for a UDP socket port.
///
/// Sockets are opened and closed only while the queue is stopped.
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

    public init(port: PortIndex, address: UnderlayAddress) {
      self.port = port
      self.address = address
    }
  }

  public static let udpPortCountMax = 32
  /// The size of each socket's send and receive buffers, in bytes.
  private static let waitingLength: UInt32 = 4 << 20

  public let options: Options
  /// The owner's copy of the socket descriptors, readable at any time. Negative if unused.
  private var descriptors: [CInt]
  /// The UDP port for each entry of `descriptors`.
  private var boundPorts: [UInt16]
  private let memory: QueueMemory<UDPQueue>
  private let epollFD: CInt
  private let counters: CounterBlock
  private let buffers: MappedMemory
  /// The storage of `counters`.
  private let words: UnsafeMutablePointer<UInt64>
  /// Kernel drops accumulated by closed sockets.
  private var droppedBefore: UInt64 = 0
  private var isClosed = false

  /// Allocates the buffers but opens no sockets.
  public init(_ options: Options) throws(MemoryError) {
    self.options = options
    buffers = try MappedMemory(length: UDPReceiveBuffer.length, name: "weft-datagrams")
    epollFD = clinux_poller()
    guard epollFD >= 0 else { throw MemoryError(call: "epoll_create1", number: -epollFD) }
    descriptors = Array(repeating: -1, count: UDPQueueOwner.udpPortCountMax)
    boundPorts = Array(repeating: 0, count: UDPQueueOwner.udpPortCountMax)
    let wordCount = CounterBlock.wordCount(for: UDPCounter.allCases.count)
    unsafe words = .allocate(capacity: wordCount)
    unsafe words.initialize(repeating: 0, count: wordCount)
    counters = unsafe CounterBlock(words: words, count: UDPCounter.allCases.count)
    memory = QueueMemory(
      UDPQueue(
        inbox: unsafe UDPReceiveBuffer(buffers: buffers.base, counters: counters),
        outbox: UDPTransmitter(counters: counters)))
  }

  deinit {
    close()
    unsafe words.deallocate()
  }

  var driver: QueueDriverDispatch { .udp(memory.handle) }
  var capabilities: QueueCapabilities { QueueCapabilities(descriptor: epollFD, keepsChunks: true) }

  /// Returns the queue for a standalone worker without an `Engine`. This object must outlive it.
  public func queue(for slot: UInt16, of ends: WorkerResources) -> PortQueue {
    PortQueue(driver, capabilities, port: options.port, kind: .underlay, slot: slot, of: ends)
  }

  /// The open UDP ports. The first also sends frames whose source port has no socket.
  public var udpPorts: [UInt16] {
    descriptors.indices.compactMap { descriptors[$0] >= 0 ? boundPorts[$0] : nil }
  }

  /// Binds a socket to a UDP port unless one exists. The queue must be stopped.
  public func open(_ udpPort: UInt16) throws(EngineFailure) {
    guard !udpPorts.contains(udpPort) else { return }
    guard let place = memory.handle.queue.sockets.freePlace else {
      throw .tooManyUDPPorts(limit: UDPQueueOwner.udpPortCountMax)
    }
    try use(UDPQueueOwner.bind(udpPort, options, isShared: true), for: udpPort, at: place)
  }

  /// Replaces a UDP port's socket. Unless `isBound`, the new one is send-only and uses an ephemeral
  /// port.
  ///
  /// The queue must be stopped.
  func reopen(_ udpPort: UInt16, isBound: Bool) throws(EngineFailure) {
    guard let place = memory.handle.queue.sockets.place(of: udpPort) else { return }
    let descriptor = try UDPQueueOwner.bind(isBound ? udpPort : 0, options, isShared: isBound)
    try use(descriptor, for: udpPort, at: place)
  }

  /// Takes ownership of a socket and closes the one it replaces.
  private func use(_ descriptor: CInt, for udpPort: UInt16, at place: Int) throws(EngineFailure) {
    let watched = clinux_poller_add(epollFD, descriptor, 0)
    guard watched == 0 else {
      _ = Glibc.close(descriptor)
      throw .datagramSocket(address: options.address, udpPort: udpPort, number: -watched)
    }
    closeSocket(at: place)
    let isCut = options.hasSegmentation && clinux_cuts_datagrams(descriptor)
    memory.handle.queue.sockets.set(
      UDPSocket(descriptor: descriptor, udpPort: udpPort, hasSegmentation: isCut), at: place)
    descriptors[place] = descriptor
    boundPorts[place] = udpPort
  }

  /// Closes the socket of a UDP port other than the first. The queue must be stopped.
  public func close(_ udpPort: UInt16) {
    guard udpPort != udpPorts.first else { return }
    for place in descriptors.indices where boundPorts[place] == udpPort { closeSocket(at: place) }
  }

  /// Closes all sockets. The queue must be stopped permanently.
  public func close() {
    guard !isClosed else { return }
    isClosed = true
    for place in descriptors.indices { closeSocket(at: place) }
    if epollFD >= 0 { Glibc.close(epollFD) }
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
    for descriptor in descriptors { drops.receiveDropped += UDPQueueOwner.dropped(by: descriptor) }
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
    Glibc.close(try bind(udpPort, options, isShared: false))
  }

  private static func bind(
    _ udpPort: UInt16, _ options: Options, isShared: Bool
  ) throws(EngineFailure) -> CInt {
    var wanted = clinux_datagram_options(
      address: options.address.isAny ? clinux_address() : clinux_address(options.address),
      port: udpPort, is_shared: isShared,
      is_joined: options.hasSegmentation, is_deaf: udpPort == 0, buffer_length: waitingLength)
    let descriptor = unsafe clinux_open_datagrams(&wanted)
    guard descriptor >= 0 else {
      throw .datagramSocket(address: options.address, udpPort: udpPort, number: -descriptor)
    }
    return descriptor
  }

  private func closeSocket(at place: Int) {
    guard descriptors[place] >= 0 else { return }
    droppedBefore += UDPQueueOwner.dropped(by: descriptors[place])
    Glibc.close(descriptors[place])
    descriptors[place] = -1
    memory.handle.queue.sockets.set(UDPSocket.none, at: place)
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
