// SPDX-License-Identifier: Apache-2.0

internal import CXDP
internal import Forwarding
internal import Glibc
internal import Tables
internal import XDP

/// The four rings of one AF_XDP socket.
///
/// Frames stay in the worker's chunks: the kernel receives into those on the fill ring, and gives
/// those that it has sent back by the completion ring.
struct AFXDPQueue: ~Copyable, WorkerQueue {
  // Hot: touched for every batch.
  var rings: SocketRings
  /// Frames on the TX ring that were not published yet.
  var unpublished: Int = 0
  /// Frames the kernel has for sending and has not completed; one more if it has a `waker`.
  var inFlight: Int = 0
  /// Chunks wanted on the fill ring; follows what bursts take from it.
  private(set) var fillTarget: UInt32
  /// The most that was missing on the fill ring since the last `lowerFillTarget`.
  private var drainedMost: UInt32 = 0
  /// Full batches since the RX ring was last found without one.
  private var fullBatches: UInt32 = 0
  /// Not 0 while the rest of a frame that has too many pieces is still to come.
  var skippedOptions: UInt32 = 0
  /// The kernel stopped before the TX ring was empty; always if it has a `waker`.
  private var owesWakeup: Bool = false
  /// Whether the kernel takes frames in several pieces.
  let isMultiPiece: Bool
  private(set) var slot: UInt16 = 0
  /// The socket; negative if the rings' other halves are in this process (`MemoryPort`).
  private let descriptor: CInt

  // Cold.
  /// The fill target before an overload lowered it; 0 if none did.
  private var defaultFillTarget: UInt32 = 0
  private var fillTargetMin: UInt32
  private let fillTargetMax: UInt32
  /// Chunks on the fill ring for long frames, if it is a station's and so begins modestly.
  private let longFrameFill: Int?
  /// Nil unless the socket is zero-copy.
  private var waker: DriverWaker?

  /// A queue that begins with `fillTarget` chunks on its fill ring, and has as many while nothing
  /// happens.
  init(
    rings: consuming SocketRings, descriptor: CInt, kind: PortKind, frameLengthMax: Int,
    fillTarget: UInt32, isMultiPiece: Bool = true, waker: DriverWaker? = nil
  ) {
    self.waker = waker
    // So it is never finished, and its waker looks in every breath, at no cost to other queues.
    if waker != nil {
      owesWakeup = true
      inFlight = 1
    }
    fillTargetMax = rings.fill.capacity
    self.rings = rings
    self.descriptor = descriptor
    self.isMultiPiece = isMultiPiece
    self.fillTarget = min(fillTarget, fillTargetMax)
    fillTargetMin = self.fillTarget
    longFrameFill =
      kind == .station ? FrameBudget.longFrameFill(frameLengthMax: frameLengthMax) : nil
  }

  // MARK: Receiving

  /// Frames in one piece, the rule, pay for looking at the options of all descriptors together; if
  /// they say that there is a chain, all are looked at once more (`receiveChains`).
  ///
  /// A descriptor that leaves the memory cannot come from a sound kernel; it is left out, and its
  /// chunk comes back when the queue is closed.
  @inline(__always)
  mutating func receive(
    into batch: inout Batch, memory: inout FrameMemory, losses: LossCounter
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

  /// Reads the `ready` next descriptors as frames in one piece and adds their options up; returns
  /// how many bytes they describe.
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
    guard frame.length <= Frame.surelyWholeLengthMax else {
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

  /// Has the kernel send, takes the chunks of what it has sent back, and tops the fill ring up.
  @inline(__always)
  mutating func flush(memory: inout FrameMemory) -> FlushResult {
    var flush = FlushResult()
    if unpublished > 0 || owesWakeup {
      unpublished = 0
      rings.transmit.publish()
      if descriptor >= 0 { flush = wakeKernel(memory: &memory) }
    }
    complete(memory: &memory)
    replenish(memory: &memory)
    flush.isUnfinished =
      flush.isOwing || inFlight > 0 || rings.fill.outstandingCountSeen < fillTarget
      || defaultFillTarget > 0
    return flush
  }

  @inline(__always)
  private mutating func complete(memory: inout FrameMemory) {
    guard inFlight > 0 else { return }
    inFlight &-= memory.giveAll(from: &rings.completion)
    rings.completion.release()
  }

  /// A copying socket sends inside the call and may stop early; the call is repeated while it does,
  /// a bounded number of times, and the rest is owed.
  @inline(never)
  private mutating func wakeKernel(memory: inout FrameMemory) -> FlushResult {
    if let calls = waker?.wake(for: &rings) { return FlushResult(calls: calls) }
    var flush = FlushResult(isOwing: true)
    while flush.calls < Self.wakeupsMax {
      flush.calls &+= 1
      let error = cxdp_wakeup(descriptor)
      // The kernel stops at a frame that the interface drops, and this is how it says so.
      if error == EBUSY { flush.droppedCount &+= 1 }
      complete(memory: &memory)
      let isUnsent = rings.transmit.outstandingCount() > 0
      if !isUnsent || (error != EAGAIN && error != EBUSY && error != ENOBUFS) {
        flush.isOwing = isUnsent && error == 0
        break
      }
    }
    owesWakeup = flush.isOwing
    return flush
  }

  // MARK: The fill ring

  mutating func notice(_ event: QueueEvent, memory: inout FrameMemory) {
    switch event {
    case .started(let slot): start(in: slot, memory: &memory)
    case .aged: lowerFillTarget()
    case .watched, .polled: break
    }
  }

  /// A station's begins with fewer chunks the fewer are left: there may be a thousand of them, and
  /// most will be silent.
  ///
  /// They are on the fill ring when this returns: whoever gave the command may be told before the
  /// breath ends, and frames that come from then on need them.
  private mutating func start(in slot: UInt16, memory: inout FrameMemory) {
    self.slot = slot
    let (free, all) = (memory.freeCount, memory.chunkCount)
    if let longFrameFill, free * 4 < all * 3 {
      let modest = FrameBudget.stationFill(free: free, of: all) + longFrameFill
      fillTarget = min(fillTarget, UInt32(modest))
      fillTargetMin = fillTarget
    }
    memory.take(upTo: fillTarget, for: slot, onto: &rings.fill)
    rings.fill.publish()
  }

  /// Whether a fill ring that lacks so many chunks is to have twice as many.
  ///
  /// Not while more comes in than can be dealt with: a longer queue makes no frame more of that,
  /// and its chunks leave the cache (in `pktbench encap` that costs some per cent).
  @inline(__always)
  private func mayGrow(_ missing: UInt32, _ memory: borrowing FrameMemory) -> Bool {
    guard missing &* 2 >= fillTarget, fillTarget < fillTargetMax, !isOverloaded else {
      return false
    }
    return Self.hasRoom(for: 2 &* fillTarget, memory)
  }

  /// Whether enough chunks stay free if a fill ring has that many.
  @inline(__always)
  private static func hasRoom(for target: UInt32, _ memory: borrowing FrameMemory) -> Bool {
    memory.freeCount >= Int(target) &* FrameBudget.reserve
      && memory.freeCount &- Int(target) >= memory.fillFloor
  }

  /// Whether whole rings came in without a pause, more of them than a worker that was kept from
  /// its work has to catch up on.
  @inline(__always)
  private var isOverloaded: Bool { fullBatches >= Self.overloadBatches }

  /// Tops the fill ring up to its target.
  ///
  /// The target doubles if half of it was missing, as long as `FrameBudget.reserve` times as much
  /// stays free, and more than `FrameBudget.floor`.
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
    memory.take(upTo: missing, for: slot, onto: &rings.fill)
    rings.fill.publish()
  }

  @inline(__always)
  private mutating func lowerForOverload() {
    let lowered = max(fillTargetMin, Self.overloadFill)
    guard fillTarget > lowered else { return }
    defaultFillTarget = fillTarget
    fillTarget = lowered
  }

  /// Gives the fill ring at once what it had before an overload, as far as chunks are left: the
  /// next burst is as long as the last.
  @inline(never)
  private mutating func endOverload(memory: inout FrameMemory) {
    let usual = defaultFillTarget
    defaultFillTarget = 0
    guard usual > fillTarget, Self.hasRoom(for: usual, memory) else { return }
    fillTarget = usual
    // Here, so that what is missing does not look as if a burst had used it up.
    let there = rings.fill.outstandingCount()
    guard there < usual else { return }
    memory.take(upTo: usual &- there, for: slot, onto: &rings.fill)
    rings.fill.publish()
  }

  /// Halves a fill target of which, since the last call, no burst took more than an eighth.
  private mutating func lowerFillTarget() {
    if drainedMost &* 8 < fillTarget { fillTarget = max(fillTarget / 2, fillTargetMin) }
    drainedMost = 0
  }

  private static var wakeupsMax: Int { 8 }
  private static var overloadBatches: UInt32 { 16 &* UMEM.ringCapacity / UInt32(Batch.capacity) }
  private static var overloadFill: UInt32 { 4 &* UInt32(Batch.capacity) }
}
