// SPDX-License-Identifier: Apache-2.0

internal import Forwarding
internal import Telemetry

extension Worker {
  /// Frames of one lane after which a breath goes on, so that other ports have their turn.
  private static var laneFramesMax: Int { 4 &* Batch.capacity }

  /// Draws what ports of segments have received, and carries it to its end; returns the number of
  /// frames.
  @inline(never)
  mutating func serve(_ detour: PuntReader, snapshot: ForwardingSnapshot) -> Int {
    var drawn = 0
    for lane in 0..<PuntReader.laneCount {
      detour.refill(lane)
      let limit = drawn &+ Worker.laneFramesMax
      while drawn < limit, let port = detour.nextPort(lane) {
        let drawing = detour.draw(lane, into: &batch, memory: &memory)
        drawn &+= max(batch.count, 1)
        carry(drawing, of: ports.slot(for: port), snapshot: snapshot)
      }
    }
    return drawn
  }

  /// Serves an uplink, which has a socket of its own, or a port with faults.
  @inline(never)
  mutating func serveApart(_ slot: UInt16, snapshot: ForwardingSnapshot) -> Int {
    guard let own = ports.ownReader(of: slot) else { return serveFaulty(slot, snapshot: snapshot) }
    var drawn = 0
    own.refill(0)
    while drawn < Worker.laneFramesMax, own.nextPort(0) != nil {
      let drawing = own.draw(0, into: &batch, memory: &memory)
      drawn &+= max(batch.count, 1)
      ports.noteBusy(slot)
      carry(drawing, of: slot, snapshot: snapshot)
    }
    return drawn
  }

  private mutating func carry(
    _ drawing: SegmentInbox.Drawing, of slot: UInt16, snapshot: ForwardingSnapshot
  ) {
    let isOpen = slot < PortTable.capacity
    let (lost, count) = (drawing.broken &+ drawing.withoutChunks, UInt64(batch.count))
    let isFaulty = isOpen && ports.hasFaults(slot)
    if isOpen { ports.noteReceived(slot, frames: lost &+ count, bytes: drawing.bytes) }
    counters.begin()
    counters.add(isFaulty ? lost : lost &+ count, to: WorkerCounter.received.rawValue)
    counters.add(drawing.broken, to: WorkerCounter.index(of: .piecesMissing))
    counters.add(drawing.withoutChunks, to: WorkerCounter.index(of: .noFrameForCopy))
    if !isOpen {
      for row in batch.rows { drop(batch.frames[row], .portGone) }
    } else if !isFaulty, count > 0 {
      carry(slot, snapshot: snapshot)
    }
    counters.end()
    if isFaulty { _ = serveFaulty(slot, snapshot: snapshot) }
  }
}
