// SPDX-License-Identifier: Apache-2.0

internal import Forwarding

extension Worker {
  /// Frames of one lane after which a breath goes on, so that other ports have their turn.
  private static var laneFramesMax: Int { 4 &* Batch.capacity }

  /// Draws what the punt path has brought, and carries it to its end; returns the number of frames.
  @inline(never)
  mutating func serve(_ path: PuntReader, isBusy: Bool, snapshot: ForwardingSnapshot) -> Int {
    var drawn = 0
    for lane in 0..<PuntReader.laneCount {
      path.refill(lane, isWorkerBusy: isBusy)
      let limit = drawn &+ Worker.laneFramesMax
      while drawn < limit, let port = path.nextPort(lane) {
        let slot = ports.slot(for: port)
        guard slot < PortTable.capacity else {
          drawn &+= max(discard(from: path, lane), 1)
          continue
        }
        let bytes = path.draw(lane, into: &batch, memory: &memory, losses: ports.losses(of: slot))
        ports.noteReceived(Transfer(count: batch.count, bytes: bytes), at: slot)
        drawn &+= max(serveApart(slot, snapshot: snapshot), 1)
      }
    }
    return drawn
  }

  /// Ends the next frames of a lane, whose port is not open; returns how many.
  private mutating func discard(from path: PuntReader, _ lane: Int) -> Int {
    _ = path.draw(lane, into: &batch, memory: &memory, losses: strayLosses)
    let count = batch.offload?.segmentCount ?? batch.count
    batch.offload = nil
    for row in batch.rows { memory.give(batch.frames[row]) }
    strayLosses.add(count, .portGone)
    return count
  }
}
