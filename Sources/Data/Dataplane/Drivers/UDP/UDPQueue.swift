// SPDX-License-Identifier: Apache-2.0

internal import Forwarding

/// A worker's queue of a UDP socket underlay.
///
/// The pipeline expects complete outer packets, so this queue synthesises headers on receive and
/// strips them on transmit.
struct UDPQueue: ~Copyable, WorkerQueue {
  var sockets: UDPSockets
  /// False if the queue only sends, through another queue's sockets.
  private let receives: Bool
  private var inbox: UDPReceiveBuffer
  private var outbox: UDPTransmitter
  private var unsentFrames = PendingTransmitFrames()
  /// The queue's slot in the worker's `PortTable`.
  private var slot: UInt16 = 0
  /// Frames appended to `unsentFrames` in this iteration.
  private var newCount: Int = 0

  init(
    inbox: consuming UDPReceiveBuffer, outbox: consuming UDPTransmitter, lanes: LaneSockets.Table,
    receives: Bool
  ) {
    sockets = UDPSockets(lanes: lanes)
    self.receives = receives
    self.inbox = inbox
    self.outbox = outbox
  }

  @inline(never)
  mutating func receive(
    into batch: inout Batch, memory: inout FrameMemory, losses: DriverDropCounter
  ) -> UInt64? {
    batch.count = 0
    return receives ? inbox.receive(from: &sockets, into: &batch, memory: &memory) : nil
  }

  mutating func transmit(
    _ run: TransmitRun, of batch: inout Batch, memory: inout FrameMemory
  ) -> TransmitCounts {
    let transfer = unsentFrames.append(run, of: &batch)
    newCount &+= transfer.count
    return transfer
  }

  mutating func transmit(_ frame: Frame, memory: inout FrameMemory) -> DropReason? {
    if let reason = unsentFrames.append(frame) { return reason }
    newCount &+= 1
    return nil
  }

  @inline(never)
  mutating func flush(memory: inout FrameMemory) -> FlushResult {
    // Record ownership, because unsent frames may still be queued when the queue is closed.
    for place in (unsentFrames.count &- newCount)..<unsentFrames.count {
      var piece = memory.firstBuffer(of: unsentFrames[place])
      repeat { memory.setOwner(of: piece.address, slot) } while memory.advance(&piece)
    }
    newCount = 0
    let calls = outbox.transmit(from: &unsentFrames, through: &sockets, memory: &memory)
    let hasPendingWork = outbox.hasPendingWork || inbox.isStarved
    return FlushResult(calls: calls, hasPendingWork: hasPendingWork, isUnfinished: hasPendingWork)
  }

  mutating func notice(_ event: QueueEvent, memory: inout FrameMemory) {
    switch event {
    case .started(let slot): self.slot = slot
    case .watched: inbox.park()
    case .readable: inbox.wake()
    case .aged, .polled: break
    }
  }

  var isQuiet: Bool { inbox.isEmpty }
}
