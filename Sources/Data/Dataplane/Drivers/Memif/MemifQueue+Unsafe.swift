// SPDX-License-Identifier: Apache-2.0

internal import CIntrinsics
internal import CLinux
internal import Forwarding

/// A worker's queue of a port of memif: one ring from the client, one to it, or both.
///
/// The client is a tenant. Each descriptor is read once and checked, and a frame is copied into the
/// worker's chunks before any stage sees it. Nothing waits for the client.
///
/// Each batch is passed over twice: first the descriptors are read and their buffers asked for,
/// which are in another core's cache, so that all of them travel at once; then they are copied.
///
/// Proof of safety: bytes of the client are touched only where `MemifRegions.buffer` has found as
/// many; chunks only through frames of that length.
@safe
struct MemifQueue: ~Copyable, WorkerQueue {
  private var inward: MemifRing?
  private var outward: MemifRing?
  private let regions: MemifRegions
  private let alarm: CInt
  /// By row: the client's buffer.
  private var buffers: [64 of UnsafeMutableRawPointer?] = unsafe .init(repeating: nil)
  /// Whether frames were put on the outward ring since the last flush.
  private var hasSent: Bool = false
  /// Whether the client may have gone to sleep without seeing the last of them.
  private var needsCheck: Bool = false

  /// Queue number `number` of a client, whose memory outlives it.
  init(_ number: Int, of memory: MemifMemory) {
    inward = memory.fromClient.dropFirst(number).first
    outward = memory.toClient.dropFirst(number).first
    regions = memory.regions
    alarm = memory.alarm
  }

  /// Has the port's thread cut the client off, and touches its rings no more.
  @inline(never)
  private mutating func giveUp() {
    (inward, outward) = (nil, nil)
    signal(alarm)
  }

  /// Bytes of a frame that are asked for with its descriptor, about.
  private static var shortLengthMax: UInt32 { 192 }

  /// Asks for the rest of a buffer, while the frame before it is copied.
  @inline(__always)
  private static func prefetchRest(
    _ buffer: UnsafeMutableRawPointer?, _ length: UInt32, isForWriting: Bool
  ) {
    guard let buffer = unsafe buffer else { return }
    var offset = 128
    while offset < length {
      if isForWriting {
        unsafe cmemif_prefetch_for_writing(buffer + offset)
      } else {
        unsafe cintrinsics_prefetch(buffer + offset)
      }
      offset &+= 64
    }
  }

  // MARK: Receiving

  @inline(never)
  mutating func receive(
    into batch: inout Batch, memory: inout FrameMemory, losses: LossCounter
  ) -> UInt64? {
    batch.count = 0
    guard var ring = inward else { return nil }
    guard ring.refresh(wanting: Batch.capacity) else {
      giveUp()
      return nil
    }
    // What finds no chunk waits on the ring.
    let ready = min(ring.readyCount, Batch.capacity, memory.freeCount)
    guard ready > 0 else { return nil }
    var (count, bytes): (Int, UInt64) = (0, 0)
    let regions = regions
    ring.prefetch(0..<ready, isForWriting: false)
    while count < ready {
      let descriptor = ring.read(count)
      guard !descriptor.isContinued, descriptor.length <= Frame.surelyWholeLengthMax,
        let buffer = unsafe regions.buffer(of: descriptor)
      else { break }
      unsafe cintrinsics_prefetch(buffer)
      if descriptor.length > 64 { unsafe cintrinsics_prefetch(buffer + 64) }
      unsafe buffers[count] = buffer
      batch.frames[count].length = descriptor.length
      bytes &+= UInt64(descriptor.length)
      count &+= 1
    }
    batch.count = count
    memory.takeChunks(for: &batch)
    let base = unsafe memory.base
    for row in batch.rows {
      let frame = batch.frames[row]
      if frame.length > Self.shortLengthMax, row &+ 1 < count {
        unsafe Self.prefetchRest(
          buffers[row &+ 1], batch.frames[row &+ 1].length, isForWriting: false)
      }
      unsafe cmemif_copy(base + Int(frame.address), buffers[row], Int(frame.length))
    }
    ring.tail &+= UInt16(truncatingIfNeeded: count)
    if count < ready {
      guard let more = receiveAny(ready &- count, &ring, &batch, &memory, losses) else {
        giveUp()
        return bytes
      }
      bytes &+= more
    }
    ring.publish()
    inward = ring
    return bytes
  }

  /// Takes frames of any kind from about so many descriptors; returns their bytes, or nil if one
  /// has no end.
  @inline(never)
  private func receiveAny(
    _ count: Int, _ ring: inout MemifRing, _ batch: inout Batch, _ memory: inout FrameMemory,
    _ losses: LossCounter
  ) -> UInt64? {
    var (left, bytes): (Int, UInt64) = (count, 0)
    while left > 0, ring.readyCount > 0 {
      var frame = memory.takeChain(length: 0)
      var (reason, pieceCount, isContinued): (DropReason, Int, Bool) = (.noFrameForCopy, 0, true)
      while isContinued {
        // Clients hand a frame over as a whole.
        guard ring.refresh(wanting: 1), ring.readyCount > 0, pieceCount < MemifLimits.pieceCount
        else {
          if let frame { memory.give(frame) }
          losses.add(1, .descriptorInvalid)
          return nil
        }
        let descriptor = ring.read(0)
        // DPDK 22.11 leaves the flag as it is when it uses the descriptor again.
        if descriptor.isContinued {
          ring.write(0, descriptor, length: descriptor.length, isContinued: false)
        }
        ring.tail &+= 1
        (pieceCount, isContinued) = (pieceCount &+ 1, descriptor.isContinued)
        guard var longer = frame else { continue }
        if let refusal = append(descriptor, to: &longer, &memory) {
          memory.give(longer)
          (frame, reason) = (nil, refusal)
        } else {
          frame = longer
        }
      }
      left &-= pieceCount
      if let frame {
        batch.append(frame)
        bytes &+= UInt64(frame.length)
      } else {
        losses.add(1, reason)
      }
    }
    return bytes
  }

  /// Copies a buffer to the end of a frame, or says why not.
  private func append(
    _ descriptor: MemifRing.Descriptor, to frame: inout Frame, _ memory: inout FrameMemory
  ) -> DropReason? {
    let (offset, length) = (Int(frame.length), Int(descriptor.length))
    guard offset &+ length <= Frame.lengthMax, let buffer = unsafe regions.buffer(of: descriptor)
    else { return .descriptorInvalid }
    guard memory.extend(&frame, by: length) else { return .noFrameForCopy }
    unsafe memory.scatter(buffer, count: length, into: frame, at: offset)
    return nil
  }

  // MARK: Sending

  @inline(never)
  mutating func transmit(
    _ run: TransmitRun, of batch: inout Batch, memory: inout FrameMemory
  ) -> TransmitCounts {
    guard var ring = outward, ring.refresh(wanting: batch.count &- run.first) else {
      return TransmitCounts()
    }
    let (regions, end) = (regions, min(batch.rows.upperBound, run.first &+ ring.readyCount))
    var (row, bytes): (Int, UInt64) = (run.first, 0)
    if run.first == 0 { ring.prefetch(0..<end, isForWriting: true) }
    while row < end, run.has(row, of: &batch) {
      let (descriptor, length) = (ring.read(row &- run.first), batch.frames[row].length)
      guard length <= descriptor.length, let buffer = unsafe regions.buffer(of: descriptor) else {
        break
      }
      unsafe cmemif_prefetch_for_writing(buffer)
      if length > 64 { unsafe cmemif_prefetch_for_writing(buffer + 64) }
      if length > 128 { unsafe cmemif_prefetch_for_writing(buffer + 128) }
      unsafe buffers[row] = buffer
      ring.write(row &- run.first, descriptor, length: length)
      bytes &+= UInt64(length)
      row &+= 1
    }
    let base = unsafe memory.base
    for sent in run.first..<row {
      let frame = batch.frames[sent]
      if frame.length > Self.shortLengthMax, sent &+ 1 < row {
        unsafe Self.prefetchRest(
          buffers[sent &+ 1], batch.frames[sent &+ 1].length, isForWriting: true)
      }
      unsafe cmemif_copy(buffers[sent], base + Int(frame.address), Int(frame.length))
    }
    memory.giveChunks(of: &batch, run.first..<row)
    ring.tail &+= UInt16(truncatingIfNeeded: row &- run.first)
    outward = ring
    hasSent = hasSent || row > run.first
    return TransmitCounts(count: row &- run.first, bytes: bytes)
  }

  /// A frame that is longer than a buffer goes on in the next.
  @inline(never)
  mutating func transmit(_ frame: Frame, memory: inout FrameMemory) -> DropReason? {
    guard var ring = outward else { return .linkDown }
    // Buffers are looked at before one is changed: they would stay short if the frame did not fit.
    var (pieceCount, room) = (0, 0)
    repeat {
      guard ring.refresh(wanting: pieceCount &+ 1), pieceCount < MemifLimits.pieceCount else {
        giveUp()
        return .descriptorInvalid
      }
      guard pieceCount < ring.readyCount else { return .transmitRingFull }
      room &+= Int(ring.read(pieceCount).length)
      pieceCount &+= 1
    } while room < Int(frame.length)
    var offset = 0
    for place in 0..<pieceCount {
      let (descriptor, isLast) = (ring.read(place), place == pieceCount &- 1)
      let length = min(Int(descriptor.length), Int(frame.length) &- offset)
      guard let buffer = unsafe regions.buffer(of: descriptor),
        !isLast || offset &+ length == Int(frame.length)
      else {
        giveUp()
        return .descriptorInvalid
      }
      unsafe memory.gather(frame, from: offset, count: length, into: buffer)
      ring.write(place, descriptor, length: UInt32(length), isContinued: !isLast)
      offset &+= length
    }
    memory.give(frame)
    ring.tail &+= UInt16(truncatingIfNeeded: pieceCount)
    (outward, hasSent) = (ring, true)
    return nil
  }

  /// Hands what was sent to the client, and interrupts it if it asks for that.
  ///
  /// A client that asks only just now may not have seen the frames, nor we its request. A barrier
  /// between both would cost every batch; so there is one more look, after the last batch of a row.
  @inline(never)
  mutating func flush(memory: inout FrameMemory) -> FlushResult {
    guard let ring = outward, hasSent || needsCheck else { return FlushResult() }
    if hasSent { ring.publish() } else { cintrinsics_fence_full() }
    let isAsking = ring.wantsInterrupts
    if isAsking { cmemif_interrupt(ring.event) }
    (needsCheck, hasSent) = (hasSent && !isAsking, false)
    return FlushResult(calls: isAsking ? 1 : 0, isUnfinished: needsCheck)
  }

  // MARK: Interrupts

  /// The client interrupts only while the worker does not poll.
  mutating func notice(_ event: QueueEvent, memory: inout FrameMemory) {
    guard let ring = inward else { return }
    switch event {
    case .started, .polled: ring.wantsInterrupts = false
    case .watched:
      cmemif_clear(ring.event)
      ring.wantsInterrupts = true
      cintrinsics_fence_full()
    case .aged: break
    }
  }

  var isQuiet: Bool { inward?.isEmpty ?? true }
}
