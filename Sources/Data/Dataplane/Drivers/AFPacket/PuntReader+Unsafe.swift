// SPDX-License-Identifier: Apache-2.0

internal import CLinux
internal import Forwarding
internal import Telemetry

/// A worker's unowned handle to its punt queues. See `SparseRing` and `AFPacketReceiver` for the
/// methods.
///
/// Proof of safety: `inboxes` and `rings` have an element for each side. The `PacketSockets` that
/// made this value own the memory until the worker exits, and only the worker dereferences it.
@safe
struct PuntReader: BitwiseCopyable {
  let inboxes: UnsafeMutablePointer<AFPacketReceiver>
  let rings: UnsafeMutablePointer<SparseRing>
  let outbox: UnsafeMutablePointer<AFPacketTransmitter>

  @inline(__always)
  func refill(_ queue: PuntQueue) -> Bool {
    unsafe queue.isBulk ? inboxes[queue.side].refill() : rings[queue.side].refill()
  }

  /// Lets the next frame wake the worker. Returns false if a frame is waiting in a ring.
  func enterSleep() -> Bool {
    var maySleep: Bool = true
    for side in 0..<PuntQueue.sideCount {
      unsafe inboxes[side].park()
      if unsafe !rings[side].enterSleep() { maySleep = false }
    }
    return maySleep
  }

  func leaveSleep() {
    for side in 0..<PuntQueue.sideCount { unsafe rings[side].leaveSleep() }
  }

  /// Call when epoll reports the queue's socket.
  func recordReadable(_ queue: PuntQueue) {
    if queue.isBulk {
      unsafe inboxes[queue.side].wake()
    } else {
      unsafe rings[queue.side].recordWakeup()
    }
  }

  func emptyDoorbells() {
    for side in 0..<PuntQueue.sideCount { unsafe rings[side].emptyDoorbell() }
  }

  func setBarrier(_ queue: PuntQueue) {
    if queue.isBulk {
      unsafe inboxes[queue.side].setBarrier()
    } else {
      unsafe rings[queue.side].setBarrier()
    }
  }

  func hasPassedBarrier(_ queue: PuntQueue) -> Bool {
    unsafe queue.isBulk ? inboxes[queue.side].hasPassedBarrier : rings[queue.side].hasPassedBarrier
  }

  var isDrained: Bool {
    for side in 0..<PuntQueue.sideCount {
      guard unsafe inboxes[side].isDrained, unsafe rings[side].isDrained else { return false }
    }
    return true
  }

  func bulkBacklogs(_ queue: PuntQueue) -> PuntBacklogs? {
    unsafe inboxes[queue.side].progress?.backlogs
  }

  func sample(_ queue: PuntQueue, at now: UInt64, counters: CounterBlock) -> QueueSample? {
    unsafe queue.isBulk
      ? inboxes[queue.side].progress?.sample(as: .bulk, at: now, counters: counters)
      : rings[queue.side].progress.sample(as: .sparse, at: now, counters: counters)
  }

  @inline(__always)
  func nextPort(_ queue: PuntQueue) -> PortIndex? {
    unsafe queue.isBulk ? inboxes[queue.side].nextPort : rings[queue.side].nextPort
  }

  func draw(
    _ queue: PuntQueue, into batch: inout Batch, memory: inout FrameMemory,
    losses: DriverDropCounter
  ) -> UInt64 {
    unsafe queue.isBulk
      ? inboxes[queue.side].draw(into: &batch, memory: &memory, losses: losses)
      : rings[queue.side].draw(into: &batch, memory: &memory, losses: losses)
  }

  @inline(__always)
  func measureSendBacklogs(for stage: inout CongestionStage, counters: CounterBlock) {
    guard unsafe outbox.pointee.backlogs.needsMeasuring else { return }
    let now: UInt64 = clinux_monotonic_time()
    unsafe outbox.pointee.backlogs.measure(at: now, for: &stage, counters: counters)
  }
}
