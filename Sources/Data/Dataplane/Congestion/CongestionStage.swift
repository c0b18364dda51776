// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Inet
internal import Tables
internal import Wire

/// Marks or drops frames to keep queues short: the bulk punt queue that a frame came from, and the
/// kernel's queue that the frame is about to enter (docs/internals/queues.md).
struct CongestionStage: ~Copyable {
  private enum Action { case pass, signal, drop }

  /// The queues are those of `SendBacklogs`, followed by the two bulk punt queues.
  static func queue(for punted: PuntQueue) -> Int { SendBacklogs.count &+ punted.index / 2 }

  private var controllers = [16 of QueueController](repeating: QueueController())
  /// One bit for each queue whose wait is above the target.
  private var slowQueues: UInt16 = 0
  private var heavyFlows = HeavyFlows()
  /// The bulk punt queue that the current batch came from, if any.
  var input: Int?
  var destinations = MeteredDestinations()

  /// Whether `process` has anything to do.
  @inline(__always)
  var isActive: Bool { slowQueues != 0 }

  /// Returns the queue's controller after the sample.
  @discardableResult
  mutating func record(_ sample: QueueSample, of queue: Int, at now: UInt64) -> QueueController {
    controllers[queue].record(sample, at: now)
    slowQueues &= ~(1 &<< queue)
    if controllers[queue].isAboveTarget {
      slowQueues |= 1 &<< queue
      heavyFlows.age(at: now)
    }
    return controllers[queue]
  }

  /// Runs between lookup and encapsulation. Unless `mayShorten`, a GSO packet is dropped whole.
  @inline(never)
  mutating func process(
    _ batch: inout Batch, mayShorten: Bool, _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) {
    let frameCount: Int = batch.offload?.segmentCount ?? 1
    for row in batch.rows {
      let (frame, verdict): (Frame, Verdict) = (batch.frames[row], batch.verdicts[row])
      guard let receiver = verdict.location ?? verdict.relayed.map({ Location($0) }) else {
        continue
      }
      let packet: QueuedPacket = Self.describe(
        frame, from: Location(bits: batch.origins[row]), frameCount: frameCount, io.memory)
      switch judge(packet, to: receiver, &io, snapshot) {
      case .pass: break
      case .signal where io.memory.markCongestion(in: frame):
        io.counters.add(frameCount, .congestionMarks)
      case .signal where mayShorten && batch.removeFirstSegment(&io.memory):
        io.counters.add(1, dropped: .queueTooLong)
      case .signal, .drop: batch.verdicts[row] = .drop(.queueTooLong)
      }
    }
  }

  /// Does the same for envelopes that bypass the stages. Returns those that are left.
  @inline(never)
  mutating func process(
    _ envelopes: RelayedEnvelopes, _ io: inout StageResources, snapshot: ForwardingSnapshot
  ) -> RelayedEnvelopes? {
    var buffer: BorrowedBuffer = envelopes.buffer
    var header = buffer.mutableBytes(envelopes.firstHeader)
    var label = EnvelopeLabel(header: header.span)
    let packet = QueuedPacket(
      sender: UInt64(envelopes.origin.bits), flow: UInt16(label.lane), length: envelopes.frameBytes,
      frameCount: envelopes.count)
    switch judge(packet, to: Location(envelopes.receiver), &io, snapshot) {
    case .pass: return envelopes
    case .signal where label.trafficClass & ecnMask != 0:
      // The outer header of all the envelopes is derived from the first.
      label.trafficClass |= ecnMask
      label.write(into: &header)
      io.counters.add(envelopes.count, .congestionMarks)
      return envelopes
    case .signal:
      io.counters.add(1, dropped: .queueTooLong)
      return envelopes.droppingFirst()
    case .drop:
      io.counters.add(envelopes.count, dropped: .queueTooLong)
      return nil
    }
  }

  private static func describe(
    _ frame: Frame, from origin: Location, frameCount: Int, _ memory: borrowing FrameMemory
  ) -> QueuedPacket {
    let label: EnvelopeLabel? = memory.envelopeLabel(of: frame)
    var sender = UInt64(origin.bits)
    // A local container could forge MAC addresses to get several shares.
    if origin.isEndpoint, case nil = label { sender ^= (memory.word(of: frame, at: 4) >> 16) << 12 }
    return QueuedPacket(
      sender: sender,
      flow: label.map { UInt16($0.lane) } ?? EncapsulateStage.sourcePort(of: frame, in: memory),
      length: Int(frame.length), frameCount: frameCount)
  }

  /// An overloaded punt queue needs no drops here: the tc programs drop at a lower cost.
  private mutating func judge(
    _ packet: QueuedPacket, to receiver: Location, _ io: inout StageResources,
    _ snapshot: ForwardingSnapshot
  ) -> Action {
    var action: Action = .pass
    if let input, isHeavy(packet, in: input), takeSignal(for: packet, in: input) {
      action = .signal
    }
    guard slowQueues & (1 &<< SendBacklogs.count &- 1) != 0,
      let output = queue(towards: receiver, &io, snapshot), isHeavy(packet, in: output)
    else { return action }
    if controllers[output].isOverloaded { return .drop }
    return takeSignal(for: packet, in: output) ? .signal : action
  }

  private mutating func takeSignal(for packet: QueuedPacket, in queue: Int) -> Bool {
    guard controllers[queue].isUrgent || !heavyFlows.awaitsResponse(to: packet, in: queue),
      controllers[queue].takeSignal(frameCount: packet.frameCount)
    else { return false }
    heavyFlows.recordSignal(to: packet, in: queue)
    return true
  }

  private mutating func isHeavy(_ packet: QueuedPacket, in queue: Int) -> Bool {
    slowQueues & 1 &<< queue != 0 && heavyFlows.add(packet, to: queue)
  }

  private mutating func queue(
    towards receiver: Location, _ io: inout StageResources, _ snapshot: ForwardingSnapshot
  ) -> Int? {
    let record: EndpointRecord? = snapshot.record(of: receiver)
    if let socket = destinations.socket(for: record?.destination.digest ?? receiver.port.mark) {
      return socket
    }
    // The worker's own socket also holds what slow destinations sent before they got a lease.
    guard destinations.isFull else { return nil }
    let slot: UInt16 = io.ports.slot(for: record?.port ?? receiver.port)
    guard slot < PortTable.capacity, case .afPacket = io.ports.driver(of: slot) else { return nil }
    return SendBacklogs.ownSocket(isUnderlay: receiver.isEndpoint)
  }
}

extension Batch {
  /// Shortens a GSO packet, so that the remaining segments reveal the loss to TCP at once. Returns
  /// false, doing nothing, if that is impossible.
  fileprivate mutating func removeFirstSegment(_ memory: inout FrameMemory) -> Bool {
    guard let old = offload, let borrowed = old.borrowed, old.segmentCount > 2 else { return false }
    let (header, length): (Int, Int) =
      (old.layout.headerLength, old.layout.headerLength &+ old.dataLength &- old.segmentSize)
    guard var new = GSOMetadata(old.layout, segmentSize: old.segmentSize, packetLength: length),
      let packet = memory.allocateFrame(length: length)
    else { return false }
    memory.copyBytes(of: frames[0], from: 0, count: header, into: packet, at: 0)
    memory.give(frames[0])
    var head = memory.mutableBytes(at: packet.address, length: header)
    old.layout.cut(&head, piece: 1, data: old.segmentSize..<old.dataLength, of: old.dataLength)
    new.borrowed = BorrowedPayload(
      buffer: borrowed.buffer, start: borrowed.start &+ borrowed.stride, stride: borrowed.stride)
    (frames[0], offload) = (packet, new)
    return true
  }
}
