// SPDX-License-Identifier: Apache-2.0

internal import CDPDK
internal import Forwarding
internal import Wire

/// A worker's RX/TX queue pair on a DPDK device.
///
/// The library converts between mbufs and frames; this type handles offloads. A `TransmitRun` is
/// sent immediately. Single frames wait for the flush so that they share a doorbell. Frames for a
/// GSO-capable guest always wait, to be coalesced (GRO).
///
/// Proof of safety: `queue` lives until its port is closed, when no worker polls it. The library
/// upholds the invariants of `FrameMemory` for the chunks it allocates and frees. Both arrays have
/// `Batch.capacity` elements, which bounds the buffers of a frame and the frames of a run.
@safe
struct DPDKQueue: ~Copyable, WorkerQueue {
  /// The queue's handle in `libweft-dpdk.so`.
  private let queue: OpaquePointer
  private let isUnderlay: Bool
  private let takesGSO: Bool
  /// The queue's slot in the worker's `PortTable`.
  private var slot: UInt16 = 0
  private let offloads: UnsafeMutablePointer<weft_dpdk_offload>
  /// The frames, or the buffers of one frame, for the next send call.
  private let parts: UnsafeMutablePointer<Frame>
  private var partCount: Int = 0
  private var waiting = PendingTransmitFrames()
  /// Why the device last rejected a frame. Blocks transmission until the next `flush`.
  private var refusal: DropReason?
  private var droppedCount: UInt64 = 0
  /// A GSO packet being segmented over several batches, and the index of its next segment.
  private var pendingGSO: (packet: Frame, offload: GSOMetadata, next: Int)?

  init(_ queue: OpaquePointer, isUnderlay: Bool, takesGSO: Bool) {
    unsafe self.queue = queue
    self.isUnderlay = isUnderlay
    self.takesGSO = takesGSO
    unsafe offloads = .allocate(capacity: Batch.capacity)
    unsafe parts = .allocate(capacity: Batch.capacity)
  }

  deinit {
    unsafe offloads.deallocate()
    unsafe parts.deallocate()
  }

  mutating func notice(_ event: QueueEvent, memory: inout FrameMemory) {
    switch event {
    case .started(let slot):
      self.slot = slot
      var chunks = unsafe memory.chunks(for: slot)
      unsafe cdpdk_enter(queue, &chunks)
      unsafe memory.resume(after: chunks)
    case .watched: unsafe cdpdk_ask_for_kicks(queue, true)
    case .polled: unsafe cdpdk_ask_for_kicks(queue, false)
    case .readable: unsafe cdpdk_clear_kicks(queue)
    case .aged: break
    }
  }

  var isQuiet: Bool {
    guard case nil = pendingGSO else { return false }
    return unsafe cdpdk_is_quiet(queue)
  }

  // MARK: Receiving

  @inline(never)
  mutating func receive(
    into batch: inout Batch, memory: inout FrameMemory, losses: DriverDropCounter
  ) -> UInt64? {
    batch.count = 0
    guard case nil = pendingGSO else { return cut(into: &batch, &memory, losses) }
    var (chunks, receipt) = unsafe (memory.chunks(for: slot), weft_dpdk_receipt())
    let (queue, offloads) = unsafe (queue, offloads)
    let count = unsafe withUnsafeMutablePointer(to: &batch.frames) { frames in
      unsafe cdpdk_receive(queue, &chunks, frames, offloads, &receipt)
    }
    unsafe memory.resume(after: chunks)
    batch.count = Int(count)
    if receipt.homeless_count | receipt.too_long_count | receipt.damaged_count != 0 {
      losses.add(Int(receipt.homeless_count), .noFrameForCopy)
      losses.add(Int(receipt.too_long_count), .piecesMissing)
      losses.add(Int(receipt.damaged_count), .outerChecksumWrong)
    }
    guard receipt.offloaded_rows == 0 else { return finish(receipt, &batch, &memory, losses) }
    return count > 0 ? receipt.bytes : nil
  }

  /// Performs the checksum and GSO offloads requested by the sender. Returns the batch's byte
  /// count.
  @inline(never)
  private mutating func finish(
    _ receipt: weft_dpdk_receipt, _ batch: inout Batch, _ memory: inout FrameMemory,
    _ losses: DriverDropCounter
  ) -> UInt64 {
    for row in batch.rows where receipt.offloaded_rows >> UInt64(row) & 1 != 0 {
      let (frame, told) = unsafe (batch.frames[row], offloads[row])
      let layout = OffloadHeaderOffsets(
        memory.bytes(of: frame), transport: Int(told.transport), isUDP: told.is_udp)
      if told.segment_size > 0 {
        return takeGSO(frame, layout, segmentSize: Int(told.segment_size), &batch, &memory, losses)
      }
      // Leave the checksum invalid for the receiver to reject.
      guard let layout else { continue }
      let sum: UInt64 = memory.sum(of: frame, layout.transport..<Int(frame.length))
      var head = memory.mutableBytes(at: frame.address, length: layout.headerLength)
      head.store(finishedChecksum(of: sum), at: layout.checksumOffset)
    }
    return receipt.bytes
  }

  /// Keeps a GSO packet whole if all its segments would get the same verdict, and otherwise starts
  /// segmenting it. The packet must be alone in the batch. Returns the batch's byte count.
  private mutating func takeGSO(
    _ packet: Frame, _ layout: OffloadHeaderOffsets?, segmentSize: Int, _ batch: inout Batch,
    _ memory: inout FrameMemory, _ losses: DriverDropCounter
  ) -> UInt64 {
    let length = Int(packet.length)
    guard let layout,
      let offload = GSOMetadata(layout, segmentSize: segmentSize, packetLength: length)
    else {
      batch.count = 0
      memory.give(packet)
      losses.add(1, .piecesMissing)
      return 0
    }
    if !isUnderlay, offload.canSkipSegmentation,
      layout == OffloadHeaderOffsets(plain: memory.bytes(of: packet), frameLength: length)
    {
      batch.offload = offload
      return UInt64(packet.length)
    }
    var piece: FrameBufferCursor = memory.firstBuffer(of: packet)
    repeat { memory.setOwner(of: piece.address, slot) } while memory.advance(&piece)
    (pendingGSO, batch.count) = ((packet, offload, 0), 0)
    return cut(into: &batch, &memory, losses)
  }

  /// Fills an empty batch with the next GSO segments. Returns their byte count.
  @inline(never)
  private mutating func cut(
    into batch: inout Batch, _ memory: inout FrameMemory, _ losses: DriverDropCounter
  ) -> UInt64 {
    guard let (packet, offload, first) = pendingGSO else { return 0 }
    let end: Int = min(first &+ Batch.capacity, offload.segmentCount)
    var bytes: UInt64 = 0
    for number in first..<end {
      guard let frame = memory.segment(number, of: packet, offload) else { continue }
      batch.append(frame)
      bytes &+= UInt64(frame.length)
    }
    losses.add(end &- first &- batch.count, .noFrameForCopy)
    pendingGSO = end < offload.segmentCount ? (packet, offload, end) : nil
    if end == offload.segmentCount { memory.give(packet) }
    return bytes
  }

  // MARK: Moving to another worker

  var holdsFrames: Bool {
    guard case nil = pendingGSO else { return true }
    return unsafe cdpdk_holds_frames(queue)
  }

  func leaveWorker() { unsafe cdpdk_leave(queue) }

  // MARK: Sending

  @inline(never)
  mutating func transmit(
    _ run: TransmitRun, of batch: inout Batch, memory: inout FrameMemory
  ) -> TransmitCounts {
    if waiting.count > 0, !takesGSO { sendWaiting(&memory) }
    guard case nil = refusal else { return TransmitCounts() }
    guard !takesGSO else { return waiting.append(run, of: &batch) }
    var (end, bytes): (Int, UInt64) = (run.first, 0)
    while end < batch.rows.upperBound, run.has(end, of: &batch) {
      bytes &+= UInt64(batch.frames[end].length)
      end &+= 1
    }
    var chunks = unsafe memory.chunks(for: slot)
    let (queue, count) = unsafe (queue, end &- run.first)
    let result = unsafe withUnsafeMutablePointer(to: &batch.frames) { frames in
      let first = unsafe UnsafeRawPointer(frames) + run.first &* MemoryLayout<Frame>.stride
      return unsafe cdpdk_send(queue, &chunks, first, UInt32(truncatingIfNeeded: count))
    }
    unsafe memory.resume(after: chunks)
    let sent: Int = record(result, of: count)
    for row in (run.first &+ sent)..<end { bytes &-= UInt64(batch.frames[row].length) }
    return TransmitCounts(count: sent, bytes: bytes)
  }

  mutating func transmit(_ frame: Frame, memory: inout FrameMemory) -> DropReason? {
    refusal ?? waiting.append(frame)
  }

  /// Sends a GSO packet, taking ownership of it. Requires `takesGSO`.
  @inline(never)
  mutating func transmit(_ packet: Frame, as offload: GSOMetadata, memory: inout FrameMemory) {
    sendWaiting(&memory)
    guard offload.layout.isUDP else {
      memory.prepareChecksumOffload(of: packet, offload)
      if !send(packet, Self.describe(offload.layout, size: offload.segmentSize), &memory) {
        droppedCount &+= UInt64(offload.segmentCount)
      }
      return
    }
    // vhost-user supports GSO only for TCP. The queue is empty, so all segments fit.
    droppedCount &+= waiting.append(segmentsOf: packet, offload, memory: &memory)
  }

  @inline(never)
  mutating func flush(memory: inout FrameMemory) -> FlushResult {
    if waiting.count > 0 { sendWaiting(&memory) }
    refusal = nil
    defer { droppedCount = 0 }
    return FlushResult(droppedCount: droppedCount)
  }

  /// Returns the number of frames that a send call accepted, and records why if not all.
  @inline(__always)
  private mutating func record(_ result: CInt, of count: Int) -> Int {
    if result < count { refusal = result < 0 ? .linkDown : .transmitRingFull }
    return max(0, min(Int(result), count))
  }

  private static func describe(_ layout: OffloadHeaderOffsets, size: Int) -> weft_dpdk_offload {
    weft_dpdk_offload(
      transport: UInt16(truncatingIfNeeded: layout.transport),
      header_length: UInt16(truncatingIfNeeded: layout.headerLength),
      segment_size: UInt16(truncatingIfNeeded: size), is_udp: false, is_ipv6: layout.isIPv6)
  }

  private mutating func addPart(_ part: Frame) {
    precondition(partCount < Batch.capacity, "room for a part")
    unsafe parts[partCount] = part
    partCount &+= 1
  }

  /// Sends all queued frames in order.
  @inline(never)
  private mutating func sendWaiting(_ memory: inout FrameMemory) {
    var place: Int = 0
    while place < waiting.count {
      let frame: Frame = waiting[place]
      if takesGSO,
        let run = waiting.run(from: place, joinsUDP: false, isChecked: true, memory)
      {
        sendFrames(&memory)
        send(run, from: place, &memory)
        place &+= run.count
        continue
      }
      if frame.isChained {
        sendFrames(&memory)
        if !send(frame, nil, &memory) { droppedCount &+= 1 }
      } else {
        addPart(frame)
        if partCount == Batch.capacity { sendFrames(&memory) }
      }
      place &+= 1
    }
    sendFrames(&memory)
    waiting.removeFirst(place)
  }

  /// Sends each entry of `parts` as a frame, dropping those that do not fit the ring.
  private mutating func sendFrames(_ memory: inout FrameMemory) {
    guard partCount > 0 else { return }
    var chunks = unsafe memory.chunks(for: slot)
    let result = unsafe cdpdk_send(queue, &chunks, parts, UInt32(truncatingIfNeeded: partCount))
    unsafe memory.resume(after: chunks)
    for place in record(result, of: partCount)..<partCount {
      memory.give(unsafe parts[place])
      droppedCount &+= 1
    }
    partCount = 0
  }

  /// Sends queued frames as one GSO packet.
  private mutating func send(_ run: CoalescedSegments, from start: Int, _ memory: inout FrameMemory)
  {
    let skipped = UInt32(truncatingIfNeeded: run.layout.headerLength)
    var head = memory.mutableBytes(at: waiting[start].address, length: run.layout.headerLength)
    run.join(&head)
    addPart(waiting[start])
    for place in (start &+ 1)..<(start &+ run.count) {
      let frame: Frame = waiting[place]
      addPart(Frame(address: frame.address &+ skipped, length: frame.length &- skipped))
    }
    if !sendPieces(Self.describe(run.layout, size: run.size), &memory) {
      droppedCount &+= UInt64(run.count)
    }
  }

  /// Sends a frame of any length. Returns false if it was dropped.
  private mutating func send(
    _ frame: Frame, _ offload: weft_dpdk_offload?, _ memory: inout FrameMemory
  ) -> Bool {
    var piece: FrameBufferCursor = memory.firstBuffer(of: frame)
    repeat {
      addPart(Frame(address: piece.address, length: piece.length))
    } while memory.advance(
      &piece)
    return sendPieces(offload, &memory)
  }

  /// Sends `parts` as one multi-buffer frame. Returns false if it was dropped.
  private mutating func sendPieces(
    _ offload: weft_dpdk_offload?, _ memory: inout FrameMemory
  ) -> Bool {
    defer { partCount = 0 }
    var chunks = unsafe memory.chunks(for: slot)
    let count = UInt32(truncatingIfNeeded: partCount)
    let result: CInt
    if var offload {
      result = unsafe cdpdk_send_pieces(queue, &chunks, parts, count, &offload)
    } else {
      result = unsafe cdpdk_send_pieces(queue, &chunks, parts, count, nil)
    }
    unsafe memory.resume(after: chunks)
    guard record(result, of: 1) == 0 else { return true }
    for place in 0..<partCount { memory.give(unsafe parts[place].address) }
    return false
  }
}
