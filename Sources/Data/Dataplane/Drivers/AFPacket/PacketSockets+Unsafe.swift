// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Forwarding
internal import Glibc
internal import Wire

/// Owns one worker's two punt sockets, or its single socket on a VLAN's parent interface.
///
/// The underlay has a separate socket so that container traffic cannot starve heartbeats.
///
/// Proof of safety: `inboxes` and `outbox` live as long as this object, which the engine and each
/// `AFPacketQueueOwner` retain until the worker exits. Only the worker dereferences them. The
/// descriptor numbers stay valid equally long.
@safe
final class PacketSockets: @unchecked Sendable {
  /// The VLAN parent's socket, or the underlay's socket and then that of all access ports.
  let descriptors: [CInt]
  fileprivate let inboxes: UnsafeMutablePointer<AFPacketReceiver>
  fileprivate let outbox: UnsafeMutablePointer<AFPacketTransmitter>
  /// The read progress shared with the tc programs. Retained for the receivers' pointers.
  private let backlogs: AtomicWordsMapping?

  /// Takes ownership of the sockets. Punt sockets also need the memory of the `PuntBacklogs`.
  init(_ descriptors: [CInt], backlogs: AtomicWordsMapping? = nil, worker: Int = 0) {
    self.descriptors = descriptors
    self.backlogs = backlogs
    unsafe inboxes = .allocate(capacity: descriptors.count)
    for lane in descriptors.indices {
      let isUnderlay = lane == 0 && descriptors.count == PuntReader.laneCount
      unsafe (inboxes + lane).initialize(
        to: AFPacketReceiver(
          descriptor: descriptors[lane], isUnderlay: isUnderlay,
          backlogs: backlogs.map { PuntBacklogs($0.words, worker: isUnderlay ? 0 : worker) }))
    }
    unsafe outbox = .allocate(capacity: 1)
    unsafe outbox.initialize(to: AFPacketTransmitter())
  }

  deinit {
    unsafe inboxes.deinitialize(count: descriptors.count).deallocate()
    unsafe outbox.deinitialize(count: 1).deallocate()
    for descriptor in descriptors { close(descriptor) }
  }

  /// Opens the punt sockets of every worker. On failure none stays open.
  static func open(
    at interface: Int32, underlay: PortIndex, workerCount: Int
  ) throws(EngineFailure) -> [[CInt]] {
    var opened = [[CInt]](repeating: [], count: workerCount)
    for lane in 0..<PuntReader.laneCount {
      var group: CInt = -1
      for worker in 0..<workerCount {
        let descriptor =
          unsafe workerCount > 1
          ? clinux_open_segments(interface, underlay.mark, lane > 0, &group)
          : clinux_open_segments(interface, underlay.mark, lane > 0, nil)
        guard descriptor >= 0 else {
          for one in opened.joined() { close(one) }
          throw failure(-descriptor)
        }
        opened[worker].append(descriptor)
      }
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
      opened.append(PacketSockets([descriptor]))
    }
    return opened
  }

  static func failure(_ number: CInt) -> EngineFailure {
    EngineFailure(
      "cannot open a packet socket: \(unsafe String(cString: strerror(number))); it needs "
        + "CAP_NET_RAW, CAP_NET_ADMIN and AF_PACKET")
  }

  var reader: PuntReader { unsafe PuntReader(inboxes: inboxes) }

  /// Returns the number of messages dropped because the socket's receive buffer was full.
  func droppedCount(of lane: Int) -> UInt64 {
    var count: UInt32 = 0
    return unsafe clinux_dropped_datagrams(descriptors[lane], &count) == 0 ? UInt64(count) : 0
  }
}

/// A worker's unowned handle to its punt sockets. A lane is the index of a socket.
@safe
struct PuntReader: BitwiseCopyable {
  fileprivate let inboxes: UnsafeMutablePointer<AFPacketReceiver>

  static var laneCount: Int { 2 }

  func refill(_ lane: Int, isWorkerBusy: Bool) {
    unsafe inboxes[lane].refill(isWorkerBusy: isWorkerBusy)
  }

  func park() {
    for lane in 0..<Self.laneCount { unsafe inboxes[lane].park() }
  }

  func wake(_ lane: Int) { unsafe inboxes[lane].wake() }

  func favourUnderlay() {
    wake(0)
    unsafe inboxes[1].slowDown()
  }

  func isDrained(_ lane: Int) -> Bool { unsafe inboxes[lane].isDrained }

  func nextPort(_ lane: Int) -> PortIndex? { unsafe inboxes[lane].nextPort }

  func draw(
    _ lane: Int, into batch: inout Batch, memory: inout FrameMemory, losses: DriverDropCounter
  ) -> UInt64 {
    unsafe inboxes[lane].draw(into: &batch, memory: &memory, losses: losses)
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
