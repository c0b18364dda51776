// SPDX-License-Identifier: Apache-2.0

internal import CXDP
public import Forwarding
internal import Glibc
internal import Tables

/// An AF_XDP socket bound to one queue of one interface.
///
/// Proof of safety: libxdp's handle and the ring mappings are valid until `close()`. The rings from
/// `socketHalf()` point into those mappings, so the owner closes the socket only after the worker
/// has released them.
@safe
public final class XDPSocket: @unchecked Sendable {
  public struct Options: Sendable {
    /// The interface, in this thread's network namespace.
    public var interface: String
    public var queue: UInt32
    /// The size of the RX and TX rings, a power of two.
    public var ringCapacity: UInt32
    /// Requires zero-copy, failing if the driver lacks it. The caller must honour `wakeupFlags`.
    public var zeroCopy: Bool

    public init(interface: String, queue: UInt32, ringCapacity: UInt32, zeroCopy: Bool = false) {
      self.interface = interface
      self.queue = queue
      self.ringCapacity = ringCapacity
      self.zeroCopy = zeroCopy
    }
  }

  public let descriptor: CInt
  /// Whether the driver reads and writes the frames in place.
  public let isZeroCopy: Bool
  /// Whether the socket supports multi-buffer frames.
  public var isMultiBuffer: Bool { umem.isMultiBuffer }
  /// Retained so that it outlives the socket.
  private let umem: UMEM
  /// libxdp's socket handle; nil once closed.
  private var handle: OpaquePointer?
  private let rings: UnsafeMutablePointer<cxdp_rings>

  /// Opens a socket and binds it.
  ///
  /// The first socket of a UMEM fixes the mode of all others. A bind
  /// that fails leaves the UMEM as it was.
  ///
  /// - Throws: `XDPError`; EOPNOTSUPP when zero-copy was asked for and the driver has none.
  public init(umem: UMEM, options: Options) throws(XDPError) {
    umem.lock()
    defer { umem.unlock() }
    try umem.requireRegistration()
    self.umem = umem
    unsafe rings = .allocate(capacity: 1)
    unsafe rings.initialize(to: cxdp_rings())
    var configuration = xsk_socket_config()
    configuration.rx_size = options.ringCapacity
    configuration.tx_size = options.ringCapacity
    configuration.libxdp_flags = UInt32(XSK_LIBXDP_FLAGS__INHIBIT_PROG_LOAD)
    configuration.bind_flags =
      options.zeroCopy ? UInt16(XDP_ZEROCOPY | XDP_USE_NEED_WAKEUP) : UInt16(XDP_COPY)
    if umem.isMultiBuffer { configuration.bind_flags |= UInt16(CXDP_USE_PIECES) }
    var created: OpaquePointer?
    let isFirst = umem.isUnbound
    let result = unsafe cxdp_open_socket(
      &created, options.interface, options.queue, umem.handle, isFirst ? umem.fill : nil,
      isFirst ? umem.completion : nil, rings, &configuration)
    guard result == 0, let created = unsafe created else {
      umem.renewIfUnbound()
      unsafe rings.deallocate()
      throw XDPError(
        call: "binding an AF_XDP socket", number: -result,
        subject: "queue \(options.queue) of \(options.interface)")
    }
    // A second socket of the same UMEM on the same queue gets no fill ring of its own.
    guard unsafe rings.pointee.fill.ring != nil else {
      unsafe xsk_socket__delete(created)
      unsafe rings.deallocate()
      throw XDPError(
        call: "binding an AF_XDP socket", number: EBUSY,
        subject: "queue \(options.queue) of \(options.interface)")
    }
    umem.socketOpened()
    unsafe handle = created
    descriptor = unsafe xsk_socket__fd(created)
    isZeroCopy = cxdp_is_zero_copy(descriptor)
    cxdp_raise_send_limits(descriptor, options.ringCapacity)
  }

  /// Returns the userspace ends of the rings. Call only once.
  public func socketHalf() -> SocketRings {
    let fill = unsafe rings.pointee.fill
    let receive = unsafe rings.pointee.receive
    let transmit = unsafe rings.pointee.transmit
    let completion = unsafe rings.pointee.completion
    return unsafe SocketRings(
      fill: ProducerRing(
        entries: fill.ring.assumingMemoryBound(to: UInt64.self), capacity: fill.size,
        producer: fill.producer, consumer: fill.consumer),
      receive: ConsumerRing(
        entries: receive.ring.assumingMemoryBound(to: XDPDescriptor.self), capacity: receive.size,
        producer: receive.producer, consumer: receive.consumer),
      transmit: ProducerRing(
        entries: transmit.ring.assumingMemoryBound(to: XDPDescriptor.self),
        capacity: transmit.size, producer: transmit.producer, consumer: transmit.consumer),
      completion: ConsumerRing(
        entries: completion.ring.assumingMemoryBound(to: UInt64.self), capacity: completion.size,
        producer: completion.producer, consumer: completion.consumer))
  }

  /// Valid as long as the rings are. Nil in copy mode.
  public var wakeupFlags: WakeupFlags? {
    guard isZeroCopy else { return nil }
    return unsafe WakeupFlags(
      fill: rings.pointee.fill.flags, transmit: rings.pointee.transmit.flags,
      fillProducer: rings.pointee.fill.producer, transmitProducer: rings.pointee.transmit.producer)
  }

  /// Enables preferred busy polling with `budget` frames per system call. See `IRQDeferral`.
  public func preferBusyPolling(budget: Int) throws(XDPError) {
    let result: CInt = cxdp_prefer_busy_polling(descriptor, CInt(budget))
    guard result == 0 else {
      throw XDPError(call: "enabling busy polling", number: -result, subject: "AF_XDP")
    }
  }

  /// Returns the socket's `struct xdp_statistics`, or zeros once closed.
  public func kernelDrops() -> KernelDrops {
    var counted = xdp_statistics()
    var drops = KernelDrops()
    guard unsafe handle != nil, unsafe cxdp_read_statistics(descriptor, &counted) == 0 else {
      return drops
    }
    drops.receiveDropped = counted.rx_dropped
    drops.receiveInvalid = counted.rx_invalid_descs
    drops.transmitInvalid = counted.tx_invalid_descs
    drops.receiveRingFull = counted.rx_ring_full
    // A zero-copy driver counts every failed refill, even without traffic. The NIC counts its real
    // drops.
    drops.fillRingEmpty = isZeroCopy ? 0 : counted.rx_fill_ring_empty_descs
    return drops
  }

  /// Closes the socket, invalidating the rings and returning their chunks to the UMEM's owner.
  ///
  /// The kernel releases the queue and the socket map entry shortly afterwards. A UMEM's first
  /// socket keeps both, and drops frames, until the last socket closes, so remove it from the map
  /// first.
  public func close() {
    guard let open = unsafe handle else { return }
    umem.lock()
    defer { umem.unlock() }
    unsafe xsk_socket__delete(open)
    unsafe handle = nil
    umem.socketClosed()
  }

  deinit {
    close()
    unsafe rings.deallocate()
  }
}
