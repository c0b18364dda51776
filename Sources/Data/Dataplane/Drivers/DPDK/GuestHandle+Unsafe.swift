// SPDX-License-Identifier: Apache-2.0

internal import CDPDK
internal import Forwarding
internal import Tables

/// What a vhost-user guest has negotiated.
struct GuestLink: Equatable {
  /// Changes whenever the guest's driver starts or stops.
  var epoch: UInt32 = 0
  /// The number of queues to serve, or 0 while the link is down.
  var queueCount: Int = 0
  /// The number of leading queues on which the guest receives.
  var sendingCount: Int = 0
  var takesGSO: Bool = false
  /// Whether the guest has a queue for which it does not kick.
  var needsPolling: Bool = false
}

/// A vhost-user port opened through libweft-dpdk.so. The methods wrap those of `struct weft_dpdk`.
///
/// Proof of safety: the library is never unloaded and retains no pointers except to the workers'
/// frame memory, which only each worker's own calls use. `guest` is used under a lock and is nil
/// once closed. A queue lives as long as its port, and `drain` touches only that queue.
@safe
final class GuestHandle: @unchecked Sendable {
  /// The outcome of `serve`.
  struct Report {
    var link = GuestLink()
    /// Whether the socket is connected, even if the guest's driver does not run.
    var isConnected: Bool = false
    /// Why the last connection failed.
    var failure: String?
    /// When `serve` is due again without an event, or -1.
    var milliseconds: CInt = -1
  }

  /// Readable when `serve` is due.
  let event: CInt
  /// The frames that `drain` has discarded.
  let drainedCount: Lock<UInt64> = Lock(0)
  private let isUnderlay: Bool
  private let library: weft_dpdk
  private let lock: Lock<Void> = Lock(())
  private var guest: OpaquePointer?
  /// The queues that `makeQueue` has returned, by number.
  private var queues: [Int: OpaquePointer] = unsafe [:]

  init(
    _ device: DPDKPort, _ socket: VhostSocket, isUnderlay: Bool, engine: Engine
  ) throws(EngineFailure) {
    let library: weft_dpdk = try DPDKHandle.start(with: device, engine)
    let options = weft_dpdk_guest_options(
      is_client: socket.isClient, offers_tso: socket.offersTSO,
      supports_iommu: socket.supportsIOMMU, supports_postcopy: socket.supportsPostcopy,
      is_underlay: isUnderlay)
    var event: CInt = -1
    var sentence: [CChar] = DPDKHandle.room
    let guest: OpaquePointer? = unsafe device.name.withCString { name in
      unsafe socket.path.withCString { path in
        var request = unsafe weft_dpdk_guest_request(name: name, path: path, options: options)
        return unsafe library.open_guest(&request, &event, &sentence)
      }
    }
    guard unsafe guest != nil else { throw EngineFailure(DPDKHandle.text(sentence)) }
    self.event = event
    self.isUnderlay = isUnderlay
    self.library = library
    unsafe self.guest = guest
  }

  /// Connects, relays and disconnects, without blocking.
  func serve() -> Report {
    lock.withLock { _ in
      guard let guest = unsafe guest else { return Report() }
      var link = weft_dpdk_guest_link()
      var sentence: [CChar] = DPDKHandle.room
      let milliseconds: CInt = unsafe library.serve_guest(guest, &link, &sentence)
      return Report(
        link: GuestLink(
          epoch: link.epoch, queueCount: Int(link.queue_count),
          sendingCount: Int(link.sending_count), takesGSO: link.takes_gso,
          needsPolling: link.needs_polling),
        isConnected: link.is_connected,
        failure: sentence.first == 0 ? nil : DPDKHandle.text(sentence), milliseconds: milliseconds)
    }
  }

  /// Creates a worker's queue, and returns it with the descriptor that the guest's kicks make
  /// readable. No worker may be serving that queue.
  func makeQueue(
    _ number: Int, of link: GuestLink
  ) throws(EngineFailure) -> (memory: QueueMemory<DPDKQueue>, descriptor: CInt) {
    try lock.withLock { _ throws(EngineFailure) in
      guard let guest = unsafe guest else { throw EngineFailure("the port is closed") }
      var descriptor: CInt = -1
      var sentence: [CChar] = DPDKHandle.room
      guard
        let queue = unsafe library.guest_queue(
          guest, link.epoch, UInt32(number), &descriptor, &sentence)
      else { throw EngineFailure(DPDKHandle.text(sentence)) }
      unsafe queues[number] = queue
      let memory = QueueMemory(
        unsafe DPDKQueue(queue, isUnderlay: isUnderlay, takesGSO: link.takesGSO))
      return (memory, descriptor)
    }
  }

  /// Lets a worker serve guests' queues.
  func prepare(_ host: WorkerHandle) throws(EngineFailure) {
    let base = unsafe host.channels.frames.base.assumingMemoryBound(to: UInt8.self)
    var sentence: [CChar] = DPDKHandle.room
    guard unsafe library.prepare_worker(UInt32(host.index), base, &sentence) else {
      throw EngineFailure(DPDKHandle.text(sentence))
    }
  }

  /// Discards the frames that a stopped queue has not delivered.
  func drain(queue number: Int) {
    lock.withLock { _ in
      guard let queue = unsafe queues[number] else { return }
      let count = UInt64(unsafe library.drain(queue))
      drainedCount.withLock { $0 += count }
    }
  }

  /// Disconnects the guest and removes the socket. No worker may be serving the port.
  func close() {
    lock.withLock { _ in
      if let guest = unsafe guest { unsafe library.close_guest(guest) }
      unsafe guest = nil
      unsafe queues = [:]
    }
  }
}
