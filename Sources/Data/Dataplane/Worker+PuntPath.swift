// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Forwarding

/// The order in which a worker serves its punt queues (docs/internals/queues.md).
extension Worker {
  /// The frame budget per punt queue and iteration, for fairness to other ports.
  private static var puntedFramesMax: Int { 4 &* Batch.capacity }

  /// Receives and forwards punted frames, those of sparse flows first. Returns their count.
  @inline(never)
  mutating func serve(_ path: PuntReader, isBusy: Bool, snapshot: ForwardingSnapshot) -> Int {
    if isBusy { arrivals.source = .mixed }
    path.measureSendBacklogs(for: &congestion, counters: io.counters)
    fence.reportProgress(of: path, &io.handoff)
    var drawn: Int = 0
    for side in 0..<2 {
      let sparse = PuntQueue(isUnderlay: side == 0, isBulk: false)
      // A flow's earlier frames may be in the sparse queue, but never its later frames.
      if refill(PuntQueue(isUnderlay: side == 0, isBulk: true), path) { path.setBarrier(sparse) }
      refill(sparse, path)
      drawn &+= forward(from: sparse, path, snapshot: snapshot)
    }
    var hasUnsentFrames: Bool = drawn > 0
    for side in 0..<2 {
      let bulk = PuntQueue(isUnderlay: side == 0, isBulk: true)
      guard path.nextPort(bulk) != nil,
        path.hasPassedBarrier(PuntQueue(isUnderlay: side == 0, isBulk: false))
      else { continue }
      if hasUnsentFrames { _ = flushQueues() }
      (hasUnsentFrames, congestion.input) = (false, CongestionStage.queue(for: bulk))
      drawn &+= forward(from: bulk, path, snapshot: snapshot)
      congestion.input = nil
    }
    if drawn > 0 { io.meter.chargePuntPath() }
    if !path.isDrained { mayHaveWork = true }
    return drawn
  }

  /// Reads a queue if its buffered messages are consumed. Returns whether messages have arrived.
  @discardableResult
  private mutating func refill(_ queue: PuntQueue, _ path: PuntReader) -> Bool {
    guard path.refill(queue) else { return false }
    let now: UInt64 = clinux_monotonic_time()
    fence.recordRead(at: now)
    guard let sample = path.sample(queue, at: now, counters: io.counters), queue.isBulk else {
      return true
    }
    let controller: QueueController =
      congestion.record(sample, of: CongestionStage.queue(for: queue), at: now)
    if let limit: UInt64 = controller.limit(capacity: PuntBacklogs.bulkCapacity << 10) {
      // The limit expires, so that a stalled worker's queue has its whole capacity.
      path.bulkBacklogs(queue)?.setLimit(limit >> 10, until: now &+ 4 &* QueueController.target)
    }
    return true
  }

  /// Forwards a queue's buffered messages. Returns the number of frames.
  @inline(never)
  private mutating func forward(
    from queue: PuntQueue, _ path: PuntReader, snapshot: ForwardingSnapshot
  ) -> Int {
    var drawn: Int = 0
    while drawn < Self.puntedFramesMax, let port = path.nextPort(queue), fence.mayForward() {
      let slot: UInt16 = io.ports.slot(for: port)
      guard slot < PortTable.capacity else {
        drawn &+= max(discard(from: queue, path), 1)
        continue
      }
      let bytes: UInt64 = path.draw(
        queue, into: &batch, memory: &io.memory, losses: io.ports.losses(of: slot))
      io.ports.recordReceived(TransmitCounts(count: batch.count, bytes: bytes), at: slot)
      arrivals.add(
        packetCount: batch.count, bytes: bytes, isGSO: batch.isGSO,
        from: io.ports.isUnderlay(slot) ? .underlay : .accessPort(slot: slot))
      drawn &+= max(serve(slot, snapshot: snapshot), 1)
    }
    return drawn
  }

  /// Drops the next frames of a punt queue because their port is closed. Returns their count.
  private mutating func discard(from queue: PuntQueue, _ path: PuntReader) -> Int {
    _ = path.draw(queue, into: &batch, memory: &io.memory, losses: strayLosses)
    let count: Int = batch.takeOffload()?.segmentCount ?? batch.count
    for row in batch.rows { io.memory.give(batch.frames[row]) }
    strayLosses.add(count, .portGone)
    return count
  }
}
