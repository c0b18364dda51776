// SPDX-License-Identifier: Apache-2.0

internal import CLinux
public import Forwarding
internal import Glibc
public import Inet
public import Tables
internal import Telemetry

/// One worker's part of a port whose frames travel through the kernel's UDP sockets.
///
/// Sockets are opened and closed while no worker serves the queue.
///
/// Proof of safety: the queue and what it points to live as long as this object, which whoever
/// fills a slot with it holds on to until the slot was emptied. The worker has all of it to itself
/// while it serves the slot, and the owner while it does not, but for what both only read.
@safe
public final class UDPQueueOwner: QueueOwner, @unchecked Sendable {
  /// What a part of a port is.
  public struct Options: Sendable {
    /// The index everybody knows the port by.
    public var port: PortIndex
    /// Where its sockets are bound; 0.0.0.0 is any address of either family.
    public var address: UnderlayAddress
    /// Whether the kernel is to join what it receives and to cut what it sends, if it can.
    public var hasSegmentation = true

    /// Gathers what a part of a port is.
    public init(port: PortIndex, address: UnderlayAddress) {
      self.port = port
      self.address = address
    }
  }

  /// UDP ports at most.
  public static let udpPortCountMax = 32
  /// Bytes that may wait in a socket in either direction.
  private static let waitingLength: UInt32 = 4 << 20

  /// What the port is.
  public let options: Options
  /// By place: the socket, as its owner may look at it at any time; negative if there is none.
  private var descriptors: [CInt]
  /// By place: the UDP port it is bound to.
  private var boundPorts: [UInt16]
  private let memory: QueueMemory<UDPQueue>
  private let poller: CInt
  private let counters: CounterBlock
  private let buffers: MappedMemory
  private let words: UnsafeMutablePointer<UInt64>
  /// What the kernel dropped of sockets that were closed.
  private var droppedBefore: UInt64 = 0
  private var isClosed = false

  /// Maps what a part of a port without sockets needs.
  public init(_ options: Options) throws(MemoryError) {
    self.options = options
    buffers = try MappedMemory(length: UDPReceiveBuffer.length, name: "weft-datagrams")
    poller = clinux_poller()
    guard poller >= 0 else { throw MemoryError(call: "epoll_create1", number: -poller) }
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

  var driver: QueueDriver { .udp(memory.handle) }
  var capabilities: QueueCapabilities { QueueCapabilities(descriptor: poller, keepsChunks: true) }

  /// The queue for a slot of a worker that is not an engine's; the object must outlive it.
  public func queue(for slot: UInt16, of ends: WorkerResources) -> PortQueue {
    PortQueue(driver, capabilities, port: options.port, kind: .underlay, slot: slot, of: ends)
  }

  /// The UDP ports with a socket; the first is the one for sending what has another source port.
  public var udpPorts: [UInt16] {
    descriptors.indices.compactMap { descriptors[$0] >= 0 ? boundPorts[$0] : nil }
  }

  /// Binds a socket to a UDP port; nothing is done if there is one already.
  ///
  /// To be called while no worker serves the queue.
  public func open(_ udpPort: UInt16) throws(EngineFailure) {
    guard !udpPorts.contains(udpPort) else { return }
    guard let place = memory.handle.queue.sockets.freePlace else {
      throw .tooManyUDPPorts(limit: UDPQueueOwner.udpPortCountMax)
    }
    try use(UDPQueueOwner.bind(udpPort, options, isShared: true), for: udpPort, at: place)
  }

  /// Gives a UDP port a new socket: one that is bound to it, or one that leaves it to somebody else
  /// and only sends, from a port that the kernel chooses.
  ///
  /// To be called while no worker serves the queue.
  func reopen(_ udpPort: UInt16, isBound: Bool) throws(EngineFailure) {
    guard let place = memory.handle.queue.sockets.place(of: udpPort) else { return }
    let descriptor = try UDPQueueOwner.bind(isBound ? udpPort : 0, options, isShared: isBound)
    try use(descriptor, for: udpPort, at: place)
  }

  /// Takes a socket over, in the place of the one that was there.
  private func use(_ descriptor: CInt, for udpPort: UInt16, at place: Int) throws(EngineFailure) {
    let watched = clinux_poller_add(poller, descriptor, 0)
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

  /// Closes the socket of a UDP port, if there is one and it is not the first.
  ///
  /// To be called while no worker serves the queue.
  public func close(_ udpPort: UInt16) {
    guard udpPort != udpPorts.first else { return }
    for place in descriptors.indices where boundPorts[place] == udpPort { closeSocket(at: place) }
  }

  /// Closes all sockets.
  ///
  /// To be called while no worker serves the queue, and never will.
  public func close() {
    guard !isClosed else { return }
    isClosed = true
    for place in descriptors.indices { closeSocket(at: place) }
    if poller >= 0 { Glibc.close(poller) }
  }

  /// Whether a worker that sleeps until one of the sockets has something would wake up.
  package var wouldWake: Bool {
    var number: UInt32 = 0
    return unsafe clinux_poller_ready(poller, &number, 1) > 0
  }

  /// Datagrams that were lost: those that the kernel dropped, or for which there were no chunks;
  /// those that the kernel would not send; those that found a queue of the interface full.
  public var kernelDrops: KernelDrops {
    var drops = KernelDrops()
    drops.receiveDropped =
      droppedBefore + counters.value(at: UDPCounter.receiveDropped.rawValue)
    for descriptor in descriptors { drops.receiveDropped += UDPQueueOwner.dropped(by: descriptor) }
    drops.transmitInvalid = counters.value(at: UDPCounter.transmitRefused.rawValue)
    drops.transmitDropped = counters.value(at: UDPCounter.transmitDropped.rawValue)
    return drops
  }

  /// Throws if somebody else has the UDP port.
  ///
  /// Sockets of one user may share a port without any of them knowing. So one is bound that shares
  /// with none, and closed again; who binds the port in between is not noticed.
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

  /// What the kernel dropped on its way to a socket.
  private static func dropped(by descriptor: CInt) -> UInt64 {
    var count: UInt32 = 0
    guard descriptor >= 0, unsafe clinux_dropped_datagrams(descriptor, &count) == 0 else {
      return 0
    }
    return UInt64(count)
  }
}

/// What a worker's part of a port of sockets counts besides what every port does.
enum UDPCounter: Int, CaseIterable {
  /// Datagrams for which there were no chunks for long, or that were longer than any is.
  case receiveDropped
  /// Datagrams that the kernel would not send.
  case transmitRefused
  /// Datagrams that the interface's queue had no room for.
  case transmitDropped
}
