// SPDX-License-Identifier: Apache-2.0

internal import CXDP
internal import Glibc
public import Tables

/// Packet memory registered with the kernel and shared by AF_XDP sockets.
///
/// It consists of 4 KiB chunks. The kernel receives at offset 256, which leaves headroom for outer
/// headers.
///
/// libxdp reuses the UMEM's descriptor for the first socket, which therefore stays bound until all
/// sockets are closed. It cannot reuse a registration after that or after a failed first bind, so
/// the memory is then registered again.
///
/// Sockets are opened and closed between `lock()` and `unlock()`.
///
/// Proof of safety: libxdp's handle and the two ring structures it points to live as long as this
/// object, which every socket retains.
@safe
public final class UMEM: @unchecked Sendable {
  public static let chunkLength = 4096
  /// Where in a chunk the kernel puts a received frame (`XDP_PACKET_HEADROOM`).
  public static let headroom = 256
  /// The longest frame that fits a chunk after the headroom.
  public static let frameLengthMax = chunkLength - headroom
  /// The longest single-buffer frame from a driver, which reserves 320 bytes of the page for
  /// `struct skb_shared_info`.
  public static let pageFrameLengthMax = frameLengthMax - 320
  /// Entries of the fill and completion rings of every socket.
  public static let ringCapacity: UInt32 = 2048

  public let memory: MappedMemory
  /// Whether sockets support multi-buffer frames. The first socket fixes this for all others.
  public let isMultiBuffer: Bool
  /// libxdp's handle. Nil if re-registration failed, in which case the next bind retries.
  private(set) var handle: OpaquePointer?
  private var openSocketCount = 0
  private let mutex: UnsafeMutablePointer<pthread_mutex_t>
  let fill: UnsafeMutablePointer<xsk_ring_prod>
  let completion: UnsafeMutablePointer<xsk_ring_cons>

  /// Registers `memory`, whose length must be a multiple of the chunk size.
  ///
  /// The same memory may be registered repeatedly, as zero-copy sockets require. `isMultiBuffer`
  /// requests multi-buffer support (Linux 6.6).
  public init(memory: MappedMemory, isMultiBuffer: Bool = true) throws(XDPError) {
    self.memory = memory
    self.isMultiBuffer = isMultiBuffer && UMEM.isMultiBufferSupported
    unsafe mutex = .allocate(capacity: 1)
    unsafe pthread_mutex_init(mutex, nil)
    unsafe fill = .allocate(capacity: 1)
    unsafe fill.initialize(to: xsk_ring_prod())
    unsafe completion = .allocate(capacity: 1)
    unsafe completion.initialize(to: xsk_ring_cons())
    // No cleanup is needed: all properties are initialised, so `deinit` runs if this throws.
    try requireRegistration()
  }

  /// Whether the kernel supports AF_XDP multi-buffer. False without permission to open sockets.
  public static let isMultiBufferSupported = cxdp_knows_pieces()

  /// Whether no socket is open, so that the next one reuses the UMEM's descriptor.
  var isUnbound: Bool { openSocketCount == 0 }

  func lock() { unsafe pthread_mutex_lock(mutex) }

  func unlock() { unsafe pthread_mutex_unlock(mutex) }

  func socketOpened() { openSocketCount += 1 }

  func socketClosed() {
    openSocketCount -= 1
    renewIfUnbound()
  }

  /// Re-registers the memory if it has no sockets, releasing any queue that is still bound.
  func renewIfUnbound() {
    guard isUnbound else { return }
    unsafe xsk_umem__delete(handle)
    unsafe handle = nil
    _ = register()
  }

  /// Registers the memory if necessary.
  func requireRegistration() throws(XDPError) {
    guard unsafe handle == nil else { return }
    let result = register()
    guard result == 0 else {
      throw XDPError(call: "registering frame memory", number: -result, subject: "AF_XDP")
    }
  }

  private func register() -> CInt {
    var configuration = xsk_umem_config()
    configuration.fill_size = UMEM.ringCapacity
    configuration.comp_size = UMEM.ringCapacity
    configuration.frame_size = UInt32(UMEM.chunkLength)
    unsafe fill.pointee = xsk_ring_prod()
    unsafe completion.pointee = xsk_ring_cons()
    return unsafe cxdp_register_memory(
      &handle, memory.base, UInt64(memory.length), fill, completion, &configuration)
  }

  deinit {
    unsafe xsk_umem__delete(handle)
    unsafe mutex.deallocate()
    unsafe fill.deallocate()
    unsafe completion.deallocate()
  }
}
