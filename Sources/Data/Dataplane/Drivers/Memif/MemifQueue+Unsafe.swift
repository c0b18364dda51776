// SPDX-License-Identifier: Apache-2.0

internal import Sealing
internal import CIntrinsics
internal import CLinux
internal import Forwarding

/// A worker's queue of a memif port: an RX ring, a TX ring or both.
///
/// The client is untrusted. Each descriptor is read once and validated, and frames are copied into
/// the worker's chunks before any stage sees them. Nothing blocks on the client.
///
/// A batch takes two passes. The first reads descriptors and prefetches their buffers from the
/// other core's cache in parallel, and the second copies.
///
/// Proof of safety: client memory is accessed only in ranges validated by `MemifRegions.buffer`,
/// and chunks only through frames of the same length.
@safe
struct MemifQueue: ~Copyable, WorkerQueue {
  private var receiveRing: MemifRing?
  private var transmitRing: MemifRing?
  private let regions: MemifRegions
  private let disconnectEventFD: CInt
  /// The client's buffer for each batch index.
  private var buffers: [64 of UnsafeMutableRawPointer?] = unsafe .init(repeating: nil)
  /// Whether frames were put on the TX ring since the last flush.
  private var hasSent: Bool = false
  /// Whether the client may have gone to sleep without seeing the last published frames.
  private var needsCheck: Bool = false

  /// `memory` must outlive the queue.
  init(_ number: Int, of memory: MemifMemory) {
    receiveRing = memory.fromClient.dropFirst(number).first
    transmitRing = memory.toClient.dropFirst(number).first
    regions = memory.regions
    disconnectEventFD = memory.disconnectEvent
  }

  /// Stops using the rings and signals the control thread to disconnect the client.
  @inline(never)
  private mutating func giveUp() {
    (receiveRing, transmitRing) = (nil, nil)
    signal(disconnectEventFD)
  }

  /// Roughly the number of bytes prefetched when a descriptor is read.
  private static var shortLengthMax: UInt32 { 192 }

  /// The buffer to prefetch while the frame in `row` is copied. The rows end at `end`.
  @inline(__always)
  private mutating func buffer(aheadOf row: Int, end: Int) -> UnsafeMutableRawPointer? {
    unsafe buffers[min(row &+ 2, end &- 1)]
  }

  // MARK: Receiving

  @inline(never)
  mutating func receive(
    into batch: inout Batch, memory: inout FrameMemory, losses: DriverDropCounter
  ) -> UInt64? {
    batch.count = 0
    guard var ring = receiveRing else { return nil }
    guard ring.refresh(wanting: Batch.capacity) else {
      giveUp()
      return nil
    }
    // Frames stay on the ring if no chunk is free.
    let ready = min(ring.readyCount, Batch.capacity, memory.freeCount)
    guard ready > 0 else { return nil }
    var (count, bytes): (Int, UInt64) = (0, 0)
    let regions = regions
    ring.prefetch(0..<ready, isForWriting: false)
    while count < ready {
      let descriptor = ring.read(count)
      guard !descriptor.isContinued, descriptor.length <= Frame.singleBufferLengthMax,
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
      let (chunk, length) = unsafe (base + Int(frame.address), Int(frame.length))
      if frame.length > Self.shortLengthMax {
        let ahead = unsafe buffer(aheadOf: row, end: count)
        unsafe cmemif_copy_long(chunk, buffers[row], length, ahead, false)
      } else {
        unsafe cmemif_copy(chunk, buffers[row], length)
      }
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
    receiveRing = ring
    return bytes
  }

  /// Slow path for long, chained or invalid frames, reading about `count` descriptors. Returns the
  /// byte count, or nil if a chain is unterminated.
  @inline(never)
  private func receiveAny(
    _ count: Int, _ ring: inout MemifRing, _ batch: inout Batch, _ memory: inout FrameMemory,
    _ losses: DriverDropCounter
  ) -> UInt64? {
    var (left, bytes): (Int, UInt64) = (count, 0)
    while left > 0, ring.readyCount > 0 {
      var frame = memory.allocateFrame(length: 0)
      var (reason, pieceCount, isContinued): (DropReason, Int, Bool) = (.noFrameForCopy, 0, true)
      while isContinued {
        // Clients must publish all descriptors of a frame together.
        guard ring.refresh(wanting: 1), ring.readyCount > 0, pieceCount < MemifLimits.pieceCount
        else {
          if let frame { memory.give(frame) }
          losses.add(1, .descriptorInvalid)
          return nil
        }
        let descriptor = ring.read(0)
        // DPDK 22.11 does not clear the flag when it reuses a descriptor.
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

  /// Appends a client buffer to a frame. Returns a drop reason on failure.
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
    guard var ring = transmitRing, ring.refresh(wanting: batch.count &- run.first) else {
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
      let (chunk, length) = unsafe (base + Int(frame.address), Int(frame.length))
      if frame.length > Self.shortLengthMax {
        let ahead = unsafe buffer(aheadOf: sent, end: row)
        unsafe cmemif_copy_long(buffers[sent], chunk, length, ahead, true)
      } else {
        unsafe cmemif_copy(buffers[sent], chunk, length)
      }
    }
    memory.giveChunks(of: &batch, run.first..<row)
    ring.tail &+= UInt16(truncatingIfNeeded: row &- run.first)
    transmitRing = ring
    hasSent = hasSent || row > run.first
    return TransmitCounts(count: row &- run.first, bytes: bytes)
  }

  /// Tells the cipher the client's buffers that the next frames will be copied to.
  @inline(never)
  func predictDestinations(of batch: inout CryptoBatch) {
    guard var ring = transmitRing, ring.refresh(wanting: batch.count) else { return }
    let (regions, count): (MemifRegions, Int) = (regions, min(batch.count, ring.readyCount))
    ring.prefetch(0..<count, isForWriting: true)
    for place in 0..<count {
      batch.destinations[place] = UInt(bitPattern: unsafe regions.buffer(of: ring.read(place)))
    }
    batch.destinationCount = count
  }

  /// Sends one frame, chaining several client buffers if needed.
  @inline(never)
  mutating func transmit(_ frame: Frame, memory: inout FrameMemory) -> DropReason? {
    guard var ring = transmitRing else { return .linkDown }
    // Check the total size before writing lengths, or a failed send would leave buffers shortened.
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
    (transmitRing, hasSent) = (ring, true)
    return nil
  }

  /// Publishes sent frames and interrupts the client if it has enabled interrupts.
  ///
  /// Publishing races with the client enabling interrupts. To avoid a fence per batch, the flag is
  /// rechecked once after the last batch of a burst.
  @inline(never)
  mutating func flush(memory: inout FrameMemory) -> FlushResult {
    guard let ring = transmitRing, hasSent || needsCheck else { return FlushResult() }
    if hasSent { ring.publish() } else { cintrinsics_fence_full() }
    let isAsking = ring.wantsInterrupts
    if isAsking { cmemif_interrupt(ring.event) }
    (needsCheck, hasSent) = (hasSent && !isAsking, false)
    return FlushResult(calls: isAsking ? 1 : 0, isUnfinished: needsCheck)
  }

  // MARK: Interrupts

  /// Enables the client's interrupts only while the worker is not polling.
  mutating func notice(_ event: QueueEvent, memory: inout FrameMemory) {
    guard let ring = receiveRing else { return }
    switch event {
    case .started, .polled: ring.wantsInterrupts = false
    case .watched:
      cmemif_clear(ring.event)
      ring.wantsInterrupts = true
      cintrinsics_fence_full()
    case .aged, .readable: break
    }
  }

  var isQuiet: Bool { receiveRing?.isEmpty ?? true }
}
