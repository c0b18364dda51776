// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Forwarding
internal import Glibc
internal import Telemetry
internal import Wire

/// Owns one worker's punt sockets, or its single socket on a VLAN's parent interface.
///
/// The underlay has separate sockets so that container traffic cannot starve heartbeats.
///
/// Proof of safety: `inboxes` and `outbox` live as long as this object, which the engine and each
/// `AFPacketQueueOwner` retain until the worker exits. Only the worker dereferences them. The
/// descriptor numbers stay valid equally long.
@safe
final class PacketSockets: @unchecked Sendable {
  /// The VLAN parent's socket, or a socket for each `PuntQueue`.
  let descriptors: [CInt]
  fileprivate let inboxes: UnsafeMutablePointer<AFPacketReceiver>
  fileprivate let outbox: UnsafeMutablePointer<AFPacketTransmitter>
  /// Retained for the pointers and descriptors in `inboxes` and `outbox`.
  private let shared: (backlogs: AtomicWordsMapping, meters: MeteringSockets)?

  /// Takes ownership of a socket that serves one port.
  init(_ descriptor: CInt, isUnderlay: Bool = false) {
    (descriptors, shared) = ([descriptor], nil)
    unsafe inboxes = .allocate(capacity: 1)
    unsafe inboxes.initialize(to: AFPacketReceiver(descriptor: descriptor, isUnderlay: isUnderlay))
    unsafe outbox = .allocate(capacity: 1)
    unsafe outbox.initialize(to: AFPacketTransmitter())
  }

  /// Takes ownership of a worker's punt sockets. `backlogs` is the memory of the `PuntBacklogs`.
  init(_ descriptors: [CInt], worker: Int, backlogs: AtomicWordsMapping, meters: MeteringSockets) {
    (self.descriptors, shared) = (descriptors, (backlogs, meters))
    unsafe inboxes = .allocate(capacity: descriptors.count)
    for queue in descriptors.indices.map(PuntQueue.init(index:)) {
      unsafe (inboxes + queue.index).initialize(
        to: AFPacketReceiver(
          descriptor: descriptors[queue.index], isUnderlay: queue.isUnderlay,
          isSparse: !queue.isBulk,
          backlogs: PuntBacklogs(backlogs.words, worker: worker, queue: queue)))
    }
    unsafe outbox = .allocate(capacity: 1)
    unsafe outbox.initialize(to: AFPacketTransmitter())
    unsafe outbox.pointee.backlogs.start(
      meters, underlay: sender(toUnderlay: true), accessPorts: sender(toUnderlay: false))
  }

  deinit {
    unsafe inboxes.deinitialize(count: descriptors.count).deallocate()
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

  var reader: PuntReader { unsafe PuntReader(inboxes: inboxes, outbox: outbox) }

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

/// A worker's unowned handle to its punt sockets. See `AFPacketReceiver` for the methods.
@safe
struct PuntReader: BitwiseCopyable {
  fileprivate let inboxes: UnsafeMutablePointer<AFPacketReceiver>
  fileprivate let outbox: UnsafeMutablePointer<AFPacketTransmitter>

  func refill(_ queue: PuntQueue) -> Bool { unsafe inboxes[queue.index].refill() }

  func park() {
    for index in 0..<PuntQueue.count { unsafe inboxes[index].park() }
  }

  func wake(_ queue: PuntQueue) { unsafe inboxes[queue.index].wake() }

  func setBarrier(_ queue: PuntQueue) { unsafe inboxes[queue.index].setBarrier() }

  func hasPassedBarrier(_ queue: PuntQueue) -> Bool { unsafe inboxes[queue.index].hasPassedBarrier }

  var isDrained: Bool {
    for index in 0..<PuntQueue.count where unsafe !inboxes[index].isDrained { return false }
    return true
  }

  func backlogs(_ queue: PuntQueue) -> PuntBacklogs? {
    unsafe inboxes[queue.index].progress?.backlogs
  }

  func sample(_ queue: PuntQueue, at now: UInt64, counters: CounterBlock) -> QueueSample? {
    unsafe inboxes[queue.index].progress?.sample(
      as: queue.isBulk ? .bulk : .sparse, at: now, counters: counters)
  }

  func nextPort(_ queue: PuntQueue) -> PortIndex? { unsafe inboxes[queue.index].nextPort }

  func draw(
    _ queue: PuntQueue, into batch: inout Batch, memory: inout FrameMemory,
    losses: DriverDropCounter
  ) -> UInt64 {
    unsafe inboxes[queue.index].draw(into: &batch, memory: &memory, losses: losses)
  }

  @inline(__always)
  func measureSendBacklogs(for stage: inout CongestionStage, counters: CounterBlock) {
    guard unsafe outbox.pointee.backlogs.needsMeasuring else { return }
    let now: UInt64 = clinux_monotonic_time()
    unsafe outbox.pointee.backlogs.measure(at: now, for: &stage, counters: counters)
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
