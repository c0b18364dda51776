// SPDX-License-Identifier: Apache-2.0

internal import CXDP
internal import Forwarding
internal import Glibc
internal import Tables
internal import XDP

/// The four rings of one AF_XDP socket.
///
/// Frames stay in the worker's chunks. The kernel receives into chunks from the fill ring and
/// returns transmitted chunks on the completion ring.
struct AFXDPQueue: ~Copyable, WorkerQueue {
  // Hot: touched for every batch.
  var rings: SocketRings
  /// TX descriptors written but not yet published.
  var unpublished: Int = 0
  /// TX descriptors awaiting completion, plus one if there is a `waker`.
  var inFlight: Int = 0
  /// The desired number of chunks on the fill ring. Adapts to the burst size.
  private(set) var fillTarget: UInt32
  /// The limit on chunks that the kernel holds for receiving. A zero-copy driver moves chunks from
  /// the fill ring to the NIC's ring, so `fillTarget` alone does not bound them.
  private let chunkCountMax: UInt32
  /// The largest fill ring deficit since the last `lowerFillTarget`.
  private var drainedMost: UInt32 = 0
  /// Consecutive full batches read from the RX ring.
  private var fullBatches: UInt32 = 0
  /// Nonzero while the remaining descriptors of an oversized frame are being discarded.
  var skippedOptions: UInt32 = 0
  /// Whether the TX ring needs another wakeup call. Always true if there is a `waker`.
  private var needsTXWakeup: Bool = false
  /// Whether the socket supports multi-buffer frames.
  let isMultiBuffer: Bool
  /// The queue's slot in the worker's `PortTable`.
  private(set) var slot: UInt16 = 0
  /// The socket, or a negative value if the kernel side is simulated (`MemoryPort`).
  private let descriptor: CInt

  // Cold.
  /// The fill target to restore after an overload, or 0 if it was not lowered.
  private var defaultFillTarget: UInt32 = 0
  private var fillTargetMin: UInt32
  private let fillTargetMax: UInt32
  /// Extra fill ring chunks for multi-buffer frames. Nil unless this is an access port.
  private let longFrameFill: Int?
  /// Wakes or busy-polls the NIC driver; nil in copy mode.
  private var waker: DriverWaker?

  /// `fillTarget` is the initial and idle number of chunks on the fill ring.
  init(
    rings: consuming SocketRings, descriptor: CInt, kind: PortKind, frameLengthMax: Int,
    fillTarget: UInt32, chunkCountMax: UInt32 = .max, isMultiBuffer: Bool = true,
    waker: DriverWaker? = nil
  ) {
    self.waker = waker
    self.chunkCountMax = chunkCountMax
    // Keeps the queue unfinished, so the waker runs every iteration at no cost to other queues.
    if waker != nil {
      needsTXWakeup = true
      inFlight = 1
    }
    fillTargetMax = rings.fill.capacity
    self.rings = rings
    self.descriptor = descriptor
    self.isMultiBuffer = isMultiBuffer
    self.fillTarget = min(fillTarget, fillTargetMax)
    fillTargetMin = self.fillTarget
    longFrameFill =
      kind == .station ? PacketBufferBudget.longFrameFill(frameLengthMax: frameLengthMax) : nil
  }

  // MARK: Receiving

  /// Assumes single-buffer frames, and rereads the batch with `receiveChains` if any descriptor is
  /// marked as continued.
  ///
  /// An out-of-bounds descriptor would be a kernel bug. It is skipped, and its chunk is reclaimed
  /// when the queue closes.
  @inline(__always)
  mutating func receive(
    into batch: inout Batch, memory: inout FrameMemory, losses: DriverDropCounter
  ) -> UInt64? {
    let ready = rings.receive.ready(upTo: UInt32(Batch.capacity))
    guard ready > 0 else {
      batch.count = 0
      fullBatches = 0
      return nil
    }
    var options = skippedOptions
    var bytes = Self.draw(
      ready, from: rings.receive, into: &batch, options: &options, memory: memory)
    if options & XDPDescriptor.continued == 0 {
      rings.receive.advance(by: ready)
    } else {
      bytes = receiveChains(ready, into: &batch, memory: &memory, losses: losses)
    }
    rings.receive.release()
    fullBatches = batch.count == Batch.capacity ? fullBatches &+ 1 : 0
    return bytes
  }

  /// Reads `ready` descriptors as single-buffer frames and ORs their flags into `options`. Returns
  /// the byte count.
  @inline(__always)
  private static func draw(
    _ ready: UInt32, from ring: borrowing ConsumerRing<XDPDescriptor>, into batch: inout Batch,
    options: inout UInt32, memory: borrowing FrameMemory
  ) -> UInt64 {
    let descriptors = ring.upcoming
    var count = 0
    var bytes: UInt64 = 0
    var all = options
    for place in 0..<Int(ready) {
      let descriptor = descriptors[place]
      all |= descriptor.options
      guard memory.contains(address: descriptor.address, length: descriptor.length) else {
        continue
      }
      batch.frames[count] = Frame(
        address: UInt32(truncatingIfNeeded: descriptor.address), length: descriptor.length)
      bytes &+= UInt64(descriptor.length)
      count &+= 1
    }
    batch.count = count
    options = all
    return bytes
  }

  // MARK: Sending

  @inline(__always)
  mutating func transmit(_ frame: Frame, memory: inout FrameMemory) -> DropReason? {
    guard frame.length <= Frame.singleBufferLengthMax else {
      return sendLong(frame, memory: &memory) ? nil : .transmitRingFull
    }
    guard rings.transmit.room(for: 1) > 0 else { return .transmitRingFull }
    let descriptors = rings.transmit.upcoming
    descriptors[0] = XDPDescriptor(address: UInt64(frame.address), length: frame.length)
    rings.transmit.advance(by: 1)
    memory.setOwner(of: frame.address, slot)
    unpublished &+= 1
    inFlight &+= 1
    return nil
  }

  @inline(__always)
  mutating func transmit(
    _ run: TransmitRun, of batch: inout Batch, memory: inout FrameMemory
  ) -> TransmitCounts {
    let room = Int(rings.transmit.room(for: UInt32(Batch.capacity)))
    let end = min(batch.rows.upperBound, run.first &+ room)
    let (descriptors, slot) = (rings.transmit.upcoming, slot)
    var row = run.first
    var bytes: UInt64 = 0
    while row < end, run.has(row, of: &batch) {
      let frame = batch.frames[row]
      descriptors[row &- run.first] = XDPDescriptor(
        address: UInt64(frame.address), length: frame.length)
      memory.setOwner(of: frame.address, slot)
      bytes &+= UInt64(frame.length)
      row &+= 1
    }
    let count = row &- run.first
    rings.transmit.advance(by: UInt32(truncatingIfNeeded: count))
    unpublished &+= count
    inFlight &+= count
    return TransmitCounts(count: count, bytes: bytes)
  }

  /// Starts transmission, reclaims completed chunks and replenishes the fill ring.
  @inline(__always)
  mutating func flush(memory: inout FrameMemory) -> FlushResult {
    var flush = FlushResult()
    if unpublished > 0 || needsTXWakeup {
      unpublished = 0
      rings.transmit.publish()
      if descriptor >= 0 { flush = wakeKernel(memory: &memory) }
    }
    complete(memory: &memory)
    replenish(memory: &memory)
    flush.isUnfinished =
      flush.hasPendingWork || inFlight > 0 || rings.fill.outstandingCountSeen < fillTarget
      || defaultFillTarget > 0
    return flush
  }

  @inline(__always)
  private mutating func complete(memory: inout FrameMemory) {
    guard inFlight > 0 else { return }
    inFlight &-= memory.giveAll(from: &rings.completion)
    rings.completion.release()
  }

  /// A copy-mode socket transmits inside the system call and may stop early. Retries up to
  /// `wakeupsMax` times and leaves the rest for the next flush.
  @inline(never)
  private mutating func wakeKernel(memory: inout FrameMemory) -> FlushResult {
    if let calls = waker?.wake(for: &rings) { return FlushResult(calls: calls) }
    var flush = FlushResult(hasPendingWork: true)
    while flush.calls < Self.wakeupsMax {
      flush.calls &+= 1
      let error = cxdp_wakeup(descriptor)
      // EBUSY means that the interface dropped a frame and the kernel stopped there.
      if error == EBUSY { flush.droppedCount &+= 1 }
      complete(memory: &memory)
      let isUnsent = rings.transmit.outstandingCount() > 0
      if !isUnsent || (error != EAGAIN && error != EBUSY && error != ENOBUFS) {
        flush.hasPendingWork = isUnsent && error == 0
        break
      }
    }
    needsTXWakeup = flush.hasPendingWork
    return flush
  }

  // MARK: The fill ring

  mutating func notice(_ event: QueueEvent, memory: inout FrameMemory) {
    switch event {
    case .started(let slot): start(in: slot, memory: &memory)
    case .aged: lowerFillTarget()
    case .watched, .polled, .readable: break
    }
  }

  /// Populates the fill ring. An access port gets fewer chunks when memory is low, since there may
  /// be a thousand mostly idle ones.
  ///
  /// The chunks are published immediately, because the start command may be acknowledged before the
  /// iteration ends.
  private mutating func start(in slot: UInt16, memory: inout FrameMemory) {
    self.slot = slot
    let (free, all) = (memory.freeCount, memory.chunkCount)
    if let longFrameFill, free * 4 < all * 3 {
      let modest = PacketBufferBudget.stationFill(free: free, of: all) + longFrameFill
      fillTarget = min(fillTarget, UInt32(modest))
      fillTargetMin = fillTarget
    }
    fill(upTo: fillTarget, memory: &memory)
  }

  @inline(__always)
  private mutating func fill(upTo count: UInt32, memory: inout FrameMemory) {
    let held: UInt32 = rings.fill.cursor &- rings.receive.cursor
    memory.take(upTo: min(count, chunkCountMax &- held), for: slot, onto: &rings.fill)
    rings.fill.publish()
  }

  /// Returns whether to double the fill target.
  ///
  /// Never under overload: a deeper queue adds no throughput and causes cache misses (a few per
  /// cent in `pktbench encap`).
  @inline(__always)
  private func mayGrow(_ missing: UInt32, _ memory: borrowing FrameMemory) -> Bool {
    guard missing &* 2 >= fillTarget, fillTarget < fillTargetMax, !isOverloaded else {
      return false
    }
    return Self.hasRoom(for: 2 &* fillTarget, memory)
  }

  /// Returns whether enough chunks would stay free with this fill target.
  @inline(__always)
  private static func hasRoom(for target: UInt32, _ memory: borrowing FrameMemory) -> Bool {
    memory.freeCount >= Int(target) &* PacketBufferBudget.reserve
      && memory.freeCount &- Int(target) >= memory.fillFloor
  }

  /// Whether the RX ring has stayed busy for longer than catching up after a stall would take.
  @inline(__always)
  private var isOverloaded: Bool { fullBatches >= Self.overloadBatches }

  /// Refills the fill ring to its target.
  ///
  /// The target doubles if half of it was consumed, within the limits of
  /// `PacketBufferBudget.reserve` and `PacketBufferBudget.floor`.
  @inline(__always)
  private mutating func replenish(memory: inout FrameMemory) {
    if isOverloaded {
      lowerForOverload()
    } else if defaultFillTarget > 0 {
      endOverload(memory: &memory)
    }
    let there = rings.fill.outstandingCount()
    guard there < fillTarget else { return }
    var missing = fillTarget &- there
    drainedMost = max(drainedMost, missing)
    if mayGrow(missing, memory) {
      let grown = min(2 &* fillTarget, fillTargetMax)
      missing &+= grown &- fillTarget
      fillTarget = grown
    }
    fill(upTo: missing, memory: &memory)
  }

  @inline(__always)
  private mutating func lowerForOverload() {
    let lowered = max(fillTargetMin, Self.overloadFill)
    guard fillTarget > lowered else { return }
    defaultFillTarget = fillTarget
    fillTarget = lowered
  }

  /// Restores the previous fill target at once if chunks permit, expecting another similar burst.
  @inline(never)
  private mutating func endOverload(memory: inout FrameMemory) {
    let usual = defaultFillTarget
    defaultFillTarget = 0
    guard usual > fillTarget, Self.hasRoom(for: usual, memory) else { return }
    fillTarget = usual
    // Refill here so that the deficit is not mistaken for a burst.
    let there = rings.fill.outstandingCount()
    guard there < usual else { return }
    fill(upTo: usual &- there, memory: &memory)
  }

  /// Halves the fill target if no burst since the last call used an eighth of it.
  private mutating func lowerFillTarget() {
    if drainedMost &* 8 < fillTarget { fillTarget = max(fillTarget / 2, fillTargetMin) }
    drainedMost = 0
  }

  private static var wakeupsMax: Int { 8 }
  private static var overloadBatches: UInt32 { 16 &* UMEM.ringCapacity / UInt32(Batch.capacity) }
  private static var overloadFill: UInt32 { 4 &* UInt32(Batch.capacity) }
}
