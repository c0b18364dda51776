// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Forwarding
internal import Glibc
internal import Wire

/// One worker's two sockets at the punt path, as their owner sees them.
///
/// The underlay has one of its own, so that no flood of a container keeps heartbeats out. The
/// uplink of a VLAN has such an object, too, with one socket at its parent.
///
/// Proof of safety: `inboxes` and `outbox` live as long as this object, which the engine and each
/// `AFPacketQueueOwner` hold until the worker has ended. Only the worker touches what they point
/// to. The descriptors keep their numbers for as long.
@safe
final class PacketSockets: @unchecked Sendable {
  /// Of the underlay, and of all stations.
  let descriptors: [CInt]
  fileprivate let inboxes: UnsafeMutablePointer<PacketReceiver>
  fileprivate let outbox: UnsafeMutablePointer<PacketTransmitter>
  /// Kept for the inboxes.
  private let backlogs: WordMemory?

  /// Takes sockets over; those at the punt path have the memory of its `PuntBacklogs`.
  init(_ descriptors: [CInt], backlogs: WordMemory? = nil) {
    self.descriptors = descriptors
    self.backlogs = backlogs
    unsafe inboxes = .allocate(capacity: descriptors.count)
    for lane in descriptors.indices {
      let isUnderlay = lane == 0 && descriptors.count == PuntReader.laneCount
      unsafe (inboxes + lane).initialize(
        to: PacketReceiver(
          descriptor: descriptors[lane], isUnderlay: isUnderlay,
          backlogs: backlogs.map { PuntBacklogs($0.words) }))
    }
    unsafe outbox = .allocate(capacity: 1)
    unsafe outbox.initialize(to: PacketTransmitter())
  }

  deinit {
    unsafe inboxes.deinitialize(count: descriptors.count).deallocate()
    unsafe outbox.deinitialize(count: 1).deallocate()
    for descriptor in descriptors { close(descriptor) }
  }

  /// Opens the sockets of so many workers; all of them or none.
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

  /// Opens the sockets of an uplink, by worker; all of them or none.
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

  /// What is said if the kernel refuses something with this errno.
  static func failure(_ number: CInt) -> EngineFailure {
    EngineFailure(
      "cannot open a packet socket: \(unsafe String(cString: strerror(number))); it needs "
        + "CAP_NET_RAW, CAP_NET_ADMIN and AF_PACKET")
  }

  /// The worker's side.
  var reader: PuntReader { unsafe PuntReader(inboxes: inboxes) }

  /// Messages for which a socket had no room.
  func droppedCount(of lane: Int) -> UInt64 {
    var count: UInt32 = 0
    return unsafe clinux_dropped_datagrams(descriptors[lane], &count) == 0 ? UInt64(count) : 0
  }
}

/// The sockets at the punt path as their worker reads them; each is a lane.
@safe
struct PuntReader: BitwiseCopyable {
  fileprivate let inboxes: UnsafeMutablePointer<PacketReceiver>

  static var laneCount: Int { 2 }

  func refill(_ lane: Int, isWorkerBusy: Bool) {
    unsafe inboxes[lane].refill(isWorkerBusy: isWorkerBusy)
  }
  func nextPort(_ lane: Int) -> PortIndex? { unsafe inboxes[lane].nextPort }

  func draw(
    _ lane: Int, into batch: inout Batch, memory: inout FrameMemory, losses: LossCounter
  ) -> UInt64 {
    unsafe inboxes[lane].draw(into: &batch, memory: &memory, losses: losses)
  }
}

/// A worker's queue of a port with packet sockets.
///
/// Only an uplink receives here; frames of all others come by the punt path.
@safe
struct AFPacketQueue: ~Copyable, WorkerQueue {
  private var waiting = FrameQueue()
  /// What was done since the last flush.
  private var done = FlushResult()
  private let exit: PacketTransmitter.Egress
  private let outbox: UnsafeMutablePointer<PacketTransmitter>
  /// An uplink's own.
  private let inbox: UnsafeMutablePointer<PacketReceiver>?

  /// A queue that `sockets` outlives.
  init(_ sockets: PacketSockets, exit: PacketTransmitter.Egress, receives: Bool) {
    self.exit = exit
    unsafe outbox = sockets.outbox
    unsafe inbox = receives ? sockets.inboxes : nil
  }

  @inline(never)
  mutating func receive(
    into batch: inout Batch, memory: inout FrameMemory, losses: LossCounter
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

  /// Sends a GSO packet at once, after the frames that wait.
  mutating func transmit(_ packet: Frame, as offload: GSOMetadata, memory: inout FrameMemory) {
    // Read first: with the thread sanitizer, the compiler takes it for an access to all of `self`.
    let (outbox, exit) = unsafe (self.outbox, self.exit)
    unsafe outbox.pointee.send(&waiting, by: exit, memory: &memory, &done)
    guard offload.layout.isUDP, !exit.joinsUDP else {
      return unsafe outbox.pointee.send(packet, as: offload, by: exit, memory: &memory, &done)
    }
    // Before Linux 6.2; the queue is empty, and has room for all segments.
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
    if case .polled = event { unsafe inbox?.pointee.wake() }
  }

  var isQuiet: Bool { unsafe inbox?.pointee.isEmpty ?? true }
}
