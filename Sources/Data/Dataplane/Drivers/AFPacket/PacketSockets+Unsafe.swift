// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Forwarding
internal import Glibc
internal import Wire

/// Owns one worker's punt sockets, or its single socket on a VLAN's parent interface.
///
/// The underlay has separate sockets so that container traffic cannot starve heartbeats.
///
/// Proof of safety: `inboxes`, `rings` and `outbox` live as long as this object, which the engine
/// and each `AFPacketQueueOwner` retain until the worker exits. Only the worker dereferences them.
/// The descriptor numbers stay valid equally long.
@safe
final class PacketSockets: @unchecked Sendable {
  /// The VLAN parent's socket, or a socket for each `PuntQueue`. A sparse queue's is its doorbell.
  let descriptors: [CInt]
  fileprivate let inboxes: UnsafeMutablePointer<AFPacketReceiver>
  private let rings: UnsafeMutablePointer<SparseRing>
  fileprivate let outbox: UnsafeMutablePointer<AFPacketTransmitter>
  /// Retained for the pointers and descriptors in `inboxes`, `rings` and `outbox`.
  private let shared: (backlogs: AtomicWordsMapping, meters: MeteringSockets)?

  /// Takes ownership of a socket that serves one port.
  init(_ descriptor: CInt, isUnderlay: Bool = false) {
    (descriptors, shared) = ([descriptor], nil)
    unsafe inboxes = .allocate(capacity: 1)
    unsafe inboxes.initialize(to: AFPacketReceiver(descriptor: descriptor, isUnderlay: isUnderlay))
    unsafe rings = .allocate(capacity: 0)
    unsafe outbox = .allocate(capacity: 1)
    unsafe outbox.initialize(to: AFPacketTransmitter())
  }

  /// Takes ownership of a worker's punt sockets. `backlogs` is the memory of the `PuntBacklogs`.
  init(_ descriptors: [CInt], worker: Int, backlogs: AtomicWordsMapping, meters: MeteringSockets) {
    (self.descriptors, shared) = (descriptors, (backlogs, meters))
    unsafe inboxes = .allocate(capacity: PuntQueue.sideCount)
    unsafe rings = .allocate(capacity: PuntQueue.sideCount)
    for queue in descriptors.indices.map(PuntQueue.init(index:)) {
      let socket: CInt = descriptors[queue.index]
      let state = PuntBacklogs(backlogs.words, worker: worker, queue: queue)
      if queue.isBulk {
        unsafe (inboxes + queue.side).initialize(
          to: AFPacketReceiver(descriptor: socket, isUnderlay: queue.isUnderlay, backlogs: state))
      } else {
        unsafe (rings + queue.side).initialize(
          to: SparseRing(doorbell: socket, isUnderlay: queue.isUnderlay, backlogs: state))
      }
    }
    unsafe outbox = .allocate(capacity: 1)
    unsafe outbox.initialize(to: AFPacketTransmitter())
    unsafe outbox.pointee.backlogs.start(
      meters, underlay: sender(toUnderlay: true), accessPorts: sender(toUnderlay: false))
  }

  deinit {
    unsafe inboxes.deinitialize(count: shared == nil ? 1 : PuntQueue.sideCount).deallocate()
    unsafe rings.deallocate()
    unsafe outbox.deinitialize(count: 1).deallocate()
    for descriptor in descriptors { close(descriptor) }
  }

  /// Opens the next worker's punt sockets. On failure none stays open.
  ///
  /// `groups` has each side's fanout group, or -1 before the first worker. The order of joining
  /// gives each socket the index that `punt` in the tc programs computes, so workers must leave in
  /// the reverse order.
  static func open(
    at interface: Int32, groups: inout [CInt]
  ) throws(EngineFailure) -> [CInt] {
    var opened: [CInt] = []
    for side in [0, 0, 1, 1] {
      let descriptor = unsafe clinux_open_segments(interface, &groups[side])
      guard descriptor >= 0 else {
        for one in opened { close(one) }
        throw failure(-descriptor)
      }
      opened.append(descriptor)
    }
    return opened
  }

  /// Opens one VLAN uplink socket per worker. On failure none stays open.
  static func open(uplink: PortRequest, workerCount: Int) throws(EngineFailure) -> [PacketSockets] {
    let interface = Int32(clamping: uplink.interfaceIndex)
    var (opened, group): ([PacketSockets], CInt) = ([], -1)
    for _ in 0..<workerCount {
      let descriptor =
        unsafe workerCount > 1
        ? clinux_open_vlan(interface, uplink.tag, &group)
        : clinux_open_vlan(interface, uplink.tag, nil)
      guard descriptor >= 0 else { throw failure(-descriptor) }
      opened.append(PacketSockets(descriptor))
    }
    return opened
  }

  static func failure(_ number: CInt) -> EngineFailure {
    EngineFailure(
      "cannot open a packet socket: \(unsafe String(cString: strerror(number))); it needs "
        + "CAP_NET_RAW, CAP_NET_ADMIN and AF_PACKET")
  }

  /// Nil unless these are punt sockets.
  var backlogs: AtomicWordsMapping? { shared?.backlogs }

  var reader: PuntReader { unsafe PuntReader(inboxes: inboxes, rings: rings, outbox: outbox) }

  /// Returns a socket of the other side: a fanout group never receives its own frames, but a
  /// bridging container may send them back.
  func sender(toUnderlay: Bool) -> CInt {
    descriptors[PuntQueue(isUnderlay: !toUnderlay, isBulk: false).index]
  }

  /// Returns the number of messages dropped because the socket's receive buffer was full.
  func droppedCount(of socket: Int) -> UInt64 {
    var count: UInt32 = 0
    return unsafe clinux_dropped_datagrams(descriptors[socket], &count) == 0 ? UInt64(count) : 0
  }
}

/// A worker's queue of an AF_PACKET port.
///
/// Only VLAN uplinks receive here; other ports receive through the punt path.
@safe
struct AFPacketQueue: ~Copyable, WorkerQueue {
  private var waiting = PendingTransmitFrames()
  /// System calls and drops since the last flush.
  private var done = FlushResult()
  private let exit: AFPacketTransmitter.Egress
  private let outbox: UnsafeMutablePointer<AFPacketTransmitter>
  /// The socket's receiver. Nil unless the port is a VLAN uplink.
  private let inbox: UnsafeMutablePointer<AFPacketReceiver>?

  var ring: TransmitRing? { exit.ring }
  var supportsUDPGSO: Bool { exit.supportsUDPGSO }

  /// `sockets` must outlive the queue.
  init(_ sockets: PacketSockets, exit: AFPacketTransmitter.Egress, receives: Bool) {
    self.exit = exit
    unsafe outbox = sockets.outbox
    unsafe inbox = receives ? sockets.inboxes : nil
  }

  @inline(never)
  mutating func receive(
    into batch: inout Batch, memory: inout FrameMemory, losses: DriverDropCounter
  ) -> UInt64? {
    batch.count = 0
    guard let inbox = unsafe inbox else { return nil }
    unsafe inbox.pointee.refill()
    guard unsafe !inbox.pointee.isEmpty else { return nil }
    return unsafe inbox.pointee.draw(into: &batch, memory: &memory, losses: losses)
  }

  mutating func transmit(
    _ run: TransmitRun, of batch: inout Batch, memory: inout FrameMemory
  ) -> TransmitCounts {
    waiting.append(run, of: &batch)
  }

  mutating func transmit(_ frame: Frame, memory: inout FrameMemory) -> DropReason? {
    waiting.append(frame)
  }

  /// Sends the queued frames and then a GSO packet, without waiting for a flush.
  mutating func transmit(_ packet: Frame, as offload: GSOMetadata, memory: inout FrameMemory) {
    // Copy first: under the thread sanitizer the compiler treats this as an access to all of
    // `self`.
    let (outbox, exit) = unsafe (self.outbox, self.exit)
    unsafe outbox.pointee.send(&waiting, by: exit, memory: &memory, &done)
    guard offload.layout.isUDP, !exit.supportsUDPGSO else {
      return unsafe outbox.pointee.send(packet, as: offload, by: exit, memory: &memory, &done)
    }
    // No UDP GSO before Linux 6.2. The queue is empty, so all segments fit.
    let lost = waiting.append(segmentsOf: packet, offload, memory: &memory)
    done.droppedCount &+= lost
  }

  @inline(never)
  mutating func flush(memory: inout FrameMemory) -> FlushResult {
    let (outbox, exit) = unsafe (self.outbox, self.exit)
    unsafe outbox.pointee.send(&waiting, by: exit, memory: &memory, &done)
    defer { done = FlushResult() }
    return done
  }

  mutating func notice(_ event: QueueEvent, memory: inout FrameMemory) {
    if case .watched = event { unsafe inbox?.pointee.park() }
    if case .readable = event { unsafe inbox?.pointee.wake() }
  }

  var isQuiet: Bool { unsafe inbox?.pointee.isEmpty ?? true }
}
