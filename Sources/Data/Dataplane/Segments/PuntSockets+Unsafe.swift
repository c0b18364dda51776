// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Forwarding
internal import Glibc
internal import Tables
internal import Telemetry
internal import XDP

/// One worker's two sockets at the detour, as their owner sees them.
///
/// The underlay has one of its own, so that no flood of a container keeps heartbeats out. The
/// uplink of a VLAN has such an object, too, with one socket at its parent.
///
/// Proof of safety: `inboxes` and `outbox` live as long as this object, which the engine and each
/// `SegmentQueue` hold until the worker has ended. Only the worker touches what they point to. The
/// descriptors keep their numbers for as long.
@safe
final class PuntSockets: @unchecked Sendable {
  /// Of the underlay, and of all stations.
  let descriptors: [CInt]
  fileprivate let inboxes: UnsafeMutablePointer<SegmentInbox>
  fileprivate let outbox: UnsafeMutablePointer<SegmentOutbox>
  /// Rings that stay empty: a port of segments has no use for three of its four.
  fileprivate let idleRings: MemoryRings

  /// Takes sockets over.
  init(_ descriptors: [CInt], idleRings: MemoryRings) {
    self.descriptors = descriptors
    self.idleRings = idleRings
    unsafe inboxes = .allocate(capacity: descriptors.count)
    for lane in descriptors.indices {
      let isUnderlay = lane == 0 && descriptors.count == PuntReader.laneCount
      unsafe (inboxes + lane).initialize(
        to: SegmentInbox(descriptor: descriptors[lane], isUnderlay: isUnderlay))
    }
    unsafe outbox = .allocate(capacity: 1)
    unsafe outbox.initialize(to: SegmentOutbox())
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
  static func open(uplink: PortRequest, workerCount: Int) throws(EngineFailure) -> [PuntSockets] {
    let rings: MemoryRings
    do { rings = try MemoryRings(capacity: 2) } catch { throw .memory(error) }
    let interface = Int32(clamping: uplink.interfaceIndex)
    var (opened, group): ([PuntSockets], CInt) = ([], -1)
    for _ in 0..<workerCount {
      let descriptor =
        unsafe workerCount > 1
        ? clinux_open_vlan(interface, uplink.tag, &group)
        : clinux_open_vlan(interface, uplink.tag, nil)
      guard descriptor >= 0 else { throw failure(-descriptor) }
      opened.append(PuntSockets([descriptor], idleRings: rings))
    }
    return opened
  }

  /// What is said if the kernel refuses something with this errno.
  static func failure(_ number: CInt) -> EngineFailure {
    EngineFailure(
      "no packet socket can be had: \(unsafe String(cString: strerror(number))); it needs"
        + " CAP_NET_RAW, CAP_NET_ADMIN and AF_PACKET")
  }

  /// The worker's side.
  var reader: PuntReader { unsafe PuntReader(inboxes: inboxes) }

  /// Messages for which a socket had no room.
  func droppedCount(of lane: Int) -> UInt64 {
    var count: UInt32 = 0
    return unsafe clinux_dropped_datagrams(descriptors[lane], &count) == 0 ? UInt64(count) : 0
  }
}

/// The sockets at the detour as their worker reads them; each is a lane.
@safe
struct PuntReader: BitwiseCopyable {
  fileprivate let inboxes: UnsafeMutablePointer<SegmentInbox>

  static var laneCount: Int { 2 }

  func refill(_ lane: Int) { unsafe inboxes[lane].refill() }
  func nextPort(_ lane: Int) -> PortIndex? { unsafe inboxes[lane].nextPort }

  func draw(_ lane: Int, into batch: inout Batch, memory: inout FrameMemory) -> SegmentInbox.Drawing
  {
    unsafe inboxes[lane].draw(into: &batch, memory: &memory)
  }
}

/// One worker's part of a port of segments; it outlives the slot that has its queue.
@safe
final class SegmentQueue: @unchecked Sendable {
  private let sockets: PuntSockets
  private let ring: RingMemory<XDPDescriptor>
  private let isUplink: Bool
  private let sender: UnsafeMutablePointer<SegmentBacking.Sender>

  init(_ request: PortRequest, _ sockets: PuntSockets, joinsUDP: Bool) throws(MemoryError) {
    self.sockets = sockets
    isUplink = request.vlanRole == .uplink
    ring = try RingMemory(capacity: UMEM.ringCapacity, name: "weft-tx")
    let isUnderlay = request.kind == .underlay
    // By the other lane's socket: none sees a frame of its own again, as a container that bridges
    // would bring it back.
    let exit = SegmentOutbox.Exit(
      descriptor: sockets.descriptors[isUnderlay ? 1 : 0],
      interface: Int32(clamping: request.interfaceIndex), isUnderlay: isUnderlay,
      joinsUDP: joinsUDP, tag: request.tag)
    unsafe sender = .allocate(capacity: 1)
    unsafe sender.initialize(
      to: SegmentBacking.Sender(
        ring: ring.consumerHalf(), exit: exit, outbox: sockets.outbox,
        reader: isUplink ? sockets.reader : nil))
  }

  deinit { unsafe sender.deinitialize(count: 1).deallocate() }

  /// What an uplink's socket had no room for; the detour's losses are no single port's.
  func kernelDrops() -> KernelDrops {
    var drops = KernelDrops()
    if isUplink { drops.receiveDropped = sockets.droppedCount(of: 0) }
    return drops
  }

  /// The queue as the worker shall see it; taken once.
  func queue(_ request: PortRequest, counters: CounterBlock) -> PortQueue {
    var rings = sockets.idleRings.socketHalf()
    rings.transmit = ring.producerHalf()
    var options = PortQueue.Options(
      port: request.port, kind: request.kind,
      backing: .segments(unsafe SegmentBacking(sender: sender)),
      frameLengthMax: min(request.frameLengthMax, Frame.lengthMax), fillTarget: 0)
    options.vlanRole = request.vlanRole
    return PortQueue(options, rings: rings, counters: counters)
  }
}

/// What stands behind the TX ring of a port of segments.
@safe
public struct SegmentBacking: BitwiseCopyable, @unchecked Sendable {
  @safe
  fileprivate struct Sender: ~Copyable {
    var ring: ConsumerRing<XDPDescriptor>
    let exit: SegmentOutbox.Exit
    let outbox: UnsafeMutablePointer<SegmentOutbox>
    let reader: PuntReader?
  }

  fileprivate let sender: UnsafeMutablePointer<Sender>

  /// Where frames come from, in one lane; nil if they come by the detour.
  var reader: PuntReader? { unsafe sender.pointee.reader }

  /// What becomes readable then.
  var descriptor: CInt? {
    guard case .some = reader else { return nil }
    return unsafe sender.pointee.exit.descriptor
  }

  /// As `SegmentOutbox.send`.
  func send(memory: inout FrameMemory) -> (calls: Int, lost: UInt64) {
    let (outbox, exit) = unsafe (sender.pointee.outbox, sender.pointee.exit)
    return unsafe outbox.pointee.send(&sender.pointee.ring, by: exit, memory: &memory)
  }
}
